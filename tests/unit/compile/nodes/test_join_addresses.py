"""A node keeps its address of the join subnet, and has it alone, even if other clients write or delete IP objects.

Its ovn0 has the address of its annotations, so these are checked after every write, not only in the end.
"""

from __future__ import annotations

import pytest

from tests.support.cluster import Cluster, ip, merged, node

NAMES = ("n-1", "n-2", "n-3")
HELD = {"n-1": "100.64.0.2", "n-2": "100.64.0.3", "n-3": "100.64.0.4"}
NOTE = "ovn.kubernetes.io/ip_address"


def ready() -> Cluster:
    cluster = Cluster()
    cluster.apply(*(node(name, f"192.168.0.1{number}") for number, name in enumerate(NAMES, 1))).run()
    assert addresses(cluster) == HELD
    cluster.written.clear()
    return cluster


def addresses(cluster: Cluster) -> dict[str, str]:
    """By node, as IP objects and annotations agree."""
    leases = {name: str(cluster.get("IP", f"node-{name}")["spec"]["ipAddress"]) for name in NAMES}
    assert {name: cluster.get("Node", name)["metadata"]["annotations"][NOTE] for name in NAMES} == leases
    return leases


def announced(cluster: Cluster) -> list[object]:
    """The changes that were written to nodes."""
    return [write.body for (kind, _), write in cluster.written if kind == "Node"]


def collect_garbage(cluster: Cluster) -> int:
    """What Kubernetes does with objects whose owner is no more. Returns how many went."""
    uids = {obj["metadata"]["uid"] for (kind, _), obj in cluster.api.objects.items() if kind == "Node"}
    lost = [
        key
        for (kind, key), obj in cluster.api.objects.items()
        if kind == "IP" and not {owner["uid"] for owner in obj["metadata"].get("ownerReferences", ())} <= uids
    ]
    for key in lost:
        cluster.delete("IP", key)
    return len(lost)


def test_another_writer_gives_a_node_its_neighbours_address() -> None:
    """Seen with two controllers on one etcd: both nodes had 100.64.0.4 from then on."""
    cluster = ready()
    cluster.delete("IP", "node-n-1")
    cluster.apply(ip("n-1", "join", HELD["n-3"])).run()
    assert addresses(cluster) == HELD
    assert announced(cluster) == [], "no ovn0 has changed its address meanwhile"


def test_annotations_with_another_address_than_the_lease() -> None:
    """Each was overwritten with the other's value, in an endless loop."""
    cluster = ready()
    cluster.api.patch("Node", "n-1", {"metadata": {"annotations": {NOTE: "100.64.0.77"}}})
    cluster.run()
    assert addresses(cluster) == HELD


def test_two_nodes_annotated_with_the_same_address() -> None:
    """One of them has to take another; it used to be rejected for ever, and kept using its neighbour's address."""
    cluster = Cluster()
    fields = {"allocated": "true", "ip_address": "100.64.0.4"}
    cluster.apply(*(node(name, f"192.168.0.1{number}", **fields) for number, name in enumerate(NAMES, 1))).run()
    found = addresses(cluster).values()
    assert len(set(found)) == len(NAMES)
    assert "100.64.0.4" in found


@pytest.mark.parametrize("order", [NAMES, NAMES[::-1]])
@pytest.mark.parametrize("heard", [False, True])
def test_all_leases_of_nodes_are_deleted(order: tuple[str, ...], heard: bool) -> None:
    cluster = ready()
    for name in order:
        cluster.delete("IP", f"node-{name}")
        if heard:
            cluster.hear()
    cluster.run()
    assert addresses(cluster) == HELD
    assert announced(cluster) == []


def test_a_node_that_registers_again_while_its_lease_is_written() -> None:
    """Its lease belongs to the Node that is there: garbage collection takes that of its predecessor, and no other."""
    cluster = ready()
    cluster.delete("IP", "node-n-1")
    cluster.hear()
    (create,) = cluster.plan("IP", "node-n-1")
    before = cluster.get("Node", "n-1")
    cluster.delete("Node", "n-1")
    cluster.api.create(merged(before, {"metadata": {"uid": None}}))
    cluster.api.create({"kind": "IP", **create.body})
    cluster.run()
    assert collect_garbage(cluster) == 1
    cluster.run()
    assert collect_garbage(cluster) == 0
    assert addresses(cluster) == HELD
