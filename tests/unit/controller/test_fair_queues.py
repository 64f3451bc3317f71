"""One namespace's flood of objects delays another namespace by one turn in each queue."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ovnbridge.engine.fair_queue import FairQueue, namespace_of
from ovnbridge.kube.lanes import Lanes
from tests.support.cluster import namespace, node, pod, settled, typed

KEYS = st.tuples(st.just("Pod"), st.sampled_from(["a/1", "a/2", "a/3", "b/1", "b/2", "c"]))


@given(st.lists(st.tuples(st.sampled_from(["add", "pop", "take"]), KEYS)))
def test_each_queued_key_is_taken_once(steps):
    queue = FairQueue(namespace_of)
    model = set()
    for action, key in steps:
        if action == "add":
            queue.add(key)
            model.add(key)
        elif action == "pop":
            queue.pop(key, None)
            model.discard(key)
        elif model:
            model.remove(queue.take())
    assert sorted(queue.take() for _ in range(len(queue))) == sorted(model)


def policy(key, _node):
    space, name = key.split("/")
    return {"kind": "NetworkPolicy", "metadata": {"name": name, "namespace": space}, "spec": {"podSelector": {}}}


def flooded(make):
    cluster = settled(node("n-1", "192.168.0.11"), namespace("busy"), namespace("quiet"))
    return cluster.apply(*(make(f"busy/o{number}", "n-1") for number in range(200)), pod("quiet/web", "n-1"))


@pytest.mark.parametrize("make", [pod, policy])
def test_the_engine_compiles_another_namespaces_pod_in_its_second_step(make):
    cluster = flooded(make)
    for kind, key, manifest in cluster.api.events:
        cluster.world.put(kind, key, typed(kind, manifest))
    cluster.engine.settle(2)
    assert cluster.engine.desired.claim("web.quiet") is not None


def test_the_writer_creates_another_namespaces_ip_object_second():
    cluster = flooded(pod)
    cluster.hear()
    lanes = Lanes(cluster.state.reactor.namespace_of)
    for name in (*(f"o{number}.busy" for number in range(200)), "web.quiet"):
        lanes.touch(("IP", name), urgent=False)
    assert [lanes.take(0).key[1] for _ in range(3)] == ["o0.busy", "web.quiet", "o1.busy"]
