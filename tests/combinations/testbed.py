"""The lab in which scenarios run, with two more physical networks and a host on each."""

from __future__ import annotations

import asyncio
import contextlib
import sys
from pathlib import Path

from ovnbridge_lab import Network, webhook
from ovnbridge_lab.kubevirt import objects as kubevirt
from ovnbridge_lab.processes import SLOWDOWN, run

from ovnbridge.compile.options import LARGE
from ovnbridge.model import resource as kinds
from tests.combinations import addresses, manifests
from tests.combinations.addresses import BOTH_FAMILIES, NODES, PHYSICAL_NETWORKS
from tests.combinations.model import DEFAULT_VPC
from tests.support.labs import chart_lab
from tests.support.waiting import until

ROOT = Path(__file__).resolve().parents[2]
# With the default intervals, a loaded host causes fail-overs that no step asked for.
_SLOW_BFD = [f"--{name}={1000 * SLOWDOWN:.0f}" for name in ("gateway-failover-interval", "bfd-min-rx", "bfd-min-tx")]
# Address conflict detection delays each underlay pod by about 6 s.
_FAST_START = ("--enable-arp-detect-ip-conflict=false",)
_CLUSTER_POLICIES = (kinds.ADMIN_NETWORK_POLICY, kinds.BASELINE_ADMIN_NETWORK_POLICY, kinds.CLUSTER_NETWORK_POLICY)
_FLUSH_CACHES = "ip -4 neighbour flush all; ip -6 neighbour flush all; ip -4 route flush cache; ip -6 route flush cache"


class Testbed:
    """A running lab. `namespaces` has the path of the network namespace of each node and host."""

    def __init__(self, lab):
        self.lab = lab
        self.namespaces = {name: self.namespace_path(name) for name in ("fabric", "outside", *NODES)}
        self.bfd_peers = []
        self.nb_layout = LARGE
        self._processes = []
        self._marks = {}

    @classmethod
    @contextlib.asynccontextmanager
    async def started(cls, nb_layout):
        network = Network(
            pods=_dual_stack(addresses.DEFAULT_SUBNET),
            join=_dual_stack(addresses.JOIN),
            services=_dual_stack(addresses.SERVICES),
        )
        flags = [*_SLOW_BFD, "--enable-anp=true"]
        options = {"network": network, "controller_args": flags, "cni_args": _FAST_START}
        async with chart_lab(nodes=len(NODES), supervisors=True, **options) as lab:
            testbed = cls(lab)
            try:
                await testbed._wire()
                await testbed._install()
                await testbed.change_layout(nb_layout)
                yield testbed
            finally:
                for process in testbed._processes:
                    with contextlib.suppress(ProcessLookupError):
                        process.kill()
                    await process.wait()

    def namespace_path(self, name):
        return f"/proc/{self.lab.remote.supervisor}/root/run/netns/{name}"

    async def shell(self, name, script):
        """Run commands in the network namespace of a node, a host or the fabric."""
        return await _shell(self.namespaces[name], script)

    async def mark_for(self, host, next_hop):
        """Return the socket mark with which a host routes every packet through a neighbour."""
        if (host, next_hop) not in self._marks:
            mark = self._marks[host, next_hop] = 1000 + len(self._marks)
            ip = f"ip -{next_hop.version}"
            await self.shell(host, f"{ip} route add default via {next_hop} table {mark}")
            await self.shell(host, f"{ip} rule add fwmark {mark} table {mark}")
        return self._marks[host, next_hop]

    async def flush_caches(self, namespace_paths):
        """Make the given namespaces, the physical gateway and OVN's routers forget neighbours and path MTUs."""
        flushes = [_shell(path, _FLUSH_CACHES) for path in (*namespace_paths, self.namespaces["fabric"])]
        await asyncio.gather(*flushes, self.lab.sbctl("--all", "destroy", "MAC_Binding"))

    async def forget_connections(self):
        """Empty the nodes' conntrack tables, because the next scenario uses the same addresses."""
        for node in NODES:
            await self.lab.appctl(node, "ovs-vswitchd", "dpctl/flush-conntrack")
            await self.shell(node, "conntrack --flush")

    async def recirculation_drops(self):
        """Return the number of packets that the nodes' datapaths have dropped at their limit of recirculations."""
        command = ("ovs-vswitchd", "coverage/read-counter", "datapath_drop_recirc_error")
        return sum(map(int, await asyncio.gather(*(self.lab.appctl(node, *command) for node in NODES))))

    async def change_layout(self, nb_layout):
        """Restart the controller with a layout. The chart's `--nb-layout=auto` takes it from the default Vpc."""
        if nb_layout == self.nb_layout:
            return
        controller = self.lab.component("controller")
        await controller.stop()
        recorded = {"metadata": {"annotations": {"ovnbridge.io/nb-layout": nb_layout}}}
        await (await self.lab.client()).patch(kinds.VPC, "", DEFAULT_VPC, recorded)
        await controller.start()
        self.nb_layout = nb_layout

        async def has_its_rows():
            groups = await self.lab.nbctl("--bare", "--columns=name", "list", "Port_Group")
            return ("node.node1" in groups.split()) != (nb_layout == LARGE)

        await until(has_its_rows, f"NB has the {nb_layout} layout", timeout=100)

    async def _start(self, *command):
        process = await asyncio.create_subprocess_exec(
            "setpriv", "--pdeathsig=KILL", *command, stdout=asyncio.subprocess.PIPE
        )
        self._processes.append(process)
        return process

    async def _wire(self):
        for name, block in PHYSICAL_NETWORKS.items():
            if name != "external":
                await self._add_network(name, block)
            await self._add_host(name, block)
        for address in addresses.EXTERNAL.hosts(addresses.GATEWAY):
            peer = (sys.executable, str(ROOT / "tests/support/bfd_peer.py"), str(address))
            self.bfd_peers.append(await self._start("nsenter", f"--net={self.namespaces['fabric']}", *peer))

    async def _add_network(self, name, block):
        interface = addresses.NODE_INTERFACES[name]
        lines = [f"ip link add {name} up type bridge mcast_snooping 0", *_addressing(name, block, addresses.GATEWAY)]
        for node in NODES:
            peer = f"peer name {interface} netns {self.namespaces[node]}"
            lines.append(f"ip link add {name}-{node} master {name} up type veth {peer}")
        await self.shell("fabric", "\n".join(lines))
        for node in NODES:
            await self.shell(node, f"ip link set {interface} up; ethtool -K {interface} tx off")
        for family in BOTH_FAMILIES:
            gateway = addresses.OUTSIDE.host(addresses.GATEWAY, family)
            await self.shell("outside", f"ip route add {block.cidr(family)} via {gateway}")

    async def _add_host(self, network, block):
        host = f"host-{network}"
        holder = await self._start("unshare", "--net", "sh", "-c", "echo; exec sleep infinity")
        await holder.stdout.readline()
        self.namespaces[host] = f"/proc/{holder.pid}/ns/net"
        await self.shell(
            "fabric", f"ip link add {host} master {network} up type veth peer name eth0 netns {holder.pid}"
        )
        lines = ["ip link set lo up", "ip link set eth0 up", *_addressing("eth0", block, addresses.PHYSICAL_HOST)]
        lines += [f"ip route add default via {gateway}" for gateway in block.hosts(addresses.GATEWAY)]
        await self.shell(host, "\n".join(lines))

    async def _install(self):
        await self.lab.apply(ROOT / "examples/multus-lab-crd.yaml")
        for resource in _CLUSTER_POLICIES:
            await (await self.lab.client()).create(kinds.CUSTOM_RESOURCE_DEFINITION, _definition(resource))
        # The roles look for new CRDs only every 30 s. The next call restarts the controller.
        await self.lab.component("webhook").restart()
        await kubevirt.install(self.lab, restart=True)
        client = await self.lab.client()
        await until(lambda: webhook.is_called(client), "the webhook answers", timeout=100)
        for key, manifest in manifests.permanent_manifests().items():
            await client.create(key.resource, manifest)
        await self.lab.kubectl(
            "wait", "--for=jsonpath={.status.ready}=true", "--timeout=100s", "provider-networks", "--all"
        )


def _definition(resource):
    """Return a CRD without a schema for a kind of the network-policy-api."""
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    version = {"name": resource.version, "served": True, "storage": True, "subresources": {"status": {}}}
    return {
        "metadata": {
            "name": f"{resource.plural}.{resource.group}",
            "annotations": {"api-approved.kubernetes.io": "unapproved, a stand-in for a lab"},
        },
        "spec": {
            "group": resource.group,
            "scope": "Cluster",
            "names": {"kind": resource.kind, "plural": resource.plural},
            "versions": [version | {"schema": schema}],
        },
    }


def _dual_stack(block):
    return f"{block.ipv4},{block.ipv6}"


def _addressing(interface, block, number):
    """Return the commands that configure an interface. The userspace datapath does not complete checksums."""
    lines = [f"ethtool -K {interface} tx off"]
    for address in block.hosts(number):
        lines.append(f"ip address add {address}/{block.cidr(address.version).prefixlen} dev {interface} nodad")
    return lines


async def _shell(namespace_path, script):
    return await run("nsenter", f"--net={namespace_path}", "sh", "-ec", script, timeout=60)
