"""Makes this node answer ARP and NDP for load balancer addresses that no interface has.

Each `LocalAddress` row becomes a local route, so the kernel treats the address as its own. It answers on the link whose
subnet contains the address, and ovnbridge's or kube-proxy's rules forward the traffic to backends. A new address is
announced to the neighbours.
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
from ovnbridge.node.linux import netlink, packets, snapshot, veth
from ovnbridge.node.linux.executor import Kernel
from ovnbridge.node.linux.netlink import LOCAL_TABLE
from ovnbridge.node.linux.netlink_socket import Netlink, NetlinkError
from ovnbridge.node.plan import HostLink
from ovnbridge.observe.log import logger

log = logger(__name__)

_LOOPBACK: Final = 1


class Announcer:
    """The backend for `LocalAddress` rows."""

    tables: Final = frozenset({LOCAL_ADDRESS})

    def __init__(self, kernel: Kernel) -> None:
        self._kernel = kernel

    async def read(self, desired: DesiredStore) -> Rows:
        """Read the local routes that have ovnbridge's protocol number. Raises OSError."""
        return await self._kernel.run(_read)

    async def write(self, changes: Sequence[Change], desired: DesiredStore) -> Mapping[RowKey, str]:
        """Add and remove addresses. Failures raise an exception, so the result is always empty."""
        await self._kernel.run(_write, changes)
        for change in changes:
            if isinstance(change, Insert):
                self._kernel.later(_announce, str(change.key))
        return {}


def _read() -> Rows:
    rows: Rows = {}
    with Netlink() as sock:
        for family in (socket.AF_INET, socket.AF_INET6):
            for message in sock.dump(netlink.get_routes(family), reply=RTM_NEWROUTE, keep=_is_owned):
                rows[LOCAL_ADDRESS, message.get_attr("RTA_DST")] = {}
    return rows


def _is_owned(payload: bytes) -> bool:
    return payload[netlink.ROUTE_TABLE] == LOCAL_TABLE and payload[netlink.ROUTE_PROTOCOL] == PROTOCOL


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
            if not isinstance(change, Delete):
                continue
            link = _link(sock, str(change.key))
            if link and ":" in str(change.key):
                with contextlib.suppress(NetlinkError):  # the entry was removed when the link was recreated
                    sock.apply([netlink.answer_for(link.index, str(change.key), answer=False)])


def _announce(address: str) -> None:
    """Announce an address on the link whose subnet contains it.

    The kernel answers ARP for a local route, but it answers neighbour solicitations only with a proxy NDP entry.
    """
    with Netlink() as sock:
        link = _link(sock, address)
        if link is None:
            log.info("load balancer address not announced: it is in no link's subnet", address=address)
            return
        if ":" in address:
            Path("/proc/sys/net/ipv6/conf", link.name, "proxy_ndp").write_text("1")
            sock.apply([netlink.answer_for(link.index, address)])
    packets.announce("", link.name, link.mac, [address])
    log.info("address announced", address=address, interface=link.name)


def _link(sock: Netlink, address: str) -> HostLink | None:
    """Return the link whose subnet contains the address."""
    for entry in snapshot.read().addresses:
        if entry.link != "lo" and ip_address(address) in ip_interface(entry.address).network:
            return veth.read_link(sock, entry.link)
    return None
