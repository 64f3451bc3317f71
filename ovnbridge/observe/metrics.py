"""The metrics registry: a wrapper around aioprometheus that escapes label values.

aioprometheus writes label values unescaped, so one quote or line break would corrupt the whole page. It also
validates and encodes the labels at each update, so counters and histograms pass them on only for a new series.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from typing import cast

from aioprometheus import Counter, Gauge, Histogram, Registry, histogram, render

_SLICE = 1000
"""The number of samples that `family` renders before it yields to the event loop."""
_ESCAPES = str.maketrans({"\\": r"\\", '"': r"\"", "\n": r"\n"})
_Series = tuple[str, tuple[tuple[str, str], ...]]
"""A metric's name and labels."""


def _series(name: str, labels: Mapping[str, str] | None) -> _Series:
    return name, tuple(labels.items()) if labels else ()


def _label(labels: Mapping[str, str] | None) -> dict[str, str]:
    return {name: value.translate(_ESCAPES) for name, value in labels.items()} if labels else {}


class Metrics:
    """Counters, gauges and histograms of one process, by name."""

    def __init__(self) -> None:
        self._registry = Registry()
        self._counters: dict[str, Counter] = {}
        self._gauges: dict[str, Gauge] = {}
        self._histograms: dict[str, Histogram] = {}
        self._increments: dict[_Series, float] = {}
        """What each counter has gained since the last page."""
        self._distributions: dict[_Series, histogram.Histogram] = {}
        self._families: dict[str, str] = {}
        """The rendered text of each metric family, by name."""

    def count(self, name: str, doc: str, labels: Mapping[str, str] | None = None, by: float = 1) -> None:
        """Increment a counter."""
        series = _series(name, labels)
        if series in self._increments and by >= 0:
            self._increments[series] += by
            return
        if name not in self._counters:
            self._counters[name] = Counter(name, doc, registry=self._registry)
        self._counters[name].add(_label(labels), by)
        self._increments[series] = 0

    def gauge(self, name: str, doc: str, value: float, labels: Mapping[str, str] | None = None) -> None:
        """Set a gauge."""
        if name not in self._gauges:
            self._gauges[name] = Gauge(name, doc, registry=self._registry)
        self._gauges[name].set(_label(labels), value)

    def observe(
        self,
        name: str,
        doc: str,
        value: float,
        labels: Mapping[str, str] | None = None,
        buckets: tuple[float, ...] = (0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30),
    ) -> None:
        """Add one observation to a histogram. The unit is seconds unless the name has another."""
        series = _series(name, labels)
        if series in self._distributions:
            self._distributions[series].observe(value)
            return
        if name not in self._histograms:
            self._histograms[name] = Histogram(name, doc, buckets=list(buckets), registry=self._registry)
        self._histograms[name].observe(_label(labels), value)
        self._distributions[series] = cast("histogram.Histogram", self._histograms[name].get_value(_label(labels)))

    async def family(
        self,
        name: str,
        doc: str,
        labels: Sequence[str],
        samples: Iterable[tuple[Sequence[str], float]],
        *,
        kind: str = "gauge",
    ) -> None:
        """Replace all samples of a metric. Each sample is a pair of label values and a number.

        Use this for metrics with a sample per object. There may be many, so rendering yields to other tasks.
        """
        form = name + "{" + ",".join(f'{label}="%s"' for label in labels) + "} %s\n"
        parts = [f"# HELP {name} {doc}\n# TYPE {name} {kind}\n"]
        for values, value in samples:
            parts.append(form % (*(text.translate(_ESCAPES) for text in values), value))
            if len(parts) % _SLICE == 0:
                await asyncio.sleep(0)
        self._families[name] = "".join(parts)

    def page(self) -> tuple[bytes, dict[str, str]]:
        """Render the Prometheus exposition page. Returns its body and headers."""
        for (name, labels), increment in self._increments.items():
            self._counters[name].add(_label(dict(labels)), increment)
        self._increments.clear()
        body, headers = render(self._registry, [])
        return body + "".join(self._families.values()).encode(), dict(headers)
