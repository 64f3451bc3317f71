"""Metrics of the OVSDB client, collected at each scrape (`observe/collectors.py`)."""

from __future__ import annotations

from collections.abc import Iterator

from ovnbridge.observe.collectors import Figure
from ovnbridge.ovsdb.client import Database
from ovnbridge.ovsdb.commit.committer import Committer

_PREFIX = "ovnbridge_committer"


def figures(database: Database, committer: Committer | None = None) -> Iterator[Figure]:
    """Yield the metrics of the database and, if there is one, of its committer."""
    labels = {"database": database.name}
    doc = "Whether the replica is complete and up to date"
    yield Figure("ovnbridge_ovsdb_connected", doc, int(database.connected), labels)
    for table, rows in database.rows.items():
        yield Figure("ovnbridge_ovsdb_replica_rows", "Replicated rows", len(rows), {**labels, "table": table})
    if committer is None:
        return
    for name, doc, value in (
        ("queue", "Rows to be compared", committer.queued),
        ("refused_rows", "Rows that the database currently rejects", len(committer.deferred.refused)),
        ("waiting_rows", "Rows that wait for rows that do not exist", len(committer.deferred.waiting)),
    ):
        yield Figure(f"{_PREFIX}_{name}", doc, value, labels)
    stats = committer.stats
    for name, doc, value in (
        ("transactions", "Transactions sent", stats.transactions),
        ("operations", "Operations in transactions sent", stats.operations),
        ("items", "Rows in transactions sent", stats.items),
        ("conflicts", "Rows compared again because another client had changed them", stats.conflicts),
        ("bisects", "Rejected transactions that were bisected", stats.bisects),
        ("retries", "Transactions retried after an unknown outcome or a server error", stats.retries),
        ("bad_rows", "Rejections of single rows", stats.bad_rows),
    ):
        yield Figure(f"{_PREFIX}_{name}_total", doc, value, labels, total=True)
