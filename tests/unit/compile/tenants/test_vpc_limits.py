"""Which limits a VPC gets from its class and its annotation, and the rows and records that follow."""

import json
from types import SimpleNamespace

import pytest

from ovnbridge.model.ovn import Ref
from ovnbridge.model.tenant_objects import subnet_name, vpc_name
from ovnbridge.operations.checks.tenants import unlimited_tenants
from tests.support.cluster import subnet, vpc
from tests.support.scenarios.tenant_networks import network, network_class, tenant_cluster, warnings

SHOP = "shop/main"
SHOPS_VPC = vpc_name(SHOP)
SHOPS_SUBNET = subnet_name(SHOP, "apps")
DEFAULTS = {"connections": "10%", "sourcePorts": 16000, "controlPackets": 100, "upcalls": 2000}
COPP_KINDS = {
    *("arp", "arp-resolve", "bfd", "dhcpv4-opts", "dhcpv6-opts", "dns", "event-elb", "icmp4-error", "icmp6-error"),
    *("igmp", "nd-na", "nd-ns", "nd-ns-resolve", "nd-ra-opts", "reject", "svc-monitor", "tcp-reset"),
}
"""From ovn-nb(5) of OVN 26.03."""


def recorded(cluster, name=SHOPS_SUBNET):
    text = cluster.get("Subnet", name)["metadata"].get("annotations", {}).get("ovnbridge.io/network-limits")
    return json.loads(text)["limits"] if text else None


def annotate(cluster, text, name=SHOPS_VPC):
    cluster.api.patch("Vpc", name, {"metadata": {"annotations": {"ovnbridge.io/limits": text}}})
    cluster.run()


def meter_rate(cluster, name=SHOPS_VPC):
    band = cluster.state.replica.find("Meter_Band", f"limits_{name}")
    return band and band.columns["rate"]


def findings(cluster):
    world = cluster.world
    return list(
        unlimited_tenants(SimpleNamespace(all=lambda kind: {key: world.get(kind, key) for key in world.keys(kind)}))
    )


def with_a_released_class():
    """Release 0.5.0 has written the status of this class."""
    cluster = tenant_cluster()
    cluster.api.patch("NetworkClass", "standard", {"status": {"limits": None}})
    cluster.apply(network(SHOP)).run()
    return cluster


def test_a_new_class_gives_the_defaults_and_each_network_its_own_meter():
    cluster = tenant_cluster(network(SHOP), network("blog/main"))
    assert recorded(cluster) == cluster.get("NetworkClass", "standard")["status"]["limits"] == DEFAULTS
    for key in (SHOP, "blog/main"):
        name = f"limits_{vpc_name(key)}"
        datapaths = (("Logical_Router", vpc_name(key)), ("Logical_Switch", subnet_name(key, "apps")))
        assert {cluster.state.engine.desired.row(*row).columns["copp"] for row in datapaths} == {Ref("Copp", name)}
        meters = cluster.row("Copp", name)["meters"]
        assert set(meters.values()) == {name}
        assert COPP_KINDS - meters.keys() == {"bfd", "svc-monitor", "event-elb", "reject"}
        assert cluster.row("Meter", name)["fair"] is False
    assert (recorded(cluster, "external"), findings(cluster)) == (None, [])


def test_the_meter_covers_rejections_once_an_acl_of_the_vpc_rejects():
    cluster = tenant_cluster(vpc("own"), vpc("other"))
    annotate(cluster, "default", "own")
    for name, action, is_metered in (("other", "reject", False), ("own", "drop", False), ("own", "reject", True)):
        acls = [{"direction": "to-lport", "priority": 1000, "match": "tcp", "action": action}]
        cluster.apply(subnet(f"{name}-net", cidrBlock="10.50.0.0/24", vpc=name, acls=acls)).run()
        assert ("reject" in cluster.row("Copp", "limits_own")["meters"]) == is_metered


def test_a_class_of_an_earlier_release_has_none_until_it_asks_and_doctor_says_so():
    cluster = with_a_released_class()
    assert (recorded(cluster), meter_rate(cluster)) == (None, None)
    (finding,) = findings(cluster)
    assert (finding.objects, SHOP in finding.message) == (("NetworkClass standard",), True)

    patch = json.loads(finding.action.partition("-p ")[2].strip("'"))
    cluster.api.patch("NetworkClass", "standard", patch)
    cluster.run()
    assert (recorded(cluster), meter_rate(cluster), findings(cluster)) == (DEFAULTS, 100, [])


def test_a_change_of_the_class_reaches_existing_networks_and_a_vpcs_own_value_wins():
    cluster = tenant_cluster(network(SHOP), network("blog/main"))
    annotate(cluster, "connections=5000, upcalls=0")
    cluster.apply(network_class(limits={"connections": "25%", "controlPackets": 40})).run()
    of_class = DEFAULTS | {"connections": "25%", "controlPackets": 40}
    assert recorded(cluster, subnet_name("blog/main", "apps")) == of_class
    assert recorded(cluster) == of_class | {"connections": 5000, "upcalls": 0}
    assert meter_rate(cluster) == 40

    annotate(cluster, "controlPackets=0")
    assert meter_rate(cluster) is None
    assert cluster.state.replica.find("Copp", f"limits_{SHOPS_VPC}") is None


def test_limits_outlast_an_error_in_their_class_and_the_class_itself():
    cluster = tenant_cluster(network(SHOP), network_class(limits={"connections": 7000}))
    cluster.apply(network_class(limits={"connections": "lots"})).run()
    assert "'lots'" in "".join(warnings(cluster, "NetworkClass", "standard").values())
    assert recorded(cluster)["connections"] == 7000
    cluster.delete("NetworkClass", "standard").run()
    assert recorded(cluster)["connections"] == 7000


@pytest.mark.parametrize(
    "text",
    ["conections=5", "connections=101%", "connections=-1", "upcalls=5%", "sourcePorts=64513", "upcalls", "1; drop"],
)
def test_a_wrong_annotation_is_reported_and_opens_nothing(text):
    cluster = tenant_cluster(network(SHOP))
    annotate(cluster, f"controlPackets=0,{text}")
    assert "ovnbridge.io/limits" in warnings(cluster, "Vpc", SHOPS_VPC)["InvalidLimits"]
    assert recorded(cluster) == DEFAULTS


def test_a_vpc_without_a_class_has_limits_only_while_it_asks():
    cluster = tenant_cluster(vpc("own"), subnet("own", vpc="own", cidrBlock="10.9.0.0/24"))
    assert recorded(cluster, "own") is None
    annotate(cluster, "default", "own")
    assert (recorded(cluster, "own"), meter_rate(cluster, "own")) == (DEFAULTS, 100)
    annotate(cluster, "connections=100%,sourcePorts=64512", "own")
    assert recorded(cluster, "own") == DEFAULTS | {"connections": "100%", "sourcePorts": 64512}
    annotate(cluster, None, "own")
    assert (recorded(cluster, "own"), meter_rate(cluster, "own")) == (None, None)


def test_the_default_vpc_takes_no_limits():
    cluster = tenant_cluster()
    annotate(cluster, "default", "ovn-cluster")
    assert "only on a custom VPC" in warnings(cluster, "Vpc", "ovn-cluster")["InvalidLimits"]
    assert (recorded(cluster, "ovn-default"), meter_rate(cluster, "ovn-cluster")) == (None, None)
