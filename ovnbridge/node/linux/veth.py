"""Creates, configures, checks and removes the veth pair of a pod. Blocking.

All operations are idempotent: a repeated ADD changes nothing, and the leftovers of a failed ADD are replaced.
"""

from __future__ import annotations

import errno
import ipaddress
import socket
from collections.abc import Callable, Iterable
from typing import Any, Final

import msgspec
from pyroute2.netlink.rtnl import RTM_NEWADDR, RTM_NEWROUTE

from ovnbridge.node.linux import netlink, netlink_socket, netns
from ovnbridge.node.linux.netlink_socket import Netlink, kernel_has_ipv6
from ovnbridge.node.plan import HostLink, Route

_NEIGHBOUR_GROUP: Final = 1 << 2
_GONE: Final = (errno.ENODEV, errno.ENXIO)


class LinkTaken(Exception):
    """The sandbox already has another interface with this name."""


class Interface(msgspec.Struct, frozen=True, kw_only=True):
    """The desired configuration of a pod's veth pair."""

    name: str
    host: str
    alias: str
    mac: str
    mtu: int
    addresses: tuple[str, ...]
    """The addresses as `ip/prefixlen`."""
    gateways: tuple[str, ...] = ()
    routes: tuple[Route, ...] = ()
    duplicate_detection: bool = False
    """Whether to run IPv6 DAD, which takes a second or more. In an overlay, IPAM guarantees unique addresses."""
    software_checksum: bool = False


class Built(msgspec.Struct, frozen=True):
    """A configured interface."""

    index: int
    mac: str
    mtu: int
    created: bool


def build(wanted: Interface, path: str, on_pair: Callable[[], None] = lambda: None) -> Built:
    """Create the pair, call `on_pair`, and configure the pod's end. Raises NamespaceGone, LinkTaken, NetlinkError."""
    if not kernel_has_ipv6() and any(":" in address for address in wanted.addresses):
        advice = "remove ipv6.disable=1 from the node's kernel command line, or use an IPv4 subnet"
        raise netlink_socket.NetlinkError(errno.EAFNOSUPPORT, f"the kernel has no IPv6: {advice}")
    with Netlink() as outside, netns.entered(path) as target:
        netns.allow_ipv6()
        with Netlink() as inside:
            created = _make_pair(outside, inside, wanted, target)
            on_pair()
            is_known = created and wanted.mac and wanted.mtu
            link = _as_made(wanted) if is_known else read_link(inside, wanted.name)
            if link is None:
                raise LinkTaken(f"interface {wanted.name} vanished from the sandbox")
            if wanted.software_checksum:
                with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as control:
                    netns.disable_tx_checksum(control, wanted.name)
            configure_link(inside, wanted, link, fresh=created)
    return Built(link.index, wanted.mac or link.mac, wanted.mtu or link.mtu, created)


def _as_made(wanted: Interface) -> HostLink:
    """Describe the pod's end of a new pair without reading it. Decoding would delay the event loop's OVS work."""
    ifindex = socket.if_nametoindex(wanted.name)
    return HostLink(name=wanted.name, index=ifindex, mac=wanted.mac, mtu=wanted.mtu)


def _make_pair(outside: Netlink, inside: Netlink, wanted: Interface, target: int) -> bool:
    """Create the pair and return whether it is new. A correct pair is kept, and a stale host end is replaced."""
    for _ in range(2):
        request = netlink.new_veth(wanted.host, peer=wanted.name, netns_fd=target, mac=wanted.mac, mtu=wanted.mtu)
        (code,) = outside.attempt([request])
        if code == 0:
            return True
        if code != errno.EEXIST:
            raise netlink_socket.NetlinkError(
                code, f"cannot create veth {wanted.host}: {errno.errorcode.get(code, code)}"
            )
        host = read_link(outside, wanted.host)
        peer = read_link(inside, wanted.name)
        if host and peer and host.peer_index == peer.index and peer.peer_index == host.index:
            outside.apply([netlink.change_link(host.index, up=True, mtu=wanted.mtu or host.mtu)])
            return False
        if host is None or host.kind != "veth":
            break
        outside.apply([netlink.delete_link(wanted.host)], tolerate=_GONE)
    raise LinkTaken(f"interface {wanted.name} already exists in the sandbox")


def configure_link(inside: Netlink, wanted: Interface, link: HostLink, *, fresh: bool) -> None:
    """Configure the pod's link. A `fresh` one is known to have no addresses or routes, which saves reads."""
    requests: list[Any] = []
    present: set[str] = set()
    if not fresh:
        if wanted.mac and link.mac != wanted.mac:
            requests.append(netlink.change_link(link.index, address=wanted.mac))
        if wanted.mtu and link.mtu != wanted.mtu:
            requests.append(netlink.change_link(link.index, mtu=wanted.mtu))
        present = set(read_addresses(inside, link.index))
        requests += [netlink.delete_address(link.index, address) for address in sorted(present - set(wanted.addresses))]
    if link.alias != wanted.alias or not link.up:  # fast-path kernel modules identify pod links by the alias
        requests.append(netlink.change_link(link.index, up=True, ifalias=wanted.alias))
    for address in wanted.addresses:
        if address not in present:
            checked = wanted.duplicate_detection or ":" not in address
            requests.append(netlink.new_address(link.index, address, flags=0 if checked else netlink.IFA_F_NODAD))
    requests += [
        netlink.replace_route(link.index, _default(gateway), gateway=gateway, scope=0)
        for gateway in wanted.gateways
        if fresh or not _has_default(inside, link.index, gateway)
    ]
    inside.apply(requests)
    _add_routes(inside, wanted, link.index)


def _add_routes(inside: Netlink, wanted: Interface, index: int) -> None:
    """Add the additional routes. Errors are ignored, so that one bad route does not affect the others."""
    requests = []
    for route in wanted.routes:
        destination = route.dst or _default(route.gw)
        network = ipaddress.ip_network(destination, strict=False)
        scope = 0 if route.gw or network.version == 6 else 253
        requests.append(netlink.replace_route(index, str(network), gateway=route.gw, scope=scope))
    inside.attempt(requests)


def _has_default(inside: Netlink, index: int, gateway: str) -> bool:
    return any(
        message["dst_len"] == 0 and message.get_attr("RTA_GATEWAY") == gateway and message.get_attr("RTA_OIF") == index
        for message in inside.dump(netlink.get_routes(netlink.family(gateway)), reply=RTM_NEWROUTE)
    )


def _default(gateway: str) -> str:
    return "::/0" if ":" in gateway else "0.0.0.0/0"


def remove(host: str) -> bool:
    """Delete the pair by its host end. Return False if it does not exist."""
    with Netlink() as outside:
        link = read_link(outside, host)
        if link is None:
            return False
        if link.kind == "veth":
            outside.apply([netlink.delete_link(host)], tolerate=_GONE)
    return True


def problems(wanted: Interface, path: str) -> list[str]:
    """Return how the interface differs from its desired configuration, for CHECK. Raises NamespaceGone."""
    with Netlink() as outside, netns.entered(path), Netlink() as inside:
        host = read_link(outside, wanted.host)
        link = read_link(inside, wanted.name)
        if host is None or link is None:
            return [f"interface {wanted.host if host is None else wanted.name} does not exist"]
        differences = link_differences(inside, wanted, link)
    if host.peer_index != link.index:
        differences.append(f"{wanted.name} is not the peer of {wanted.host}")
    if link.up and not host.up:
        differences.append(f"{wanted.name} is down")
    return differences


def link_differences(inside: Netlink, wanted: Interface, link: HostLink) -> list[str]:
    """Return how the link in the sandbox differs from its desired configuration."""
    differences = []
    if not link.up:
        differences.append(f"{wanted.name} is down")
    if wanted.mac and link.mac != wanted.mac:
        differences.append(f"{wanted.name} has MAC {link.mac}, not {wanted.mac}")
    for address in sorted(set(wanted.addresses) - set(read_addresses(inside, link.index))):
        differences.append(f"{wanted.name} lacks address {address}")
    for gateway in wanted.gateways:
        if not _has_default(inside, link.index, gateway):
            differences.append(f"{wanted.name} lacks the default route via {gateway}")
    return differences


def drop_default_routes(path: str, families: Iterable[int]) -> None:
    """Remove default routes, so that another plug-in can set its own."""
    with netns.entered(path), Netlink() as inside:
        for family in families:
            for message in inside.dump(netlink.get_routes(family), reply=RTM_NEWROUTE):
                index = message.get_attr("RTA_OIF")
                if message["dst_len"] == 0 and index and message.get_attr("RTA_TABLE") == netlink.MAIN_TABLE:
                    destination = "::/0" if family == socket.AF_INET6 else "0.0.0.0/0"
                    inside.apply([netlink.delete_route(index, destination)], tolerate=(errno.ESRCH,))


def neighbour_sockets(path: str) -> tuple[Netlink, socket.socket]:
    """Open two sockets in the sandbox: one for neighbour notifications and one for ICMPv6.

    The caller closes them. Raises NamespaceGone.
    """
    with netns.entered(path):
        if kernel_has_ipv6():
            echo = socket.socket(socket.AF_INET6, socket.SOCK_RAW | socket.SOCK_CLOEXEC, socket.IPPROTO_ICMPV6)
        else:  # all gateways are IPv4 ones, which need no echo request
            echo = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        echo.setblocking(False)
        return Netlink(groups=_NEIGHBOUR_GROUP), echo


def read_link(socket_: Netlink, name: str) -> HostLink | None:
    """Read a link by name."""
    message = netlink_socket.one(socket_, netlink.get_link(name))
    return to_link(message) if message is not None else None


def to_link(message: Any) -> HostLink:
    """Convert a netlink message to a `HostLink`."""
    info = message.get_attr("IFLA_LINKINFO")
    return HostLink(
        name=message.get_attr("IFLA_IFNAME"),
        index=message["index"],
        mac=message.get_attr("IFLA_ADDRESS") or "",
        mtu=message.get_attr("IFLA_MTU") or 0,
        up=bool(message["flags"] & netlink.IFF_UP),
        kind=(info.get_attr("IFLA_INFO_KIND") or "") if info else "",
        alias=message.get_attr("IFLA_IFALIAS") or "",
        peer_index=message.get_attr("IFLA_LINK") or 0,
        queue_length=message.get_attr("IFLA_TXQLEN") or 0,
    )


def read_addresses(socket_: Netlink, index: int) -> list[str]:
    """Return a link's addresses as `ip/prefixlen`, excluding link-local ones."""
    addresses = []
    for message in socket_.dump(netlink.get_addresses(), reply=RTM_NEWADDR):
        if message["index"] != index:
            continue
        ip = message.get_attr("IFA_LOCAL") or message.get_attr("IFA_ADDRESS")
        if not ipaddress.ip_address(ip).is_link_local:
            addresses.append(f"{ip}/{message['prefixlen']}")
    return addresses
