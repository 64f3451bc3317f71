"""Reads the host's links and addresses, and watches netlink notifications.

Only relevant messages are decoded, because a node has hundreds of pod links, each with a link-local address and routes.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
import struct
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from typing import Final

import msgspec
from pyroute2.netlink.rtnl import (
    RTM_DELADDR,
    RTM_DELLINK,
    RTM_DELROUTE,
    RTM_DELRULE,
    RTM_NEWADDR,
    RTM_NEWLINK,
    RTM_NEWROUTE,
    RTM_NEWRULE,
)

from ovnbridge.node.compile.rows import PROTOCOL
from ovnbridge.node.linux import netlink, netlink_socket
from ovnbridge.node.linux.netlink_socket import Netlink
from ovnbridge.node.linux.veth import read_link
from ovnbridge.node.names import NODE_INTERFACE
from ovnbridge.node.plan import HostAddress, HostLink

MONITOR_GROUPS: Final = 0x1 | 0x10 | 0x40 | 0x80 | 0x100 | 0x400 | 0x40000
"""The netlink groups for links, and for IPv4 and IPv6 addresses, routes and rules."""
_SOL_NETLINK = 270
_LISTEN_ALL_NSID = 8
_SCOPE_LINK: Final = 253
_RTA_OIF: Final = 4


class HostState(msgspec.Struct, frozen=True, kw_only=True):
    """The host's addresses and links.

    For links without an address, except `ovn0`, only the name and the index are read.
    """

    links: Mapping[str, HostLink]
    addresses: tuple[HostAddress, ...]

    @property
    def ips(self) -> frozenset[str]:
        """The addresses without prefix lengths."""
        return frozenset(entry.address.partition("/")[0] for entry in self.addresses)


def read() -> HostState:
    """Take a snapshot of the host's addresses and links. Blocking."""
    names = dict(socket.if_nameindex())
    with Netlink() as sock:
        messages = sock.dump(netlink.get_addresses(), reply=RTM_NEWADDR, keep=_is_not_link_local)
        addresses = tuple(
            HostAddress(link=names[message["index"]], address=netlink.address_of(message))
            for message in messages
            if message["index"] in names
        )
        wanted = {entry.link for entry in addresses} | ({NODE_INTERFACE} & set(names.values()))
        detailed = [read_link(sock, name) for name in sorted(wanted)]
    links = {name: HostLink(name=name, index=index) for index, name in names.items() if name != NODE_INTERFACE}
    return HostState(links=links | {link.name: link for link in detailed if link is not None}, addresses=addresses)


def _is_not_link_local(payload: bytes) -> bool:
    return payload[netlink.ADDRESS_SCOPE] != _SCOPE_LINK


def _of_main_table(payload: bytes) -> bool:
    return payload[netlink.ROUTE_TABLE] == netlink.MAIN_TABLE and payload[netlink.ROUTE_TYPE] == netlink.UNICAST


@contextlib.contextmanager
def watching(
    concerns: Callable[[bytes], bool],
    changed: Callable[[], None],
    groups: int = MONITOR_GROUPS,
    *,
    pods: bool = False,
    lost: Callable[[], None] = lambda: None,
) -> Iterator[None]:
    """Call `changed`, while the context is open, for each notification that `concerns` accepts and after an overflow.

    With `pods`, also listen to the namespaces that have the peers of the host's veth pairs. After an overflow,
    `lost` is called first.
    """
    with Netlink(groups=groups) as monitor:
        if pods:
            with contextlib.suppress(PermissionError):  # needs CAP_NET_BROADCAST
                monitor.socket.setsockopt(_SOL_NETLINK, _LISTEN_ALL_NSID, 1)
        monitor.socket.setblocking(False)

        def read() -> None:
            while True:
                try:
                    data = monitor.socket.recv(1 << 16)
                except BlockingIOError:
                    return
                except OSError:  # ENOBUFS: notifications were lost
                    lost()
                    changed()
                    continue
                if concerns(data):
                    changed()

        loop = asyncio.get_running_loop()
        loop.add_reader(monitor.socket.fileno(), read)
        try:
            yield
        finally:
            loop.remove_reader(monitor.socket.fileno())


def concerns_host(data: bytes, links: Iterable[int], names: Collection[str] = ()) -> bool:
    """Return whether notifications concern the given links, a managed route, any rule or a global address."""
    indexes = frozenset(links)
    for kind, _, _, payload in netlink_socket.split(data):
        if kind in (RTM_NEWLINK, RTM_DELLINK):
            if netlink.index_in(payload) in indexes or any(name.encode() + b"\0" in payload for name in names):
                return True
        elif kind in (RTM_NEWADDR, RTM_DELADDR):
            if _is_not_link_local(payload):
                return True
        elif kind in (RTM_NEWROUTE, RTM_DELROUTE):
            is_managed = payload[netlink.ROUTE_PROTOCOL] == PROTOCOL
            if is_managed or (_of_main_table(payload) and _output(payload) in indexes):
                return True
        elif kind in (RTM_NEWRULE, RTM_DELRULE):
            return True
    return False


def _output(payload: bytes) -> int:
    """Return the RTA_OIF attribute of a route message."""
    offset = 12
    while offset + 4 <= len(payload):
        length, kind = struct.unpack_from("=HH", payload, offset)
        if kind == _RTA_OIF:
            return netlink.index_in(payload, offset + 4)
        if length < 4:
            break
        offset += (length + 3) & ~3
    return 0
