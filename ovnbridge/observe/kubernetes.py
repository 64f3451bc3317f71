"""Requests to the Kubernetes API as metrics, observed as they end; for the rest see `observe/collectors.py`."""

from __future__ import annotations

from collections.abc import Callable

from ovnbridge.observe.metrics import Metrics


def request_observer(metrics: Metrics) -> Callable[[str, int, float], None]:
    """For `Connection.open(on_request=…)`: counts and times every request; code 0 is one without an answer.

    Names are client-go's, which dashboards of Kubernetes components know. Each class of answers is
    there from the start: a panel of failures shows 0, not the absence of data, and the first failure is an increase.
    The two `ovnbridge_kubernetes_request*` metrics report the same requests under their older names.
    """
    total, about = "rest_client_requests_total", "Requests to the Kubernetes API server"
    for code in ("200", "304", "404", "500"):
        metrics.count(total, about, {"method": "GET", "code": code}, 0)

    def observe(method: str, status: int, seconds: float) -> None:
        labels = {"method": method, "code": str(status)}
        metrics.count(total, about, labels)
        doc = "Time until the Kubernetes API server answered"
        buckets = tuple(0.001 * 2**n for n in range(14))
        metrics.observe("rest_client_request_latency_seconds", doc, seconds, {"verb": method}, buckets)
        metrics.count("ovnbridge_kubernetes_requests_total", about, {"method": method, "status": str(status)})
        metrics.observe("ovnbridge_kubernetes_request_seconds", doc, seconds, {"method": method})

    return observe
