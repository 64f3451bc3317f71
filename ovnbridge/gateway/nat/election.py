"""Decides which replica is active, from the heartbeats of the others. Pure.

The active replica stays active when another one starts or returns, because each change interrupts the traffic.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple


class Heartbeat(NamedTuple):
    """The state of one replica. `sender` is the time of its start, in ns. `term` increases with each takeover."""

    sender: int
    active: bool = False
    term: int = 0
    uplink: bool = True
    preferred: bool = False
    leaving: bool = False

    @property
    def rank(self) -> tuple[bool, bool, int, int]:
        """The greatest rank wins. The older replica wins a tie, because a new one may lack the connections."""
        return self.uplink, self.preferred, self.term, -self.sender


def decide(own: Heartbeat, heard: Collection[Heartbeat], *, starting: bool) -> Heartbeat:
    """Return a replica's next state. `starting`: it may not have heard the others, or received their connections."""
    others = [beat for beat in heard if not beat.leaving]
    active_others = [beat for beat in others if beat.active]
    newest_term = max(beat.term for beat in (own, *heard))
    if own.active:
        if any(beat.rank > own.rank for beat in active_others):
            return own._replace(active=False, term=newest_term)
        if others and not active_others:  # Term 0 means that a replica has never met another. It loses against 1.
            return own._replace(term=max(newest_term, 1))
        return own
    own = own._replace(term=newest_term)
    has_met_peer = newest_term > 0 or len(heard) > 0
    if active_others:
        is_fitter = all((own.uplink, own.preferred) > (beat.uplink, beat.preferred) for beat in active_others)
        takes_over = is_fitter and not starting
    else:
        is_first = all(own.rank > beat._replace(term=newest_term).rank for beat in others)
        takes_over = is_first and (has_met_peer or not starting)
    if not takes_over:
        return own
    return own._replace(active=True, term=newest_term + 1 if has_met_peer else 0)
