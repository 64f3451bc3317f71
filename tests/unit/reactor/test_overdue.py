"""Pods on lost nodes that are past their deletion grace period."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

import pytest

from ovnbridge.engine.world import World
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.kube import Pod
from ovnbridge.reactor import Overdue
from tests.support.addresses import address, notes, port, ready, set_pod, stateful_set, vip
from tests.support.cluster import NOW, Cluster, Json, merged, node, pod

GRACE = 30


def silent(cluster: Cluster) -> None:
    """What the node controller writes when a kubelet has not been heard of for 40 s."""
    cluster.apply(
        merged(cluster.get("Node", "n-1"), {"status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}})
    )


def shut_down(cluster: Cluster) -> None:
    """A person taints it: Kubernetes' "non-graceful node shutdown"."""
    taint = {"key": "node.kubernetes.io/out-of-service", "value": "nodeshutdown", "effect": "NoExecute"}
    cluster.apply(merged(cluster.get("Node", "n-1"), {"spec": {"taints": [taint]}}))


def removed(cluster: Cluster) -> None:
    cluster.delete("Node", "n-1")


def not_ready(cluster: Cluster) -> None:
    """Its kubelet answers: the container runtime does not, and what it started runs on."""
    cluster.apply(node("n-1", "192.168.0.11", ready=False))


def terminating(cluster: Cluster, name: str) -> None:
    """Delete it: the server sets the time at which its grace period is over."""
    times = {"deletionTimestamp": "2026-01-01T00:00:30Z", "deletionGracePeriodSeconds": GRACE}
    assert NOW == "2026-01-01T00:00:00Z"
    meta = {"finalizers": ["example.com/the-kubelet"], **times}
    cluster.apply(merged(cluster.get("Pod", name), {"metadata": meta})).run()


@pytest.mark.parametrize("happens", [None, not_ready])
def test_a_pod_that_takes_longer_than_its_grace(happens: Callable[[Cluster], None] | None) -> None:
    """kubelet gives each container 2 s at least, and only then takes the sandbox down: until then the pod sends and
    receives with its address, and no other pod may."""
    cluster = ready(pod("a/p", "n-1", ip_address="10.21.0.9"))
    cluster.apply(pod("a/next", "n-2", ip_address="10.21.0.9")).run()
    terminating(cluster, "a/p")
    if happens is not None:
        happens(cluster)
    cluster.pass_time(10**6).run()
    cluster.start()
    cluster.run()
    assert port(cluster, "p.a") is not None
    assert not address(cluster, "next.a")
    cluster.api.patch("Pod", "a/p", {"metadata": {"finalizers": []}})
    cluster.run()
    assert address(cluster, "next.a") == "10.21.0.9"


@pytest.mark.parametrize(("more", "changes"), [({}, False), ({"finalizers": ["a/b"]}, True), ({"uid": "other"}, True)])
def test_the_update_just_before_a_pod_is_removed(more: Json, changes: bool) -> None:
    """It is no change, and the pod keeps its address until its object is gone."""
    cluster = ready(pod("a/p", "n-1"))
    world = cluster.engine.world
    meta = {"deletionTimestamp": NOW, "deletionGracePeriodSeconds": 0, **more}
    last = convert(merged(cluster.get("Pod", "a/p"), {"metadata": meta}), Pod)
    seen = Overdue(world=world, wake=lambda: None, now=lambda: 2.0**32).observe_pod("a/p", last)
    assert seen is (last if changes else world.get("Pod", "a/p"))


def test_a_node_that_is_found_again() -> None:
    """The pod keeps working, and ends when its kubelet ends it."""
    cluster = ready(pod("a/p", "n-1"))
    terminating(cluster, "a/p")
    cluster.pass_time(61).run()
    silent(cluster)
    cluster.run()
    assert port(cluster, "p.a") is None
    cluster.apply(node("n-1", "192.168.0.11")).run()
    assert address(cluster, "p.a") == "10.21.0.2"
    assert port(cluster, "p.a") is not None


@pytest.mark.parametrize("happens", [silent, shut_down, removed])
@pytest.mark.parametrize("restart", [False, True])
def test_the_address_of_a_pod_on_a_lost_node(restart: bool, happens: Callable[[Cluster], None]) -> None:
    """A terminating pod's address is released after deletionTimestamp plus the grace period."""
    cluster = ready(pod("a/p", "n-1", ip_address="10.21.0.9"))
    cluster.apply(pod("a/next", "n-2", ip_address="10.21.0.9")).run()
    terminating(cluster, "a/p")
    happens(cluster)
    cluster.pass_time(59).run()
    assert address(cluster, "p.a") == "10.21.0.9"
    assert port(cluster, "p.a") is not None
    assert not address(cluster, "next.a")
    if restart:
        cluster.now += 2
        cluster.start()
    else:
        cluster.pass_time(2)
    cluster.run()
    assert port(cluster, "p.a") is None
    assert address(cluster, "next.a") == "10.21.0.9"
    assert ("IP", "p.a") not in cluster.api.objects
    known = cluster.get("Pod", "a/p")
    cluster.apply(merged(known, {"status": {"phase": "Failed"}})).run()  # the kubelet speaks again
    assert cluster.world.get("Pod", "a/p") is None
    cluster.api.patch("Pod", "a/p", {"metadata": {"finalizers": []}})
    cluster.apply(pod("a/p", "n-1")).run()
    assert notes(cluster, "Pod", "a/p")["ip_address"] == "10.21.0.2", "its successor is a pod like others"


def test_one_that_ends_in_time() -> None:
    cluster = ready(pod("a/p", "n-1"))
    terminating(cluster, "a/p")
    cluster.api.patch("Pod", "a/p", {"metadata": {"finalizers": []}})
    cluster.apply(pod("a/p", "n-1")).run()
    before = address(cluster, "p.a")
    cluster.pass_time(1000).run()
    assert address(cluster, "p.a") == before != ""


def test_without_a_grace_period_nothing_ends() -> None:
    cluster = ready(pod("a/p", "n-1"))
    meta = {"finalizers": ["example.com/x"], "deletionTimestamp": NOW}
    cluster.apply(merged(cluster.get("Pod", "a/p"), {"metadata": meta})).run()
    cluster.pass_time(10**6).run()
    assert address(cluster, "p.a") == "10.21.0.2"


def test_what_is_kept_is_kept() -> None:
    """A StatefulSet's lease stays, and its port leaves the groups."""
    cluster = ready(stateful_set("a/web", 1), set_pod("a/web-0", "n-1"))
    terminating(cluster, "a/web-0")
    silent(cluster)
    cluster.pass_time(61).run()
    assert address(cluster, "web-0.a") == "10.21.0.2"
    assert port(cluster, "web-0.a") is not None
    assert cluster.row("Port_Group", "node.n.1")["ports"] == frozenset()


def test_a_vip_is_free_again() -> None:
    cluster = ready(vip("v", "s1", v4ip="10.21.0.50"), pod("a/p", "n-1", vip="v"))
    cluster.apply(pod("a/next", "n-2", vip="v")).run()
    terminating(cluster, "a/p")
    silent(cluster)
    cluster.pass_time(61).run()
    assert address(cluster, "next.a") == "10.21.0.50"


def made(due: float) -> Json:
    """A pod whose time is over at `due` seconds after NOW."""
    meta = {"deletionTimestamp": NOW, "deletionGracePeriodSeconds": due, "uid": "u"}
    return merged(pod("a/p"), {"metadata": meta})


async def test_the_deadline_is_scheduled() -> None:
    """By the clock alone: nothing else happens meanwhile."""
    loop = asyncio.get_running_loop()
    world, woken = World(()), asyncio.Event()
    start = convert(made(0), Pod).metadata.deletion_timestamp
    assert start == NOW
    begun = loop.time()
    overdue = Overdue(world=world, wake=woken.set, now=lambda: 1767225600 + 3599.9 + loop.time() - begun)
    task = asyncio.create_task(overdue.run())
    await asyncio.sleep(0)  # it waits
    try:
        for key, seconds in (("a/late", 7200), ("a/soon", 3600), ("a/ever", None)):
            found = convert(made(seconds) if seconds else pod("a/p"), Pod)
            assert overdue.observe_pod(key, found) is found
            world.put("Pod", key, found)
        async with asyncio.timeout(30):
            await woken.wait()
        assert sorted(world.keys("Pod")) == ["a/ever", "a/late"]
    finally:
        task.cancel()


def static_pod() -> Json:
    return merged(pod("a/static", "n-1"), {"metadata": {"annotations": {"kubernetes.io/config.mirror": "hash"}}})


def test_a_static_pod_keeps_its_address_when_its_mirror_pod_is_recreated() -> None:
    cluster = ready(static_pod())
    before, row = address(cluster, "static.a"), port(cluster, "static.a")
    cluster.delete("Pod", "a/static")
    cluster.run()
    cluster.pass_time(30).run()
    assert port(cluster, "static.a") == row
    cluster.apply(pod("a/other", "n-1"), static_pod()).run()
    cluster.pass_time(3600).run()
    assert address(cluster, "static.a") == before != address(cluster, "other.a")
    assert cluster.get("Pod", "a/static")["metadata"]["annotations"]["ovn.kubernetes.io/ip_address"] == before


def test_the_address_of_a_removed_static_pod_is_released() -> None:
    cluster = ready(static_pod())
    cluster.delete("Pod", "a/static")
    cluster.run()
    cluster.pass_time(61).run()
    assert not address(cluster, "static.a")
    assert port(cluster, "static.a") is None


def restarted_without_the_mirror_pod() -> tuple[Cluster, str]:
    cluster = ready(static_pod(), pod("a/plain", "n-1"))
    before = address(cluster, "static.a")
    cluster.delete("Pod", "a/static").delete("Pod", "a/plain").start()
    cluster.run()
    cluster.pass_time(59).run()
    assert (address(cluster, "static.a"), address(cluster, "plain.a")) == (before, "")
    return cluster, before


def test_a_controller_that_starts_without_the_mirror_pod_keeps_the_address() -> None:
    cluster, before = restarted_without_the_mirror_pod()
    cluster.apply(pod("a/other", "n-1"), static_pod()).run()
    cluster.pass_time(3600).run()
    assert address(cluster, "static.a") == before != address(cluster, "other.a")
    assert port(cluster, "static.a") is not None


def test_a_controller_that_starts_without_the_mirror_pod_releases_the_address_later() -> None:
    cluster, _ = restarted_without_the_mirror_pod()
    cluster.pass_time(2).run()
    assert not address(cluster, "static.a")
