"""`kubectl delete -f` and `helm uninstall` delete in any order: the webhook admits it, and finalizers wait."""

from __future__ import annotations

import random

import pytest

from ovnbridge.model.crd.codec import convert
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.node import plan
from tests.support.admission import accepted, rejected, review, validator_of, warned
from tests.support.cluster import Cluster, key_of, namespace, node, pod, settled, subnet, vpc
from tests.support.everything import made
from tests.support.scenarios.tenancy import reported

BASE = (namespace("app"), node("n-1", "192.168.0.11"))
NETWORKS = (
    vpc("own"),
    subnet("inner", vpc="own", cidrBlock="10.20.0.0/24"),
    subnet("lan", cidrBlock="10.21.0.0/24"),
    made("IPPool", "pool", subnet="inner", ips=["10.20.0.64/28"], enableAddressSet=True),
    made("Vip", "taken", subnet="lan", namespace="app"),
)
PODS = (pod("app/a", "n-1", ip_pool="pool"), pod("app/b", "n-1", vip="taken"))


def running() -> Cluster:
    cluster = settled(*BASE, *NETWORKS)
    cluster.apply(*PODS).run()
    return cluster


@pytest.mark.parametrize("seed", range(3))
def test_networks_that_are_deleted_first_work_until_their_pods_are_gone(seed: int) -> None:
    cluster = running()
    rows = cluster.memory.snapshot()
    keys = [key_of(obj) for obj in NETWORKS]
    random.Random(seed).shuffle(keys)
    for kind, key in keys:
        warned(
            review(validator_of(*cluster.api.objects.values()), "DELETE", old=cluster.get(kind, key)), "is in use by"
        )
        cluster.delete(kind, key).run()
        assert reported(cluster, key, kind), f"{kind} {key} says what it waits for"
    assert cluster.memory.snapshot() == rows
    cluster.delete("Pod", "app/a").delete("Pod", "app/b").run()
    empty = settled(*BASE)
    assert cluster.api.objects.keys() == empty.api.objects.keys()
    assert set(cluster.memory.row_keys()) == set(empty.memory.row_keys())


def test_a_pool_that_is_being_deleted_gives_no_new_address() -> None:
    cluster = running()
    cluster.delete("IPPool", "pool").apply(pod("app/c", "n-1", ip_pool="pool")).run()
    assert "ippool pool is being deleted" in reported(cluster, "app/c")
    assert ("IP", "c.app") not in cluster.api.objects


def test_a_pool_waits_for_its_addresses_also_while_its_subnet_is_invalid() -> None:
    cluster = running()
    cluster.delete("IPPool", "pool").run()
    cluster.api.patch("Subnet", "inner", {"spec": {"gateway": "10.99.0.1"}})
    cluster.run()
    assert cluster.row("Address_Set", "pool")["addresses"] == {"10.20.0.64/28"}
    cluster.delete("Pod", "app/a").run()
    assert ("IPPool", "pool") not in cluster.api.objects


def test_a_node_keeps_its_route_to_a_subnet_that_waits_for_pods() -> None:
    cluster = settled(*BASE, subnet("s", cidrBlock="10.22.0.0/24"), pod("app/a", "n-1", logical_switch="s"))
    cluster.delete("Subnet", "s").run()
    waiting = convert(cluster.get("Subnet", "s"), Subnet)
    assert plan.routed_cidrs([waiting], cluster_router="ovn-cluster") == ["10.22.0.0/24"]


def test_a_vip_that_pods_only_list_as_an_address_pair_is_deleted_at_once() -> None:
    cluster = settled(*BASE, made("Vip", "paired", subnet="ovn-default", namespace="app"))
    cluster.apply(pod("app/a", "n-1", aaps="paired")).run()
    cluster.delete("Vip", "paired").run()
    assert ("Vip", "paired") not in cluster.api.objects
    assert not [key for key in cluster.memory.row_keys() if "paired" in str(key)]


def test_a_vip_needs_its_subnet_as_in_kube_ovn() -> None:
    requested = made("Vip", "v", subnet="s")
    rejected(review(validator_of(), "CREATE", requested), "spec.subnet", "subnet s does not exist")
    accepted(review(validator_of(subnet("s", cidrBlock="10.22.0.0/24")), "CREATE", requested))
