"""Subnets in deletion ("finalizer removed when … using IPs == 0"), and those that a cluster needs."""

from __future__ import annotations

import pytest

from tests.support.addresses import address, events, notes, ready, set_pod, stateful_set, vip
from tests.support.cluster import Cluster, namespace, node, pod, subnet


def conditions(cluster: Cluster, name: str) -> dict[str, tuple[str, str, str]]:
    found = cluster.get("Subnet", name)["status"]["conditions"]
    return {c["type"]: (c["status"], c["reason"], c.get("message", "")) for c in found}


def test_a_subnet_in_deletion_reports_its_users_and_accepts_no_new_ones() -> None:
    cluster = ready(vip("v", "s1"), pod("a/p", "n-1"), stateful_set("a/web", 1), set_pod("a/web-0"))
    cluster.delete("Subnet", "s1").run()
    status, reason, message = conditions(cluster, "s1")["Ready"]
    assert (status, reason) == ("False", "SubnetInUse")
    assert "waits for IP p.a, IP web-0.a, Vip v" in message
    assert message in events(cluster, "Subnet", "s1")
    cluster.apply(pod("a/new", "n-1"), vip("w", "s1")).run()
    assert "s1 is being deleted" in events(cluster, "Pod", "a/new")[0]
    assert "s1 is being deleted" in events(cluster, "Vip", "w")[0]
    assert not address(cluster, "new.a")
    # A StatefulSet's pod that moves is not a new user.
    cluster.delete("Pod", "a/web-0").run()
    cluster.apply(set_pod("a/web-0", "n-2")).run()
    assert notes(cluster, "Pod", "a/web-0")["ip_address"] == address(cluster, "web-0.a")
    for kind, key in (("StatefulSet", "a/web"), ("Pod", "a/web-0"), ("Pod", "a/p"), ("Vip", "v")):
        assert ("Subnet", "s1") in cluster.api.objects
        cluster.delete(kind, key).run()
    assert ("Subnet", "s1") not in cluster.api.objects
    assert address(cluster, "new.a").startswith("10.16."), "from the default subnet now"


def test_an_invalid_one_reports_it_too() -> None:
    cluster = ready(pod("a/p", "n-1"))
    cluster.apply(subnet("s1", cidrBlock="10.21.0.0", namespaces=["a"])).run()
    cluster.delete("Subnet", "s1").run()
    assert conditions(cluster, "s1")["Ready"][1] == "SubnetInUse"


def test_many_holders_are_not_listed() -> None:
    """Each that goes would cost a look at all others."""
    cluster = ready(*(pod(f"a/p{i}", "n-1") for i in range(12)))
    cluster.delete("Subnet", "s1").run()
    assert "kubectl get ip,vip -l ovn.kubernetes.io/subnet=s1" in conditions(cluster, "s1")["Ready"][2]


@pytest.mark.parametrize("name", ["join", "ovn-default"])
def test_the_cluster_keeps_the_subnets_that_it_needs(name: str) -> None:
    cluster = ready()
    before = cluster.memory.snapshot()
    cluster.delete("Subnet", name).run()
    assert cluster.memory.snapshot() == before
    assert "the cluster requires" in events(cluster, "Subnet", name)[0]
    assert conditions(cluster, name)["Ready"][0] == "True"
    cluster.apply(node("n-3", "192.168.0.13"), namespace("c"), pod("c/p", "n-3")).run()
    assert address(cluster, "node-n-3")
    assert address(cluster, "p.c")
