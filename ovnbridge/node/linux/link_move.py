"""Moves addresses, routes and permanent neighbours from one host link to another. Blocking.

Each item is copied before it is removed, so an interrupted move can be repeated safely. The kernel's own messages are
sent back with the other link's index, which preserves route attributes that this module does not know.

The invariant: a lookup of any destination gives the same next hop and source as before, through the other link. So
routes with the protocol `kernel` move too. NetworkManager writes such routes itself, and the kernel ignores the copy of
one that it has just added for an address.

A floating address does not move, because kube-vip or keepalived will delete it from the link where they added it. The
other link has a copy for as long as the original exists, and a route to its subnet.
"""

from __future__ import annotations

import contextlib
import errno
import ipaddress
import struct
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Any, Final, TypeAlias

from pyroute2.netlink import NLM_F_APPEND, NLM_F_CREATE
from pyroute2.netlink.rtnl import (
    RTM_DELADDR,
    RTM_DELNEIGH,
    RTM_DELROUTE,
    RTM_NEWADDR,
    RTM_NEWNEIGH,
    RTM_NEWROUTE,
)

from ovnbridge.node.linux import netlink
from ovnbridge.node.linux.netlink_socket import Netlink, NetlinkError

_HEADER: Final = struct.Struct("=IHHII")
_INDEX: Final = 4
"""The offset of the ifindex in address and neighbour messages."""
_ADDRESS_HEADER = 8
_ROUTE_HEADER = 12
_NEIGHBOUR_HEADER = 12
_IFA_ADDRESS = 1
_IFA_LOCAL = 2
_IFA_LABEL = 3
_IFA_BROADCAST = 4
_IFA_CACHEINFO = 6
_IFA_FLAGS = 8
_IFA_PRIORITY = 9
_PERMANENT: Final = 0x80
_FOREVER: Final = 0xFFFFFFFF
_NO_PREFIX_ROUTE: Final = 0x200
_COPY_METRIC: Final = struct.pack("=I", 1079)
"""The metric that marks an address as the copy of a floating one."""
_COPY_PROTOCOL: Final = 179
"""The protocol that marks a route to the subnet of a floating address."""
_RTA_DST = 1
_RTA_PRIORITY = 6
_LINK_SCOPE = 253
_RTA_OIF = 4
_RTA_GATEWAY = 5
_RTA_VIA = 18
_RTA_MULTIPATH = 9
_RTA_CACHEINFO = 12
_RTA_NEXTHOP = 30
_NDA_CACHEINFO = 3
_NDA_PROBES = 4
_BY_KERNEL: Final = 2
"""The protocol of the route to an address's subnet."""
_ON_LINK: Final = 4
_INET6: Final = 10
_FAMILIES: Final = (2, _INET6)
_REMOVAL: Final = {RTM_NEWADDR: RTM_DELADDR, RTM_NEWROUTE: RTM_DELROUTE, RTM_NEWNEIGH: RTM_DELNEIGH}
_GONE: Final = (errno.ESRCH, errno.EADDRNOTAVAIL, errno.ENOENT)

Things: TypeAlias = list[tuple[int, bytes]]
"""The type and payload of netlink messages that describe addresses, routes and neighbours."""
_Prefix: TypeAlias = ipaddress.IPv4Interface | ipaddress.IPv6Interface
_Network: TypeAlias = ipaddress.IPv4Network | ipaddress.IPv6Network


class _Message(dict[str, Any]):
    """A netlink request with a pre-encoded payload, in the form that `Netlink` sends."""

    data: bytes

    def __init__(self, kind: int, payload: bytes, *, flags: int = 0) -> None:
        super().__init__(header={"type": kind, "flags": flags, "sequence_number": 0}, attrs=[])
        self._payload = payload

    def encode(self) -> None:
        header = self["header"]
        size = _HEADER.size + len(self._payload)
        self.data = _HEADER.pack(size, header["type"], header["flags"], header["sequence_number"], 0) + self._payload


def move(source: int, target: int) -> int:
    """Move everything between two links, given by index, and return the number of items.

    On failure, the move is rolled back and NetlinkError is raised.
    """
    with Netlink() as sock:
        return _move(sock, source, target, _read(sock, source))


def move_to_bridge(interface: int, bridge: int, *, joined: bool = False, own: Collection[str] = ()) -> int:
    """Move like `move`, but leave floating addresses on the interface and synchronize their copies on the bridge.

    `joined` means that the host's addresses have moved before. `own` has the node's addresses, which never float.
    """
    with Netlink() as sock:
        # One reading decides and moves, or an address that is added meanwhile would move although it floats.
        routes = _routes_to(sock, interface)
        addresses = _dump(sock, netlink.get_addresses(), RTM_NEWADDR)
        floating = _floating(addresses, interface, bridge, joined=joined, node_addresses=own)
        wanted = {_prefix(payload): (RTM_NEWADDR, _address(payload, 0, bridge, copy=True)) for payload in floating}
        copies = (payload for payload in addresses if _index(payload) == bridge and _is_copy(payload))
        have = {_prefix(payload): (RTM_NEWADDR, payload) for payload in copies}
        _remove(sock, [thing for prefix, thing in have.items() if prefix not in wanted])
        added = [thing for prefix, thing in wanted.items() if prefix not in have]
        _create(sock, added)
        moved = {_prefix(payload).network for payload in addresses if _is_movable(payload, bridge)}
        on_link = {_destination(route) for route in routes if _is_by_kernel(route)}
        subnets = {_prefix(payload).network for payload in floating if _has_route(payload, on_link)}
        routed = {subnet for subnet in subnets if subnet.num_addresses > 1}
        _route_subnets(sock, bridge, routed - moved)
        things = _things(interface, addresses, routes, _permanent_neighbours(sock, interface), without=floating)
        return len(added) + _move(sock, interface, bridge, things)


def snapshot(*links: int) -> Things:
    """Return everything that `move` would take from these links."""
    with Netlink() as sock:
        things: Things = []
        for link in links:
            things += _copies(_read(sock, link), link, 0)
        return list(dict.fromkeys(things))


def carried(bridge: int, interface: int, *, joined: bool = False, own: Collection[str] = ()) -> Things:
    """Return what the bridge will have after `move_to_bridge`, without the copies of floating addresses."""
    with Netlink() as sock:
        addresses = _dump(sock, netlink.get_addresses(), RTM_NEWADDR)
        floating = _floating(addresses, interface, bridge, joined=joined, node_addresses=own)
        things: Things = []
        for link in (bridge, interface):
            things += _copies(_read(sock, link, without=floating), link, 0)
        return list(dict.fromkeys(things))


def leased(link: int) -> list[str]:
    """Return the link's addresses that have a lifetime (DHCP, SLAAC). `move` makes them permanent."""
    with Netlink() as sock:
        addresses = _dump(sock, netlink.get_addresses(), RTM_NEWADDR)
        payloads = [payload for payload in addresses if _is_movable(payload, link)]
    return [str(_prefix(payload).ip) for payload in payloads if not payload[netlink.ADDRESS_FLAGS] & _PERMANENT]


def restore(link: int, things: Things) -> None:
    """Add the items of a snapshot to a link. Raises NetlinkError."""
    with Netlink() as sock:
        _create(sock, _copies(things, 0, link))


def _move(sock: Netlink, source: int, target: int, things: Things) -> int:
    if not things:
        return 0
    originals = _copies(things, source, source)
    copies = _copies(things, source, target)
    before = set(_copies(_read(sock, target), target, target))
    try:
        _create(sock, copies)
        _remove(sock, [_removal(thing, original) for thing, original in zip(things, originals, strict=True)])
    except NetlinkError:
        with contextlib.suppress(NetlinkError):  # the kernel processes every request even if some fail
            _create(sock, originals)
        with contextlib.suppress(NetlinkError):
            _remove(sock, [thing for thing in copies if thing not in before])
        raise
    return len(things)


def _removal(thing: tuple[int, bytes], original: tuple[int, bytes]) -> tuple[int, bytes]:
    """Return what deletes an item. A route with a nexthop object, as of systemd-networkd, matches only by its ID."""
    kind, payload = thing
    attributes = dict(_attributes(payload, _ROUTE_HEADER)) if kind == RTM_NEWROUTE else {}
    if _RTA_NEXTHOP not in attributes:
        return original
    hop = (_RTA_OIF, _RTA_GATEWAY, _RTA_VIA, _RTA_MULTIPATH, _RTA_CACHEINFO)
    return kind, payload[:8] + bytes(4) + _encoded([entry for entry in attributes.items() if entry[0] not in hop])


def _floating(
    addresses: list[bytes], interface: int, bridge: int, *, joined: bool, node_addresses: Collection[str]
) -> list[bytes]:
    """Return the addresses that another program added to the interface beside the host's own.

    After the interface has joined the bridge, these are all new addresses. Before, they are the permanent host
    addresses (/32, /128), and new ones in a subnet that an interrupted move has brought to the bridge.
    """
    here = {_prefix(payload): payload for payload in addresses if _is_movable(payload, interface)}
    there = {_prefix(payload) for payload in addresses if _is_movable(payload, bridge)}
    families = {prefix.version for prefix in (*here, *there) if prefix.network.num_addresses > 1}
    moved = {prefix.network for prefix in there} - {prefix.network for prefix in there if prefix in here}
    of_node = set(map(ipaddress.ip_address, node_addresses))

    def floats(prefix: _Prefix, payload: bytes) -> bool:
        if prefix in there or prefix.ip in of_node:
            return False
        if joined:
            return True
        if not payload[netlink.ADDRESS_FLAGS] & _PERMANENT:
            return False
        if prefix.network.num_addresses > 1:
            return prefix.network in moved
        return bool(of_node) or prefix.version in families  # without the node's addresses, a single one may be its own

    return [payload for prefix, payload in here.items() if floats(prefix, payload)]


def _has_route(address: bytes, on_link: Collection[_Network]) -> bool:
    """Return whether the subnet of an address has a route: the kernel's own, or one of `on_link`."""
    return not _flags(address) & _NO_PREFIX_ROUTE or _prefix(address).network in on_link


def _flags(address: bytes) -> int:
    return int(struct.unpack("=I", dict(_attributes(address, _ADDRESS_HEADER)).get(_IFA_FLAGS, bytes(4)))[0])


def _is_by_kernel(route: bytes) -> bool:
    return route[netlink.ROUTE_PROTOCOL] == _BY_KERNEL


def _route_subnets(sock: Netlink, bridge: int, subnets: Collection[_Network]) -> None:
    """Route exactly these subnets of floating addresses to the bridge.

    The kernel's own route leads to the interface, which no longer delivers replies. These routes take precedence: an
    IPv4 route as the first of equal ones, and an IPv6 route by its metric.
    """
    routes = (route for family in _FAMILIES for route in _dump(sock, netlink.get_routes(family), RTM_NEWROUTE))
    have = {_destination(route): route for route in routes if route[5] == _COPY_PROTOCOL and _leads_to(route, bridge)}
    stale = (route for subnet, route in have.items() if subnet not in subnets)
    _remove(sock, [(RTM_NEWROUTE, _route(route, 0, 0)) for route in stale])
    missing = (_subnet_route(subnet, bridge) for subnet in subnets if subnet not in have)
    additions = [_Message(RTM_NEWROUTE, route, flags=NLM_F_CREATE) for route in missing]
    sock.apply(additions, tolerate=(errno.EEXIST,))


def _subnet_route(subnet: _Network, link: int) -> bytes:
    if subnet.version == 6:
        family = _INET6
        scope = 0
        metric = 1
    else:
        family = 2
        scope = _LINK_SCOPE
        metric = 0
    table, kind = netlink.MAIN_TABLE, netlink.UNICAST
    header = struct.pack("=8BI", family, subnet.prefixlen, 0, 0, table, _COPY_PROTOCOL, scope, kind, 0)
    attributes = [
        (_RTA_DST, subnet.network_address.packed),
        (_RTA_OIF, struct.pack("=i", link)),
        (_RTA_PRIORITY, struct.pack("=I", metric)),
    ]
    return header + _encoded(attributes)


def _destination(route: bytes) -> _Network:
    everything = bytes(16 if route[0] == _INET6 else 4)
    return ipaddress.ip_network((dict(_attributes(route, _ROUTE_HEADER)).get(_RTA_DST, everything), route[1]))


def _remove(sock: Netlink, things: Things) -> None:
    removals = [_Message(_REMOVAL[kind], payload) for kind, payload in reversed(things)]
    sock.apply(removals, tolerate=_GONE)


def _create(sock: Netlink, things: Things) -> None:
    append = {RTM_NEWROUTE: NLM_F_APPEND}  # never replace an existing route
    requests = [_Message(kind, payload, flags=NLM_F_CREATE | append.get(kind, 0)) for kind, payload in things]
    sock.apply(requests, tolerate=(errno.EEXIST,))


def _read(sock: Netlink, link: int, without: Collection[bytes] = ()) -> Things:
    addresses = _dump(sock, netlink.get_addresses(), RTM_NEWADDR)
    return _things(link, addresses, _routes_to(sock, link), _permanent_neighbours(sock, link), without)


def _things(
    link: int, addresses: list[bytes], routes: list[bytes], neighbours: list[bytes], without: Collection[bytes]
) -> Things:
    """Return a link's addresses, routes and neighbours, in that order. `without` lists addresses to omit."""
    left_out = set(map(_prefix, without))
    addresses = [payload for payload in addresses if _is_movable(payload, link) and _prefix(payload) not in left_out]
    staying = {prefix.network for prefix in left_out} - {_prefix(payload).network for payload in addresses}
    routes = [route for route in routes if not (_is_by_kernel(route) and _destination(route) in staying)]
    addresses = [_without_unwanted_route(payload, routes) for payload in addresses]
    # The kernel lists IPv6 addresses with the latest first, and prefers that one as a source.
    of_ipv6 = [payload for payload in addresses if payload[netlink.FAMILY] == _INET6]
    addresses = [*(payload for payload in addresses if payload not in of_ipv6), *reversed(of_ipv6)]
    # Routes to gateways must come first. The narrowest scope has the highest number.
    routes.sort(key=lambda payload: -payload[netlink.ROUTE_SCOPE])
    return [
        *((RTM_NEWADDR, payload) for payload in addresses),
        *((RTM_NEWROUTE, payload) for payload in routes),
        *((RTM_NEWNEIGH, payload) for payload in neighbours),
    ]


def _without_unwanted_route(address: bytes, routes: list[bytes]) -> bytes:
    """Give `noprefixroute` to an address whose route the host has replaced by one with another metric."""
    attributes = dict(_attributes(address, _ADDRESS_HEADER))
    usual = struct.pack("=I", 256 if address[netlink.FAMILY] == _INET6 else 0)
    to_subnet = (route for route in routes if _destination(route) == _prefix(address).network)
    in_main_table = (route for route in to_subnet if route[netlink.ROUTE_TABLE] == netlink.MAIN_TABLE)
    metrics = {dict(_attributes(route, _ROUTE_HEADER)).get(_RTA_PRIORITY, bytes(4)) for route in in_main_table}
    if not metrics or attributes.get(_IFA_PRIORITY, usual) in metrics:
        return address
    attributes[_IFA_FLAGS] = struct.pack("=I", _flags(address) | _NO_PREFIX_ROUTE)
    return address[:_ADDRESS_HEADER] + _encoded(list(attributes.items()))


def _routes_to(sock: Netlink, link: int) -> list[bytes]:
    """Return the routes through a link, except those that each link has, and those to floating addresses' subnets."""
    routes = []
    for family in _FAMILIES:
        for route in _dump(sock, netlink.get_routes(family), RTM_NEWROUTE):
            for payload in _separate_hops(route):
                is_local = payload[netlink.ROUTE_TABLE] == netlink.LOCAL_TABLE
                is_copy = payload[netlink.ROUTE_PROTOCOL] == _COPY_PROTOCOL
                if not is_local and not is_copy and _leads_to(payload, link) and not _is_of_each_link(payload):
                    routes.append(payload)
    return routes


def _is_of_each_link(route: bytes) -> bool:
    """Return whether the kernel gives each link such a route. In a VRF, the local ones are in its table."""
    if not _is_by_kernel(route):
        return False
    destination = _destination(route)
    return route[7] != netlink.UNICAST or (destination.version == 6 and destination.is_link_local)


def _permanent_neighbours(sock: Netlink, link: int) -> list[bytes]:
    neighbours = []
    for family in _FAMILIES:
        for payload in _dump(sock, netlink.get_neighbours(family), RTM_NEWNEIGH):
            if _index(payload) == link and struct.unpack_from("=H", payload, 8)[0] == netlink.NUD_PERMANENT:
                neighbours.append(payload)
    return neighbours


def _copies(things: Things, source: int, target: int) -> Things:
    """Rewrite the items for another link."""
    return [(kind, _COPY[kind](payload, source, target)) for kind, payload in things]


def _dump(sock: Netlink, request: Any, reply: int) -> list[bytes]:
    """Return the raw payloads of a dump, without the duplicates that a restarted dump produces."""
    payloads: dict[bytes, None] = {}

    def keep(payload: bytes) -> bool:
        payloads[payload] = None
        return False

    sock.dump(request, reply=reply, keep=keep)
    return list(payloads)


def _index(payload: bytes) -> int:
    return int(struct.unpack_from("=i", payload, _INDEX)[0])


def _is_movable(payload: bytes, link: int) -> bool:
    """Return whether an address is on the link and is neither a copy nor IPv6 link-local."""
    if _index(payload) != link or _is_copy(payload):
        return False
    return payload[netlink.FAMILY] != _INET6 or not _prefix(payload).ip.is_link_local


def _prefix(payload: bytes) -> _Prefix:
    attributes = dict(_attributes(payload, _ADDRESS_HEADER))
    address = attributes.get(_IFA_LOCAL) or attributes[_IFA_ADDRESS]
    return ipaddress.ip_interface((address, payload[netlink.ADDRESS_PREFIX_LENGTH]))


def _is_copy(payload: bytes) -> bool:
    return dict(_attributes(payload, _ADDRESS_HEADER)).get(_IFA_PRIORITY) == _COPY_METRIC


def _address(payload: bytes, _source: int, link: int, *, copy: bool = False) -> bytes:
    """Rewrite an address without its lifetime. It is already in use, so DAD is disabled.

    It keeps the label of an alias, such as `eth0:1`, and stays deprecated, so that it does not become a source.
    """
    by_kind = dict(_attributes(payload, _ADDRESS_HEADER))
    kept = [_IFA_ADDRESS, _IFA_LOCAL, _IFA_BROADCAST, _IFA_PRIORITY]
    if b":" in by_kind.get(_IFA_LABEL, b"") and not copy:
        kept.append(_IFA_LABEL)
    if by_kind.get(_IFA_CACHEINFO, b"").startswith(bytes(4)):  # Its preferred lifetime is over.
        by_kind[_IFA_CACHEINFO] = struct.pack("=4I", 0, _FOREVER, 0, 0)
        kept.append(_IFA_CACHEINFO)
    flags = _flags(payload) & _NO_PREFIX_ROUTE
    if copy:
        by_kind[_IFA_PRIORITY] = _COPY_METRIC
        flags = _NO_PREFIX_ROUTE
    if payload[netlink.FAMILY] == _INET6:
        flags |= netlink.IFA_F_NODAD
    prefix_length, scope = payload[netlink.ADDRESS_PREFIX_LENGTH], payload[netlink.ADDRESS_SCOPE]
    header = struct.pack("=BBBBi", payload[netlink.FAMILY], prefix_length, 0, scope, link)
    attributes = [(kind, value) for kind, value in by_kind.items() if kind in kept]
    return header + _encoded([*attributes, (_IFA_FLAGS, struct.pack("=I", flags))])


def _separate_hops(payload: bytes) -> Iterator[bytes]:
    """Split an IPv6 multipath route into one route for each next hop, as the kernel adds and deletes them."""
    attributes = dict(_attributes(payload, _ROUTE_HEADER)) if payload[netlink.FAMILY] == _INET6 else {}
    hops = attributes.pop(_RTA_MULTIPATH, b"")
    if not hops:
        yield payload
    for offset, _ in _hops(hops):
        hop = hops[offset : offset + struct.unpack_from("=H", hops, offset)[0]]
        yield payload[:_ROUTE_HEADER] + _encoded([*attributes.items(), (_RTA_MULTIPATH, hop)])


def _leads_to(payload: bytes, link: int) -> bool:
    for kind, value in _attributes(payload, _ROUTE_HEADER):
        if kind == _RTA_OIF and struct.unpack("=i", value)[0] == link:
            return True
        if kind == _RTA_MULTIPATH and link in {hop for _, hop in _hops(value)}:
            return True
    return False


def _route(payload: bytes, source: int, target: int) -> bytes:
    """Rewrite a route to use the link `target` in place of `source`."""
    flags = struct.unpack_from("=I", payload, 8)[0] & _ON_LINK
    attributes = []
    for kind, value in _attributes(payload, _ROUTE_HEADER):
        if kind == _RTA_OIF:
            if struct.unpack("=i", value)[0] == source:
                value = struct.pack("=i", target)
        elif kind == _RTA_MULTIPATH:
            hops = bytearray(value)
            for offset, link in _hops(value):
                hops[offset + 2] &= _ON_LINK
                struct.pack_into("=i", hops, offset + 4, target if link == source else link)
            value = bytes(hops)
        if kind not in (_RTA_CACHEINFO, _RTA_NEXTHOP):
            attributes.append((kind, value))
    return payload[:8] + struct.pack("=I", flags) + _encoded(attributes)


def _hops(value: bytes) -> Iterator[tuple[int, int]]:
    """Yield the offset and ifindex of each next hop (struct rtnexthop)."""
    offset = 0
    while offset + 8 <= len(value):
        length, _, _, link = struct.unpack_from("=HBBi", value, offset)
        if length < 8:
            return
        yield offset, link
        offset += (length + 3) & ~3


def _neighbour(payload: bytes, _source: int, link: int) -> bytes:
    """Rewrite a neighbour entry without the kernel's statistics."""
    attributes = _attributes(payload, _NEIGHBOUR_HEADER)
    kept = [(kind, value) for kind, value in attributes if kind not in (_NDA_CACHEINFO, _NDA_PROBES)]
    return payload[:_INDEX] + struct.pack("=i", link) + payload[8:_NEIGHBOUR_HEADER] + _encoded(kept)


def _attributes(payload: bytes, offset: int) -> Iterator[tuple[int, bytes]]:
    while offset + 4 <= len(payload):
        length, kind = struct.unpack_from("=HH", payload, offset)
        if length < 4:
            return
        yield kind, payload[offset + 4 : offset + length]
        offset += (length + 3) & ~3


def _encoded(attributes: list[tuple[int, bytes]]) -> bytes:
    return b"".join(
        struct.pack("=HH", 4 + len(value), kind) + value + bytes(-len(value) % 4) for kind, value in attributes
    )


_COPY: Final[Mapping[int, Callable[[bytes, int, int], bytes]]] = {
    RTM_NEWADDR: _address,
    RTM_NEWROUTE: _route,
    RTM_NEWNEIGH: _neighbour,
}
