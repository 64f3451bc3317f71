"""An EVPN fabric in a lab (`lab up --evpn`): a leaf with FRR and Linux's VXLAN, and hosts behind it.

| machine | network | VNI | addresses |
|---|---|---|---|
| red-host | VRF red | 5000 | 198.51.100.10, 2001:db8:100::10 |
| blue-host | VRF blue | 5001 | the same |
| segment-host | a segment | 100 | 10.50.0.200, fd00:50::200 |

Each route target is `65000:VNI`. A host's HTTP server responds with the host's name and the client's address. On a
kernel without VRFs, red is FRR's default VRF, and blue does not exist.
"""

from __future__ import annotations

import functools
import shutil
import subprocess
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Final, NamedTuple

import aiohttp.web

from ovnbridge.bgp.frr import PROGRAMS
from ovnbridge_lab import machine
from ovnbridge_lab.bgp import CLUSTER_AS, ROUTER_AS
from ovnbridge_lab.errors import LabError
from ovnbridge_lab.namespaces import Namespaces
from ovnbridge_lab.options import LabOptions
from ovnbridge_lab.outside import HTTP_PORT, echo_client_address
from ovnbridge_lab.paths import LabPaths
from ovnbridge_lab.processes import SLOWDOWN, Component, run, wait_ready

LEAF: Final = "leaf"
_DAEMONS: Final = ("mgmtd", "zebra", "bgpd")


class _Network(NamedTuple):
    """A VRF or a segment, with its one host. The gateways are the leaf's addresses in a VRF."""

    name: str
    vni: int
    is_routed: bool
    addresses: tuple[str, str]
    gateways: tuple[str, str]
    mtu: int

    @property
    def host(self) -> str:
        return f"{self.name}-host"


_RED: Final = _Network(
    "red", 5000, True, ("198.51.100.10/24", "2001:db8:100::10/64"), ("198.51.100.1", "2001:db8:100::1"), 1450
)
_BLUE: Final = _RED._replace(name="blue", vni=5001)
_SEGMENT: Final = _Network(
    "segment", 100, False, ("10.50.0.200/24", "fd00:50::200/64"), ("10.50.0.1", "fd00:50::1"), 1400
)


@functools.cache
def has_vrfs() -> bool:
    """Return whether this kernel has VRFs. It tries to create one in a network namespace of its own."""
    command = ("unshare", "--net", "ip", "link", "add", "name", "trial", "type", "vrf", "table", "1")
    return subprocess.run(command, capture_output=True, check=False).returncode == 0


def _networks() -> tuple[_Network, ...]:
    return (_RED, _BLUE, _SEGMENT) if has_vrfs() else (_RED, _SEGMENT)


def _address(options: LabOptions) -> str:
    return options.leaf_interface().partition("/")[0]


def speaker_flags(options: LabOptions) -> Iterator[str]:
    """Yield the speakers' flags. The reflector keeps EVPN routes while a speaker restarts."""
    yield "--enable-evpn"
    if options.evpn == "reflector":
        yield from (f"--neighbor-as={CLUSTER_AS}", f"--neighbor-address={options.router_addresses[0]}")
        yield from ("--graceful-restart", f"--graceful-restart-time={60 * SLOWDOWN:.0f}s")
    else:
        yield from (f"--neighbor-as={ROUTER_AS}", f"--neighbor-address={_address(options)}")
    if not has_vrfs():
        yield "--evpn-without-vrf"


def _node_addresses(options: LabOptions) -> list[str]:
    return [options.node_addresses(number)[0] for number in range(1, options.nodes + 1)]


def _leaf_links(options: LabOptions, network: _Network) -> Iterator[str]:
    master = f" master {network.name}" if network.is_routed and has_vrfs() else ""
    bridge = f"br{network.vni}"
    if master:
        yield f"link add name {network.name} up type vrf table {network.vni}"
    mac = f"02:00:00:fb:{network.vni.to_bytes(2).hex(':')}"
    yield f"link add name {bridge} address {mac}{master} up type bridge"
    tunnel = f"id {network.vni} local {_address(options)} dstport 4789 nolearning"
    yield f"link add name vxlan{network.vni} master {bridge} mtu 1450 up type vxlan {tunnel}"
    yield f"link set vxlan{network.vni} type bridge_slave learning off"
    port = f"to-{network.name}"
    attached = master if network.is_routed else f" master {bridge}"
    yield f"link add name {port}{attached} up type veth peer name eth0 mtu {network.mtu} netns {network.host}"
    if network.is_routed:
        for gateway, host in zip(network.gateways, network.addresses, strict=True):
            yield f"addr add {gateway}/{host.partition('/')[2]} dev {port} nodad"


def _host_links(network: _Network) -> Iterator[str]:
    yield "link set eth0 up"
    yield from (f"addr add {address} dev eth0 nodad" for address in network.addresses)
    yield from (f"route add default via {gateway}" for gateway in network.gateways)


def frr_configuration(options: LabOptions) -> Iterator[str]:
    """Yield the lines of the leaf's configuration."""
    is_reflected = options.evpn == "reflector"
    own_as = CLUSTER_AS if is_reflected else ROUTER_AS
    peers = options.router_addresses[:1] if is_reflected else _node_addresses(options)
    routed = [network for network in _networks() if network.is_routed]
    underlay = options.network.underlay
    yield from (f"ip prefix-list tenant deny {underlay}", "ip prefix-list tenant permit 0.0.0.0/0 le 32")
    yield from ("route-map tenant permit 10", " match ip address prefix-list tenant", "exit")
    for network in routed:
        vni = f"vni {network.vni}"
        yield from (f"vrf {network.name}", f" {vni}", "exit-vrf") if has_vrfs() else (vni,)
    yield from (f"router bgp {own_as}", f" bgp router-id {_address(options)}")
    yield from (" no bgp ebgp-requires-policy", " no bgp default ipv4-unicast")
    for peer in peers:
        yield from (f" neighbor {peer} remote-as {CLUSTER_AS}", f" neighbor {peer} timers connect 3")
    yield " address-family l2vpn evpn"
    yield from (f"  neighbor {peer} activate" for peer in peers)
    yield from ("  advertise-all-vni", f"  vni {_SEGMENT.vni}", f"   route-target both {CLUSTER_AS}:{_SEGMENT.vni}")
    yield from ("  exit-vni", " exit-address-family", "exit")
    for network in routed:
        yield f"router bgp {own_as}" + (f" vrf {network.name}" if has_vrfs() else "")
        yield from (f" bgp router-id {_address(options)}", " no bgp network import-check")
        yield from (" address-family ipv4 unicast", "  redistribute connected route-map tenant", " exit-address-family")
        yield from (" address-family ipv6 unicast", "  redistribute connected", " exit-address-family")
        yield from (" address-family l2vpn evpn", f"  route-target both {CLUSTER_AS}:{network.vni}")
        yield from ("  advertise ipv4 unicast", "  advertise ipv6 unicast", " exit-address-family", "exit")


def _reflector_configuration(options: LabOptions) -> Iterator[str]:
    own = options.router_addresses[0]
    yield from ("[global.config]", f"as = {CLUSTER_AS}", f'router-id = "{own}"')
    for peer in (_address(options), *_node_addresses(options)):
        yield from ("[[neighbors]]", "[neighbors.config]", f'neighbor-address = "{peer}"', f"peer-as = {CLUSTER_AS}")
        yield from ("[neighbors.transport.config]", "passive-mode = true")
        yield from ("[neighbors.route-reflector.config]", "route-reflector-client = true")
        yield f'route-reflector-cluster-id = "{own}"'
        yield from ("[neighbors.graceful-restart.config]", "enabled = true")
        yield from ("[[neighbors.afi-safis]]", "[neighbors.afi-safis.config]", 'afi-safi-name = "l2vpn-evpn"')
        yield from ("[neighbors.afi-safis.mp-graceful-restart.config]", "enabled = true")


async def _batch(namespace: str, lines: Iterator[str]) -> None:
    await run("ip", "-netns", namespace, "-batch", "-", stdin="".join(f"{line}\n" for line in lines))


class Leaf:
    """The leaf, its hosts and the reflector."""

    def __init__(self, options: LabOptions, paths: LabPaths, namespaces: Namespaces) -> None:
        self._options = options
        self._paths = paths
        self._namespaces = namespaces
        self._servers: list[aiohttp.web.AppRunner] = []

    async def start(self) -> dict[str, machine.Holder]:
        """Create the machines, their links and the hosts' servers. Raises LabError."""
        if not Path(PROGRAMS, "mgmtd").exists():
            raise LabError("--evpn needs the image's FRR and OVN: put tools/with-image-programs before the command")
        if self._options.evpn == "reflector" and shutil.which("gobgpd") is None:
            raise LabError("--evpn=reflector needs GoBGP: install the package gobgpd")
        holders = {}
        for name in (LEAF, *(network.host for network in _networks())):
            await run("ip", "netns", "add", name)
            holders[name] = await machine.start_machine(name, self._paths.node(name))
        uplink = f"link add name u-{LEAF} master underlay up type veth peer name eth0 netns {LEAF}"
        await _batch(machine.FABRIC, iter([uplink]))
        await _batch(LEAF, iter([f"addr add {self._options.leaf_interface()} dev eth0", "link set eth0 up"]))
        for network in _networks():
            await _batch(LEAF, _leaf_links(self._options, network))
            await _batch(network.host, _host_links(network))
            await self._serve(network.host)
        for holder in holders.values():  # A userspace datapath does not complete checksums.
            await run(*holder.enter("ethtool", "-K", "eth0", "tx", "off"))
        return holders

    async def _serve(self, host: str) -> None:
        async def respond(request: aiohttp.web.Request) -> aiohttp.web.Response:
            return aiohttp.web.Response(text=f"{host} {(await echo_client_address(request)).text}")

        application = aiohttp.web.Application()
        application.router.add_route("*", "/{path:.*}", respond)
        runner = aiohttp.web.AppRunner(application, access_log=None)
        self._servers.append(runner)
        await runner.setup()
        await aiohttp.web.SockSite(runner, await self._namespaces.listen(host, "::", HTTP_PORT)).start()

    async def start_routing(
        self, holders: Mapping[str, machine.Holder], register: Callable[[Component], Component]
    ) -> None:
        """Start FRR on the leaf, and the reflector on the nodes' router."""
        for name in (LEAF, *self._options.node_names):  # The sockets of mgmtd have a fixed place.
            await run(*holders[name].enter("sh", "-ec", "mkdir -p /run/frr; mount -n -t tmpfs none /run/frr"))
        directory = frr_directory(self._paths)
        directory.mkdir()
        shutil.chown(directory, "frr")
        (directory / "vtysh.conf").touch()
        (directory / "leaf.conf").write_text("".join(f"{line}\n" for line in frr_configuration(self._options)))
        for daemon in _DAEMONS:
            files = ("-i", f"{directory}/{daemon}.pid", "--log", "stdout", "-z", f"{directory}/zserv.api")
            command = holders[LEAF].enter(f"{PROGRAMS}/{daemon}", *files, "-P", "0", "--vty_socket", str(directory))
            await register(Component(f"leaf-{daemon}", command, log=self._paths.log(f"leaf-{daemon}"))).start()

        async def missing() -> list[str]:
            return [f"leaf-{daemon}" for daemon in _DAEMONS if not (directory / f"{daemon}.vty").exists()]

        await wait_ready(missing, 30 * SLOWDOWN, self._paths.logs)
        await run(*holders[LEAF].enter(*vtysh(self._paths), "-f", str(directory / "leaf.conf")))
        if self._options.evpn == "reflector":
            settings = directory.with_name("gobgpd.toml")
            settings.write_text("".join(f"{line}\n" for line in _reflector_configuration(self._options)))
            command = holders[machine.FABRIC].enter(
                "gobgpd", f"--config-file={settings}", "--api-hosts=127.0.0.1:50051", "--pprof-disable"
            )
            await register(Component("reflector", command, log=self._paths.log("reflector"))).start()


def frr_directory(paths: LabPaths) -> Path:
    """Return the directory of the leaf's sockets."""
    return paths.node(LEAF) / "frr"


def vtysh(paths: LabPaths) -> tuple[str, ...]:
    """Return the command that talks to the leaf's FRR."""
    directory = str(frr_directory(paths))
    return "vtysh", "--vty_socket", directory, "--config_dir", directory
