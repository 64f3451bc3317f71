"""Decides which floating next hops a replica has. Every replica computes this from its own BFD sessions. Pure."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from enum import Enum
from typing import NamedTuple

from ovnbridge.model.egress_plan import Failover


class Peer(Enum):
    """The state of another replica."""

    STARTING = "starting"
    """It is new in the plan, or this process is new, and the session has not had time to come up."""
    UP = "up"
    WITHDRAWN = "withdrawn"
    """It sends AdminDown, because it terminates or has lost the external gateway."""
    SILENT = "silent"


class Assignment(NamedTuple):
    """The next hops to assign, and whether to announce them."""

    next_hops: frozenset[str]
    announces: bool


def assign(failover: Failover, peers: Mapping[str, Peer], *, healthy: bool) -> Assignment:
    """Return this replica's next hops: its own, and its share of those whose replica has failed."""
    local = failover.own
    up = [address for address, state in peers.items() if state is Peer.UP]
    silent = [address for address, state in peers.items() if state is Peer.SILENT]
    if not healthy and up:
        return Assignment(frozenset(), announces=False)
    if not healthy:  # No replica is known to work. A silent one may, and must not lose its clients.
        return Assignment(frozenset(local.next_hops), announces=not silent)
    if len(silent) > (len(peers) + 1) / 2:  # This replica is probably the one that is cut off.
        return Assignment(frozenset(local.next_hops), announces=False)
    next_hops = set(local.next_hops)
    for peer in failover.peers:
        has_failed = peers.get(peer.address) in (Peer.WITHDRAWN, Peer.SILENT)
        if has_failed and _successor(peer.address, [local.address, *up]) == local.address:
            next_hops.update(peer.next_hops)
    return Assignment(frozenset(next_hops), announces=True)


def _successor(failed: str, candidates: list[str]) -> str:
    """Choose by rendezvous hashing, so that the choice stays when another candidate fails or returns."""
    scores = {name: hashlib.sha256(f"{failed} {name}".encode()).digest() for name in candidates}
    return max(scores, key=scores.__getitem__)
