"""Creates the machines of a lab and the links between them.

A machine is a network, a mount and a UTS namespace. One sleeping process, its holder, keeps them alive, and the
machine's other processes enter them. Each machine has private openvswitch and ovn directories in /run and /etc, so
daemons use their standard paths. The underlay and the external network are two Linux bridges in a separate namespace.
No link is ever created in the host's network namespace.
"""

from __future__ import annotations

import asyncio
import ipaddress
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

from ovnbridge.node.linux import neighbour_table
from ovnbridge_lab.errors import LabError
from ovnbridge_lab.namespaces import NETNS_DIRECTORY
from ovnbridge_lab.nodes.groups import NodeGroups, joining
from ovnbridge_lab.nodes.machine import ROOT
from ovnbridge_lab.options import LabOptions
from ovnbridge_lab.paths import package_directories
from ovnbridge_lab.processes import run

FABRIC = "fabric"
CENTRAL = "central"
OUTSIDE = "outside"

# $1 host name, $2 run directory, $3 etc directory. /run is a tmpfs of the lab.
_MACHINE = """
set -e
echo "$1" > /proc/sys/kernel/hostname
mkdir -p /run/openvswitch /run/ovn
mount -n --bind "$2" /run/openvswitch
mount -n --bind "$2" /run/ovn
for directory in /etc/openvswitch /etc/ovn; do
  if [ -d $directory ]; then mount -n --bind "$3" $directory; fi
done
ip link set lo up
cd /proc/sys/net
for key in ipv4/ip_forward ipv6/conf/all/forwarding; do echo 1 > $key; done
# Nodes have the strict reverse path filter of RHEL and its relatives.
case $1 in node*) filter=1 ;; *) filter=0 ;; esac
for key in ipv4/conf/*/rp_filter; do echo $filter > $key; done
for key in ipv6/conf/all/accept_dad ipv6/conf/default/accept_dad; do echo 0 > $key; done
cd /
echo ready
exec sleep infinity >/dev/null 2>&1
"""

# Pods see the host's whole file system, copy-on-write. Their writes are in memory and vanish with the lab.
# The arguments are directories that pods need, although they may be below /tmp or on another file system.
_POD_ROOT = """
set -e
mkdir -p /run/pods
mount -n -t tmpfs tmpfs /run/pods
cd /run/pods
mkdir upper work root
if ! mount -n -t overlay -o lowerdir=/,upperdir=/run/pods/upper,workdir=/run/pods/work overlay root 2>/dev/null; then
  # No overlay file system here: then it is read-only.
  mount -n --bind / root
  mount -n -o remount,bind,ro root
  cp /etc/hosts hosts
  mount -n --bind hosts root/etc/hosts
fi
if mountpoint -q /usr; then mount -n --bind /usr root/usr && mount -n -o remount,bind,ro root/usr; fi
for directory in proc sys dev; do mount -n --rbind /$directory root/$directory; done
mount -n -t tmpfs tmpfs root/tmp
mount -n -t tmpfs tmpfs root/run
for directory; do
  if [ -z "$(ls -A "root$directory" 2>/dev/null)" ] && mkdir -p "root$directory"; then
    mount -n --bind -o ro "$directory" "root$directory"
  fi
done
cd /
# Whoever enters takes this process's root directory, so it is ready only after the chroot.
exec chroot /run/pods/root sh -c 'echo ready; exec sleep infinity >/dev/null 2>&1'
"""


class Holder:
    """A sleeping process that keeps namespaces alive. `enter` prefixes a command so that it runs in them."""

    def __init__(self, process: asyncio.subprocess.Process, flags: Sequence[str]) -> None:
        self._process = process
        self._flags = tuple(flags)

    @property
    def pid(self) -> int:
        return self._process.pid

    def enter(self, *command: str, netns: str = "") -> tuple[str, ...]:
        net = (f"--net={NETNS_DIRECTORY / netns}",) if netns else ()
        return ("nsenter", f"--target={self.pid}", *self._flags, *net, "--", *command)


async def start_machine(name: str, directory: Path) -> Holder:
    """Create a machine's mount and UTS namespaces, around the existing network namespace of the same name."""
    return Holder(await _hold(_machine(name, directory, "")), ("--mount", "--net", "--uts", "--wdns=/"))


async def start_real_machine(name: str, directory: Path, disk: Path, groups: NodeGroups) -> Holder:
    """Create the machine of a node that runs containers. It also has its own root directory and cgroups."""
    settings = f"set -e\ndisk={disk} cni={directory}/cni\n"
    command = (*joining(groups.roots), "unshare", "--cgroup", *_machine(name, directory, settings + ROOT))
    return Holder(await _hold(command), ("--mount", "--net", "--uts", "--cgroup", "--wdns=/"))


def _machine(name: str, directory: Path, before: str) -> tuple[str, ...]:
    for part in ("run", "etc"):
        (directory / part).mkdir(parents=True, exist_ok=True)
    return (
        *("ip", "netns", "exec", name, "unshare", "--uts", "--mount", "--propagation=unchanged"),
        *("sh", "-c", before + _MACHINE, "sh", name, str(directory / "run"), str(directory / "etc")),
    )


async def start_pod_root() -> Holder:
    """Create the root file system of pod processes."""
    command = ("unshare", "--mount", "--propagation=slave", "sh", "-c", _POD_ROOT, "sh", *_own_directories())
    return Holder(await _hold(command), ("--mount", "--root", "--wd"))


def _own_directories() -> list[str]:
    """Return the directories of this checkout or installation, and of its Python. Gateway pods run both.

    The real paths come first, because a symbolic link in the others may lead to them.
    """
    directories = [Path(name) for name in (*package_directories(), sys.prefix, sys.base_prefix)]
    real = sorted(directory.resolve() for directory in directories)
    return [str(directory) for directory in dict.fromkeys([*real, *directories])]


async def _hold(command: Sequence[str]) -> asyncio.subprocess.Process:
    process = await asyncio.create_subprocess_exec(
        *command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, start_new_session=True
    )
    assert process.stdout is not None
    assert process.stderr is not None
    if await process.stdout.readline() != b"ready\n":
        error = await process.stderr.read()
        raise LabError(f"cannot create a machine: {error.decode(errors='replace').strip()}")
    return process


def raise_neighbour_limits() -> None:
    """Make room in the host's neighbour table for all nodes. Their agents cannot, as they run in namespaces."""
    neighbour_table.raise_limits({"gc_thresh3": 131072, "gc_thresh2": 65536})


async def build_fabric(options: LabOptions) -> None:
    """Create the network namespaces.

    Connect each eth0 to the underlay, and each node's eth1 to the external network.
    """
    machines = (CENTRAL, *options.node_names)
    creation = [f"netns add {name}" for name in (FABRIC, OUTSIDE, *machines)]
    for name in machines:
        creation.append(f"link add name u-{name} netns {FABRIC} type veth peer name eth0 netns {name}")
        if name != CENTRAL:
            creation.append(f"link add name x-{name} netns {FABRIC} type veth peer name eth1 netns {name}")
    await run("ip", "-batch", "-", stdin="\n".join(creation) + "\n")
    wiring = ["link set lo up"]
    # Without an address of its own, a bridge changes its MAC when a test removes one of its ports.
    for bridge, mac in (("underlay", "02:00:00:fa:00:01"), ("external", "02:00:00:fa:00:02")):
        wiring += [f"link add {bridge} address {mac} type bridge mcast_snooping 0", f"link set {bridge} up"]
    wiring.append(f"addr add {options.external_host(1)} dev external")
    ipv6 = ipaddress.ip_network(options.network.external_ipv6)
    wiring.append(f"addr add {ipv6[1]}/{ipv6.prefixlen} dev external nodad")
    for name in machines:
        wiring.append(f"link set u-{name} master underlay up")
        if name != CENTRAL:
            wiring.append(f"link set x-{name} master external up")
    await run("ip", "-netns", FABRIC, "-batch", "-", stdin="\n".join(wiring) + "\n")


async def address_machines(options: LabOptions, holders: Mapping[str, Holder]) -> None:
    """Assign the central machine's addresses, and disable checksum offload on it and on the fabric.

    A veth leaves checksums to hardware that it does not have, and a userspace datapath does not complete them. The
    nodes need no change, because their packets start at a tap device of their switch.
    """
    for machine, link in ((CENTRAL, "eth0"), (FABRIC, "underlay"), (FABRIC, "external")):
        await run(*holders[machine].enter("ethtool", "-K", link, "tx", "off"))
    lines = [f"addr add {interface} dev eth0 nodad" for interface in options.central_interfaces]
    await run("ip", "-netns", CENTRAL, "-batch", "-", stdin="\n".join([*lines, "link set eth0 up"]) + "\n")


async def address_bare_nodes(options: LabOptions) -> None:
    """Assign addresses to the nodes of a lab without OVN: the underlay on eth0, the external network on eth1."""
    for number, name in enumerate(options.node_names, 1):
        external = f"addr add {options.external_host(100 + number)} dev eth1\n"
        await run("ip", "-netns", name, "-batch", "-", stdin=node_addressing(options, number) + external)


def node_addressing(options: LabOptions, number: int) -> str:
    """Return the `ip -batch` input that configures a node's network, as its boot scripts would."""
    lines = [f"link set {link} up" for link in ("eth0", "eth1")]
    lines += [f"addr replace {interface} dev eth0 nodad" for interface in options.node_interfaces(number)]
    lines += [f"route replace default via {address} dev eth0" for address in options.router_addresses]
    return "\n".join(lines) + "\n"
