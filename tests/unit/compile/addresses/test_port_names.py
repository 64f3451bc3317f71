"""Objects whose names make one port name: a lease, and the port of its name, belong to an object and not to a name.

Names of pods and nodes may have dots, and a port's name is made of names with dots between them.
"""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.addresses import attachment, events, ready, vip, with_notes
from tests.support.cluster import Cluster, Json, key_of, namespace, node, pod, subnet

OVN_NET = attachment("a/net", {"type": "kube-ovn", "provider": "net.a.ovn"})
NET = subnet("s9", cidrBlock="10.29.0.0/24", provider="net.a.ovn")
PLACES = (OVN_NET, NET, namespace("prod"), namespace("ovn"), namespace("s7"))
TWO_NETS = {"k8s.v1.cni.cncf.io/networks": "a/net"}
SAME: dict[str, tuple[Json, Json]] = {
    "node-db1.prod": (node("db1.prod", "192.168.0.21"), pod("prod/node-db1", "n-1")),
    "p.a.net.a.ovn": (with_notes(pod("a/p", "n-1"), TWO_NETS), pod("ovn/p.a.net.a", "n-1")),
    "mcast-querier.s7": (
        subnet("s7", cidrBlock="10.27.0.0/24", enableMulticastSnoop=True),
        pod("s7/mcast-querier", "n-1"),
    ),
}


def holder(cluster: Cluster, name: str) -> tuple[str, str]:
    spec = cluster.get("IP", name)["spec"]
    return spec["namespace"], spec["podName"]


@pytest.mark.parametrize("swapped", [False, True], ids=["", "the other way round"])
@pytest.mark.parametrize("name", SAME)
def test_the_newer_object_is_rejected(name: str, swapped: bool) -> None:
    """It gets an event, and is served when the other one is deleted."""
    first, second = reversed(SAME[name]) if swapped else SAME[name]
    cluster = ready(*PLACES, first)
    held, port = cluster.get("IP", name)["spec"], cluster.row("Logical_Switch_Port", name)
    cluster.apply(second).run()
    assert cluster.get("IP", name)["spec"] == held
    assert cluster.row("Logical_Switch_Port", name) == port
    (message,) = events(cluster, *key_of(second), "AcquireAddressFailed")
    assert name in message
    assert not events(cluster, *key_of(first))
    cluster.start()
    assert cluster.run() == []
    if first["kind"] == "Subnet":
        return  # it stays while the pod's namespace names it
    cluster.delete(*key_of(first)).run()
    assert holder(cluster, name) != (held["namespace"], held["podName"])
    assert not events(cluster, *key_of(second))


OBJECTS = [obj for pair in SAME.values() for obj in pair]


@pytest.mark.exhaustive
@given(st.lists(st.tuples(st.integers(0, len(OBJECTS) - 1), st.booleans(), st.booleans()), max_size=14))
def test_whatever_comes_and_goes(steps: list[tuple[int, bool, bool]]) -> None:
    """While an object exists, no other takes a lease that it holds; each name's port has its lease's address."""
    cluster = ready(*PLACES)
    for number, there, settled in steps:
        obj = OBJECTS[number]
        before = {name: holder(cluster, name) for name in SAME if ("IP", name) in cluster.api.objects}
        if there:
            cluster.apply(obj)
        else:
            cluster.delete(*key_of(obj))
        if not settled:
            continue
        cluster.run()
        for name, was in before.items():
            mine = {_as_holder(o, name): o for o in SAME[name]}
            if key_of(mine[was]) in cluster.api.objects and mine[was]["kind"] != "Subnet":
                assert holder(cluster, name) == was
    cluster.run()
    for name, (one, other) in SAME.items():
        present = [o for o in (one, other) if key_of(o) in cluster.api.objects]
        assert (("IP", name) in cluster.api.objects) == bool(present)
        if present:
            spec = cluster.get("IP", name)["spec"]
            assert cluster.row("Logical_Switch_Port", name)["addresses"] == {
                f"{spec['macAddress']} {spec['ipAddress']}"
            }
            assert len([o for o in present if events(cluster, *key_of(o), "AcquireAddressFailed")]) == len(present) - 1


def _as_holder(obj: Json, name: str) -> tuple[str, str]:
    """What an IP object records about this holder."""
    if obj["kind"] == "Subnet":
        return "default", name
    return obj["metadata"].get("namespace", ""), obj["metadata"]["name"]


@pytest.mark.parametrize("first", ["pod", "vip"])
def test_a_load_balancers_address_named_like_a_pod(first: str) -> None:
    """Both ports are `web.a`."""
    both = {"pod": pod("a/web", "n-1"), "vip": vip("web", "s1", namespace="a", type="switch_lb_vip")}
    cluster = ready(both.pop(first))
    port = cluster.row("Logical_Switch_Port", "web.a")
    (second,) = both.values()
    cluster.apply(second).run()
    assert cluster.row("Logical_Switch_Port", "web.a") == port
    assert "web.a" in events(cluster, *key_of(second))[0]
