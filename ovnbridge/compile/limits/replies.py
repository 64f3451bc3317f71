"""Finds out what takes a server's replies to outside clients.

A router policy chooses a pod's way out by its source address. It cannot tell a reply from a request, so a reply does
not return on the way of its request. The policies of NAT rules, pods and NAT gateways are read from NB, which is the
one place that has all of them.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple

from ovnbridge.compile import priorities
from ovnbridge.compile.gateways import egress_sources, nat_routes
from ovnbridge.compile.nat import uplinks
from ovnbridge.engine.feature import Fact
from ovnbridge.engine.items import Member
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import IndexName
from ovnbridge.model import address
from ovnbridge.model.ovn import Key

_SOURCE: Final = re.compile(r"ip[46]\.src == ([0-9a-f.:/]+)(?: && (tcp|udp|sctp)\.src == (\d+))?")
BY_OVN: Final = "a NAT rule in OVN"
REPLIES_MARK: Final = "nat-replies"
"""External ID of the policies of `reply_routes.py`."""
PORT_STEP: Final = 2
"""What the policy of a forwarded port adds to the priority for a floating IP."""
_OVN_REPLIES: Final = (priorities.OVN_NAT_REPLIES, priorities.OVN_NAT_REPLIES + PORT_STEP)


class Server(NamedTuple):
    """An address in a VPC. Without a `protocol`, it stands for all ports. `pod` is the key of its pod, if known."""

    vpc: str
    address: str
    protocol: str = ""
    port: int = 0
    pod: str = ""


class WayOut(NamedTuple):
    """A router policy for the egress of a source. `owner` describes the object that asks for it."""

    priority: int
    owner: str
    is_gateway_pod: bool
    vpc: str
    source: str
    protocol: str = ""
    port: int = 0

    def takes(self, server: Server) -> bool:
        """Return whether the policy matches all replies of a server."""
        has_port = not self.protocol or (self.protocol, self.port) == (server.protocol, server.port)
        return has_port and address.contains(str(address.network(self.source)), server.address)


def way_out(reader: Reader, server: Server) -> WayOut | None:
    """Return the policy that takes a server's replies, or None if they follow its subnet's way out."""
    ways = [*reader.by(_WAYS, f"{server.vpc} {server.address}"), *reader.by(_WAYS, server.vpc)]
    ways += _through_egress_gateways(reader, server)
    return max((way for way in ways if way.takes(server)), default=None)


def priority_of_ovn(reader: Reader, server: Server) -> int:
    """Return the priority of the policy that returns a server's replies through a NAT rule in OVN, or 0."""
    ways = reader.by(_WAYS, _replies_key(server.vpc, server.address))
    return max((way.priority for way in ways if way.takes(server)), default=0)


def _through_egress_gateways(reader: Reader, server: Server) -> Iterator[WayOut]:
    for key in reader.keys(egress_sources.KIND):
        sources = reader.query(egress_sources.sources, key)
        if (
            not isinstance(sources, egress_sources.Sources)
            or reader.query(egress_sources.served_vpc, key) != server.vpc
        ):
            continue
        cidrs = list(sources.cidrs)
        if server.pod and egress_sources.group_name(key) in reader.query(_egress_groups, server.pod):
            cidrs.append(server.address)
        for cidr in cidrs:
            yield WayOut(priorities.GATEWAY_EGRESS, f"{egress_sources.KIND} {key}", True, server.vpc, cidr)


@memoised
def _egress_groups(reader: Reader, pod: str) -> frozenset[Key]:
    """Return the port groups of the egress gateways that select a pod."""
    return frozenset(item.key for item in egress_sources.pod_memberships(reader, pod) if isinstance(item, Member))


def _of_policy(uuid: str, key: Key, row: Mapping[str, Any]) -> tuple[str, WayOut | None]:
    ids = row.get("external_ids") or {}
    if nat_routes.MARK in ids:
        owner = f"VpcNatGateway {ids[nat_routes.MARK]}"
    elif uplinks.MARK in ids or (REPLIES_MARK in ids and row.get("priority") in _OVN_REPLIES):
        owner = BY_OVN
    elif row.get("priority") == priorities.POD_EGRESS and "subnet" in ids:
        owner = "the annotation eip, snat or north_gateway"
    else:
        return uuid, None
    may_list_destinations = nat_routes.MARK in ids or REPLIES_MARK in ids
    source = _SOURCE.match(row["match"]) if may_list_destinations else _SOURCE.fullmatch(row["match"])
    if source is None or address.family(source[1]) is None:
        return uuid, None
    port = int(source[3] or 0)
    return uuid, WayOut(row["priority"], owner, nat_routes.MARK in ids, str(key[0]), source[1], source[2] or "", port)


def _replies_key(vpc: str, host: str) -> str:
    return f"{vpc} {host} replies"


def _index_entries(way: WayOut) -> list[tuple[str, WayOut]]:
    if way.priority in _OVN_REPLIES:  # Such a policy follows from `way_out`, which therefore must not see it.
        return [(_replies_key(way.vpc, way.source), way)]
    return [(way.vpc if "/" in way.source else f"{way.vpc} {way.source}", way)]


_WAYS: Final[IndexName[WayOut]] = IndexName("ways-out")
INDEX: Final = _WAYS.catalogue("WayOut", _index_entries)
"""The policies by VPC and source address. Those for a CIDR are listed under the VPC alone."""
FACT: Final = Fact("Logical_Router_Policy", INDEX.table, _of_policy)
