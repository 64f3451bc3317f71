"""Adds the ACLs that every ACL which drops or rejects packets needs beside it, whichever object it comes from."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

import msgspec

from ovnbridge.compile import ovn_defects
from ovnbridge.compile.rows import acl
from ovnbridge.engine.feature import Feature
from ovnbridge.engine.items import Item, Row
from ovnbridge.engine.reader import Reader, Unit

_ROUTERS_ECHO_REPLY: Final = (
    "(icmp4.type == 0 || icmp6.type == 129) && ip.ttl == {253, 254} && (ct.new || ct.est) && !ct.rpl"
)
"""Matches an OVN router's answer to a ping on the kernel datapath.

The kernel cannot change an ICMP type, so ovs-vswitchd builds the reply, which keeps the conntrack state of the request.
No sender can forge that state: to conntrack, an echo reply is either a reply or invalid.
The TTL is that of an answer from the VPC's own router, or from a peer's.
"""
_ECHO_PRIORITY: Final = 32765
"""In the first tier, and below only the isolation of VPCs."""


def completed(feature: Feature) -> Feature:
    """Return a feature whose denying ACLs let replies pass and stop open connections. Units of pods yield no ACLs."""

    def complete(unit: Unit) -> Unit:
        def run(reader: Reader, key: str) -> Iterable[Item]:
            return with_companions(reader, list(unit.run(reader, key)))

        return unit if unit.table == "Pod" else msgspec.structs.replace(unit, run=run)

    return msgspec.structs.replace(feature, units=tuple(map(complete, feature.units)))


def with_companions(reader: Reader, items: list[Item]) -> list[Item]:
    """Return the items of one unit, and the ACLs that its denying ACLs need."""
    acls = [item for item in items if isinstance(item, Row) and item.table == "ACL"]
    denying = [row for row in acls if row.columns["action"] in ("drop", "reject")]
    if not denying:
        return items
    return [*items, *_tracking_acls(acls, denying), *_echo_acls(denying), *ovn_defects.pass_acls(reader, denying)]


def _tracking_acls(acls: list[Row], denying: list[Row]) -> Iterator[Row]:
    """Yield an ACL that turns on connection tracking, for each port group or switch that denies and has none.

    OVN recognises a reply only on a switch that has a load balancer with a VIP, or an `allow-related` ACL. This one
    matches no packet.
    """
    tracking = {row.parent for row in acls if row.columns["action"] == "allow-related"}
    for parent in dict.fromkeys(row.parent for row in denying):
        if parent is not None and parent not in tracking:
            yield acl(parent, "to-lport", 0, "0", "allow-related", ids={"parent": str(parent.key)})


def _echo_acls(denying: list[Row]) -> Iterator[Row]:
    """Yield an ACL that admits the routers' echo replies, for each port group or switch that denies ingress."""
    for parent in dict.fromkeys(row.parent for row in denying if row.columns["direction"] == "to-lport"):
        assert parent is not None
        ids = {"parent": str(parent.key), ovn_defects.MARK: "echo-reply"}
        yield acl(parent, "to-lport", _ECHO_PRIORITY, _ROUTERS_ECHO_REPLY, "allow-related", ids=ids)
