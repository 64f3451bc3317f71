"""Publishes metrics that a component computes at each scrape of /metrics.

Modules such as `kube/metrics.py` and `ovsdb/metrics.py` yield plain samples, and `expose` registers them. Events, such
as a finished request or a lost connection, are recorded when they occur: see `observe/kubernetes.py` and
`observe/ovsdb.py`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import NamedTuple

from ovnbridge.observe.metrics import Metrics


class Sample(NamedTuple):
    """One value of a metric. It is a counter if `total` is true, and otherwise a gauge."""

    name: str
    doc: str
    value: float
    labels: Mapping[str, str] = {}
    total: bool = False


Figure = Sample


def expose(metrics: Metrics, figures: Callable[[], Iterable[Sample]]) -> Callable[[], None]:
    """Return a callback for `HealthServer.before_scrape` that publishes the current samples.

    A counter that decreased has been reset by a new instance of its component. Its new value is added to the old total.
    """
    seen: dict[tuple[str, tuple[tuple[str, str], ...]], float] = {}

    def refresh() -> None:
        for sample in figures():
            if not sample.total:
                metrics.gauge(sample.name, sample.doc, sample.value, sample.labels)
                continue
            place = (sample.name, tuple(sample.labels.items()))
            before = seen.get(place, 0.0)
            seen[place] = sample.value
            metrics.count(
                sample.name, sample.doc, sample.labels, sample.value - (before if before <= sample.value else 0.0)
            )

    return refresh
