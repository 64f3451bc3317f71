"""A PublicAddress: its address, where that leads, and who gets one."""

from __future__ import annotations

import pytest

from ovnbridge.compile.options import UNKNOWN_KINDS
from ovnbridge.model.crd.tenant_access import MAX_PORTS
from ovnbridge.operations.formatting import failing
from ovnbridge.operations.policy.check import check
from tests.support.admission import accepted, rejected, review, validator_of
from tests.support.cluster import ip, node, pod, subnet, underlay
from tests.support.paths import checker_of
from tests.support.scenarios.tenant_networks import (
    APPS,
    BASE,
    OPEN_CLASS,
    REQUIRED,
    address_of,
    cidrs,
    guest,
    network,
    network_class,
    ordered,
    peers,
    ready,
    subnet_of,
    tenant_cluster,
    vpc_of,
)

KIND, KEY, MAIN = "PublicAddress", "shop/www", "shop/main"
RESERVED = {"ovn.kubernetes.io/ip_reserved": "true"}


def public(target="web", key=KEY, kind="Pod", **spec):
    return ordered(KIND, key, **({"target": {"kind": kind, "name": target}} if target else {}), **spec)


def cluster_with(*objects, **spec):
    cluster = tenant_cluster(OPEN_CLASS, network(MAIN, **spec), pod("shop/web", "n-1"), pod("shop/next", "n-1"))
    cluster.apply(*objects).run()
    return cluster


def address(cluster, key=KEY):
    return cluster.get(KIND, key)["status"].get("addresses", [None])[0]


def of_kind(cluster, kind):
    return [one for (found, _), one in cluster.api.objects.items() if found == kind]


def floating(cluster):
    rows = (cluster.row(table, key) for table, key in cluster.memory.row_keys() if table == "NAT")
    return {row["external_ip"]: row["logical_ip"] for row in rows if row["type"] == "dnat_and_snat"}


def default_hops(cluster):
    router = vpc_of(cluster, MAIN)["metadata"]["name"]
    keys = (key for table, key in cluster.memory.row_keys() if table == "Logical_Router_Static_Route")
    return [key[-1] for key in keys if key[0] == router and "0.0.0.0/0" in key]


def test_the_address_outlives_its_target_and_moves_to_another():
    cluster = cluster_with(public())
    first = address(cluster)
    assert (ready(cluster, KEY, KIND), floating(cluster)) == (("True", ""), {first: address_of(cluster, "shop/web")})
    cluster.delete("Pod", "shop/web").run()
    assert (ready(cluster, KEY, KIND)[0], floating(cluster), address(cluster)) == ("NoTarget", {}, first)
    cluster.apply(public("next")).run()
    assert floating(cluster) == {first: address_of(cluster, "shop/next")}
    cluster.delete(KIND, KEY).run()
    assert (floating(cluster), of_kind(cluster, "OvnEip")) == ({}, [])


@pytest.mark.parametrize(("port", "is_open"), [("80", True), ("81", False), ("udp/80", False)])
def test_policy_check_finds_only_the_listed_port_open(port, is_open):
    cluster = cluster_with(public(ports=[{"port": 80}]))
    checked = check(checker_of(cluster), "203.0.113.10", address(cluster), port).value
    assert (checked.allowed, "PublicAddress shop/www leads" in checked.because[0]) == (is_open, not is_open)


def test_policy_check_finds_an_egress_address_closed_and_a_host_beside_it_open():
    cluster = cluster_with(egress="Dedicated")
    (egress,) = cluster.get("TenantNetwork", MAIN)["status"]["egressAddresses"]
    checker = checker_of(cluster)
    assert "no rule of OvnEip" in check(checker, "203.0.113.10", egress, "80").value.because[0]
    assert check(checker, "203.0.113.10", "172.31.7.7", "80").value.allowed


def test_the_address_and_the_egress_are_ready_only_while_a_gateway_node_may_have_its_bridge():
    def report(name, error, network="net1"):
        annotations = {f"{network}.provider-network.kubernetes.io/err_mesg": error}
        cluster.api.patch("Node", name, {"metadata": {"annotations": annotations}})
        cluster.run()
        return ["ProviderNetwork net1 has failed" in ready(cluster, *one)[1] for one in ((KEY, KIND), (MAIN,))]

    second = node("n-2", "192.168.0.12", chassis="c-2", labels={"ovn.kubernetes.io/external-gw": "true"})
    cluster = cluster_with(public(), second, node("n-3", "192.168.0.13", chassis="c-3"), egress="Dedicated")
    assert report("n-1", "eth1 is missing") == [False, False]
    assert report("n-2", "eth1 is missing", "net2") == [False, False]
    assert report("n-2", "eth1 is missing") == [True, True]
    lines = failing(cluster.engine.world.get("ProviderNetwork", "net1"))
    assert "Ready is False, InitOVSBridgeFailed: eth1 is missing" in lines
    report("n-1", None)
    assert ready(cluster, KEY, KIND) == ready(cluster, MAIN) == ("True", "")


@pytest.mark.parametrize(
    ("egress", "hop"), [("None", "100.65.0.2"), ("Node", "100.65.0.2"), ("Dedicated", "172.31.0.1")]
)
def test_the_other_pods_keep_their_way_out(egress, hop):
    assert default_hops(cluster_with(public(), egress=egress)) == [hop]


def test_listed_ports_open_only_those():
    cluster = cluster_with(public())
    cluster.apply(public(ports=[{"port": 22, "targetPort": 2222}, {"port": 53, "protocol": "UDP"}])).run()
    names = [rule["metadata"]["name"] for rule in of_kind(cluster, "OvnDnatRule")]
    balancers = [cluster.row("Load_Balancer", name) for name in names]
    outer, inner = address(cluster), address_of(cluster, "shop/web")
    assert {one["protocol"]: one["vips"] for one in balancers} == {
        "tcp": {f"{outer}:22": f"{inner}:2222"},
        "udp": {f"{outer}:53": f"{inner}:53"},
    }
    assert (floating(cluster), ready(cluster, KEY, KIND)) == ({}, ("True", ""))


@pytest.mark.parametrize(
    "near_miss",
    [
        [pod("blog/other", "n-1"), guest("blog/shop", MAIN), public("other")],
        [public("web", kind="VirtualMachine")],
        [network("shop/data", {"name": "db"}), public("web", network="data")],
    ],
    ids=["a guest's pod", "a pod as a machine", "a pod of another network"],
)
def test_it_leads_only_to_the_namespaces_workload_in_that_network(near_miss):
    cluster = cluster_with(*near_miss, sharedWith=["blog"])
    assert (ready(cluster, KEY, KIND)[0], floating(cluster)) == ("NoTarget", {})


@pytest.mark.parametrize(
    "ports",
    [[{"port": 0}], [{"port": 65536}], [{"port": 22, "targetPort": 65536}], [{"port": 22, "protocol": "ICMP"}],
     [{"port": 22}, {"port": 22, "targetPort": 23}], [{"port": 1 + number} for number in range(MAX_PORTS + 1)]],
)  # fmt: skip
def test_invalid_ports_open_nothing(ports):
    cluster = cluster_with(public(ports=ports))
    assert (ready(cluster, KEY, KIND)[0], floating(cluster), of_kind(cluster, "OvnDnatRule")) == ("InvalidSpec", {}, [])


def test_a_guest_cannot_open_its_hosts_network():
    cluster = cluster_with(guest("blog/shop", MAIN), pod("blog/p", "n-1"), public("p", "blog/www"), sharedWith=["blog"])
    assert (ready(cluster, "blog/www", KIND)[0], of_kind(cluster, "OvnEip")) == ("NotPermitted", [])


def test_the_class_decides_once():
    cluster = cluster_with(public())
    cluster.apply(network_class(publicAddresses=False, vpn=True), public("next", "shop/second")).run()
    assert (ready(cluster, KEY, KIND)[0], ready(cluster, "shop/second", KIND)[0]) == ("True", "NotPermitted")


def test_the_address_does_not_follow_the_network_into_another_class():
    cluster = tenant_cluster(OPEN_CLASS, network(MAIN), public(), network_class("closed"))
    cluster.delete("TenantNetwork", MAIN).run()
    cluster.apply(network(MAIN, className="closed"), pod("shop/web", "n-1")).run()
    assert (ready(cluster, KEY, KIND)[0], floating(cluster)) == ("Conflict", {})
    assert not vpc_of(cluster, MAIN)["spec"].get("enableExternal")


def test_a_second_address_with_all_ports_waits():
    cluster = cluster_with(public())
    cluster.apply(public(key="shop/zzz")).run()
    assert (ready(cluster, "shop/zzz", KIND)[0], list(floating(cluster))) == ("Conflict", [address(cluster)])


@pytest.mark.parametrize(("recorded", "is_granted"), [("172.31.3.7", True), ("172.31.0.1", False), ("8.8.8.8", False)])
def test_a_restored_one_gets_its_address_if_the_allocator_could_choose_it(recorded, is_granted):
    restored = public()
    restored["metadata"]["annotations"] = {"ovnbridge.io/addresses": f'{{"public":"{recorded}"}}'}
    cluster = cluster_with(restored)
    assert (address(cluster) == recorded, ready(cluster, KEY, KIND)[0]) == (is_granted, "True")


def test_a_record_does_not_take_anothers_address():
    cluster = cluster_with(public())
    copied = public("next", "shop/copy")
    copied["metadata"]["annotations"] = dict(cluster.get(KIND, KEY)["metadata"]["annotations"])
    assert address(cluster) in copied["metadata"]["annotations"]["ovnbridge.io/addresses"]
    cluster.apply(copied).run()
    assert len(floating(cluster)) == 2


@pytest.mark.parametrize(
    ("candidate", "field"),
    [(public(), "spec"), (ordered("TenantVPN", KEY), "spec"), (network(MAIN, peers=peers("blog/main")), "spec.peers")],
)
def test_the_webhook_rejects_what_the_class_does_not_allow(candidate, field):
    rejected(review(validator_of(*BASE, network(MAIN)), "CREATE", candidate), field, "standard does not allow")
    accepted(review(validator_of(*BASE, OPEN_CLASS, network(MAIN)), "CREATE", candidate))


def test_a_successor_with_the_same_name_does_not_inherit_the_grant():
    cluster = cluster_with(public())
    cluster.apply(network_class()).run()
    cluster.delete(KIND, KEY).apply(public(ports=[{"port": 22}])).run()
    assert "OvnDnatRule" not in {kind for (kind, _), _ in cluster.written}
    assert (ready(cluster, KEY, KIND)[0], floating(cluster), of_kind(cluster, "OvnEip")) == ("NotPermitted", {}, [])


def test_a_namespace_that_has_lost_its_class_gets_no_new_address():
    cluster = cluster_with()
    cluster.api.patch("Namespace", "shop", {"metadata": {"labels": dict.fromkeys(REQUIRED)}})
    cluster.apply(public()).run()
    assert (ready(cluster, KEY, KIND)[0], of_kind(cluster, "OvnEip")) == ("NotPermitted", [])


def test_the_address_is_of_the_classes_own_external_subnet():
    outside = (*underlay("w", 11, "net2"), subnet("second", cidrBlock="172.29.0.0/24", vlan="w"))
    cluster = cluster_with(*outside, network_class(publicAddresses=True, externalSubnet="second"), public())
    assert address(cluster).startswith("172.29.0.")


def test_an_edit_does_not_take_the_address_into_another_network():
    cluster = cluster_with(network("shop/data", {"name": "db"}), public())
    before = floating(cluster)
    cluster.apply(public(network="data")).run()
    assert (ready(cluster, KEY, KIND)[0], floating(cluster)) == ("InvalidSpec", before)


@pytest.mark.parametrize("rest", [[53], []], ids=["one port", "the target"])
def test_a_removed_port_is_closed(rest):
    cluster = cluster_with(public(ports=[{"port": 22}, {"port": 53}]))
    cluster.apply(public(ports=[{"port": 53}]) if rest else public(None)).run()
    assert [int(rule["spec"]["externalPort"]) for rule in of_kind(cluster, "OvnDnatRule")] == rest
    assert (floating(cluster), ready(cluster, KEY, KIND)[0]) == ({}, "True")


def test_a_new_target_replaces_the_old_at_once():
    cluster = cluster_with(public())
    cluster.apply(public("next")).run()
    target = address_of(cluster, "shop/next")
    assert floating(cluster) == {address(cluster): target}
    assert cluster.get(KIND, KEY)["status"]["targetAddresses"] == [target]


@pytest.mark.parametrize(("kind", "reason"), [("VirtualMachine", "True"), ("Pod", "NoTarget"), ("Node", "InvalidSpec")])
def test_a_machine_is_a_target_only_by_its_own_kind(kind, reason):
    cluster = cluster_with()
    lease = ip("shop/db", subnet_of(cluster, MAIN)["metadata"]["name"], "10.128.0.77", labels=RESERVED)
    lease["spec"]["podType"] = "VirtualMachine"
    cluster.apply(lease, public("db", kind=kind)).run()
    assert ready(cluster, KEY, KIND)[0] == reason
    assert list(floating(cluster).values()) == (["10.128.0.77"] if reason == "True" else [])


def administrators_eip(**metadata):
    spec = {"externalSubnet": "external", "type": "nat"}
    return {"kind": "OvnEip", "metadata": {"name": "own", **metadata}, "spec": spec}


@pytest.mark.parametrize("has_marks", [False, True], ids=["plain", "a copy of a generated one"])
def test_the_nodes_open_only_the_tenants_addresses_and_not_an_administrators(has_marks):
    cluster = cluster_with(public())
    (generated,) = (eip["metadata"] for eip in of_kind(cluster, "OvnEip") if "ovnbridge.io/holder" in str(eip))
    marks = {part: generated[part] for part in ("labels", "annotations")} if has_marks else {}
    cluster.apply(administrators_eip(**marks)).run()
    assert cluster.get("OvnEip", "own")["status"]["v4Ip"]
    assert cluster.get("NodeMessage", "public-addresses")["spec"]["text"] == address(cluster)


def test_a_machine_with_two_interfaces_is_published_at_that_of_the_primary_subnet():
    cluster = tenant_cluster(OPEN_CLASS, network(MAIN, APPS, {"name": "db"}))
    leases = []
    for suffix, name in ((".a", "db"), ("", "apps"), (".z", "db")):
        subnet_name, host = subnet_of(cluster, MAIN, name)["metadata"]["name"], cidrs(cluster, MAIN)[name][:-4]
        leases.append(ip("shop/db", subnet_name, f"{host}{70 + len(leases)}", labels=RESERVED))
        leases[-1]["metadata"]["name"] = f"db.shop{suffix}" if suffix else "db.shop.m"
        leases[-1]["spec"] |= {"podType": "VirtualMachine", "macAddress": f"02:00:00:00:00:0{len(leases)}"}
    cluster.apply(*leases, public("db", kind="VirtualMachine")).run()
    assert list(floating(cluster).values()) == [leases[1]["spec"]["v4IpAddress"]]


def test_a_full_pool_is_named():
    full = (*underlay("w", 11, "net2"), subnet("tiny", cidrBlock="172.29.0.0/29", vlan="w"))
    keys = [f"shop/www{number}" for number in range(7)]
    cluster = cluster_with(*full, network_class(publicAddresses=True, externalSubnet="tiny"))
    cluster.apply(*(public(None, key) for key in keys)).run()
    assert {ready(cluster, key, KIND)[0] for key in keys} == {"True", "PoolExhausted"}


@pytest.mark.parametrize("kind", [KIND, "TenantVPN", "TenantNetwork"])
def test_no_address_is_released_while_a_kind_cannot_be_listed(kind):
    cluster = cluster_with(public(None))
    cluster.world.put(UNKNOWN_KINDS, kind, "forbidden")
    cluster.delete(KIND, KEY).run()
    assert [eip for eip in of_kind(cluster, "OvnEip") if "ovnbridge.io/holder" in str(eip)]
