"""Reads exported flows line by line, so that memory use does not depend on the size of the files."""

from __future__ import annotations

import sqlite3
from collections import Counter
from collections.abc import Hashable, Iterable, Iterator
from contextlib import closing
from dataclasses import dataclass, field
from datetime import UTC, datetime
from itertools import pairwise
from pathlib import Path
from typing import Final, get_args

from ovnbridge.model.address import host_family
from ovnbridge.model.flows.flow import Coverage, Flow, Period
from ovnbridge.model.flows.traffic import TRAFFIC, Handshake
from ovnbridge.model.names import abridged
from ovnbridge.operations.flows import streams
from ovnbridge.operations.flows.envelopes import Entry, Unwrapper
from ovnbridge.operations.flows.flow import VERDICTS, Direction, Gap, NodeRecords
from ovnbridge.operations.sources.files import InputError

_MAX_GAPS: Final = 5
_MAX_NAMED_FILES: Final = 20
_MAX_OTHER_LINES: Final = 50_000
_MAX_OTHER_BYTES: Final = 64 << 20
"""A recording agent writes a line every 30 seconds. So a file with this much else in a row is no export."""
_KNOWN_VALUES: Final = {
    "verdict": VERDICTS,
    "direction": get_args(Direction),
    "traffic": TRAFFIC,
    "handshake": get_args(Handshake),
}
_MAX_UNKNOWN_VALUES: Final = 100
_NOT_EXPORTED: Final = "the agent did not record, or a file is missing"
_ADVICE: Final = (
    "give the agents' export or the output of `ovnbridge flows --output json`, with one record on each line"
)


@dataclass(slots=True)
class _Node:
    """The first and the last time in a node's lines, and the periods of its coverage lines."""

    first: datetime
    last: datetime
    periods: list[Period] = field(default_factory=list)


class ExportedFiles:
    """The files of an export. `nodes` and `warnings` describe what `flows` has read. Raises InputError."""

    def __init__(self, paths: Iterable[Path]) -> None:
        paths = list(paths)
        self._problems: list[str] = []
        """The files that were not read, or not to their end, each with the reason."""
        self._left_out: list[str] = []
        self._files = streams.find_files(paths, lambda path, reason: self._left_out.append(f"{path}: {reason}"))
        if not self._files:
            raise InputError(f"{', '.join(map(str, paths))} has no files to read: {_ADVICE}")
        self._nodes: dict[str, _Node] = {}
        self._skipped = 0
        self._first_skipped = ""
        self._repeated: Counter[str] = Counter()
        self._unknown_values: Counter[str] = Counter()

    def flows(self) -> Iterator[Flow]:
        """Yield each flow once, one file after the other. Raises InputError if no file can be used."""
        with closing(_SeenLines()) as seen:
            for path in self._files:
                name = "standard input" if path == streams.STANDARD_INPUT else str(path)
                for entry in self._read(path, name):
                    if not seen.add(_time_of(entry), entry):
                        self._repeated[name] += 1
                    elif isinstance(entry, Coverage):
                        self._add_coverage(entry)
                    else:
                        self._add_flow(entry)
                        yield entry
        if self._problems and not self._nodes:
            raise InputError(f"{self._problems[0]}; {_ADVICE}")

    def _read(self, path: Path, name: str) -> Iterator[Flow | Coverage]:
        """Skip the lines that are cut off or are log messages. A file with nothing else gets a warning of its own."""
        reasons: list[str] = []
        first_skipped = ""
        skipped = valid = 0
        for number, entry in _entries(streams.read_lines(path, reasons.append), reasons.append):
            if problem := _problem_of(entry):
                first_skipped = first_skipped or f"{name}, line {number}: {problem}"
                skipped += 1
            else:
                assert not isinstance(entry, str)
                valid += 1
                yield entry
        self._problems += (f"{name}: {reason}" for reason in reasons[:1])
        if valid:
            self._skipped += skipped
            self._first_skipped = self._first_skipped or first_skipped
        elif skipped and not reasons:
            self._problems.append(f"no flows in {first_skipped}")

    def _add_flow(self, flow: Flow) -> None:
        self._note_time(flow.node, flow.time)
        for name, known in _KNOWN_VALUES.items():
            if getattr(flow, name) not in known and len(self._unknown_values) < _MAX_UNKNOWN_VALUES:
                self._unknown_values[f"{name} {getattr(flow, name)}"] += 1

    def _note_time(self, name: str, time: datetime) -> _Node:
        node = self._nodes.get(name)
        if node is None:
            node = self._nodes[name] = _Node(time, time)
        elif time > node.last:
            node.last = time
        elif time < node.first:
            node.first = time
        return node

    def _add_coverage(self, line: Coverage) -> None:
        period = line.coverage
        periods = self._note_time(line.node, period.until).periods
        if periods and periods[-1].until == period.since:
            periods[-1] = Period(periods[-1].since, period.until, periods[-1].lost + period.lost)
        else:
            periods.append(period)

    def nodes(self) -> tuple[NodeRecords, ...]:
        """Return the period of each node that occurs in the files."""
        return tuple(_node_records(name, node) for name, node in sorted(self._nodes.items()))

    def warnings(self) -> Iterator[str]:
        """Yield what limits the files as a whole, the losses first."""
        yield from _first_files(self._problems, "are damaged or have no flows")
        if self._skipped:
            yield f"skipped lines that are no flows: {self._skipped}. The first is {self._first_skipped}"
        if self._unknown_values:
            yield (
                f"flows have values of a later release: {abridged(sorted(self._unknown_values), 5)}. Only "
                "`--traffic all` shows unknown traffic, and policies take only flows that are known to have passed"
            )
        yield from _first_files(self._left_out, "are not read")
        if self._repeated:
            files = abridged(list(self._repeated), 5)
            yield f"lines that repeat earlier ones, and count once: {self._repeated.total()}, in {files}"
        if any(not node.periods for node in self._nodes.values()):
            yield "a node has no coverage lines, so its period is only that from its first flow to its last"


def _entries(lines: Iterable[bytes], report: streams.Report) -> Iterator[tuple[int, Entry]]:
    """Yield what the lines contain, each with its line's number."""
    unwrapper = Unwrapper()
    number = other_lines = other_bytes = 0
    for number, line in enumerate(lines, 1):
        other_lines += 1
        other_bytes += len(line)
        for entry in unwrapper.entries(line):
            if not isinstance(entry, str):
                other_lines = other_bytes = 0
            yield number, entry
        if other_lines > _MAX_OTHER_LINES or other_bytes > _MAX_OTHER_BYTES:
            report(f"its rest is not read, because lines {number - other_lines + 1} to {number} have no flow")
            return
    yield from ((number, entry) for entry in unwrapper.rest())


def _problem_of(entry: Entry) -> str:
    """Return why an entry cannot be used, or ""."""
    if isinstance(entry, str):
        return entry[:200]
    if not _is_usable(_time_of(entry)) or (isinstance(entry, Coverage) and not _is_usable(entry.coverage.since)):
        return "a time needs a zone, and a year from 1970 on"
    if isinstance(entry, Coverage):
        return ""
    family = host_family(entry.source.address)
    if family is None or family != host_family(entry.destination.address) or not 0 <= entry.destination.port < 65536:
        return "a flow needs two addresses of one family, and a valid port"
    return "" if 0 <= entry.packets < 1 << 53 else "a flow needs a valid number of packets"


def _is_usable(time: datetime) -> bool:
    return time.tzinfo is not None and 1970 <= time.year < 9999


def _time_of(entry: Flow | Coverage) -> datetime:
    return entry.coverage.until if isinstance(entry, Coverage) else entry.time


def _first_files(messages: list[str], predicate: str) -> Iterator[str]:
    yield from messages[:_MAX_NAMED_FILES]
    if len(messages) > _MAX_NAMED_FILES:
        yield f"{len(messages) - _MAX_NAMED_FILES} more files {predicate}"


def _node_records(name: str, node: _Node) -> NodeRecords:
    """A period can begin in a file that was deleted, so the first line decides where the records begin."""
    periods = sorted(node.periods, key=lambda period: period.since)
    gaps = []
    covered_until = None
    for earlier, later in pairwise(periods):
        covered_until = max(earlier.until, covered_until or earlier.until)
        if later.since > covered_until:
            gaps.append((covered_until.astimezone(UTC), later.since.astimezone(UTC)))
    longest = sorted(sorted(gaps, key=lambda gap: gap[0] - gap[1])[:_MAX_GAPS])
    return NodeRecords(
        node=name,
        state="recording",
        since=node.first.astimezone(UTC),
        until=node.last.astimezone(UTC),
        lost=sum(period.lost for period in periods),
        gaps=tuple(Gap(start=start, end=end, reason=_NOT_EXPORTED) for start, end in longest),
        more_gaps=len(gaps) - len(longest),
    )


class _SeenLines:
    """Recognises the lines that an export has twice: in copies of different days, or after a repeated request.

    A week's export has more lines than memory has room for hashes. So a temporary SQLite table stores them, in the
    order of their times. Files are nearly in that order too, so few of its pages are in use at once. The table takes
    about 20 bytes of a temporary file for each line, and 2 MiB of memory.
    """

    def __init__(self) -> None:
        self._database = sqlite3.connect("")
        self._cursor = self._database.cursor()
        self._cursor.execute("PRAGMA journal_mode = OFF")
        self._cursor.execute("CREATE TABLE seen (second, hash, PRIMARY KEY (second, hash)) WITHOUT ROWID")

    def add(self, time: datetime, line: Hashable) -> bool:
        """Add a line, and return whether it is new. Raises InputError."""
        try:
            self._cursor.execute("INSERT OR IGNORE INTO seen VALUES (?, ?)", (int(time.timestamp()), hash(line)))
        except sqlite3.OperationalError as error:
            raise InputError(f"cannot write a temporary file: {error}; set TMPDIR to a directory with room") from error
        return self._cursor.rowcount > 0

    def close(self) -> None:
        """Delete the file."""
        self._database.close()
