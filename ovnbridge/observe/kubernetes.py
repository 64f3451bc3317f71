"""Records each Kubernetes API request in metrics when it finishes. See `observe/collectors.py` for polled metrics."""

from __future__ import annotations

from collections.abc import Callable

from ovnbridge.observe.metrics import Metrics

_BUCKETS = tuple(0.001 * 2**n for n in range(14))


def request_observer(metrics: Metrics) -> Callable[[str, int, float], None]:
    """Return a callback for `Connection.open(on_request=…)` that counts and times requests. Code 0 means no response.

    The metric names are client-go's, so dashboards for Kubernetes components work. Each class of status starts at 0, so
    that a panel of failures shows data and the first failure is an increase. The two `ovnbridge_kubernetes_request*`
    metrics report the same requests under their older names.
    """
    total = "rest_client_requests_total"
    about = "Requests to the Kubernetes API server"
    for code in ("200", "304", "404", "500"):
        metrics.count(total, about, {"method": "GET", "code": code}, 0)

    def observe(method: str, status: int, seconds: float) -> None:
        labels = {"method": method, "code": str(status)}
        metrics.count(total, about, labels)
        doc = "Latency of requests to the Kubernetes API server"
        metrics.observe("rest_client_request_latency_seconds", doc, seconds, {"verb": method}, _BUCKETS)
        request_labels = {"method": method, "status": str(status)}
        metrics.count("ovnbridge_kubernetes_requests_total", about, request_labels)
        metrics.observe("ovnbridge_kubernetes_request_seconds", doc, seconds, {"method": method})

    return observe
