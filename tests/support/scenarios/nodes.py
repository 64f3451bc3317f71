"""A settled cluster with two nodes, and chassis registration."""

from __future__ import annotations

from functools import partial
from typing import Any

from tests.support.cluster import (
    Cluster,
    ip,
    namespace,
    node,
    settled,
)


def register(at: Cluster, name: str, **columns: Any) -> None:
    """Register a chassis in SB, as ovn-controller does."""
    assert at.south is not None
    at.south.put("Chassis_Private", name=name)
    at.south.put("Chassis", name=name, **columns)


N1, N2 = node("n-1", "192.168.0.11"), node("n-2", "192.168.0.12")
LEASES = (ip("n-1", "join", "100.64.0.2"), ip("n-2", "join", "100.64.0.3"))
ready = partial(settled, namespace("app"), N1, N2, *LEASES)
