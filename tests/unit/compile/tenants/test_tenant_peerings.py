"""Peerings between tenant networks: who gets a route, and who does not."""

from __future__ import annotations

import copy
import ipaddress
import itertools
import random

import pytest

from tests.support.cluster import pod
from tests.support.scenarios.tenant_networks import (
    APPS,
    OPEN_CLASS,
    REQUIRED,
    cidrs,
    condition,
    network,
    network_class,
    peers,
    ready,
    status,
    tenant,
    tenant_cluster,
    vpc_of,
    warnings,
)

A, B, C, D = (f"{name}/main" for name in "abcd")


def chosen(number, name="apps"):
    return {"name": name, "primary": name == "apps", "cidr": f"192.168.{number}.0/24"}


def cluster_with(*objects):
    return tenant_cluster(OPEN_CLASS, *map(tenant, "abcd"), *objects)


def routed(cluster, key):
    return sorted(route["cidr"] for route in vpc_of(cluster, key)["spec"].get("staticRoutes") or ())


def peered(cluster, key):
    names = {one["remoteVpc"] for one in vpc_of(cluster, key)["spec"].get("vpcPeerings") or ()}
    return [other for other in (A, B, C, D) if any(name.startswith(f"tn-{other[0]}-") for name in names)]


def pair(**of_b):
    return network(A, chosen(1), peers=peers(B)), network(B, chosen(2), peers=peers(A), **of_b)


def test_a_chain_has_routes_only_between_neighbours():
    cluster = cluster_with(
        network(A, chosen(1), peers=peers(B)),
        network(B, chosen(2), peers=peers(A, C)),
        network(C, chosen(3), peers=peers(B, A)),
    )
    assert [routed(cluster, key) for key in (A, B, C)] == [
        ["192.168.2.0/24"],
        ["192.168.1.0/24", "192.168.3.0/24"],
        ["192.168.2.0/24"],
    ]
    assert (condition(cluster, B, "Peering")[0], condition(cluster, C, "Peering")[0]) == ("Connected", "NotListed")
    assert status(cluster, C)["peers"] == [{"network": B, "cidrs": ["192.168.2.0/24"]}]
    assert ready(cluster, C) == ("True", "")


def test_each_next_hop_is_the_peers_end_of_a_link_of_its_own():
    cluster = cluster_with(network(B, peers=peers(A, C)), network(A, peers=peers(B)), network(C, peers=peers(B)))
    near = [ipaddress.ip_interface(one["localConnectIP"]) for one in vpc_of(cluster, B)["spec"]["vpcPeerings"]]
    assert near[0].network != near[1].network
    hops = {route["cidr"]: route["nextHopIP"] for route in vpc_of(cluster, B)["spec"]["staticRoutes"]}
    for key, own in zip((A, C), near, strict=True):
        far = ipaddress.ip_interface(vpc_of(cluster, key)["spec"]["vpcPeerings"][0]["localConnectIP"])
        assert (far.network, hops[cidrs(cluster, key)["apps"]]) == (own.network, str(far.ip))
        assert far.ip != own.ip


def test_one_side_cannot_tell_whether_the_other_exists():
    cluster = cluster_with(network(A, peers=peers(B)))
    before = status(cluster, A)
    cluster.apply(network(B, peers=peers(C, "a/other"))).run()
    assert (status(cluster, A), routed(cluster, A), routed(cluster, B)) == (before, [], [])


@pytest.mark.parametrize(
    "withdraw",
    [
        lambda cluster: cluster.apply(network(B, chosen(2), peers=[])),
        lambda cluster: cluster.apply(network_class(peering={"classes": ["other"]})),
        lambda cluster: cluster.api.patch("NetworkClass", "standard", {"spec": {"peering": None}}),
    ],
)
def test_a_withdrawal_removes_both_sides(withdraw):
    cluster = cluster_with(*pair())
    withdraw(cluster)
    cluster.run()
    assert [(routed(cluster, key), peered(cluster, key)) for key in (A, B)] == [([], [])] * 2


def test_a_deleted_class_keeps_its_peerings_and_gives_no_new_one():
    cluster = cluster_with(*pair(), network(C, chosen(3), peers=peers(A)))
    cluster.delete("NetworkClass", "standard").apply(network(A, chosen(1), peers=peers(B, C))).run()
    assert peered(cluster, A) == [B]


@pytest.mark.parametrize(
    ("rules", "expected"), [(None, []), ({"classes": ["gold"]}, []), ({"classes": ["standard"]}, [B])]
)
def test_the_peers_class_must_permit_it_too(rules, expected):
    cluster = cluster_with(network_class("gold", peering=rules), network(B, chosen(2), className="gold"))
    cluster.apply(*pair(className="gold")).run()
    assert peered(cluster, A) == expected


def test_an_overlap_is_refused_with_both_names():
    cluster = cluster_with(network(A, chosen(1), peers=peers(B)), network(B, chosen(1), peers=peers(A)))
    for key in (A, B):
        reason, message = condition(cluster, key, "Peering")
        assert (reason, A in message, B in message, peered(cluster, key)) == ("Conflict", True, True, [])


def test_a_twin_of_a_peer_is_refused_and_does_not_learn_its_name():
    cluster = cluster_with(network(C, chosen(1), peers=peers(B)), network(B, chosen(2), peers=peers(A, C)))
    cluster.apply(network(A, chosen(1), peers=peers(B))).run()
    assert peered(cluster, B) == [C]
    assert (C in condition(cluster, B, "Peering")[1], C in condition(cluster, A, "Peering")[1]) == (True, False)


@pytest.mark.parametrize(("number", "is_created"), [(2, False), (3, False), (4, True)])
def test_a_later_subnet_cannot_break_a_peering(number, is_created):
    middle = network(B, chosen(2), peers=peers(A, C))
    cluster = cluster_with(pair()[0], middle, network(C, chosen(3), peers=peers(B)))
    cluster.apply(network(A, chosen(1), chosen(number, "db"), peers=peers(B))).run()
    assert (peered(cluster, B), "db" in cidrs(cluster, A)) == ([A, C], is_created)
    assert ("192.168.4.0/24" in routed(cluster, B)) == is_created


def test_of_two_equal_subnets_at_once_the_peers_get_one():
    cluster = cluster_with(*pair())
    both = ((A, 1, B), (B, 2, A))
    cluster.apply(*(network(key, chosen(own), chosen(9, "db"), peers=peers(peer)) for key, own, peer in both)).run()
    assert (peered(cluster, A), ["db" in cidrs(cluster, key) for key in (A, B)]) == ([B], [True, False])


@pytest.mark.parametrize("seed", range(3))
def test_no_order_of_requests_connects_more_networks_than_the_class_allows(seed):
    cluster = cluster_with(network_class(peering={"maxNetworks": 3}))
    pairs = list(itertools.combinations((A, B, C, D), 2))
    random.Random(seed).shuffle(pairs)
    listed = {key: [] for key in (A, B, C, D)}
    before = dict.fromkeys(listed, ())
    for first, second in pairs:
        listed[first].append(second)
        listed[second].append(first)
        cluster.apply(*(network(key, APPS, peers=peers(*others)) for key, others in listed.items())).run()
        now = {key: peered(cluster, key) for key in listed}
        assert all(set(before[key]) <= set(now[key]) for key in listed)
        assert all(len({key, *now[key], *itertools.chain(*map(now.get, now[key]))}) <= 3 for key in listed)
        before = now
    assert sum(map(len, now.values())) >= 4


def test_an_administrators_route_stays():
    cluster = cluster_with(network(A, chosen(1)))
    own = {"cidr": "198.51.100.0/24", "nextHopIP": "192.168.1.9"}
    cluster.api.patch("Vpc", status(cluster, A)["vpc"], {"spec": {"staticRoutes": [copy.copy(own)]}})
    cluster.apply(*pair()).run()
    assert routed(cluster, A) == ["192.168.2.0/24", own["cidr"]]
    cluster.delete("TenantNetwork", B).run()
    assert vpc_of(cluster, A)["spec"]["staticRoutes"] == [own]


def test_the_strictest_class_of_a_chain_limits_it():
    strict = network_class("gold", peering={"maxNetworks": 2})
    cluster = cluster_with(strict, network(A, chosen(1), className="gold", peers=peers(B)), pair()[1])
    cluster.apply(network(B, chosen(2), peers=peers(A, C)), network(C, chosen(3), peers=peers(B))).run()
    assert (peered(cluster, B), condition(cluster, C, "Peering")[0]) == ([A], "NotPermitted")


def test_a_peer_cannot_take_the_destination_of_an_administrators_route():
    cluster = cluster_with(network(A, chosen(1)))
    own = {"cidr": "192.168.2.0/23", "nextHopIP": "192.168.1.9"}
    cluster.api.patch("Vpc", status(cluster, A)["vpc"], {"spec": {"staticRoutes": [own]}})
    cluster.apply(*pair()).run()
    assert (routed(cluster, A), condition(cluster, A, "Peering")[0]) == ([own["cidr"]], "Conflict")


def test_a_deleted_network_loses_its_peering_while_it_still_has_pods():
    cluster = cluster_with(*pair(), pod("b/web", "n-1"))
    vpc = status(cluster, B)["vpc"]
    finalizers = [*cluster.get("TenantNetwork", B)["metadata"].get("finalizers", ()), "foregroundDeletion"]
    cluster.api.patch("TenantNetwork", B, {"metadata": {"finalizers": finalizers}})
    cluster.delete("TenantNetwork", B).run()
    assert (routed(cluster, A), peered(cluster, A)) == ([], [])
    assert not cluster.get("Vpc", vpc)["spec"].get("vpcPeerings")


def test_a_namespace_that_has_lost_its_class_gets_no_new_peering():
    cluster = cluster_with(network(A, chosen(1)), pair()[1])
    cluster.api.patch("Namespace", "a", {"metadata": {"labels": dict.fromkeys(REQUIRED)}})
    cluster.apply(pair()[0]).run()
    assert (routed(cluster, A), routed(cluster, B)) == ([], [])
    assert [condition(cluster, key, "Peering")[0] for key in (A, B)] == ["NotPermitted", "Provisioning"]


def test_tenants_do_not_take_over_an_administrators_peering():
    cluster = cluster_with(network(A, chosen(1)), network(B, chosen(2)))
    by_hand = [{"remoteVpc": status(cluster, B)["vpc"], "localConnectIP": "169.254.0.1/30"}]
    cluster.api.patch("Vpc", status(cluster, A)["vpc"], {"spec": {"vpcPeerings": by_hand}})
    cluster.apply(*pair()).run()
    assert (routed(cluster, A), vpc_of(cluster, A)["spec"]["vpcPeerings"]) == ([], by_hand)
    assert condition(cluster, B, "Peering")[0] == "Conflict"


def test_a_later_subnet_cannot_take_the_destination_of_a_peers_route():
    cluster = cluster_with(*pair())
    own = {"cidr": "192.168.8.0/24", "nextHopIP": "192.168.2.9"}
    routes = [*vpc_of(cluster, B)["spec"]["staticRoutes"], own]
    cluster.api.patch("Vpc", status(cluster, B)["vpc"], {"spec": {"staticRoutes": routes}})
    cluster.apply(network(A, chosen(1), chosen(8, "db"), peers=peers(B))).run()
    assert (list(cidrs(cluster, A)), peered(cluster, A)) == (["apps"], [B])


@pytest.mark.parametrize("entries", [peers(A), peers(B, vpnCIDRs=["10.1.2.3/8"])], ids=["itself", "no CIDR"])
def test_a_mistake_in_the_peers_is_reported(entries):
    cluster = cluster_with(network(A, chosen(1), peers=entries))
    assert "InvalidSpec" in warnings(cluster, "TenantNetwork", A)


def test_an_overlap_of_any_subnet_is_refused():
    first = network(A, chosen(1), chosen(9, "db"), peers=peers(B))
    cluster = cluster_with(network(A, chosen(1), chosen(9, "db")), network(B, chosen(2), chosen(9, "db")))
    cluster.apply(first, network(B, chosen(2), chosen(9, "db"), peers=peers(A))).run()
    assert (peered(cluster, A), condition(cluster, A, "Peering")[0]) == ([], "Conflict")


@pytest.mark.parametrize("default", ["0.0.0.0/0", "128.0.0.0/1"])
def test_an_administrators_default_route_is_no_overlap(default):
    cluster = cluster_with(network(A, chosen(1)))
    own = {"cidr": default, "nextHopIP": "192.168.1.9"}
    cluster.api.patch("Vpc", status(cluster, A)["vpc"], {"spec": {"staticRoutes": [own]}})
    cluster.apply(*pair()).run()
    assert peered(cluster, A) == [B]


def test_three_networks_that_all_peer_count_as_three():
    everyone = {key: peers(*(other for other in (A, B, C) if other != key)) for key in (A, B, C)}
    networks = (network(key, APPS, peers=listed) for key, listed in everyone.items())
    cluster = cluster_with(network_class(peering={"maxNetworks": 3}), *networks)
    assert [len(peered(cluster, key)) for key in everyone] == [2, 2, 2]
