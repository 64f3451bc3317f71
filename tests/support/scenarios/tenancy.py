"""A cluster with three tenants."""

from __future__ import annotations

from typing import Any

from ovnbridge.compile.options import Options
from ovnbridge.engine.items import Event
from tests.support.cluster import Cluster, Json, namespace, node, subnet, vpc

VICTIM = {"cidrBlock": "10.31.0.0/24", "namespaces": ["victim"]}


def listing(obj: Json, note: str, value: str) -> Json:
    notes = obj["metadata"].get("annotations", {}) | {f"ovnbridge.io/{note}": value}
    return obj | {"metadata": obj["metadata"] | {"annotations": notes}}


def vip(name: str, place: str, address: str, space: str = "") -> Json:
    return {"kind": "Vip", "metadata": {"name": name}, "spec": {"subnet": place, "v4ip": address, "namespace": space}}


def cluster(tenancy: str, *more: Json, **options: Any) -> Cluster:
    """Three tenants: `mine` and `victim` in the default VPC, `other` in its own."""
    found = Cluster(options=Options(tenancy=tenancy, **options))
    found.apply(
        *map(namespace, ("mine", "victim", "other")),
        node("n-1", "192.168.0.11"),
        vpc("apart", namespaces=["other"]),
        subnet("own", cidrBlock="10.30.0.0/24", namespaces=["mine"]),
        subnet("theirs", **VICTIM),
        subnet("office", cidrBlock="10.32.0.0/24"),
        subnet("vault", cidrBlock="10.33.0.0/24", private=True),
        subnet("far", vpc="apart", cidrBlock="10.34.0.0/24"),
        {
            "kind": "IPPool",
            "metadata": {"name": "pool"},
            "spec": {"subnet": "theirs", "ips": ["10.31.0.50..10.31.0.59"]},
        },
        vip("open", "office", "10.32.0.77"),
        vip("victims", "office", "10.32.0.78", "victim"),
        vip("my", "office", "10.32.0.79", "mine"),
    )
    return found.apply(*more) if more else found


def reported(at: Cluster, name: str, kind: str = "Pod") -> str:
    items = at.engine.desired.items(kind, name)
    return "; ".join(i.message for i in items if isinstance(i, Event) and i.type == "Warning")
