"""Decides which floating next hops a replica holds. Every replica computes this from its own BFD sessions. Pure."""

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


class Duty(NamedTuple):
    """The next hops to hold, and whether to announce them."""

    next_hops: frozenset[str]
    announces: bool


def duty(failover: Failover, peers: Mapping[str, Peer], *, healthy: bool) -> Duty:
    """Return this replica's next hops: its own, and its share of those whose replica has failed."""
    own = frozenset(failover.own.next_hops)
    up = [address for address, state in peers.items() if state is Peer.UP]
    if not healthy:
        return Duty(frozenset() if up else own, announces=not up and Peer.SILENT not in peers.values())
    silent = sum(state is Peer.SILENT for state in peers.values())
    if 2 * silent > len(peers) + 1:  # This replica is probably the one that is cut off.
        return Duty(own, announces=False)
    me = failover.own.address
    failed = (peer for peer in failover.peers if peers.get(peer.address) in (Peer.WITHDRAWN, Peer.SILENT))
    taken = (hop for peer in failed if _successor(peer.address, [me, *up]) == me for hop in peer.next_hops)
    return Duty(own.union(taken), announces=True)


def _successor(failed: str, candidates: list[str]) -> str:
    """Choose by rendezvous hashing, so that the choice stays when another candidate fails or returns."""
    return max(candidates, key=lambda candidate: hashlib.sha256(f"{failed} {candidate}".encode()).digest())
