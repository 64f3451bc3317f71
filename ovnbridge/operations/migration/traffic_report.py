"""Sorts the connections that have changed into lost, opened and announced ones."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, Literal, TypeAlias

import msgspec

Effect: TypeAlias = Literal["lost", "opened"]
_CHANGE: Final = re.compile(r".+? to (?P<target>.+): (?P<before>[a-z ]+) before, (?P<now>[a-z ]+) now")


class Announcement(msgspec.Struct, frozen=True):
    """The verdict has said that the migration has this effect on some connections.

    Their description begins with `source`, and has `words`.
    """

    effect: Effect
    words: str
    reason: str
    source: str = ""

    def undone(self) -> Announcement:
        """Return what a rollback does to the same connections."""
        effect: Effect = "opened" if self.effect == "lost" else "lost"
        return Announcement(effect, self.words, f"with ovnbridge, {self.reason}", self.source)


class TrafficReport(msgspec.Struct, frozen=True):
    """The lines of `traffic.changes`, by their effect."""

    lost: list[str] = []
    opened: list[str] = []
    announced: list[str] = []

    def lines(self, most: int | None = None) -> Iterator[str]:
        """Format the report, with at most so many connections of each kind."""
        sections = {"Lost": self.lost, "Opened": self.opened, "Changed as the verdict announced": self.announced}
        for heading, changes in sections.items():
            if changes:
                yield f"{heading} ({len(changes)}):"
                yield from (f"  - {change}" for change in changes[:most])


def report_of(changes: Iterable[str], announcements: Sequence[Announcement]) -> TrafficReport:
    """A connection that is closed both times is left out."""
    report = TrafficReport()
    for change in changes:
        effect = _effect(change)
        reasons = [
            told.reason
            for told in announcements
            if change.startswith(told.source) and told.words in change and told.effect == effect
        ]
        if reasons:
            report.announced.append(f"{change}: {reasons[0]}")
        elif effect is not None:
            (report.lost if effect == "lost" else report.opened).append(change)
    return report


def _effect(change: str) -> Effect | None:
    """A pod's refusal shows that packets reach it. For a Service, a node may refuse."""
    found = _CHANGE.fullmatch(change)
    assert found is not None
    reach = {"no answer": 0, "refused": int(found["target"].startswith("pod ")), "open": 2}
    gain = reach[found["now"]] - reach[found["before"]]
    if gain == 0:
        return None
    return "opened" if gain > 0 else "lost"
