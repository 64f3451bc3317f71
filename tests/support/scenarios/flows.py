"""Builders for the flows that `policy suggest` and `ovnbridge flows` read."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

from ovnbridge.model.flows.flow import Endpoint, Flow

START = datetime(2026, 1, 1, 9, 2, 14, tzinfo=UTC)


def pod_end(key, address, port=40000, **labels):
    """Return the end of a pod `namespace/name` without an owner."""
    namespace, name = key.split("/")
    return Endpoint(
        address=address,
        port=port,
        namespace=namespace,
        pod=name,
        workload_kind="Pod",
        workload=name,
        subnet="ovn-default",
        labels=labels,
    )


def flow(source, destination, verdict="allowed", *, second=0, **fields):
    defaults = {"node": "node1", "vpc": "ovn-cluster", "protocol": "tcp", "direction": "ingress", "packets": 1}
    time = START + timedelta(seconds=second)
    return Flow(time=time, source=source, destination=destination, verdict=verdict, **defaults | fields)
