"""Services, EndpointSlices and load balancer rules, and the VIPs that result."""

from __future__ import annotations

from typing import Any

from tests.support.cluster import Cluster, Json, ip, pod, subnet, vpc

PORTS = [{"name": "http", "port": 80, "targetPort": 8080, "protocol": "TCP"}]


def rule(name: str, kind: str = "SwitchLBRule", /, **spec: Any) -> Json:
    given = {"namespace": "t", "ports": PORTS, **spec}
    return {
        "kind": kind,
        "metadata": {"name": name},
        "spec": given,
    }


def condition(cluster: Cluster, kind: str, name: str) -> tuple[str, str]:
    (found,) = cluster.get(kind, name)["status"]["conditions"]
    return found["status"], found.get("message", "")


A, B, C = "10.16.0.10", "10.16.0.11", "10.16.0.12"
READY, ENDING, ENDED = (
    {"ready": True, "serving": True, "terminating": False},
    {"ready": False, "serving": True, "terminating": True},
    {"ready": False, "serving": False, "terminating": True},
)


def service(name: str = "web", /, *, notes: dict[str, str] | None = None, status: Any = None, **spec: Any) -> Json:
    given = {"clusterIP": "10.96.0.10", "ports": [{"name": "http", "port": 80, "protocol": "TCP"}], **spec}
    given.setdefault("clusterIPs", [given["clusterIP"]])
    meta = {"name": name, "namespace": "app", "annotations": notes or {}}
    return {"kind": "Service", "metadata": meta, "spec": given, "status": {"loadBalancer": {"ingress": status or []}}}


def endpoints(
    name: str, *found: tuple[str, Any], of: str = "web", ports: Any = (("http", 8080, "TCP"),), kind: str = "IPv4"
) -> Json:
    """A slice; `found` are addresses with their conditions."""
    return {
        "kind": "EndpointSlice",
        "metadata": {"name": name, "namespace": "app", "labels": {"kubernetes.io/service-name": of}},
        "addressType": kind,
        "endpoints": [{"addresses": [address], "conditions": conditions} for address, conditions in found],
        "ports": [{"name": n, "port": number, "protocol": protocol} for n, number, protocol in ports],
    }


def vips(cluster: Cluster) -> dict[str, dict[str, str]]:
    """Load balancer → VIPs, of those that have any."""
    rows = {key: row for (table, key), (row,) in cluster.memory.snapshot().items() if table == "Load_Balancer"}
    return {str(name): dict(row["vips"]) for name, row in rows.items() if row["vips"]}


TCP, STICKY, UDP, SCTP = (
    "cluster-tcp-loadbalancer",
    "cluster-tcp-session-loadbalancer",
    "cluster-udp-loadbalancer",
    "cluster-sctp-loadbalancer",
)
TENANT = (
    vpc("b"),
    subnet("b-1", vpc="b", cidrBlock="10.20.0.0/24"),
    pod("app/p", "n-1", logical_switch="b-1"),
    ip("app/p", "b-1", "10.20.0.5"),
)


def of_tenant(**more: Any) -> Json:
    target = {"kind": "Pod", "namespace": "app", "name": "p"}
    found = endpoints("theirs-1", ("10.20.0.5", READY), of="theirs")
    found["endpoints"][0] |= {"targetRef": target, **more}
    return found
