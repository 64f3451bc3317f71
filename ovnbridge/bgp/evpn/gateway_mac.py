"""Announces the MAC address of a segment's gateway from its active node, so that the fabric floods no frames to it.

A node that has lost power withdraws nothing, and a fabric chooses between two such routes by the lower VTEP address,
before it compares their metrics. But it prefers a sticky route (RFC 7432, section 15.2). So a node that takes over from
a failed one marks its route as sticky, until the failed node's session has ended:

    node1 is active      node1: plain
    node1 loses power    node1: plain    node2: sticky
    after the hold time                  node2: plain, which the next take-over can override

zebra announces the entries of the VNI's bridge. This one is dynamic, because ovn-controller deletes static ones.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from ovnbridge.bgp.evpn.activity import Activity
from ovnbridge.model.evpn import Network, links_of
from ovnbridge.node.linux import commands

_REFRESH_SECONDS: Final = 60.0
"""The kernel deletes a dynamic entry after 300 s."""


class Entry(NamedTuple):
    """The gateway's forwarding entry."""

    mac: str
    is_sticky: bool


class GatewayMac:
    """The entry of one segment. `stale_seconds` is how long a neighbour may keep the routes of a failed node."""

    def __init__(self, node: str, stale_seconds: float) -> None:
        self._node = node
        self._stale_seconds = stale_seconds
        self._planned_since: int | None = None
        self._written: Entry | None = None
        self._refresh_at = 0.0

    def wanted(self, now: float, segment: Network, activity: Activity) -> Entry | None:
        """Return the entry that this node must have."""
        if activity.since is None or not segment.gateway_mac:
            return None
        # After a failure, the controller prefers this node only when its take-over has lasted.
        if segment.preferred == self._node and activity.took_over_at != activity.since:
            self._planned_since = activity.since
        follows_failure = self._planned_since != activity.since
        return Entry(segment.gateway_mac, follows_failure and now < activity.since + self._stale_seconds)

    def is_due(self, now: float, entry: Entry | None) -> bool:
        """Return whether the kernel needs `write`."""
        return entry != self._written or now >= self._refresh_at

    def write(self, now: float, vni: int, entry: Entry | None) -> None:
        """Replace the dynamic entries of the VNI's bridge, also those of a former speaker. Blocking. Raises OSError."""
        local = links_of(vni).local
        listed = commands.listing("bridge", "-json", "fdb", "show", "dev", local)
        obsolete = {found["mac"] for found in listed if found.get("state") not in ("static", "permanent")}
        lines = []
        if entry is not None:
            obsolete.discard(entry.mac.lower())
            lines.append(f"fdb replace {entry.mac} dev {local} master dynamic{' sticky' if entry.is_sticky else ''}")
        lines += (f"fdb del {mac} dev {local} master" for mac in obsolete)
        commands.batch("bridge", lines)
        self._written = entry
        self._refresh_at = now + _REFRESH_SECONDS
