"""Cluster access in the controller: routes, errors, addresses, and what policies and `policy check` make of it."""

from __future__ import annotations

import json

import pytest

from ovnbridge.compile.options import Options
from ovnbridge.compile.vpcs.cluster_access import AccessOptions, flag_problems
from ovnbridge.operations.policy.check import check
from tests.support.addresses import events
from tests.support.cluster import namespace, node, pod, settled, subnet, vpc
from tests.support.paths import checker_of
from tests.support.scenarios.cluster_access import (
    CLUSTER_IPS,
    DNS_POD,
    NODES,
    TWINS,
    WEB,
    annotated,
    connected,
    endpoints,
    network,
    running,
    service,
)

DNS = CLUSTER_IPS["kube-system"]
SYSTEM = {"matchLabels": {"kubernetes.io/metadata.name": "kube-system"}}
DNS_PODS = {"namespaceSelector": SYSTEM, "podSelector": {"matchLabels": {"app": "kube-dns"}}}


def condition(cluster, name="red"):
    listed = cluster.get("Vpc", name)["status"].get("conditions", ())
    return next(((one["status"], one.get("message", "")) for one in listed if one["type"] == "ClusterAccess"), None)


def record(cluster, name="red-net"):
    text = cluster.get("Subnet", name)["metadata"].get("annotations", {}).get("ovnbridge.io/subnet-access")
    return json.loads(text) if text else None


def verdict(cluster, source, target, port):
    return check(checker_of(cluster), source, target, port).value


def next_hops(cluster, router="red"):
    keys = (key for table, key in cluster.memory.snapshot() if table == "Logical_Router_Static_Route")
    return {key[3]: key[4] for key in keys if key[0] == router}


def test_without_the_annotation_the_rows_are_those_of_a_vpc_that_never_had_it():
    plain = (namespace("red"), node("n-1", NODES["n-1"]), network("red"), pod("red/p", "n-1"))
    never = settled(*plain, vpc("red", namespaces=["red"]))
    cluster = settled(*plain, connected("red"))
    assert condition(cluster) == ("True", "")
    assert record(cluster) == {"vpc": "red", "cidrs": ["10.40.0.0/24"], "natOutgoing": True, "namespaces": ["red"]}
    cluster.api.patch("Vpc", "red", {"metadata": {"annotations": {"ovnbridge.io/cluster-access": None}}})
    cluster.run()
    assert cluster.memory.snapshot().keys() == never.memory.snapshot().keys()
    assert condition(cluster) is None
    assert "access" not in str([cluster.get("Subnet", name)["metadata"] for name in ("red-net", "join")])


def test_a_vpc_keeps_its_own_default_route_and_still_reaches_services():
    assert next_hops(settled(*TWINS)) == {"0.0.0.0/0": "100.65.0.2", "10.96.0.0/12": "100.65.0.2"}
    cluster = settled(*TWINS, connected("red", staticRoutes=[{"cidr": "0.0.0.0/0", "nextHopIP": WEB}]))
    assert next_hops(cluster) == {"0.0.0.0/0": WEB, "10.96.0.0/12": "100.65.0.2"}
    assert record(cluster)["hasOwnEgress"]
    assert verdict(cluster, "red/client", DNS, "udp/53").allowed
    cluster.apply(service("red", externalTrafficPolicy="Local")).run()
    assert "link address" in events(cluster, "Service", "red/web", "KnownLimit")[0]


def test_an_invalid_edit_of_a_subnet_keeps_its_record():
    cluster = settled(*TWINS)
    before = record(cluster)
    cluster.api.patch("Subnet", "red-net", {"spec": {"cidrBlock": "nonsense"}})
    cluster.run()
    assert record(cluster) == before


@pytest.mark.parametrize(
    ("objects", "message"),
    [
        ([annotated(vpc("red"), cluster_access="yes")], "'yes', which counts as false"),
        ([subnet("more", vpc="red", cidrBlock="100.65.0.0/24")], "overlaps 100.65.0.0/29"),
        ([subnet("more", vpc="red", cidrBlock="10.100.0.0/24")], "overlaps the Service CIDR"),
        ([subnet("more", vpc="red", cidrBlock="192.168.0.8/29")], "contains 192.168.0.11"),
        ([subnet("more", vpc="red", cidrBlock="fd00:40::/112")], "no IP family in common"),
        ([subnet("more", cidrBlock="100.65.0.0/16")], "--vpc-link-cidr 100.65.0.0/29 overlaps"),
    ],
)
def test_the_condition_says_what_does_not_work(objects, message):
    cluster = settled(*TWINS, *objects)
    status, text = condition(cluster)
    assert status == "False"
    assert message in text
    assert message in events(cluster, "Vpc", "red", "ClusterAccessFailed")[0]


def test_a_subnet_beside_the_nodes_addresses_is_accepted():
    assert condition(settled(*TWINS, subnet("more", vpc="red", cidrBlock="192.168.0.0/29"))) == ("True", "")


@pytest.mark.parametrize(
    "given",
    [
        {"vpc_link_cidr": ("100.65.0.0/30",)},
        {"vpc_link_cidr": ("100.65.0.0/29", "100.66.0.0/29")},
        {"vpc_link_cidr": ()},
        {"shared_services": ("kube-dns",)},
        {"closed_cidrs": ("10.0.0.0/33",)},
    ],
)
def test_an_invalid_flag_is_reported(given):
    assert list(flag_problems(AccessOptions(**given)))
    assert not list(flag_problems(AccessOptions()))


@pytest.mark.parametrize(
    ("objects", "kind", "key", "message"),
    [
        ([annotated(connected("red"), imports="web")], "Vpc", "red", "write namespace/name"),
        ([annotated(connected("red"), imports="blue/web")], "Vpc", "red", "does not exist, or is not shared"),
        ([annotated(connected("red"), imports="blue/none")], "Vpc", "red", "does not exist, or is not shared"),
        ([annotated(vpc("closed"), imports="blue/web")], "Vpc", "closed", "no effect without"),
        (
            [annotated(service("blue", clusterIP="None", clusterIPs=["None"]), namespaces="red")],
            *("Service", "blue/web", "whose CIDR is unique in the cluster"),
        ),
        ([annotated(namespace("plain"), tenant_services="app!=x")], "Namespace", "plain", "grants nothing"),
        ([network("red", natOutgoingPolicyRules=[{"action": "forward"}])], "Subnet", "red-net", "have no effect"),
    ],
)
def test_a_setting_without_effect_gets_an_event(objects, kind, key, message):
    assert events(settled(*TWINS), kind, key) == []
    assert message in " ".join(events(settled(*TWINS, *objects), kind, key))


def test_pods_of_equal_subnets_get_different_addresses_while_there_are_enough():
    """A /29 has five addresses beside its gateway."""
    cluster = settled(
        *(one for name in "ab" for one in (namespace(name), connected(name), network(name, "10.5.0.0/29")))
    )

    def addresses(*keys):
        cluster.apply(*map(pod, keys)).run()
        return [cluster.get("Pod", key)["metadata"]["annotations"]["ovn.kubernetes.io/ip_address"] for key in keys]

    assert len(set(addresses("a/1", "b/1", "a/2", "b/2", "a/3"))) == 5
    assert len(set(addresses("b/3", "b/4", "b/5"))) == 3


def egress_policy(*rules):
    spec = {"podSelector": {}, "policyTypes": ["Egress"], "egress": list(rules)}
    return {"kind": "NetworkPolicy", "metadata": {"name": "out", "namespace": "red"}, "spec": spec}


def udp(port):
    return [{"protocol": "UDP", "port": port}]


@pytest.mark.parametrize(
    ("rule", "is_allowed"),
    [
        pytest.param({"to": [DNS_PODS]}, True, id="its pods"),
        pytest.param({"to": [DNS_PODS], "ports": udp(5353)}, True, id="the pods' port"),
        pytest.param({"to": [DNS_PODS], "ports": udp("dns")}, True, id="the port's name"),
        pytest.param({"ports": udp(5353)}, True, id="any peer"),
        pytest.param({"to": [{"ipBlock": {"cidr": f"{DNS_POD}/32"}}]}, True, id="the endpoint's address"),
        pytest.param({"to": [DNS_PODS], "ports": udp(53)}, False, id="the Service's port"),
        pytest.param({"to": [DNS_PODS], "ports": [{"port": 5353}]}, False, id="another protocol"),
        pytest.param({"to": [{"podSelector": DNS_PODS["podSelector"]}]}, False, id="the policy's own namespace"),
        pytest.param({"to": [DNS_PODS | {"podSelector": {"matchLabels": {"app": "x"}}}]}, False, id="other pods"),
    ],
)
def test_an_egress_rule_means_for_a_shared_service_what_it_means_in_the_default_vpc(rule, is_allowed):
    in_default_vpc = egress_policy(rule) | {"metadata": {"name": "out", "namespace": "plain"}}
    cluster = settled(*TWINS, egress_policy(rule), in_default_vpc)
    assert verdict(cluster, "plain/web", DNS, "udp/53").allowed == is_allowed
    assert verdict(cluster, "red/client", DNS, "udp/53").allowed == is_allowed


def test_a_rule_allows_a_shared_service_only_if_it_covers_every_endpoint_and_denies_it_for_one():
    stranger = ("stranger", "n-1", "10.16.0.54")
    both = endpoints("kube-system", "kube-dns", ("kube-dns", "n-2", DNS_POD), stranger, port=5353, protocol="UDP")
    mixed = (*TWINS, running("kube-system/stranger", *stranger[1:]), both)
    assert not verdict(settled(*mixed, egress_policy({"to": [DNS_PODS]})), "red/client", DNS, "udp/53").allowed
    rule = {"action": "Deny", "to": [{"pods": DNS_PODS}]}
    spec = {"priority": 1, "subject": {"namespaces": {}}, "egress": [rule]}
    denial = {"kind": "AdminNetworkPolicy", "metadata": {"name": "no-dns"}, "spec": spec}
    cluster = settled(*mixed, denial, options=Options(enable_anp=True))
    assert "AdminNetworkPolicy no-dns" in verdict(cluster, "red/client", DNS, "udp/53").because[0]


GRANT = annotated(service("blue"), namespaces="red")
IMPORT = annotated(connected("red"), imports="blue/web")


@pytest.mark.parametrize(
    ("objects", "source", "target", "port", "reason"),
    [
        ([], "red/client", "203.0.113.10", "80", ""),
        ([network("red", natOutgoing=False)], "red/client", "203.0.113.10", "80", "has no natOutgoing"),
        ([], "red/client", "169.254.169.254", "80", "closed to vpc red"),
        ([], "red/client", NODES["n-2"], "10250", "closed to vpc red"),
        ([], "red/client", DNS_POD, "udp/5353", "closed to vpc red"),
        ([], "red/client", NODES["n-2"], "30402", ""),
        ([], "red/client", NODES["n-2"], "30403", "closed to vpc red"),
        ([], "node//n-1", CLUSTER_IPS["red"], "80", ""),
        ([], "203.0.113.10", NODES["n-1"], "30403", ""),
        ([], "plain/web", CLUSTER_IPS["red"], "80", "does not list namespace plain"),
        ([IMPORT], "red/client", CLUSTER_IPS["blue"], "80", "does not list namespace red"),
        ([GRANT], "red/client", CLUSTER_IPS["blue"], "80", "does not list Service blue/web"),
        ([GRANT, IMPORT], "red/client", CLUSTER_IPS["blue"], "80", ""),
        ([annotated(namespace("plain"), tenant_services="*")], "plain/web", CLUSTER_IPS["red"], "80", ""),
    ],
)
def test_policy_check_follows_a_connection_through_the_nodes(objects, source, target, port, reason):
    checked = verdict(settled(*TWINS, *objects), source, target, port)
    assert checked.allowed == (not reason), checked
    assert reason in checked.because[0]


@pytest.mark.parametrize(
    ("grant", "platform", "granted"),
    [("plain", "", ["red"]), ("*", "", ["red"]), ("blue", "", []), ("", "*", ["red", "blue"]), ("", "app=other", [])],
)
def test_the_default_vpc_sends_only_its_granted_services_to_the_own_node(grant, platform, granted):
    cluster = settled(*TWINS)
    cluster.api.patch("Service", "red/web", {"metadata": {"annotations": {"ovnbridge.io/namespaces": grant}}})
    cluster.api.patch("Namespace", "plain", {"metadata": {"annotations": {"ovnbridge.io/tenant-services": platform}}})
    cluster.run()

    assert set(cluster.row("Address_Set", "granted_services_v4")["addresses"]) == {CLUSTER_IPS[one] for one in granted}
    policies = [row for (table, _), (row,) in cluster.memory.snapshot().items() if table == "Logical_Router_Policy"]
    assert sum("$granted_services_v4" in row["match"] for row in policies) == len(NODES)
