"""Addresses of load balancers that this node answers for, although no interface has them.

A local route makes the kernel take an address for its own: neighbours are answered on the link whose network the
address is in, and our rules or kube-proxy's lead what comes there to the backends. Fed by `keeper` with `LocalAddress`
rows. When the address is new here, the neighbours are told.
"""

from __future__ import annotations

import contextlib
import socket
from collections.abc import Mapping, Sequence
from ipaddress import ip_address, ip_interface, ip_network
from pathlib import Path
from typing import Final

from pyroute2.netlink.rtnl import RTM_NEWROUTE

from ovnbridge.engine.desired import DesiredStore, RowKey
from ovnbridge.engine.diff import Change, Delete, Insert
from ovnbridge.model.kernel import LOCAL_ADDRESS
from ovnbridge.node.compile.rows import PROTOCOL
from ovnbridge.node.dataplane.tables import Rows
from ovnbridge.node.linux import netlink, packets
from ovnbridge.node.linux import snapshot as host_kernel
from ovnbridge.node.linux import veth as pod_link
from ovnbridge.node.linux.executor import Kernel
from ovnbridge.node.linux.netlink import LOCAL_TABLE, Netlink, NetlinkError
from ovnbridge.node.plan import HostLink
from ovnbridge.observe.log import logger

log = logger(__name__)

_LOOPBACK: Final = 1


class Announcer:
    """See the module's docstring; a `Facility`."""

    tables: Final = frozenset({LOCAL_ADDRESS})

    def __init__(self, kernel: Kernel) -> None:
        self._kernel = kernel

    async def read(self, desired: DesiredStore) -> Rows:
        """Our local routes: those with our protocol. Raises OSError."""
        return await self._kernel.run(_read)

    async def write(self, changes: Sequence[Change], desired: DesiredStore) -> Mapping[RowKey, str]:
        """Add and remove addresses; returns none, since errors are raised."""
        await self._kernel.run(_write, changes)
        for change in changes:
            if isinstance(change, Insert):
                self._kernel.later(_announce, str(change.key))
        return {}


def _read() -> Rows:
    with Netlink() as sock:
        found = [
            message
            for family in (socket.AF_INET, socket.AF_INET6)
            for message in sock.dump(netlink.get_routes(family), reply=RTM_NEWROUTE, keep=_is_ours)
        ]
    return {(LOCAL_ADDRESS, message.get_attr("RTA_DST")): {} for message in found}


def _is_ours(payload: bytes) -> bool:
    return payload[4] == LOCAL_TABLE and payload[5] == PROTOCOL


def _write(changes: Sequence[Change]) -> None:
    requests = []
    for change in changes:
        host = ip_network(str(change.key))
        if isinstance(change, Insert):
            requests.append(netlink.local_route(_LOOPBACK, str(host), protocol=PROTOCOL))
        elif isinstance(change, Delete):
            requests.append(netlink.delete_route(_LOOPBACK, str(host), table=LOCAL_TABLE))
    with Netlink() as sock:
        sock.apply(requests)
        for change in changes:
            if isinstance(change, Delete) and (link := _link(sock, str(change.key))) and ":" in str(change.key):
                with contextlib.suppress(NetlinkError):  # it went with a link of the same name
                    sock.apply([netlink.answer_for(link.index, str(change.key), answer=False)])


def _announce(address: str) -> None:
    """Tell the neighbours on the link whose network the address is in, and have the kernel answer them.

    For a local route it answers ARP by itself, but solicitations only for addresses that it is a proxy for.
    """
    with Netlink() as sock:
        link = _link(sock, address)
        if link is None:
            log.info("no link has the network of a load balancer's address", address=address)
            return
        if ":" in address:
            Path("/proc/sys/net/ipv6/conf", link.name, "proxy_ndp").write_text("1")
            sock.apply([netlink.answer_for(link.index, address)])
    packets.announce("", link.name, link.mac, [address])
    log.info("address announced", address=address, interface=link.name)


def _link(sock: Netlink, address: str) -> HostLink | None:
    """The link whose network an address is in."""
    for entry in host_kernel.read().addresses:
        if entry.link != "lo" and ip_address(address) in ip_interface(entry.address).network:
            return pod_link.read_link(sock, entry.link)
    return None
