"""The deletion of tenant networks, and of nothing else."""

from __future__ import annotations

import copy
import json

import pytest

from ovnbridge.model.resource import TENANT_NETWORK
from ovnbridge.model.tenant_objects import vpc_name
from tests.support.cluster import merged, pod, subnet
from tests.support.everything import made, noted
from tests.support.scenarios.tenant_networks import (
    APPS,
    OWNER_UID,
    address_of,
    cidrs,
    generated,
    guest,
    network,
    network_class,
    ready,
    status,
    subnet_of,
    tenant,
    tenant_cluster,
    vpc_of,
    warnings,
)

MAIN = "shop/main"
FULL = network(MAIN, APPS, {"name": "db"}, egress="Dedicated")


def remove_finalizer_and_delete(cluster, key=MAIN):
    cluster.api.patch("TenantNetwork", key, {"metadata": {"finalizers": None}})
    cluster.delete("TenantNetwork", key).run()


def why_it_stays(cluster):
    return warnings(cluster, "Vpc", vpc_name(MAIN))["TenantNetworkGone"]


def test_the_deletion_waits_for_the_last_address_keeps_egress_and_leaves_nothing():
    cluster = tenant_cluster()
    objects, rows = set(cluster.api.objects), set(cluster.memory.row_keys())
    cluster.apply(FULL, pod("shop/p", "n-1")).run()
    cluster.delete("TenantNetwork", MAIN).run()
    assert "its VPC goes after pod shop/p" in why_it_stays(cluster)
    assert [key for table, key in cluster.memory.row_keys() if table == "NAT"]
    cluster.apply(network("blog/main", {**APPS, "prefixLength": 23})).run()
    assert not status(cluster, "blog/main")["subnets"][0]["cidr"].startswith("10.128.0.")
    cluster.delete("Pod", "shop/p").delete("TenantNetwork", "blog/main").run()
    assert (set(cluster.api.objects), set(cluster.memory.row_keys())) == (objects, rows)


def test_a_stopped_machine_holds_the_network_and_is_named():
    machine = made("VirtualMachine", "shop/vm", template={})
    owner = {"apiVersion": "kubevirt.io/v1", "kind": "VirtualMachineInstance", "name": "vm", "controller": True}
    launcher = merged(pod("shop/virt-launcher-vm", "n-1"), {"metadata": {"ownerReferences": [owner]}})
    cluster = tenant_cluster(FULL, machine, launcher)
    cluster.delete("Pod", "shop/virt-launcher-vm").delete("TenantNetwork", MAIN).run()
    assert "VirtualMachine shop/vm" in why_it_stays(cluster)
    cluster.delete("VirtualMachine", "shop/vm").run()
    assert generated(cluster) == []


def test_many_holders_are_named_by_their_namespace():
    cluster = tenant_cluster(FULL, *(pod(f"shop/p{number}", "n-1") for number in range(11)))
    cluster.delete("TenantNetwork", MAIN).run()
    assert "the pods and machines of namespace shop" in why_it_stays(cluster)


def test_a_tenant_that_removes_the_finalizer_gains_no_network():
    cluster = tenant_cluster(FULL, pod("shop/p", "n-1"))
    name = status(cluster, MAIN)["vpc"]
    before = generated(cluster)
    remove_finalizer_and_delete(cluster)
    cluster.apply(network("shop/another", {"name": "db"})).run()
    assert (generated(cluster), address_of(cluster, "shop/p")) == (before, "10.128.0.2")
    assert "the former TenantNetwork main" in ready(cluster, "shop/another")[1]
    assert list(warnings(cluster, "Vpc", name)) == ["TenantNetworkGone"]
    cluster.delete("Pod", "shop/p").run()
    assert ready(cluster, "shop/another") == ("True", "")
    assert not set(before) & set(generated(cluster))


def test_a_later_namespace_of_the_same_name_does_not_get_into_an_abandoned_vpc():
    cluster = tenant_cluster(network(MAIN, sharedWith=["blog"]), guest("blog/shop", MAIN), pod("blog/p", "n-1"))
    remove_finalizer_and_delete(cluster)
    cluster.delete("Namespace", "shop").run()
    cluster.apply(tenant("shop"), pod("shop/stranger", "n-1")).run()
    assert (address_of(cluster, "blog/p"), address_of(cluster, "shop/stranger")) == ("10.128.0.2", None)


def test_a_pruned_network_goes_on_with_its_pods_when_it_is_applied_again():
    cluster = tenant_cluster(FULL, pod("shop/p", "n-1"))
    uids = {at: cluster.get(*at)["metadata"]["uid"] for at in generated(cluster)}
    cluster.delete("TenantNetwork", MAIN).run()
    assert ("TenantNetwork", MAIN) not in cluster.api.objects
    cluster.apply(pod("shop/new", "n-1")).run()
    assert address_of(cluster, "shop/new") is None
    cluster.apply(FULL).run()
    assert ready(cluster, MAIN) == ("True", "")
    assert (address_of(cluster, "shop/p"), address_of(cluster, "shop/new")) == ("10.128.0.2", "10.128.0.3")
    assert {at: cluster.get(*at)["metadata"]["uid"] for at in generated(cluster)} == uids


@pytest.mark.parametrize("other", ["class", "namespace"])
def test_another_class_or_a_later_namespace_takes_nothing_over(other):
    cluster = tenant_cluster(FULL, network_class("gold"), pod("shop/p", "n-1"))
    cluster.delete("TenantNetwork", MAIN).run()
    if other == "namespace":
        cluster.api.patch("Namespace", "shop", {"metadata": {"creationTimestamp": "2099-01-01T00:00:00Z"}})
    cluster.apply(network(MAIN, className="gold" if other == "class" else "standard")).run()
    assert ready(cluster, MAIN)[0] == "Conflict"


def test_a_restored_network_gets_its_addresses_if_they_are_free():
    cluster = tenant_cluster(network("blog/early", egress="Dedicated"))
    cluster.apply(FULL).run()
    before = cidrs(cluster, MAIN), status(cluster, MAIN)["egressAddresses"]
    backup = noted(FULL, cluster.get("TenantNetwork", MAIN)["metadata"]["annotations"])
    cluster.delete("TenantNetwork", MAIN).delete("TenantNetwork", "blog/early").run()
    cluster.apply(backup).run()
    assert (cidrs(cluster, MAIN), status(cluster, MAIN)["egressAddresses"]) == before


@pytest.mark.parametrize(
    ("cidr", "egress"),
    [("10.128.0.0/24", "172.31.0.2"), ("10.200.0.0/24", "172.31.7.7"), ("10.130.0.0/16", "172.31.6.6"), ("x", "y")],
    ids=["another's", "not allocatable", "too large, and in a pool", "no addresses"],
)
def test_a_forged_record_gets_nothing_that_the_allocator_would_not_give(cidr, egress):
    pool = made("IPPool", "kept", subnet="external", ips=["172.31.6.6"])
    cluster = tenant_cluster(network("blog/main", egress="Dedicated"), pool)
    cluster.api.patch("Subnet", "external", {"spec": {"excludeIps": ["172.31.0.1", "172.31.7.7"]}})
    record = json.dumps({"subnets": {"apps": cidr}, "egress": egress})
    cluster.apply(noted(network(MAIN, egress="Dedicated"), {"ovnbridge.io/addresses": record})).run()
    assert cidrs(cluster, MAIN) == {"apps": "10.128.1.0/24"}
    assert status(cluster, MAIN)["egressAddresses"] == ["172.31.0.3"]


def test_objects_without_the_label_outlive_their_network():
    cluster = tenant_cluster(FULL)
    objects = generated(cluster)
    for kind, key in reversed(objects):
        cluster.api.patch(kind, key, {"metadata": {"labels": {OWNER_UID: None}}})
    cluster.delete("TenantNetwork", MAIN)
    assert cluster.run() == []
    assert ("TenantNetwork", MAIN) not in cluster.api.objects
    assert all("deletionTimestamp" not in cluster.get(*at)["metadata"] for at in objects)


def test_nothing_is_deleted_while_the_kind_cannot_be_listed():
    cluster = tenant_cluster(FULL)
    before = generated(cluster)
    cluster.state.source.replace(TENANT_NETWORK, None)
    cluster.apply(pod("shop/p", "n-1")).run()
    assert (generated(cluster), address_of(cluster, "shop/p")) == (before, "10.128.0.2")


def test_a_copy_of_a_generated_subnet_is_the_administrators():
    cluster = tenant_cluster(network(MAIN))
    metadata = copy.deepcopy(subnet_of(cluster, MAIN)["metadata"])
    own = subnet("own", cidrBlock="10.20.0.0/24", vpc=vpc_of(cluster, MAIN)["metadata"]["name"])
    cluster.apply(merged(own, {"metadata": {name: metadata[name] for name in ("labels", "annotations")}})).run()
    cluster.delete("TenantNetwork", MAIN).run()
    assert "deletionTimestamp" not in cluster.get("Subnet", "own")["metadata"]
    assert "waits for Vpc" in ready(cluster, MAIN)[1]
    cluster.delete("Subnet", "own").run()
    assert ("TenantNetwork", MAIN) not in cluster.api.objects


def test_forged_marks_in_another_namespace_do_not_hold_a_network():
    cluster = tenant_cluster(FULL)
    marks = cluster.get("NetworkAttachmentDefinition", "shop/main-db")["metadata"]
    forged = noted(made("NetworkAttachmentDefinition", "blog/main-db"), marks["annotations"])
    cluster.apply(merged(forged, {"metadata": {"labels": marks["labels"]}}))
    cluster.delete("TenantNetwork", MAIN).run()
    assert generated(cluster) == [("NetworkAttachmentDefinition", "blog/main-db")]
    assert ("TenantNetwork", MAIN) not in cluster.api.objects
