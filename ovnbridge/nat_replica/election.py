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
        """The greatest rank wins among active replicas, and among standby replicas if none is active.

        The older replica wins a tie, because one that has just started may lack the connections.
        """
        return self.uplink, self.preferred, self.term, -self.sender


def decide(own: Heartbeat, heard: Collection[Heartbeat], *, starting: bool) -> Heartbeat:
    """Return a replica's next state. `starting`: it may not have heard the others, or received their connections."""
    others = [one for one in heard if not one.leaving]
    rivals = [one for one in others if one.active]
    newest = max(one.term for one in (own, *heard))
    if own.active:
        if any(one.rank > own.rank for one in rivals):
            return own._replace(active=False, term=newest)
        # Term 0 is that of a replica that has never heard another one. It loses against a term with a standby.
        return own._replace(term=max(newest, 1)) if others and not rivals else own
    own = own._replace(term=newest)
    if rivals:
        wins = not starting and all(own.rank[:2] > one.rank[:2] for one in rivals)
    else:
        informed = not starting or bool(heard or newest)  # a term above 0 comes from another replica
        wins = informed and all(own.rank > one._replace(term=newest).rank for one in others)
    return own._replace(active=True, term=newest + bool(newest or heard)) if wins else own
