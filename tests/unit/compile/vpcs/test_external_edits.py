"""Edits of a VPC's external ports keep what runs, and the ports enforce the MTU that the nodes report."""

from __future__ import annotations

import pytest

from tests.support.cluster import merged, node, subnet, underlay, vpc
from tests.support.scenarios.nat import GATEWAY, config, eip, ready, snat, tenant

SECOND = (*underlay("w", 20), subnet("second", vlan="w", cidrBlock="172.17.0.0/24"))
NAT = (eip("a", 100), snat("all", "a"))


def ports(cluster):
    return {key for table, key in cluster.memory.row_keys() if table == "Logical_Router_Port" and "blue-" in key}


def with_second(**spec):
    return vpc("blue", enableExternal=True, extraExternalSubnets=["second"], **spec)


def test_the_first_port_stays_until_its_last_rule_is_deleted():
    cluster = tenant(*SECOND, *NAT)
    cluster.apply(with_second()).run()
    assert ports(cluster) == {"blue-inside", "blue-external", "blue-second"}
    assert ready(cluster, "OvnSnatRule", "all")[0]
    assert cluster.row("Logical_Router_Static_Route", ("blue", "", "dst-ip", "0.0.0.0/0", "172.16.0.1"))
    cluster.start()
    assert cluster.run() == []
    cluster.delete("OvnSnatRule", "all").run()
    assert ports(cluster) == {"blue-inside", "blue-second"}
    assert ("OvnEip", "blue-external") not in cluster.api.objects


def test_the_first_port_stays_for_a_route():
    route = {"cidr": "198.51.100.0/24", "nextHopIP": "172.16.0.1"}
    cluster = tenant(*SECOND)
    cluster.apply(with_second(staticRoutes=[route])).run()
    assert "blue-external" in ports(cluster)


def test_a_vpc_that_never_had_the_default_port_does_not_get_it():
    assert "blue-external" not in ports(tenant(*SECOND, *NAT, with_second()))


def test_the_deletion_of_a_routers_eip_finishes_and_the_port_keeps_its_address():
    cluster = tenant(*NAT)
    uid = cluster.get("OvnEip", "blue-external")["metadata"]["uid"]
    before = cluster.row("Logical_Router_Port", "blue-external")
    cluster.delete("OvnEip", "blue-external").run()
    assert cluster.get("OvnEip", "blue-external")["metadata"]["uid"] != uid
    assert cluster.row("Logical_Router_Port", "blue-external") == before


@pytest.mark.parametrize(
    "externals",
    [{"red": "of-red"}, {"red": "of-green", "green": "of-red"}],
    ids=["its own subnet", "each other's subnet"],
)
def test_vpcs_and_subnets_that_wait_for_each_other_are_deleted(externals):
    cluster = tenant()
    before = set(cluster.api.objects)
    for number, (name, external) in enumerate(externals.items()):
        cluster.apply(vpc(name, enableExternal=True, extraExternalSubnets=[external]))
        cluster.apply(subnet(f"of-{name}", vpc=name, cidrBlock=f"10.9{number}.0.0/24"))
    cluster.run()
    assert cluster.get("OvnEip", f"red-{externals['red']}")["status"]["v4Ip"]
    for name in externals:
        cluster.delete("Subnet", f"of-{name}")
        cluster.delete("Vpc", name)
    cluster.run()
    assert set(cluster.api.objects) == before


def test_a_deleted_vpc_keeps_its_external_port_while_its_pods_run():
    cluster = tenant(*NAT)
    cluster.delete("Subnet", "inside").delete("Vpc", "blue").run()
    assert "blue-external" in ports(cluster)


def test_listed_gateway_nodes_stay_when_the_type_becomes_distributed():
    unlabelled = [node(f"n-{number}", f"192.168.0.1{number}", chassis=f"c{number}") for number in (1, 2)]
    cluster = tenant(*unlabelled, *NAT, config(external_gw_nodes="n-2"))
    cluster.apply(config(external_gw_nodes="n-2", type="distributed")).run()
    assert ready(cluster, "OvnSnatRule", "all")[0]
    assert cluster.row("Gateway_Chassis", "blue-external-c2")


def reporting(number, pod_mtu, uplink_mtu):
    labels = {GATEWAY: "true", "net1.provider-network.kubernetes.io/mtu": uplink_mtu}
    reported = node(f"n-{number}", f"192.168.0.1{number}", labels=labels, chassis=f"c{number}")
    return merged(reported, {"metadata": {"annotations": {"ovnbridge.io/pod-mtu": pod_mtu}}})


@pytest.mark.parametrize(
    ("first", "second", "inside", "enforced"),
    [
        (("1400", "1500"), ("1400", "1500"), {}, "1400"),
        (("1400", "1500"), ("1350", "1500"), {}, "1350"),
        (("8900", "1500"), ("8900", "9000"), {}, "1500"),
        (("8900", "9000"), ("8900", "9000"), {}, "8900"),
        (("1400", "1500"), ("1400", "1500"), {"mtu": 1300}, "1300"),
        (("1400", "1500"), ("12", "large"), {}, "1400"),
    ],
)
def test_the_port_enforces_the_smallest_mtu(first, second, inside, enforced):
    own_subnet = subnet("inside", vpc="blue", cidrBlock="10.70.0.0/24", **inside)
    cluster = tenant(reporting(1, *first), reporting(2, *second), own_subnet)
    assert cluster.row("Logical_Router_Port", "blue-external")["options"]["gateway_mtu"] == enforced


def test_the_ipv6_gateway_of_a_u2o_subnet_is_the_next_hop_of_a_route():
    """OVN resolves the IPv6 next hop of a policy only if a static route has it too."""
    plant = subnet("plant", vlan="w", cidrBlock="172.17.0.0/24,fd00:17::/64", u2oInterconnection=True)
    cluster = tenant(*underlay("w", 20), plant)
    assert cluster.row("Logical_Router_Static_Route", ("ovn-cluster", "", "dst-ip", "fd00:17::1/128", "fd00:17::1"))
