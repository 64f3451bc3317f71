"""The results of pings or TCP connections from every source to every target."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass


@dataclass(frozen=True)
class Matrix:
    """Whether each (source, target) pair responded. For pairs in `deniable`, no response is not a failure."""

    answers: Mapping[tuple[str, str], bool]
    deniable: frozenset[tuple[str, str]] = frozenset()

    @property
    def ok(self) -> bool:
        return not self.failures

    @property
    def failures(self) -> list[tuple[str, str]]:
        """The pairs that should have responded and did not."""
        return [pair for pair in self.due if not self.answers[pair]]

    @property
    def due(self) -> list[tuple[str, str]]:
        """The pairs that must respond."""
        return [pair for pair in self.answers if pair not in self.deniable]

    def table(self) -> str:
        """Format a row per source and a numbered column per target: `+` responded, `-` failed, `.` not required."""
        sources = list(dict.fromkeys(source for source, _ in self.answers))
        targets = list(dict.fromkeys(target for _, target in self.answers))
        width = max((len(source) for source in sources), default=0)
        column = max(len(str(len(targets))), 1)
        lines = [" " * width + " " + " ".join(str(number).rjust(column) for number in range(1, len(targets) + 1))]
        for source in sources:
            cells = " ".join(self._mark((source, target)).rjust(column) for target in targets)
            lines.append(f"{source.ljust(width)} {cells}")
        lines += [f"{number}: {target}" for number, target in enumerate(targets, 1)]
        return "\n".join(lines)

    def _mark(self, pair: tuple[str, str]) -> str:
        if self.answers.get(pair):
            return "+"
        return "-" if pair in self.answers and pair not in self.deniable else "."
