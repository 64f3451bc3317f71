"""Records OVSDB connection events and transactions in metrics. See `observe/collectors.py` for polled metrics."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from ovnbridge.observe.metrics import Metrics

_CAUSES: Final = (
    ("not the leader", "not_leader"),
    ("not connected to its cluster", "no_quorum"),
    ("stale", "stale"),
    ("schema changed", "schema"),
    ("no answer to a probe", "probe"),
    ("no reply to a transaction", "deadline"),
    ("handshake", "handshake"),
    ("not served", "not_served"),
    ("cancelled our monitor", "cancelled"),
    ("CERTIFICATE", "tls"),
    ("TLS file", "tls"),
    ("SSL", "tls"),
    ("closed", "closed"),
    ("ConnectionReset", "closed"),
    ("BrokenPipe", "closed"),
)
"""Maps a substring of a disconnect reason to the `cause` label. The default is `other`, or `unreachable` for a failed
connect.
"""
_BATCHES: Final = (1, 2, 5, 10, 20, 50, 100, 200, 500)


def cause(state: str, reason: str) -> str:
    """Return the `cause` label for a lost or failed connection."""
    for text, name in _CAUSES:
        if text in reason:
            return name
    return "unreachable" if state == "failed" else "other"


def connection_observer(metrics: Metrics, database: str) -> Callable[[str, str, str], None]:
    """Return a callback for `Database.on_state` that counts disconnects, synchronisations and schema changes."""
    labels = {"database": database}

    def observe(state: str, remote: str, reason: str) -> None:
        if state in ("disconnected", "failed"):
            doc = "Connections lost, refused or failed, by cause"
            with_cause = {**labels, "cause": cause(state, reason)}
            metrics.count("ovnbridge_ovsdb_disconnects_total", doc, with_cause)
        elif state == "synced":
            doc = "Synchronisations: full (loaded) or from the last transaction (resumed)"
            metrics.count("ovnbridge_ovsdb_syncs_total", doc, {**labels, "kind": reason})
        elif state == "schema changed":
            metrics.count("ovnbridge_ovsdb_schema_changes_total", "Changes of the server's schema", labels)

    return observe


def exchange_observer(metrics: Metrics, database: str) -> Callable[[float, str], None]:
    """Return a callback for `Database.on_exchange` that times transactions, under the name in Kube-OVN's dashboards."""

    def observe(seconds: float, error: str) -> None:
        labels = {"db": database, "method": "transact", "code": error or "0"}
        doc = "Latency of transactions in ms"
        buckets = tuple(float(2**n) for n in range(10))
        metrics.observe("ovs_client_request_latency_milliseconds", doc, seconds * 1000, labels, buckets)

    return observe


def transaction_observer(metrics: Metrics, database: str) -> Callable[[int, float, float], None]:
    """Return a callback for `Committer.on_transaction` that records the size and latency of commits."""
    labels = {"database": database}

    def observe(rows: int, seconds: float, lag: float) -> None:
        doc = "Rows in a transaction"
        metrics.observe("ovnbridge_committer_batch_rows", doc, rows, labels, _BATCHES)
        metrics.observe("ovnbridge_committer_commit_seconds", "Time from request to reply", seconds, labels)
        doc = "Time from an input change to its commit, for the slowest row of each transaction"
        metrics.observe("ovnbridge_convergence_seconds", doc, lag, labels)

    return observe
