"""The values that the page offers for each filter of flows. They come from the viewer's rows alone. Pure."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from typing import Final

from ovnbridge.console.connections import Row

_MAX_VALUES: Final = 500


def choices(rows: Iterable[Row]) -> dict[str, list[str]]:
    """Return the most frequent values of each filter, sorted."""
    counts: defaultdict[str, Counter[str]] = defaultdict(Counter)
    for row in rows:
        for name, value in _values(row):
            if value:
                counts[name][value] += 1
    return {name: sorted(value for value, _ in values.most_common(_MAX_VALUES)) for name, values in counts.items()}


def _values(row: Row) -> Iterator[tuple[str, str]]:
    flow = row.flow
    yield from (("vpc", flow.vpc), ("node", flow.node), ("protocol", flow.protocol))
    yield "port", str(flow.destination.port or "")
    for end in (flow.source, flow.destination):
        yield from (("namespace", end.namespace), ("address", end.address))
        yield "pod", f"{end.namespace}/{end.workload}" if end.pod else ""
        yield from (("service", key) for key in end.services)
    for policy in (*flow.policies, *row.egress):
        yield "policy", f"{policy.namespace}/{policy.name}".removeprefix("/")
