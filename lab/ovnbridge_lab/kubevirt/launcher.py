"""A running launcher pod, and the bridge that KubeVirt builds in it for the guest."""

from __future__ import annotations

import asyncio
import secrets
from dataclasses import dataclass
from typing import Final

from ovnbridge.model.names import OVN_PROVIDER, annotation
from ovnbridge.model.resource import POD
from ovnbridge_lab.client import Object
from ovnbridge_lab.errors import LabError
from ovnbridge_lab.kubevirt.networks import DEFAULT_LINK
from ovnbridge_lab.lab import Lab
from ovnbridge_lab.namespaces import NETNS_DIRECTORY
from ovnbridge_lab.processes import SLOWDOWN, run

BRIDGE: Final = "k6t-eth0"
_START_SECONDS: Final = 90 * SLOWDOWN
_BRIDGE: Final = f"""
link=${{2:-eth0}} nic=${{3:-eth0-nic}} bridge=${{4:-{BRIDGE}}}
cat /proc/sys/net/ipv6/conf/$link/mtu
own=$(ip -brief link show $link | awk '{{print $3}}')
addresses=$(ip -4 -oneline address show dev $link | awk '{{print $4}}')
ip address flush dev $link
ip link set $link down
ip link set $link name $nic address "$1"
sysctl -qw net.ipv6.conf.$nic.disable_ipv6=1 net.ipv6.conf.default.disable_ipv6=1 net.ipv4.conf.all.arp_ignore=1
ip link add $bridge up type bridge
ip link set $nic master $bridge up
bridge link set dev $nic learning off
# A link that stays down keeps the pod's name and addresses for the kubelet. Some kernels lack the type dummy.
ip link add $link address $own type dummy 2> /dev/null || ip link add $link address $own type bridge
for address in $addresses; do ip address add $address dev $link; done
"""
PRIVATE_GUEST: Final = {"address": "10.0.2.2/24", "router": "10.0.2.1"}
"""KubeVirt's default network for the binding `masquerade`. Its bridge has the same MAC address in every launcher."""
_MASQUERADE: Final = f"""
mtu=$(cat /proc/sys/net/ipv6/conf/eth0/mtu)
ip link add {BRIDGE} address 02:00:00:00:00:00 mtu "$mtu" up type bridge
ip address add 10.0.2.1/24 dev {BRIDGE}
sysctl -qw net.ipv4.ip_forward=1
nft 'add table ip nat
  add chain ip nat prerouting {{ type nat hook prerouting priority dstnat; }}
  add chain ip nat postrouting {{ type nat hook postrouting priority srcnat; }}
  add rule ip nat prerouting iifname eth0 dnat to 10.0.2.2
  add rule ip nat postrouting ip saddr 10.0.2.2 masquerade'
echo "$mtu"
"""


@dataclass(frozen=True)
class Launcher:
    """A launcher pod with a sandbox, and one of its interfaces. `netns` is the path of its network namespace.

    `link` is the interface's name in the pod. `attachment` is its network as `namespace/name`, or "".
    """

    pod: Object
    netns: str
    link: str = DEFAULT_LINK
    attachment: str = ""

    @property
    def provider(self) -> str:
        """The prefix of the interface's annotations."""
        if not self.attachment:
            return OVN_PROVIDER
        namespace, _, name = self.attachment.partition("/")
        short = f"{name}.{namespace}.{OVN_PROVIDER}"
        long = f"{short}.{self.link}"
        return long if annotation("allocated", long) in self.pod["metadata"]["annotations"] else short

    @property
    def bridge(self) -> str:
        """The name of the bridge that joins the interface and the guest."""
        return f"k6t-{self.link.removeprefix('pod')}"

    @property
    def name(self) -> str:
        return str(self.pod["metadata"]["name"])

    @property
    def node(self) -> str:
        return str(self.pod["spec"]["nodeName"])

    @property
    def enter(self) -> tuple[str, ...]:
        """The prefix that runs a command in the pod's network namespace only."""
        return "nsenter", f"--net={self.netns}"

    def annotation(self, suffix: str) -> str:
        return str(self.pod["metadata"]["annotations"][annotation(suffix, self.provider)])

    async def build_bridge(self, *, masquerade: bool = False) -> int:
        """Build the guest's bridge. Only with `masquerade`, the pod keeps its addresses. Returns the MTU."""
        if masquerade:
            return int(await run(*self.enter, "sh", "-ec", _MASQUERADE))
        mac = f"02:{secrets.token_bytes(5).hex(':')}"  # The guest takes the pod's own MAC address.
        names = self.link, f"{self.link.removeprefix('pod')}-nic", self.bridge
        return int(await run(*self.enter, "sh", "-ec", _BRIDGE, "sh", mac, *names))


async def netns_of(lab: Lab, namespace: str, pod: str) -> str:
    """Return the path of a pod's network namespace, as this process sees it."""
    sandbox = (await lab.remote.sandboxes()).get(f"{namespace}/{pod}")
    if sandbox is None:
        raise LabError(f"pod {namespace}/{pod} has no sandbox (see `kubectl describe pod`)")
    return f"/proc/{lab.remote.supervisor}/root{NETNS_DIRECTORY / sandbox['netns']}"


async def host_netns(lab: Lab, name: str) -> str:
    """Return the path of the network namespace of a node, or of a host such as `outside`."""
    holder = (await lab.status())["holders"][name]
    return f"/proc/{lab.remote.outer_pid(holder)}/ns/net"


async def wait_for_phase(lab: Lab, pod: Object, phase: str) -> Object:
    """Wait until a pod has a phase, and return the pod."""
    client, meta = await lab.client(), pod["metadata"]
    deadline = asyncio.get_running_loop().time() + _START_SECONDS
    while (pod.get("status") or {}).get("phase") != phase:
        if asyncio.get_running_loop().time() > deadline:
            raise LabError(await lab.why([pod], _START_SECONDS))
        await asyncio.sleep(0.05)
        pod = await client.get(POD, meta["namespace"], meta["name"])
    return pod


async def started(lab: Lab, pod: Object) -> Launcher:
    """Wait until a launcher pod runs."""
    pod = await wait_for_phase(lab, pod, "Running")
    namespace, name = pod["metadata"]["namespace"], pod["metadata"]["name"]
    async with asyncio.timeout(_START_SECONDS):  # With real nodes, the lab learns of the pod from its own watch.
        while f"{namespace}/{name}" not in await lab.remote.sandboxes():
            await asyncio.sleep(0.05)
    return Launcher(pod, await netns_of(lab, namespace, name))
