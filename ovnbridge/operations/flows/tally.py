"""Counts the application's connections by workload and port, in bounded memory. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Hashable, Iterator
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Final, TypeAlias

from ovnbridge.former import former_names
from ovnbridge.model.flows.flow import Endpoint, Flow, port_label
from ovnbridge.model.flows.traffic import APPLICATION
from ovnbridge.operations.flows import timeline
from ovnbridge.operations.flows.flow import VERDICTS
from ovnbridge.operations.flows.timeline import Timeline

MAX_CONNECTIONS: Final = 50_000
MAX_ENDS: Final = 20_000
MAX_OUTSIDE: Final = 256
"""The outside addresses that are kept for one port of a workload. `ANYWHERE` stands for all further ones."""
ANYWHERE: Final = ("0.0.0.0/0", "::/0")
_MAX_NODES: Final = 10
_DROPPED: Final = "dropped"
_Key: TypeAlias = tuple[int, int, str, int, bool]
"""The numbers of both ends, the protocol, the port, and whether OVN picked the connections up in the middle."""


@dataclass(frozen=True, kw_only=True)
class Seen:
    """The connections from one source to one port of a destination. `source.port` is 0."""

    source: Endpoint
    destination: Endpoint
    protocol: str
    nodes: frozenset[str]
    """The nodes that recorded them, at most ten."""
    count: int
    last: datetime

    @property
    def port(self) -> str:
        """The port in the form `tcp/80`, or a protocol without ports."""
        return port_label(self.protocol, self.destination.port)


@dataclass(slots=True)
class _Counts:
    last: datetime
    nodes: tuple[str, ...] = ()
    left: int = 0
    arrived: int = 0
    dropped_on_arrival: bool = False
    times: dict[str, Timeline] | None = None
    """When connections left (`egress`), arrived (`ingress`), and were dropped on arrival."""

    def within(self, since: datetime | None, until: datetime | None) -> _Counts:
        """Return the counts of a period. A repeated SYN adds a time and no count, so a span counts at least one."""
        spans = {name: span for name, times in (self.times or {}).items() if (span := times.within(since, until))}
        is_dropped = spans.pop(_DROPPED, None) is not None
        totals = {name: max(span.total, 1) for name, span in spans.items()}
        last = datetime.fromtimestamp(max((span.last for span in spans.values()), default=0), UTC)
        return _Counts(last, self.nodes, totals.get("egress", 0), totals.get("ingress", 0), is_dropped)

    @property
    def passed(self) -> int:
        """A destination outside OVN, or in a subnet without records, has no flow of its own."""
        return self.arrived or (0 if self.dropped_on_arrival else self.left)


class Tally:
    """Takes flows in any order. One pod stands for all of its workload that have its labels, unless `apart` is true.

    A `timed` tally also keeps the times, for `within`.
    """

    def __init__(self, apart: Callable[[Endpoint], bool] = lambda _: False, *, timed: bool = False) -> None:
        self.days: set[int] = set()
        """Two of the days on which the flows were, counted from 1970 in UTC."""
        self._timed = timed
        self._timed_flows = 0
        self.uncounted = 0
        """The flows that exceeded a limit of this module."""
        self._apart = apart
        self._numbers: dict[Hashable, int] = {}
        self._ends: list[Endpoint] = []
        self._counts: dict[_Key, _Counts] = {}
        self._outside: Counter[Hashable] = Counter()

    def add(self, flow: Flow) -> None:
        """Count a flow if it is application traffic."""
        # A drop matters only as the second flow of a connection that has left a pod.
        is_second = flow.direction == "ingress" and bool(flow.source.pod)
        if flow.traffic != APPLICATION or (flow.verdict == "dropped" and not is_second):
            return
        if flow.verdict not in VERDICTS or flow.direction not in ("ingress", "egress"):  # of a later release
            return
        if len(self.days) < 2:
            self.days.add(int(flow.time.timestamp() // 86400))
        flow_key = self._key(flow.source, flow.destination, flow)
        counts = self._counts.get(flow_key) or self._new_counts(flow)
        if counts is None:
            self.uncounted += 1
            return
        if flow.verdict == "dropped":
            counts.dropped_on_arrival = True
        else:
            self._count(counts, flow)
        if self._timed:
            self._note_time(counts, flow)

    def _note_time(self, counts: _Counts, flow: Flow) -> None:
        name = _DROPPED if flow.verdict == "dropped" else flow.direction
        counts.times = counts.times or {}
        if name not in counts.times:
            counts.times[name] = Timeline()
        counts.times[name].add(flow.time, flow.handshake != "unanswered")
        self._timed_flows += 1
        if not self._timed_flows % timeline.FIT_EVERY:
            timeline.fit(times for counts in self._counts.values() for times in (counts.times or {}).values())

    def within(self, since: datetime | None, until: datetime | None) -> Tally:
        """Return the connections of a period, for reading only. The tally must be `timed`."""
        if since is None and until is None:
            return self
        part = Tally()
        part.uncounted = self.uncounted
        part._ends = self._ends
        part._counts = {key: counts.within(since, until) for key, counts in self._counts.items()}
        return part

    def _count(self, counts: _Counts, flow: Flow) -> None:
        counts.last = max(counts.last, flow.time)
        if flow.node not in counts.nodes and len(counts.nodes) < _MAX_NODES:
            counts.nodes += (flow.node,)
        is_repeated = flow.handshake == "unanswered"
        if flow.direction == "egress":
            if not (is_repeated and counts.left):
                counts.left += 1
        elif not (is_repeated and counts.arrived):
            counts.arrived += 1

    def _identity(self, end: Endpoint) -> Hashable:
        if not end.pod:
            return end.address, end.subnet
        workload = "" if end.workload_kind == "Job" else end.workload  # each run of a CronJob has a new name
        pod = end.pod if self._apart(end) else ""
        return end.namespace, end.workload_kind, workload, pod, end.subnet, ":" in end.address, *end.labels.items()

    def _key(self, source: Endpoint, destination: Endpoint, flow: Flow) -> _Key:
        """An end that has no number yet gets -1."""
        numbers = self._numbers.get(self._identity(source), -1), self._numbers.get(self._identity(destination), -1)
        return *numbers, flow.protocol, flow.destination.port, flow.handshake == "midstream"

    def _new_counts(self, flow: Flow) -> _Counts | None:
        source, destination = self._ends_within_limit(flow)
        key = self._key(source, destination, flow)
        if key in self._counts:
            return self._counts[key]
        new_ends = key[:2].count(-1)
        if len(self._counts) >= MAX_CONNECTIONS or len(self._ends) + new_ends > MAX_ENDS:
            return None
        for end in (source, destination):
            if self._numbers.setdefault(self._identity(end), len(self._ends)) == len(self._ends):
                self._ends.append(replace(end, port=0))
        if group := self._outside_group(flow):
            self._outside[group] += 1
        return self._counts.setdefault(self._key(source, destination, flow), _Counts(flow.time))

    def _outside_group(self, flow: Flow) -> Hashable:
        """Return the workload and port of a flow with an outside address, or None."""
        for end, other in ((flow.source, flow.destination), (flow.destination, flow.source)):
            if end.pod and _is_outside(other):
                return self._identity(end), flow.direction, flow.protocol, flow.destination.port
        return None

    def _ends_within_limit(self, flow: Flow) -> tuple[Endpoint, Endpoint]:
        if self._outside[self._outside_group(flow)] < MAX_OUTSIDE:
            return flow.source, flow.destination
        any_address = Endpoint(address="::/0" if ":" in flow.source.address else "0.0.0.0/0")
        if _is_outside(flow.source):
            return any_address, flow.destination
        return flow.source, any_address

    def passed(self) -> list[Seen]:
        """Return the connections that no ACL dropped, and whose first packet was recorded."""
        return list(self._seen(midstream=False))

    def midstream(self) -> list[Seen]:
        """Return the connections that OVN picked up in the middle. Their ends may be exchanged."""
        return list(self._seen(midstream=True))

    def _seen(self, *, midstream: bool) -> Iterator[Seen]:
        for (source, destination, protocol, port, is_midstream), counts in self._counts.items():
            if counts.passed and is_midstream == midstream:
                yield Seen(
                    source=self._ends[source],
                    destination=replace(self._ends[destination], port=port),
                    protocol=protocol,
                    nodes=frozenset(counts.nodes),
                    count=counts.passed,
                    last=counts.last,
                )

    def warnings(self) -> Iterator[str]:
        """Yield a message if flows exceeded a limit."""
        if self.uncounted:
            limits = f"{MAX_CONNECTIONS:,} kinds of connection or {MAX_ENDS:,} ends"
            yield f"{self.uncounted} flows were left out, because the records have more than {limits}"


def _is_outside(end: Endpoint) -> bool:
    return not (end.subnet or end.workload or end.services)


former_names(__name__, passed="ovnbridge.compat.unused:passed")
