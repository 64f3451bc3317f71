"""A class governs a Vpc for as long as that exists, and no new pod starts in a deleted network."""

from __future__ import annotations

import pytest

from ovnbridge.compile.tenants import design
from ovnbridge.compile.workloads.tenant_namespaces import deleted_network
from ovnbridge.engine.reader import Reader
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.crd.tenant import TenantNetwork
from ovnbridge.model.tenant_objects import subnet_name, vpc_name
from tests.boundary.neighbours import (
    addresses_of,
    annotate,
    is_allowed,
    lease_of,
    named,
    neighbours,
    pod,
    service,
    standard_class,
    start,
    thing,
)
from tests.support.cluster import merged, subnet, vpc
from tests.support.containment import fail
from tests.support.scenarios.cluster_access import annotated
from tests.support.scenarios.tenant_networks import APPS, guest, network, warnings


def test_a_deleted_network_loses_a_withdrawn_import_and_gets_the_new_limits():
    cluster = neighbours(pod("plain/db"), service("plain/db", 30))
    cluster.api.patch("TenantNetwork", "blog/main", {"spec": {"imports": ["plain/web", "plain/db"]}})
    for key in ("plain/web", "plain/db"):
        annotate(start(cluster, key), "Service", key, namespaces="*")
    cluster.delete("TenantNetwork", "blog/main").run()
    cluster.apply(standard_class(allowedImports=["plain/db"], limits={"upcalls": 77})).run()
    assert [is_allowed(cluster, "blog/web", host) for host in ("10.96.0.23", "10.96.0.30")] == [False, True]
    assert "upcalls=77" in str(cluster.get("Vpc", vpc_name("blog/main"))["metadata"]["annotations"])


def member(name="db-0"):
    made = pod(f"moving/{name}")
    made["metadata"]["ownerReferences"] = [{"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "db", "uid": "1"}]
    return made


def with_stateful_set(**labels):
    stateful_set = thing("StatefulSet", "moving/db", spec={"replicas": 1, "template": {"metadata": {}}})
    cluster = neighbours(standard_class(namespaceSelector={}), named("moving", **labels), network("moving/main"))
    cluster.apply(stateful_set, member()).run()
    return cluster


def restart(cluster):
    cluster.delete("Pod", "moving/db-0").run()
    cluster.apply(member()).run()
    return cluster.get("Pod", "moving/db-0")["metadata"].get("annotations", {}).get("ovn.kubernetes.io/ip_address")


def test_a_stateful_set_leaves_a_deleted_network_which_then_ends():
    cluster = with_stateful_set()
    cluster.delete("TenantNetwork", "moving/main").run()
    assert restart(cluster).startswith("10.16.")
    assert ("Vpc", vpc_name("moving/main")) not in cluster.api.objects


def test_one_that_needs_a_network_waits_and_gets_its_address_back_with_the_network():
    cluster = with_stateful_set(**{"ovnbridge.io/tenant-network": "required"})
    before = lease_of(cluster, "moving/db-0")["ipAddress"]
    cluster.delete("TenantNetwork", "moving/main").run()
    assert restart(cluster) is None
    cluster.apply(network("moving/main")).run()
    assert restart(cluster) == before


def test_a_tenant_that_removes_the_finalizer_starts_no_pod_there():
    cluster = neighbours()
    cluster.api.patch("TenantNetwork", "blog/main", {"metadata": {"finalizers": None}})
    cluster.delete("TenantNetwork", "blog/main").run()
    named_subnet = {"ovn.kubernetes.io/logical_switch": subnet_name("blog/main", "apps")}
    cluster.apply(pod("blog/new"), pod("blog/chooser", annotations=named_subnet)).run()
    assert [addresses_of(cluster, key) for key in ("blog/new", "blog/chooser")] == [[], []]
    assert "TenantNetwork blog/main is deleted" in str(warnings(cluster, "Pod", "blog/new"))
    assert addresses_of(cluster, "blog/web")


def test_a_namespace_that_has_lost_the_class_does_not_get_its_network_back():
    cluster = neighbours()
    cluster.delete("TenantNetwork", "shop/main").run()
    former = cluster.get("Vpc", vpc_name("shop/main"))["metadata"]["labels"]
    cluster.apply(standard_class(namespaceSelector={"matchLabels": {"other": "label"}}), network("shop/main")).run()
    assert cluster.get("Vpc", vpc_name("shop/main"))["metadata"]["labels"] == former


@pytest.mark.parametrize("deleted", ["evil/main", "guest/main"])
def test_a_failed_network_holds_neither_its_own_deletion_nor_a_guests(monkeypatch, deleted):
    cluster = neighbours(named("guest", **{"ovnbridge.io/tenant-network": "required"}))
    cluster.apply(
        network("evil/main", egress="Dedicated", sharedWith=["guest"]), guest("guest/main", "evil/main")
    ).run()
    sound = design._requested_design
    monkeypatch.setattr(
        design, "_requested_design", lambda reader, found: sound(reader, found) if found.key != "evil/main" else fail()
    )
    annotate(cluster, "TenantNetwork", "evil/main", bug="yes")
    cluster.delete("TenantNetwork", deleted).run()
    assert ("TenantNetwork", deleted) not in cluster.api.objects


@pytest.mark.parametrize("is_chosen", [True, False])
def test_only_an_administrators_twin_ends_an_import(is_chosen):
    headless = service(
        "data/db", 0, {"ovnbridge.io/namespaces": "shop"}, type="ClusterIP", clusterIP="None", clusterIPs=["None"]
    )
    own_vpc = annotated(vpc("data", namespaces=["data"]), cluster_access="true")
    cluster = neighbours(
        named("data"), own_vpc, subnet("data-net", vpc="data", cidrBlock="192.168.50.0/24", namespaces=["data"])
    )
    cluster.apply(pod("data/db", "n-2"), headless, network("shop/main", egress="Dedicated", imports=["data/db"])).run()
    start(cluster, "data/db")
    twin = [vpc("twin"), subnet("twin-net", vpc="twin", cidrBlock="192.168.48.0/22")]
    cluster.apply(*([network("evil/main", APPS | {"cidr": "192.168.48.0/22"})] if is_chosen else twin)).run()
    assert is_allowed(cluster, "shop/web", "data/db") == is_chosen


@pytest.mark.parametrize("changed", [{"uid": "another"}, {"deletionTimestamp": "2026-01-01T00:00:00Z"}])
def test_a_subnet_counts_as_deleted_before_the_controller_has_acted_on_its_network(changed):
    cluster = neighbours()
    name = cluster.get("TenantNetwork", "blog/main")["status"]["subnets"][0]["subnet"]
    assert deleted_network(Reader(cluster.engine), name) == ""
    stored = merged(cluster.get("TenantNetwork", "blog/main"), {"metadata": changed})
    cluster.engine.world.put("TenantNetwork", "blog/main", convert(stored, TenantNetwork))
    assert deleted_network(Reader(cluster.engine), name) == "blog/main"
