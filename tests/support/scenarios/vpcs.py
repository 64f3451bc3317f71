"""A settled cluster with two nodes and three VLANs, and readers for the rows and status of a Vpc."""

from __future__ import annotations

from functools import partial
from typing import Any

from tests.support.cluster import Cluster, Json, ip, namespace, node, settled, underlay

VENDOR = {"vendor": "kube-ovn"}
N1, N2 = node("n-1", "192.168.0.11"), node("n-2", "192.168.0.12")
LEASES = (ip("n-1", "join", "100.64.0.2"), ip("n-2", "join", "100.64.0.3"))
ROUTE = "Logical_Router_Static_Route"
VLANS = [made for tag in (1, 17, 18) for made in underlay(f"vlan{tag}", tag)]
ready = partial(settled, namespace("app"), N1, N2, *LEASES, *VLANS)


def keys(cluster: Cluster, table: str, start: str = "") -> set[Any]:
    """Natural keys; with `start` only those of one router."""
    found = {key for known, key in cluster.memory.row_keys() if known == table}
    return {key for key in found if not start or key[0] == start}


def warnings(cluster: Cluster, name: str) -> list[str]:
    items = cluster.state.reactor.items("Vpc", name)
    return [
        f"{item.reason}: {item.message}" for item in items if getattr(item, "reason", "") not in ("", "NotSupported")
    ]


def status(cluster: Cluster, name: str) -> Json:
    found: Json = cluster.get("Vpc", name)["status"]
    return found


HOP = {"nextHopIP": "10.17.0.9"}
