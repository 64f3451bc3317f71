"""What a VPC's router does with its users' routes and packet sizes, and that its rows end with their objects."""

from __future__ import annotations

import pytest

from ovnbridge.compile import priorities
from tests.support.cluster import namespace, node, pod, subnet, vpc
from tests.support.everything import noted
from tests.support.scenarios.vpcs import keys, ready
from tests.support.trace import at, cluster_of, needs_ovn, northd

OWN_PRIORITIES = sorted({value for value in vars(priorities).values() if isinstance(value, int)})


@pytest.mark.parametrize("router", ["ovn-cluster", "red"])
def test_an_entry_of_policy_routes_is_removed_at_each_priority_of_the_controller(router):
    cluster = ready(vpc(router))
    before = keys(cluster, "Logical_Router_Policy")
    entries = [{"priority": value, "match": "ip4.dst == 203.0.113.0/24", "action": "drop"} for value in OWN_PRIORITIES]
    cluster.apply(vpc(router, policyRoutes=entries)).run()
    assert (router, 29500, "ip4.dst == 203.0.113.0/24") in keys(cluster, "Logical_Router_Policy")
    cluster.apply(vpc(router)).run()
    assert keys(cluster, "Logical_Router_Policy") == before


def test_ports_whose_names_end_like_those_of_a_transit_switch_are_removed():
    cluster = ready(namespace("app-ts"))
    before = keys(cluster, "Logical_Switch_Port"), keys(cluster, "Logical_Router_Port")
    cluster.apply(subnet("web-ts1", cidrBlock="10.61.0.0/24"), pod("app-ts/p", "n-1")).run()
    cluster.delete("Pod", "app-ts/p").delete("Subnet", "web-ts1").run()
    assert (keys(cluster, "Logical_Switch_Port"), keys(cluster, "Logical_Router_Port")) == before


def peered(name, remote, number, cidr, **route):
    link = {"remoteVpc": remote, "localConnectIP": f"169.254.1.{number}/30"}
    return vpc(name, vpcPeerings=[link], staticRoutes=[{"cidr": cidr, "nextHopIP": f"169.254.1.{3 - number}", **route}])


RED = (peered("red", "ovn-cluster", 2, "10.16.0.0/16"), subnet("red-net", vpc="red", cidrBlock="10.65.0.0/24"))
PODS = (at("red", "red-net", "10.65.0.5"), at("plain", "ovn-default", "10.16.0.70"))


@needs_ovn
def test_a_peering_with_the_default_vpc_carries_packets_in_both_directions():
    with northd() as ovn:
        cluster_of(ovn, *RED, *PODS).apply(peered("ovn-cluster", "red", 1, "10.65.0.0/24")).run()
        assert ovn.trace("plain.app", "10.65.0.5").reaches("red.app")
        assert ovn.trace("red.app", "10.16.0.70").reaches("plain.app")
        assert ovn.trace("plain.app", "198.51.100.1").reaches("node-n-1")


@needs_ovn
def test_a_route_to_a_peer_applies_only_to_the_subnets_of_its_table():
    with northd() as ovn:
        tabled = (subnet("tabled", cidrBlock="10.66.0.0/24", routeTable="t"), at("tabled", "tabled", "10.66.0.5"))
        cluster = cluster_of(ovn, *RED, *PODS, *tabled)
        cluster.apply(peered("ovn-cluster", "red", 1, "10.65.0.0/24", routeTable="t")).run()
        assert ovn.trace("tabled.app", "10.65.0.5").reaches("red.app")
        assert ovn.trace("plain.app", "10.65.0.5").reaches("node-n-1")


def limits(cluster):
    options = {
        name: cluster.row("Logical_Router_Port", name)["options"] for name in keys(cluster, "Logical_Router_Port")
    }
    return {name: dict(values)["gateway_mtu"] for name, values in options.items() if "gateway_mtu" in dict(values)}


@pytest.mark.parametrize(
    ("mtu", "expected"),
    [
        (1300, {"red-red-net": "1300"}),
        (1400, {}),
        (9000, {"ovn-cluster-ovn-default": "1400", "ovn-cluster-join": "1400"}),
    ],
)
def test_the_port_of_the_smaller_mtu_has_a_limit_also_across_a_peering(mtu, expected):
    """ovn-nb(5): a router port with `gateway_mtu` answers a larger packet with an ICMP error."""
    reporting = noted(node("n-1", "192.168.0.11"), {"ovnbridge.io/pod-mtu": "1400"})
    sized = subnet("red-net", vpc="red", cidrBlock="10.65.0.0/24", mtu=mtu)
    assert limits(ready(reporting, peered("ovn-cluster", "red", 1, "10.65.0.0/24"), *RED, sized)) == expected


def test_a_limit_ends_with_the_difference():
    small, large = (
        subnet("small", cidrBlock="10.61.0.0/24", mtu=1300),
        subnet("large", cidrBlock="10.62.0.0/24", mtu=1400),
    )
    cluster = ready(small, large)
    assert limits(cluster) == {"ovn-cluster-small": "1300"}
    cluster.delete("Subnet", "large").run()
    assert limits(cluster) == {}
