"""Metrics of the Kubernetes client, collected at each scrape (`observe/collectors.py`)."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import groupby

from ovnbridge.kube.cache import Cache
from ovnbridge.kube.writer import Writer
from ovnbridge.observe.collectors import Figure

_PREFIX = "ovnbridge_kubernetes"


def figures(cache: Cache, writer: Writer | None = None) -> Iterator[Figure]:
    """Yield the metrics of the reflectors and, if there is one, of the writer."""
    yield from watch_state_samples(cache)
    for kind_name, group in groupby(cache.reflectors(), lambda reflector: reflector.resource.kind):
        kind, watches = {"kind": kind_name}, list(group)
        cached = sum(len(one.objects) for one in watches)
        yield Figure(f"{_PREFIX}_objects", "Objects in the cache", cached, kind)
        for name, doc, counts in (
            (
                "lists",
                "Complete lists; each but the first follows a loss of continuity",
                [one.lists for one in watches],
            ),
            ("watches", "Watch requests; each but the first resumes one that ended", [one.watches for one in watches]),
            ("watch_events", "Watch events, bookmarks included", [one.events for one in watches]),
            ("malformed_objects", "Versions of objects that could not be decoded", [one.malformed for one in watches]),
        ):
            yield Figure(f"{_PREFIX}_{name}_total", doc, sum(counts), kind, total=True)
    if writer is not None:
        yield from _writer(writer)


def watch_state_samples(cache: Cache) -> Iterator[Figure]:
    """Yield the one metric of the reflectors that every role exports."""
    for kind, watches in groupby(cache.reflectors(), lambda reflector: reflector.resource.kind):
        connected = all(watch.connected for watch in watches)
        yield Figure(f"{_PREFIX}_watch_connected", "Whether the watch works (0 or 1)", int(connected), {"kind": kind})


def _writer(writer: Writer) -> Iterator[Figure]:
    """Yield the metrics of the write queue, its requests and its events."""
    stats = writer.stats
    # Also export the queue under client-go's metric names, which controller dashboards use.
    queue, (taken, waited) = {"name": "kubernetes"}, writer.taken()
    yield Figure("workqueue_depth", "Objects queued for writing", sum(writer.queues().values()), queue)
    yield Figure("workqueue_adds_total", "Objects taken from the queue", taken, queue, total=True)
    yield Figure("workqueue_retries_total", "Retried writes", stats.retries, queue, total=True)
    yield Figure("workqueue_queue_duration_seconds_sum", "Seconds that objects have waited", waited, queue, total=True)
    yield Figure("workqueue_queue_duration_seconds_count", "Objects that have waited", taken, queue, total=True)
    for state, length in writer.queues().items():
        yield Figure(f"{_PREFIX}_write_queue", "Objects in the write queue, by state", length, {"state": state})
    for (verb, kind), count in list(stats.requests.items()):
        labels = {"verb": verb, "kind": kind}
        yield Figure(f"{_PREFIX}_writes_total", "Requests of the writer", count, labels, total=True)
    for name, doc, value in (
        ("write_conflicts", "Writes whose object had changed meanwhile", stats.conflicts),
        ("write_retries", "Writes delayed by a transient failure", stats.retries),
        ("write_repeats", "Writes delayed because the object needs them repeatedly", stats.repeats),
        ("write_refusals", "Writes that the server rejected", stats.refusals),
        ("write_throttled", "Writes answered by 429, 503, 401 or not at all", stats.throttled),
        ("write_paused_seconds", "Seconds for which all writes waited, because of Retry-After or backoff",
         stats.paused_seconds),
        ("events_posted", "Events posted", writer.events.posted),
        ("events_dropped", "Events not posted: rate-limited or rejected", writer.events.dropped),
    ):  # fmt: skip
        yield Figure(f"{_PREFIX}_{name}_total", doc, value, total=True)
    yield Figure(f"{_PREFIX}_events_queued", "Events queued until the writer is idle", writer.events.queued)
