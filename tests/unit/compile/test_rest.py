"""The system comes to rest: after any edits of any kinds, the writes to Kubernetes and to OVN stop."""

from __future__ import annotations

import random
from collections.abc import Container

import pytest

from ovnbridge.engine.conflicts import conflicts
from ovnbridge.model.ovn import NORTHBOUND
from tests.support.cluster import Cluster
from tests.support.every_edit import each_annotation, edit
from tests.support.everything import NETWORKS, WORKLOADS, options


def comes_to_rest(cluster: Cluster, edits: list[object]) -> None:
    try:
        cluster.run()  # fails after 50 rounds of writes
        assert [found for found in conflicts(cluster.engine.desired) if found.where not in NORTHBOUND] == []
    except Exception as error:
        error.add_note("\n".join(map(str, edits)))
        raise


OPTIONAL = sorted({obj["kind"] for obj in WORKLOADS} - {"Pod", "Service", "EndpointSlice"})
"""Some loops need all objects of a kind to be absent."""


def cluster_without(kinds: Container[str], tenancy: str) -> Cluster:
    cluster = Cluster(options=options(tenancy))
    cluster.apply(*NETWORKS, *(obj for obj in WORKLOADS if obj["kind"] not in kinds))
    comes_to_rest(cluster, ["the start"])
    return cluster


@pytest.mark.parametrize(
    "kind",
    ["Service", *(pytest.param(kind, marks=pytest.mark.slow) for kind in ("Pod", "Namespace", "Node", "Subnet"))],
)
@pytest.mark.parametrize("absent", [OPTIONAL, pytest.param([], marks=pytest.mark.slow)], ids=["few kinds", "all kinds"])
def test_writes_stop_after_each_annotation(kind: str, absent: list[str]) -> None:
    cluster = cluster_without(absent, "open")
    for name, text in each_annotation(kind):
        for value in (text, None):
            for key in [key for found, key in cluster.api.objects if found == kind]:
                cluster.api.patch(kind, key, {"metadata": {"annotations": {name: value}}})
            comes_to_rest(cluster, [(name, value)])


@pytest.mark.exhaustive
@pytest.mark.parametrize("seed", [*range(8), *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(8, 200))])
def test_writes_stop(seed: int) -> None:
    pick = random.Random(seed)
    absent = [kind for kind in OPTIONAL if pick.random() < 0.3] if seed % 2 else OPTIONAL
    cluster = cluster_without(absent, pick.choice(("open", "open", "strict")))
    edits: list[object] = [f"without {absent}"]
    for _ in range(20):
        edits += [edit(pick, cluster) for _ in range(pick.randint(1, 5))]
        comes_to_rest(cluster, edits)
    comes_to_rest(cluster.pass_time(3600), edits)
    written, operations = len(cluster.written), cluster.database.operations
    cluster.start()
    comes_to_rest(cluster, edits)
    assert cluster.database.operations == operations, f"a restart changes no row: {edits}"
    assert cluster.written[written:] == [], f"a restart changes no object: {edits}"


def test_a_switch_of_an_external_vpc_waits_for_no_load_balancer() -> None:
    cluster = cluster_without(OPTIONAL, "open")
    cluster.api.patch("Vpc", "v1", {"metadata": {"labels": {"ovn.kubernetes.io/vpc_external": "true"}}})
    cluster.run()
    assert cluster.state.diff("Logical_Switch", "s2") == []
