"""Reads and writes the routing tables of FRR and of ovn-controller. Blocking."""

from __future__ import annotations

import socket
from collections.abc import Iterator, Set
from dataclasses import dataclass, field
from typing import Any, Final

from pyroute2.netlink.rtnl import RTM_DELROUTE, RTM_NEWROUTE

from ovnbridge.bgp.evpn.admission import Routes
from ovnbridge.model.evpn import FIRST_OVN_TABLE, TABLES, links_of
from ovnbridge.node.linux import commands, netlink, netlink_socket
from ovnbridge.node.linux.netlink_socket import Netlink

NOTIFICATIONS: Final = 0x40 | 0x400
"""The netlink groups of IPv4 and IPv6 routes."""
_OVN: Final = 84
_BGP: Final = 186
_COPIED: Final = 80
"""The protocol of the speaker's routes. zebra would delete those of `_BGP` at its start, and the agent its own."""


@dataclass
class Table:
    """The routes of one table that zebra or the speaker wrote, and whether ovn-controller advertises any in it."""

    routes: dict[str, frozenset[str]] = field(default_factory=dict)
    is_advertised: bool = False


def changed_in(data: bytes) -> set[int]:
    """Return the tables of VNIs in which notifications show a change."""
    routes = (payload for kind, _, _, payload in netlink_socket.split(data) if kind in (RTM_NEWROUTE, RTM_DELROUTE))
    return {table for table in map(netlink.table_in, routes) if table in TABLES}


def read(numbers: Set[int]) -> dict[int, Table]:
    """Return the tables with these numbers. Raises OSError."""

    def is_wanted(payload: bytes) -> bool:
        return payload[netlink.ROUTE_PROTOCOL] in (_OVN, _BGP, _COPIED) and netlink.table_in(payload) in numbers

    tables = {number: Table() for number in numbers}
    with Netlink() as sock:
        for family, everywhere in ((socket.AF_INET, "0.0.0.0"), (socket.AF_INET6, "::")):
            for message in sock.dump(netlink.get_routes(family), reply=RTM_NEWROUTE, keep=is_wanted):
                table = tables[message.get_attr("RTA_TABLE")]
                if message["proto"] == _OVN:
                    table.is_advertised = True
                elif hops := frozenset(_gateways(message)):
                    table.routes[f"{message.get_attr('RTA_DST') or everywhere}/{message['dst_len']}"] = hops
    return tables


def _gateways(message: Any) -> Iterator[str]:
    for hop in message.get_attr("RTA_MULTIPATH") or (message,):
        if gateway := hop.get_attr("RTA_GATEWAY"):
            yield gateway


def write(vni: int, installed: Routes, wanted: Routes) -> None:
    """Change the routes that ovn-controller learns for a VNI. Raises OSError."""
    place = f"table {FIRST_OVN_TABLE + vni} proto {_COPIED}"
    bridge = links_of(vni).bridge
    lines = [f"route del {prefix} {place}" for prefix in installed.keys() - wanted.keys()]
    for prefix, hops in wanted.items():
        if installed.get(prefix) != hops:
            next_hops = " ".join(f"nexthop via {hop} dev {bridge} onlink" for hop in sorted(hops))
            lines.append(f"route replace {prefix} {place} {next_hops}")
    commands.batch("ip", lines)


def delete_routes_of_zebra(table: int) -> None:
    """Delete the routes that zebra has written to a table. Raises OSError."""
    _flush(table, _BGP)


def _flush(table: int, protocol: int) -> None:
    for family in ("-4", "-6"):  # It fails for a table that does not exist.
        commands.run("ip", family, "route", "flush", "table", str(table), "proto", str(protocol), check=False)


def question_advertisement(vni: int) -> None:
    """Delete what ovn-controller advertises, and make it write that again if it still applies. Raises OSError."""
    _flush(FIRST_OVN_TABLE + vni, _OVN)
    request_exchange(vni)


def request_exchange(vni: int) -> None:
    """Make ovn-controller compare SB with the tables of all VNIs whose port it has. Raises OSError.

    It does that when one of those tables changes. It ignores its own routes, so another route comes and goes.
    """
    other = f"blackhole 0.0.0.0/32 table {FIRST_OVN_TABLE + vni} proto {_COPIED}"
    commands.batch("ip", [f"route replace {other}", f"route del {other}"])
