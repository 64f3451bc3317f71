"""`lab run` counts as failures only pairs that must reach each other."""

from __future__ import annotations

from typing import Any

import pytest
from ovnbridge_lab.due import Due
from ovnbridge_lab.matrix import Matrix

from ovnbridge.model.names import annotation


def pod(name: str, subnet: str, router: str = "ovn-cluster", **labels: str) -> dict[str, Any]:
    notes = {annotation("logical_switch"): subnet, annotation("logical_router"): router}
    return {"metadata": {"namespace": "n", "name": name, "annotations": notes, "labels": labels}}


PODS = [pod("a", "s1"), pod("b", "s2"), pod("c", "t", "tenant"), pod("d", "t", "tenant"), pod("e", "s1", app="db")]
SUBNETS = [
    {"metadata": {"name": name}, "spec": spec}
    for name, spec in {
        "join": {"vpc": "ovn-cluster"},
        "s1": {},
        "s2": {"private": True},
        "t": {"vpc": "tenant"},
    }.items()
]
POLICIES = [{"metadata": {"namespace": "n"}, "spec": {"podSelector": {"matchLabels": {"app": "db"}}}}]


@pytest.mark.parametrize(
    ("source", "target", "mark"),
    [
        ("n/a", "n/a", "-"),
        ("node1", "n/a", "-"),
        ("n/c", "n/d", "-"),
        ("n/a", "n/c", "."),  # another VPC
        ("node1", "n/c", "."),  # nodes are in the default one
        ("n/a", "n/b", "."),  # a private subnet
        ("n/b", "n/b", "-"),
        ("n/a", "n/e", "."),  # a policy
    ],
)
def test_who_must_answer(source: str, target: str, mark: str) -> None:
    found = Due(PODS, SUBNETS, POLICIES).counted(Matrix({(source, target): False, ("n/a", "n/a"): False}))
    assert found._mark((source, target)) == mark
    assert ((source, target) in found.failures) == (mark == "-")


def test_a_service_is_where_its_pods_are() -> None:
    asked = Matrix(
        {(source, name): False for source in ("n/a", "n/c") for name in ("n/web at node1:80", "d/kubernetes")}
    )
    found = Due(PODS, SUBNETS, []).counted_services(asked, {"n/web": ["n/c", "n/d"], "d/kubernetes": []})
    assert found.failures == [("n/a", "d/kubernetes"), ("n/c", "n/web at node1:80")]
