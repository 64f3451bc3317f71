"""What a TenantNetwork generates, where its pods start, and what edits of it and of its class change."""

from __future__ import annotations

import json

import pytest

from ovnbridge.engine.conflicts import conflicts
from ovnbridge.model.resource import NETWORK_ATTACHMENT_DEFINITION
from tests.support.cluster import Cluster, namespace, pod, subnet
from tests.support.everything import noted, service
from tests.support.scenarios.tenant_networks import (
    APPS,
    address_of,
    cidrs,
    generated,
    network,
    network_class,
    ready,
    status,
    subnet_of,
    tenant_cluster,
    vpc_of,
    warnings,
)

MAIN = "shop/main"
DB = {"name": "db", "cidr": "192.168.5.0/24"}
ANY_NAMESPACE = network_class(namespaceSelector={})


def snat_rows(cluster):
    rows = (cluster.row(table, key) for table, key in cluster.memory.row_keys() if table == "NAT")
    return {(row["logical_ip"], row["external_ip"]) for row in rows}


def test_one_object_gives_a_vpc_subnets_an_attachment_and_an_egress_address():
    writer = noted(pod("shop/writer", "n-1"), {"k8s.v1.cni.cncf.io/networks": "main-db"})
    cluster = tenant_cluster(network(MAIN, APPS, DB, egress="Dedicated"), writer)
    assert ready(cluster, MAIN) == ("True", "")
    apps, db = status(cluster, MAIN)["subnets"]
    assert (apps["cidr"], apps["availableIPs"], apps["attachment"]) == ("10.128.0.0/24", 252, "")
    assert (db["cidr"], db["availableIPs"], db["attachment"]) == ("192.168.5.0/24", 252, "shop/main-db")
    assert address_of(cluster, "shop/writer") == "10.128.0.2"
    assert address_of(cluster, "shop/writer", "main-db.shop.ovn") == "192.168.5.2"
    config = json.loads(cluster.get("NetworkAttachmentDefinition", "shop/main-db")["spec"]["config"])
    assert (config["type"], config["provider"]) == ("kube-ovn", "main-db.shop.ovn")
    assert status(cluster, MAIN)["egressAddresses"] == ["172.31.0.2"]
    assert snat_rows(cluster) == {("10.128.0.0/24", "172.31.0.2"), ("192.168.5.0/24", "172.31.0.2")}
    assert cluster.get("Subnet", "external")["status"]["v4usingIPs"] == 1
    assert {
        "ovnbridge.io/cluster-access": "true",
        "ovnbridge.io/isolation": "true",
    }.items() <= vpc_of(cluster, MAIN)["metadata"]["annotations"].items()
    assert [at for at in cluster.api.objects if warnings(cluster, *at) and at[0] != "ProviderNetwork"] == []
    assert conflicts(cluster.engine.desired) == []
    assert cluster.engine.recompute().snapshot() == cluster.engine.desired.snapshot()


def test_imports_reach_the_vpc_and_can_be_withdrawn():
    cluster = tenant_cluster(network(MAIN, imports=["platform/registry", "platform/db"]))
    assert vpc_of(cluster, MAIN)["metadata"]["annotations"]["ovnbridge.io/imports"] == "platform/registry,platform/db"
    assert ready(cluster, MAIN) == ("True", "")
    assert "Service platform/db does not exist, or is not shared" in str(warnings(cluster, "TenantNetwork", MAIN))
    cluster.apply(network(MAIN)).run()
    assert "ovnbridge.io/imports" not in vpc_of(cluster, MAIN)["metadata"]["annotations"]


def test_a_restart_writes_nothing():
    cluster = tenant_cluster(network(MAIN, APPS, DB, egress="Dedicated"))
    again = Cluster(cluster.api, cluster.database, cluster.options)
    assert (again.run(), again.written) == ([], [])


def test_each_egress_mode_replaces_the_previous_one():
    cluster = tenant_cluster()
    for mode in ("Dedicated", "Node", "None", "Dedicated", "None"):
        cluster.apply(network(MAIN, egress=mode)).run()
        assert ready(cluster, MAIN) == ("True", "")
        assert subnet_of(cluster, MAIN)["spec"]["natOutgoing"] is (mode == "Node")
        has_address = mode == "Dedicated"
        assert len(snat_rows(cluster)) == len(status(cluster, MAIN)["egressAddresses"]) == has_address
        assert cluster.get("Subnet", "external")["status"]["v4usingIPs"] == has_address


def test_a_subnet_gets_a_cidr_of_each_family_and_dhcp_names_the_clusters_dns():
    pools = [{"cidr": "fd00:128::/48", "minPrefixLength": 56}, {"cidr": "10.128.0.0/12"}]
    dns = service("kube-system/kube-dns", 10, clusterIPs=["10.96.0.10", "fd00:96::a"])
    entry = {**APPS, "prefixLength": 26, "ipv6PrefixLength": 112}
    cluster = tenant_cluster(network_class(pools=pools), dns, network(MAIN, entry))
    assert cidrs(cluster, MAIN) == {"apps": "10.128.0.0/26,fd00:128::/112"}
    assert status(cluster, MAIN)["subnets"][0]["availableIPs"] == 61
    assert subnet_of(cluster, MAIN)["spec"]["enableIPv6RA"]

    def servers(family):
        name = subnet_of(cluster, MAIN)["metadata"]["name"]
        return cluster.row("DHCP_Options", (name, family, ""))["options"].get("dns_server")

    assert (servers("IPv4"), servers("IPv6")) == ("10.96.0.10", "fd00:96::a")
    cluster.apply(network_class(pools=pools, dnsServers=["192.0.2.1", "192.0.2.2"])).run()
    assert (servers("IPv4"), servers("IPv6")) == ("{192.0.2.1,192.0.2.2}", None)


def test_two_tenants_may_choose_the_same_cidr():
    entry = {**APPS, "cidr": "192.168.5.0/24"}
    pods = (pod(key, "n-1", ip_address="192.168.5.9") for key in ("shop/p", "blog/p"))
    cluster = tenant_cluster(network(MAIN, entry), network("blog/main", entry), *pods)
    assert address_of(cluster, "shop/p") == address_of(cluster, "blog/p") == "192.168.5.9"


@pytest.mark.parametrize("keys", [("a-b/c", "a/b-c"), (f"{'n' * 62}1/main", f"{'n' * 62}2/main"), ("ts/x", "9/x")])
def test_awkward_names_give_distinct_and_valid_ones(keys):
    namespaces = (namespace(key.partition("/")[0]) for key in keys)
    cluster = tenant_cluster(ANY_NAMESPACE, *namespaces, *map(network, keys))
    assert [ready(cluster, key) for key in keys] == [("True", "")] * 2
    assert len(generated(cluster)) == 4
    assert all(len(name) <= 63 and name.startswith("tn-") for _, name in generated(cluster))


# -- Where pods start


def test_a_pod_of_a_labelled_namespace_waits_before_its_network_and_after_it():
    cluster = tenant_cluster(pod("shop/early", "n-1"), pod("shop/sly", "n-1", logical_switch="ovn-default"))
    assert (address_of(cluster, "shop/early"), address_of(cluster, "shop/sly")) == (None, None)
    assert "create a TenantNetwork" in warnings(cluster, "Pod", "shop/early")["AcquireAddressFailed"]
    cluster.apply(network(MAIN)).run()
    assert (address_of(cluster, "shop/early"), address_of(cluster, "shop/sly")) == ("10.128.0.2", None)
    cluster.delete("TenantNetwork", MAIN).run()
    cluster.apply(pod("shop/late", "n-1")).run()
    assert address_of(cluster, "shop/late") is None
    cluster.delete("Pod", "shop/early").run()
    assert (generated(cluster), address_of(cluster, "shop/late")) == ([], None)


def test_without_the_label_a_pod_waits_for_a_network_that_is_refused():
    cluster = tenant_cluster(pod("plain/old", "n-1"))
    cluster.apply(network("plain/main"), pod("plain/new", "n-1")).run()
    assert (address_of(cluster, "plain/old"), address_of(cluster, "plain/new")) == ("10.16.0.2", None)
    assert "TenantNetwork main" in warnings(cluster, "Pod", "plain/new")["AcquireAddressFailed"]
    cluster.apply(ANY_NAMESPACE).run()
    assert (address_of(cluster, "plain/old"), address_of(cluster, "plain/new")) == ("10.16.0.2", "10.128.0.2")
    assert list(warnings(cluster, "TenantNetwork", "plain/main")) == ["PodsInDefaultSubnet"]


def test_a_full_subnet_sends_no_pod_into_another_network():
    others = subnet("others", cidrBlock="10.20.0.0/24", namespaceSelectors=[{}])
    pods = [pod(f"shop/p{number}", "n-1") for number in range(6)]
    cluster = tenant_cluster(others, network(MAIN, {**APPS, "prefixLength": 29}), *pods)
    addresses = {address_of(cluster, f"shop/p{number}") for number in range(6)}
    assert addresses == {None, *(f"10.128.0.{host}" for host in range(2, 7))}


def test_a_network_without_a_primary_subnet_only_adds_interfaces():
    both = noted(pod("plain/p", "n-1"), {"k8s.v1.cni.cncf.io/networks": "extra-db"})
    stranger = noted(pod("blog/p", "n-1"), {"k8s.v1.cni.cncf.io/networks": "plain/extra-db"})
    cluster = tenant_cluster(ANY_NAMESPACE, network("plain/extra", DB), both, stranger)
    assert address_of(cluster, "plain/p") == "10.16.0.2"
    assert address_of(cluster, "plain/p", "extra-db.plain.ovn") == "192.168.5.2"
    assert address_of(cluster, "blog/p", "extra-db.plain.ovn") is None


@pytest.mark.parametrize(("name", "value"), [("plain", "true"), ("kube-system", "required")])
def test_a_label_without_effect_is_reported(name, value):
    cluster = tenant_cluster(namespace(name, **{"ovnbridge.io/tenant-network": value}), pod(f"{name}/p", "n-1"))
    assert list(warnings(cluster, "Namespace", name)) == ["LabelHasNoEffect"]
    assert address_of(cluster, f"{name}/p") == "10.16.0.2"


# -- Edits


@pytest.mark.parametrize("change", ["narrower", "invalid", "deleted"])
def test_a_class_takes_nothing_back_and_refuses_only_what_is_new(change):
    cluster = tenant_cluster(network(MAIN, APPS, DB, egress="Dedicated"))
    before = {at: cluster.api.objects[at] for at in (*generated(cluster), ("TenantNetwork", MAIN))}
    narrower = {"pools": [{"cidr": "10.200.0.0/16"}], "allowedCIDRs": None, "egressModes": [], "maxSubnets": 1}
    if change == "deleted":
        cluster.delete("NetworkClass", "standard")
    else:
        fields = {"namespaceSelector": {"matchLabels": {"no": "one"}}, **narrower}
        cluster.apply(network_class(**fields) if change == "narrower" else network_class(pools=[{"cidr": "x"}]))
    assert cluster.run() == []
    assert {at: cluster.api.objects[at] for at in before} == before
    cluster.apply(network(MAIN, APPS, DB, {"name": "more"}, egress="Node"), pod("shop/p", "n-1")).run()
    assert ready(cluster, MAIN)[0] in ("NotPermitted", "ClassNotReady")
    assert {at: cluster.api.objects[at]["spec"] for at in generated(cluster)} == {
        at: obj["spec"] for at, obj in before.items() if at[0] != "TenantNetwork"
    }
    assert address_of(cluster, "shop/p") == "10.128.0.2"


@pytest.mark.parametrize(
    "edited",
    [
        network(MAIN, {**APPS, "prefixLength": 23}, DB),
        network(MAIN, APPS, {**DB, "cidr": "192.168.6.0/24"}),
        network(MAIN, {"name": "apps"}, {**DB, "primary": True}),
        network(MAIN, APPS, {"name": "database", "cidr": "192.168.5.1/24"}),
        network(MAIN, APPS, DB, className="other"),
        network(MAIN, subnets=[]),
        network(MAIN, APPS, DB, join={"namespace": "blog", "name": "main"}),
    ],
)
def test_an_invalid_edit_changes_nothing(edited):
    cluster = tenant_cluster(network_class("other"), network(MAIN, APPS, DB))
    before = {at: cluster.api.objects[at] for at in generated(cluster)}
    assert cluster.apply(edited).run() == []
    assert ready(cluster, MAIN)[0] == "InvalidSpec"
    assert {at: cluster.api.objects[at] for at in generated(cluster)} == before


@pytest.mark.parametrize("given", [{"cidr": "10.128.0.0/24"}, {"prefixLength": 24}])
def test_an_entry_may_spell_out_what_it_was_given(given):
    cluster = tenant_cluster(network(MAIN))
    cluster.apply(network(MAIN, {**APPS, **given})).run()
    assert ready(cluster, MAIN) == ("True", "")


def test_a_removed_subnet_stays_while_it_has_addresses_and_counts_for_the_limit():
    web = {"name": "web", "primary": True}
    cluster = tenant_cluster(network_class(maxSubnets=2), network(MAIN), pod("shop/old", "n-1"))
    cluster.apply(network(MAIN, web)).run()
    cluster.apply(pod("shop/new", "n-1")).run()
    assert (address_of(cluster, "shop/old"), address_of(cluster, "shop/new")) == ("10.128.0.2", "10.128.1.2")
    assert "pod shop/old" in warnings(cluster, "TenantNetwork", MAIN)["SubnetInUse"]
    cluster.apply(network(MAIN, web, DB)).run()
    assert "removed subnets count" in ready(cluster, MAIN)[1]
    cluster.delete("Pod", "shop/old").run()
    assert cidrs(cluster, MAIN) == {"web": "10.128.1.0/24", "db": "192.168.5.0/24"}
    assert ready(cluster, MAIN) == ("True", "")


def test_an_administrators_fields_stay_and_the_networks_are_restored():
    cluster = tenant_cluster(network(MAIN))
    name = status(cluster, MAIN)["vpc"]
    routes = [{"cidr": "192.0.2.0/24", "nextHopIP": "10.128.0.9"}]
    cluster.api.patch("Vpc", name, {"spec": {"staticRoutes": routes, "namespaces": ["shop", "plain"]}})
    cluster.run()
    assert (vpc_of(cluster, MAIN)["spec"]["staticRoutes"], vpc_of(cluster, MAIN)["spec"]["namespaces"]) == (
        routes,
        ["shop"],
    )
    cluster.delete("Subnet", subnet_of(cluster, MAIN)["metadata"]["name"]).run()
    assert (ready(cluster, MAIN), cidrs(cluster, MAIN)) == (("True", ""), {"apps": "10.128.0.0/24"})


# -- What the tenant is told about other objects


def test_a_false_condition_of_cluster_access_is_passed_on():
    cluster = tenant_cluster(network(MAIN))
    refused = {"type": "ClusterAccess", "status": "False", "reason": "Overlap", "message": "it overlaps the link"}
    cluster.api.patch("Vpc", status(cluster, MAIN)["vpc"], {"status": {"conditions": [refused]}})
    cluster.hear()
    cluster.write("TenantNetwork", MAIN)
    assert ready(cluster, MAIN) == ("Overlap", "no cluster access: it overlaps the link")
    assert refused.items() <= status(cluster, MAIN)["conditions"][1].items()


def test_a_full_external_subnet_is_reported_until_an_address_is_free():
    small = subnet("small", cidrBlock="172.30.0.0/30", vlan="v")
    cluster = tenant_cluster(small, network_class(externalSubnet="small"), network("blog/main", egress="Dedicated"))
    cluster.apply(network(MAIN, egress="Dedicated")).run()
    assert "no egress address is free" in warnings(cluster, "TenantNetwork", MAIN)["PoolExhausted"]
    cluster.delete("TenantNetwork", "blog/main").run()
    assert (ready(cluster, MAIN), status(cluster, MAIN)["egressAddresses"]) == (("True", ""), ["172.30.0.2"])


def test_missing_gateway_nodes_are_reported():
    cluster = tenant_cluster()
    cluster.api.patch("Node", "n-1", {"metadata": {"labels": None}})
    cluster.apply(network(MAIN, egress="Dedicated")).run()
    assert "label the gateway nodes" in ready(cluster, MAIN)[1]


def test_an_attachment_waits_for_multus():
    cluster = tenant_cluster()
    cluster.state.source.replace(NETWORK_ATTACHMENT_DEFINITION, None)
    cluster.apply(network(MAIN, APPS, DB), pod("shop/p", "n-1")).run()
    assert (ready(cluster, MAIN)[0], address_of(cluster, "shop/p")) == ("MultusNotInstalled", "10.128.0.2")
    cluster.state.source.replace(NETWORK_ATTACHMENT_DEFINITION, {})
    cluster.run()
    assert ready(cluster, MAIN) == ("True", "")
