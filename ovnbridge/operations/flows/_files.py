"""Reads exported flows line by line, so that memory use does not depend on the size of the files."""

from __future__ import annotations

import argparse
import gzip
import heapq
import zlib
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from itertools import chain, pairwise
from pathlib import Path
from typing import IO, Final

import msgspec

from ovnbridge.model.address import host_family
from ovnbridge.model.flows._flow import Coverage, Period
from ovnbridge.model.flows.wire import _Ring
from ovnbridge.operations.flows._coverage import note_left_out, shortened
from ovnbridge.operations.flows.flow import Flow, FlowFilter, FlowPage, Gap, NodeRecords
from ovnbridge.operations.sources.files import InputError

_FLOW: Final = msgspec.json.Decoder(Flow)
_COVERAGE: Final = msgspec.json.Decoder(Coverage)
_LONGEST_LINE: Final = 1 << 20
_MOST_GAPS: Final = 5
_NOT_EXPORTED: Final = "the agent did not record, or a file is missing"
_ADVICE: Final = "give the files of the agents' export, or the output of `ovnbridge flows --output json`"


def add_option(parser: argparse.ArgumentParser) -> None:
    """Add `--flows`."""
    about = "read exported flows in place of the agents: a file, also with .gz, or a directory; can be repeated"
    parser.add_argument("--flows", type=Path, action="append", metavar="PATH", help=about)


def given(values: argparse.Namespace) -> list[Path]:
    """Return the paths of `--flows`."""
    paths = getattr(values, "flows", None) or []
    return [paths] if isinstance(paths, Path) else list(paths)


@dataclass(slots=True)
class _Node:
    """The first and the last time in a node's lines, and the periods of its coverage lines."""

    first: datetime
    last: datetime
    periods: list[Period] = field(default_factory=list)


class ExportedFiles:
    """The files of an export. `nodes` and `warnings` describe what `flows` has read. Raises InputError."""

    def __init__(self, paths: Iterable[Path]) -> None:
        files = chain.from_iterable(map(_files, paths))
        self._files = list({path.resolve(): path for path in files}.values())
        self._nodes: dict[str, _Node] = {}
        self._skipped = 0
        self._first_skipped = ""

    def flows(self) -> Iterator[Flow]:
        """Yield the flows, one file after the other. Raises InputError."""
        for path in self._files:
            try:
                with gzip.open(path) if path.suffix == ".gz" else path.open("rb") as file:
                    yield from self._read(path, file)
            except (OSError, EOFError, zlib.error) as error:
                raise InputError(f"{path}: {getattr(error, 'strerror', None) or error}") from error

    def _read(self, path: Path, file: IO[bytes] | gzip.GzipFile) -> Iterator[Flow]:
        """Skip a line that is cut off or is a log message. A file with nothing else is an error."""
        has_valid_line = False
        problem = ""
        for number, line in enumerate(iter(lambda: file.readline(_LONGEST_LINE), b""), 1):
            try:
                flow = self._parse(line)
            except (ValueError, RecursionError) as error:
                if line.strip():
                    problem = problem or f"{path}, line {number}: {error}"
                    self._skipped += 1
                continue
            has_valid_line = True
            if flow is not None:
                yield flow
        if problem and not has_valid_line:
            raise InputError(f"{problem}; {_ADVICE}")
        self._first_skipped = self._first_skipped or problem

    def _parse(self, line: bytes) -> Flow | None:
        """Return a line's flow, or None for a coverage line. Raises ValueError."""
        try:
            flow = _FLOW.decode(line)
        except msgspec.DecodeError as error:
            try:
                self._add_coverage(_COVERAGE.decode(line))
            except msgspec.DecodeError:
                raise ValueError(str(error)) from None
            return None
        family = host_family(flow.source.address)
        if family is None or family != host_family(flow.destination.address) or not 0 <= flow.destination.port < 65536:
            raise ValueError("a flow needs two addresses of one family, and a valid port")
        self._note_time(flow.node, flow.time)
        return flow

    def _note_time(self, name: str, time: datetime) -> _Node:
        if time.tzinfo is None or not 1970 <= time.year < 9999:
            raise ValueError("a time needs a zone, and a year from 1970 on")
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
        if period.since.tzinfo is None:
            raise ValueError("a time needs a zone")
        periods = self._note_time(line.node, period.until).periods
        if periods and periods[-1].until == period.since:
            periods[-1] = Period(periods[-1].since, period.until, periods[-1].lost + period.lost)
        else:
            periods.append(period)

    def nodes(self) -> tuple[NodeRecords, ...]:
        """Return the period of each node that occurs in the files."""
        return tuple(_node_records(name, node) for name, node in sorted(self._nodes.items()))

    def warnings(self) -> Iterator[str]:
        """Yield what limits the files as a whole."""
        if self._skipped:
            yield f"skipped lines that are no flows: {self._skipped}. The first is {self._first_skipped}"
        if any(not node.periods for node in self._nodes.values()):
            yield "a node has no coverage lines, so its period is only that from its first flow to its last"

    def newest(self, wanted: FlowFilter, limit: int) -> FlowPage:
        """Read the files, and return the newest wanted flows. Raises InputError."""
        kept: list[tuple[datetime, int, Flow]] = []
        left_out: dict[_Ring, datetime] = {}
        count = 0
        for count, flow in enumerate(filter(wanted.matches, self.flows()), 1):
            heapq.heappush(kept, (flow.time, count, flow))
            if len(kept) > limit:
                note_left_out(left_out, (heapq.heappop(kept)[2],))
        flows = tuple(flow for _, _, flow in sorted(kept))
        nodes = tuple(shortened(node, left_out) for node in self.nodes())
        return FlowPage(flows=flows, cursor=len(flows), nodes=nodes, omitted=count - len(flows))


def _files(path: Path) -> Sequence[Path]:
    if not path.is_dir():
        return [path]
    files = sorted(entry for entry in path.rglob("*") if entry.name.endswith((".jsonl", ".jsonl.gz")))
    if not files:
        raise InputError(f"{path} has no files that end in .jsonl or .jsonl.gz: {_ADVICE}")
    return files


def _node_records(name: str, node: _Node) -> NodeRecords:
    """A period can begin in a file that was deleted, so the first line decides where the records begin."""
    periods = sorted(node.periods, key=lambda period: period.since)
    gaps = []
    covered_until = None
    for earlier, later in pairwise(periods):
        covered_until = max(earlier.until, covered_until or earlier.until)
        if later.since > covered_until:
            gaps.append((covered_until.astimezone(UTC), later.since.astimezone(UTC)))
    longest = sorted(sorted(gaps, key=lambda gap: gap[0] - gap[1])[:_MOST_GAPS])
    return NodeRecords(
        node=name,
        state="recording",
        since=node.first.astimezone(UTC),
        until=node.last.astimezone(UTC),
        lost=sum(period.lost for period in periods),
        gaps=tuple(Gap(start=start, end=end, reason=_NOT_EXPORTED) for start, end in longest),
        more_gaps=len(gaps) - len(longest),
    )
