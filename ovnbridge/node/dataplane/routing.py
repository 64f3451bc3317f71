"""Reads and writes links, routes and ip rules through netlink.

In the main table, only routes through `ovn0` are rows; in other tables, all routes are. They are few, so they are read
again for each comparison. An administrator's route to the same destination satisfies a desired route.
"""

from __future__ import annotations

import errno
import ipaddress
import os
import socket
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

from pyroute2.netlink.rtnl import RTM_NEWROUTE, RTM_NEWRULE

from ovnbridge.engine.desired import DesiredStore, RowKey
from ovnbridge.engine.diff import Change, Delete, Insert, Update
from ovnbridge.model import evpn
from ovnbridge.model.kernel import LINK, ROUTE, RULE
from ovnbridge.node.compile.rows import PROTOCOL
from ovnbridge.node.dataplane.tables import Rows, wanted_rows
from ovnbridge.node.linux import links, netlink
from ovnbridge.node.linux.executor import Kernel
from ovnbridge.node.linux.netlink import MAIN_TABLE
from ovnbridge.node.linux.netlink_socket import Netlink
from ovnbridge.node.names import NODE_INTERFACE

_DEFAULT_METRIC_V6: Final = 1024
_OTHERS: Final = frozenset({253, 255})  # default, local
_FAMILIES: Final = (socket.AF_INET, socket.AF_INET6)
_MISSING: Final = frozenset({errno.ESRCH, errno.ENOENT, errno.ENODEV})


class Routing:
    """The backend for `Link`, `Route` and `Rule` rows."""

    tables: Final = frozenset({LINK, ROUTE, RULE})

    def __init__(self, kernel: Kernel) -> None:
        self._kernel = kernel

    async def read(self, desired: DesiredStore) -> Rows:
        """Read all rows. Raises OSError."""
        return await self._kernel.run(_read, wanted_rows(desired, ROUTE), wanted_rows(desired, LINK))

    async def write(self, changes: Sequence[Change], desired: DesiredStore) -> Mapping[RowKey, str]:
        """Apply the changes one by one. Return the error of each row that failed."""
        return await self._kernel.run(_write, changes, desired)


def _read(wanted: Mapping[Any, Mapping[str, Any]], wanted_links: Iterable[Any]) -> Rows:
    """Read the kernel's links, routes and rules that the agent may manage."""
    names = dict(socket.if_nameindex())
    rows: Rows = {}
    elsewhere: Rows = {}
    with Netlink() as sock:
        rows |= _read_links(sock, wanted_links)
        for family in _FAMILIES:
            for message in sock.dump(netlink.get_routes(family), reply=RTM_NEWROUTE, keep=_may_concern):
                prefix = _prefix(message, "RTA_DST", "dst_len")
                table = message.get_attr("RTA_TABLE") or message["table"]
                columns = _route(message, table) | {"link": names.get(message.get_attr("RTA_OIF"), "")}
                if ipaddress.ip_network(prefix).is_link_local:
                    continue
                if table != MAIN_TABLE or names.get(message.get_attr("RTA_OIF")) == NODE_INTERFACE:
                    rows[ROUTE, (table, prefix)] = columns
                elif (table, prefix) in wanted and wanted[table, prefix]["source"] == columns["source"]:
                    elsewhere[ROUTE, (table, prefix)] = dict(wanted[table, prefix])
            for message in sock.dump(netlink.get_rules(family), reply=RTM_NEWRULE):
                mark = message.get_attr("FRA_FWMARK") or 0
                if mark or message.get_attr("FRA_SRC"):
                    table = message.get_attr("FRA_TABLE") or message["table"]
                    key = (message.get_attr("FRA_PRIORITY") or 0, _prefix(message, "FRA_SRC", "src_len"), table)
                    rows[RULE, key] = {"protocol": message.get_attr("FRA_PROTOCOL") or 0, "mark": mark}
                    rows[RULE, key]["mask"] = message.get_attr("FRA_FWMASK") or 0
                    rows[RULE, key]["skip_to"] = message.get_attr("FRA_GOTO") or 0
    return elsewhere | rows


def _read_links(sock: Netlink, names: Iterable[Any]) -> Rows:
    rows: Rows = {}
    for name in names:
        if columns := links.read(sock, name):
            rows[LINK, name] = columns
    return rows


def _may_concern(payload: bytes) -> bool:
    if payload[netlink.ROUTE_TYPE] != netlink.UNICAST or payload[netlink.ROUTE_TABLE] in _OTHERS:
        return False
    return netlink.table_in(payload) not in evpn.TABLES


def _prefix(message: Any, attribute: str, length: str) -> str:
    default = "::" if message["family"] == socket.AF_INET6 else "0.0.0.0"
    return f"{message.get_attr(attribute) or default}/{message[length]}"


def _route(message: Any, table: int) -> dict[str, Any]:
    """Convert a route message to columns. The kernel's default IPv6 metric is reported as 0."""
    metric = message.get_attr("RTA_PRIORITY") or 0
    limits = message.get_attr("RTA_METRICS")
    return {
        "table": table,
        "gateway": message.get_attr("RTA_GATEWAY") or "",
        "source": message.get_attr("RTA_PREFSRC") or "",
        "scope": message["scope"],
        "protocol": message["proto"],
        "metric": 0 if message["family"] == socket.AF_INET6 and metric == _DEFAULT_METRIC_V6 else metric,
        "mtu": (limits.get_attr("RTAX_MTU") or 0) if limits else 0,
    }


def _write(changes: Sequence[Change], desired: DesiredStore) -> dict[RowKey, str]:
    failed: dict[RowKey, str] = {}
    with Netlink() as sock:
        indexes = {name: number for number, name in socket.if_nameindex()}
        for change in changes:
            at = change.table, change.key
            row = desired.row(*at)
            if row is None and not isinstance(change, Delete):
                continue  # The row was withdrawn after the comparison. The next comparison handles that.
            if change.table == LINK:
                try:
                    if row is not None and isinstance(change, Update):
                        links.write(sock, change, row.columns)
                except OSError as error:
                    failed[at] = str(error)
                continue
            codes = sock.attempt(list(_requests(change, dict(row.columns) if row else {}, indexes)))
            code = codes[-1] if codes else errno.ENODEV
            if code and not (isinstance(change, Delete) and code in _MISSING):
                failed[at] = os.strerror(code)
    return failed


def _requests(change: Change, columns: dict[str, Any], indexes: Mapping[str, int]) -> Iterable[Any]:
    """Yield the netlink requests for a change; only the last must succeed. A route needs its link to exist."""
    assert isinstance(change.key, tuple)
    if change.table == RULE:
        priority = int(change.key[0])
        source = str(change.key[1])
        table = int(change.key[2])
        if not isinstance(change, Insert):
            # A rule with `skip_to` has no table, so only its protocol tells it from another program's.
            yield netlink.delete_rule(source, table=table, priority=priority, protocol=0 if table else PROTOCOL)
        if not isinstance(change, Delete):
            yield netlink.new_rule(source, table=table, priority=priority, **columns)
        return
    table = int(change.key[0])
    prefix = str(change.key[1])
    name = NODE_INTERFACE if table == MAIN_TABLE else columns.pop("link", "")
    link = indexes.get(name, 0)
    if name and not link:
        return
    if isinstance(change, Delete):
        yield netlink.delete_route(link, prefix, table=table)
    else:
        yield netlink.replace_route(link, prefix, **columns)
