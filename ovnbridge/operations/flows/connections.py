"""Reduces flows to the connections that got through."""

from __future__ import annotations

from collections.abc import Iterable

from ovnbridge.model.flows.flow import Flow
from ovnbridge.operations.flows.tally import Seen, Tally

__all__ = ["Seen", "passed"]


def passed(flows: Iterable[Flow]) -> list[Seen]:
    """Return the application's connections that no ACL dropped, for each pair of pods."""
    tally = Tally(apart=lambda _: True)
    for flow in flows:
        tally.add(flow)
    return tally.passed()
