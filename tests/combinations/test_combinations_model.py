"""The model's expectations for small clusters, as the manual states them, and properties of the generator."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_address

import pytest

from tests.combinations import addresses, generator
from tests.combinations.addresses import overlay_block
from tests.combinations.deployment import merge_patch
from tests.combinations.expectations import Probe, expect, expectations_of, losing_rules, may_appear_outside
from tests.combinations.fixed_seeds import FIXED_SEEDS
from tests.combinations.forwarding import Hop
from tests.combinations.manifests import manifests_of
from tests.combinations.model import (
    DEFAULT_VPC,
    Attachment,
    Cluster,
    Direction,
    Dnat,
    EgressGateway,
    Eip,
    Fip,
    GatewayNodes,
    GroupRule,
    Item,
    LostUplink,
    NatGateway,
    NatRule,
    NetworkPolicy,
    Peering,
    Pod,
    PolicyRule,
    Protocol,
    SecurityGroup,
    Service,
    Snat,
    Subnet,
    SubnetAcl,
    Vpc,
)
from tests.combinations.steps import FaultKind, Put, Step, clusters_of

BLUE, GREEN, OFFICE = overlay_block(41), overlay_block(42), overlay_block(31)
WEB = Pod("web", "blue-net", 20, "node1", "web")
DESK = Pod("desk", "office", 26, "node2")
BASE = (
    *(Vpc("blue"), Subnet("blue-net", "blue", BLUE), WEB, Pod("db", "blue-net", 22, "node2", "db")),
    *(Vpc("green"), Subnet("green-net", "green", GREEN), Pod("other", "green-net", 24, "node3")),
    *(Subnet("office", DEFAULT_VPC, OFFICE, nat_outgoing=True), DESK),
)
PEERING = Peering("link", ("blue", "green"), 30)
DEFAULT_PEERING = Peering("link", ("blue", DEFAULT_VPC), 30)
ATTACHED = (
    Subnet("external", DEFAULT_VPC, addresses.EXTERNAL),
    GatewayNodes("gateway-nodes", ("node1", "node3")),
    Attachment("port", "blue", 40),
    Eip("first", "port", 42),
    Eip("second", "port", 44),
)
SNAT, FIP = Snat("snat", "first", "blue-net"), Fip("fip", "second", "web")
GATEWAY = (NatGateway("gateway", "blue-net", 50), Eip("third", "gateway", 52))
EGRESS = EgressGateway("egress", "blue-net", 60, "blue-net")
DENY_INGRESS = NetworkPolicy("deny", "blue-net", Direction.INGRESS, "web")
ALLOW_DB = NetworkPolicy("allow", "blue-net", Direction.INGRESS, "web", (PolicyRule(app="db"),))
OUTSIDE = "203.0.113.10"


def cluster_with(*items):
    cluster = Step(tuple(map(Put, (*BASE, *items)))).apply(Cluster())
    assert all(item.name in cluster for item in items)
    return cluster


def outcome(cluster, sender, address, port=7080):
    expectation = expect(cluster, Probe(sender, ip_address(address), Protocol.TCP, port))
    if not expectation.required:
        return "unspecified" if expectation.routes else "blocked"
    (route,) = expectation.routes
    return f"{route.receiver} from {route.sources[0].network_address}"


def drop_acl(priority):
    return SubnetAcl("acl", "blue-net", Direction.INGRESS, priority, BLUE, Protocol.TCP)


def guarded(*rules):
    return SecurityGroup("group", rules), replace(WEB, security_group="group")


FORWARDING = {
    "one subnet": ((), "db", "10.41.0.20", "web from 10.41.0.22"),
    "another VPC": ((), "web", "10.42.0.24", "blocked"),
    "a peered VPC": ((PEERING,), "web", "fd00:10:42::24", "other from fd00:10:41::20"),
    "a peer of the default VPC": ((DEFAULT_PEERING,), "desk", "10.41.0.20", "web from 10.31.0.26"),
    "a node and a peer of the default VPC": ((DEFAULT_PEERING,), "node1", "10.41.0.20", "blocked"),
    "a node and a custom VPC": ((), "node1", "10.41.0.20", "blocked"),
    "a custom VPC has no egress": ((), "web", OUTSIDE, "blocked"),
    "natOutgoing": ((), "desk", OUTSIDE, "outside from 172.30.0.102"),
    "SNAT": ((*ATTACHED, SNAT), "web", OUTSIDE, "outside from 172.31.0.42"),
    "SNAT admits nothing": ((*ATTACHED, SNAT), "outside", "172.31.0.42", "blocked"),
    "a floating IP precedes SNAT": ((*ATTACHED, SNAT, FIP), "web", OUTSIDE, "outside from 172.31.0.44"),
    "a floating IP": ((*ATTACHED, FIP), "outside", "172.31.0.44", "web from 203.0.113.10"),
    "the newer floating IP": ((*ATTACHED, FIP, Fip("new", "first", "web")), "outside", "172.31.0.42", "blocked"),
    "hairpin": ((*ATTACHED, FIP), "db", "172.31.0.44", "web from 10.41.0.22"),
    "a lost link without BFD": ((*ATTACHED, SNAT, LostUplink("lost", "node1")), "db", OUTSIDE, "unspecified"),
    "a lost link with BFD": (
        (*ATTACHED, Attachment("port", "blue", 40, bfd=True), SNAT, LostUplink("lost", "node1")),
        *("db", OUTSIDE, "outside from 172.31.0.42"),
    ),
    "a NAT gateway without a rule": (GATEWAY, "web", OUTSIDE, "blocked"),
    "a NAT gateway": ((*GATEWAY, Snat("snat", "third", "blue-net")), "web", OUTSIDE, "outside from 172.28.0.52"),
    "an egress gateway": ((EGRESS,), "web", OUTSIDE, "outside from 172.28.0.60"),
    "a gateway leaves a peering alone": ((EGRESS, PEERING), "web", "10.42.0.24", "other from 10.41.0.20"),
}
POLICIES = {
    "a policy without rules": ((DENY_INGRESS,), "db", "10.41.0.20", "blocked"),
    "an ingress policy leaves egress alone": ((DENY_INGRESS,), "web", "10.41.0.22", "db from 10.41.0.20"),
    "one allowing policy is enough": ((DENY_INGRESS, ALLOW_DB), "db", "10.41.0.20", "web from 10.41.0.22"),
    "an ACL below a policy": ((ALLOW_DB, drop_acl(1500)), "db", "10.41.0.20", "web from 10.41.0.22"),
    "an ACL above a policy": ((ALLOW_DB, drop_acl(2500)), "db", "10.41.0.20", "blocked"),
    "a security group before a policy": ((ALLOW_DB, *guarded()), "db", "10.41.0.20", "blocked"),
    "a security group before an ACL": (
        (drop_acl(2500), *guarded(GroupRule(Direction.INGRESS, True, BLUE))),
        *("db", "10.41.0.20", "web from 10.41.0.22"),
    ),
    "a pod's own node": (
        (NetworkPolicy("deny", "office", Direction.INGRESS),),
        "node2",
        "10.31.0.26",
        "desk from 172.30.0.102",
    ),
    "another node": ((NetworkPolicy("deny", "office", Direction.INGRESS),), "node1", "10.31.0.26", "blocked"),
    "a private subnet": ((PEERING, Subnet("blue-net", "blue", BLUE, private=True)), "other", "10.41.0.20", "blocked"),
}


@pytest.mark.parametrize("case", [*FORWARDING, *POLICIES])
def test_a_connection_has_its_documented_outcome(case):
    items, sender, address, expected = (FORWARDING | POLICIES)[case]
    assert outcome(cluster_with(*items), sender, address) == expected


def test_a_forwarded_port_leads_to_its_pod():
    cluster = cluster_with(*ATTACHED, Dnat("dnat", "first", "db", Protocol.TCP, 8000))
    assert outcome(cluster, "outside", "172.31.0.42", 8000) == "db from 203.0.113.10"
    assert outcome(cluster, "outside", "172.31.0.42") == "blocked"


def test_a_port_that_ovn_forwards_may_not_answer_a_nat_gateway():
    through_gateway = (*GATEWAY, Dnat("outer", "third", "db", Protocol.TCP, 8000))
    assert outcome(cluster_with(*through_gateway), "outside", "172.28.0.52", 8000) == "db from 203.0.113.10"
    through_both = (*through_gateway, *ATTACHED, Dnat("dnat", "first", "db", Protocol.TCP, 8000))
    (route,) = expect(
        cluster_with(*through_both), Probe("outside", ip_address("172.28.0.52"), Protocol.TCP, 8000)
    ).routes
    assert route.known_fault == "two ways out"


def test_a_service_belongs_to_one_vpc_and_policies_see_its_backend():
    service = Service("service", "blue-net", 70, "web")
    assert outcome(cluster_with(service), "db", "10.96.0.70", 80) == "web from 10.41.0.22"
    assert outcome(cluster_with(service, PEERING), "other", "10.96.0.70", 80) == "blocked"
    assert outcome(cluster_with(service, DENY_INGRESS), "db", "10.96.0.70", 80) == "blocked"
    assert outcome(cluster_with(service, DENY_INGRESS), "web", "10.96.0.70", 80) == "web from 10.96.0.70"


def test_an_acl_sees_a_connection_to_a_service_at_the_port_of_the_router():
    cluster = cluster_with(Service("service", "blue-net", 70, "web"), ALLOW_DB, drop_acl(1500))
    assert outcome(cluster, "db", "10.96.0.70", 80) == "blocked"


def test_a_host_cannot_route_through_the_port_of_a_vpc_with_nat():
    expected = expectations_of(cluster_with(*ATTACHED, SNAT))
    probe = Probe("host-external", ip_address("10.41.0.22"), Protocol.UDP, 7090, next_hop=ip_address("172.31.0.40"))
    assert not expected[probe].routes


def test_no_vpc_may_show_its_addresses_outside():
    pod_without_rule = ip_address("10.41.0.22")
    assert not may_appear_outside(cluster_with(*ATTACHED), pod_without_rule, ip_address(OUTSIDE))
    assert not may_appear_outside(cluster_with(*ATTACHED, FIP), pod_without_rule, ip_address(OUTSIDE))


def test_the_newer_floating_ip_of_a_pod_takes_over_when_the_older_one_goes():
    cluster = cluster_with(*ATTACHED, FIP, Fip("new", "first", "web"))
    assert losing_rules(cluster) == {"new"}
    assert losing_rules(cluster.remove("fip")) == set()


def test_removing_an_item_removes_all_that_need_it():
    cluster = cluster_with(*ATTACHED, FIP, PEERING).remove("blue")
    remaining = {"green", "green-net", "other", "office", "desk", "external", "gateway-nodes"}
    assert {item.name for item in cluster} == remaining


def test_vpcs_may_overlap_unless_they_are_peered():
    cluster = cluster_with(Subnet("twin", "green", BLUE))
    assert cluster.put(PEERING) is cluster


def test_a_merge_patch_removes_and_replaces_fields():
    old = {"metadata": {"labels": {"a": "1"}}, "spec": {"list": [1, 2], "same": 1, "gone": 2}}
    new = {"metadata": {}, "spec": {"list": [1], "same": 1}}
    assert merge_patch(old, new) == {"metadata": {"labels": {"a": None}}, "spec": {"list": [1], "gone": None}}


@pytest.mark.exhaustive
@pytest.mark.parametrize("seed", range(15))
def test_a_seed_always_gives_the_same_valid_scenario(seed):
    steps = generator.generate(seed)
    assert steps == generator.generate(seed)
    for cluster in clusters_of(steps):
        assert len(cluster.all(Pod)) >= 2
        assert manifests_of(cluster)
    assert expectations_of(cluster)


def test_each_feature_is_the_only_one_in_some_scenario():
    drawn = {generator.features_of(seed) for seed in range(300)}
    assert drawn >= {(feature,) for feature in generator.Feature}


@pytest.mark.exhaustive
def test_the_fixed_seeds_cover_every_kind_of_item_fault_and_hop():
    scenarios = [generator.generate(seed) for seed in FIXED_SEEDS]
    clusters = [cluster for steps in scenarios for cluster in clusters_of(steps)]
    required = [value for cluster in clusters for value in expectations_of(cluster).values() if value.required]

    kinds = {*Item.__subclasses__(), *NatRule.__subclasses__()} - {NatRule}
    assert {type(item) for cluster in clusters for item in cluster} == kinds
    assert {step.fault.kind for steps in scenarios for step in steps if step.fault} == set(FaultKind)
    assert {hop for value in required for route in value.routes for hop in route.hops} == set(Hop) - {Hop.UNTRANSLATED}
    assert {subnet.families for cluster in clusters for subnet in cluster.all(Subnet)} == {(4,), (6,), (4, 6)}
    assert any(cluster.all(Pod, machine=True) for cluster in clusters)
    assert any(len(generator.features_of(seed)) == 1 for seed in FIXED_SEEDS)
