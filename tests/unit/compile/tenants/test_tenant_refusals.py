"""Bad NetworkClasses and TenantNetworks: the webhook and the controller give the same error, and nothing is created."""

from __future__ import annotations

import pytest

from ovnbridge.model.tenant_objects import subnet_name, vpc_name
from tests.support.admission import accepted, rejected, review, validator_of, warned
from tests.support.cluster import key_of, namespace, subnet, vpc
from tests.support.everything import attachment
from tests.support.scenarios.tenant_networks import (
    APPS,
    BASE,
    REQUIRED,
    generated,
    guest,
    network,
    network_class,
    ready,
    tenant_cluster,
    warnings,
)

MAIN = "shop/main"
WIDE = network_class(allowedCIDRs=["0.0.0.0/0", "::/0"])
ANY_NAMESPACE = network_class(namespaceSelector={})


def choosing(cidr):
    return network(MAIN, {**APPS, "cidr": cidr})


CIDR = "spec.subnets[0].cidr"
# fmt: off
NETWORKS = [
    ((), network(MAIN, className=""), "spec.className", "set className"),
    ((network_class("open", namespaceSelector={}),), network("plain/main"), "spec.className", "may use open"),
    ((), network("plain/main"), "spec.className", "ask an administrator"),
    ((), network("shop/a.b"), "metadata.name", "no dot"),
    ((), network(f"shop/{'a' * 41}"), "metadata.name", "at most 40"),
    ((), network(MAIN, subnets=[]), "spec.subnets", "has no subnet"),
    ((), network(MAIN, APPS, {"name": "b", "primary": True}), "spec.subnets", "only one"),
    ((), network(MAIN, APPS, {"name": "apps"}), "spec.subnets", "same name"),
    ((), network(MAIN, {"name": 'a"}, {"type": "x'}), "spec.subnets[0].name", "not a valid name"),
    ((), network(MAIN, {"name": "a\n"}), "spec.subnets[0].name", "not a valid name"),
    ((), network(MAIN, *({"name": f"s{n}"} for n in range(9))), "spec.subnets", "maxSubnets 8"),
    ((), network(MAIN, {**APPS, "prefixLength": 12}), "spec.subnets[0].prefixLength", "use 22 to 29"),
    ((), network(MAIN, {**APPS, "prefixLength": 32}), "spec.subnets[0].prefixLength", "use 22 to 29"),
    ((), network(MAIN, {**APPS, "prefixLength": -1}), "spec.subnets[0].prefixLength", "use 22 to 29"),
    ((), network(MAIN, {**APPS, "ipv6PrefixLength": 64}), "spec.subnets[0].ipv6PrefixLength", "no IPv6 pool"),
    ((), network(MAIN, {**APPS, "cidr": "192.168.5.0/24", "prefixLength": 24}), "spec.subnets[0]", "only one"),
    ((network_class(pools=None),), network(MAIN), CIDR, "set cidr to a part of 192.168.0.0/16"),
    ((network_class(allowedCIDRs=None),), choosing("192.168.5.0/24"), CIDR, "remove cidr"),
    ((), choosing("192.168.5.0"), CIDR, "not a CIDR"),
    ((), choosing("192.168.5.0/255.255.255.0"), CIDR, "not a CIDR"),
    ((), choosing("192.168.5.0/24,"), CIDR, "not a CIDR"),
    ((), choosing("192.168.5.0/24 || 1"), CIDR, "not a CIDR"),
    ((), choosing("192.168.5.0/２４"), CIDR, "not a CIDR"),
    ((WIDE,), choosing("fd00::%1/64"), CIDR, "not a CIDR"),
    ((), choosing("192.168.5.1/24"), CIDR, "write 192.168.5.0/24"),
    ((), choosing("192.168.5.0/31"), CIDR, "too small"),
    ((), choosing("192.168.5.0/24,192.168.6.0/24"), CIDR, "two CIDRs of one family"),
    ((), choosing("192.168.0.0/15"), CIDR, "use a part of 192.168.0.0/16"),
    ((), choosing("192.168.5.0/24,fd00::/64"), CIDR, "does not allow fd00::/64"),
    ((), choosing("192.168.0.0/24"), CIDR, "the address of a node"),
    ((WIDE,), choosing("10.96.0.0/24"), CIDR, "the Service CIDR"),
    ((WIDE,), choosing("10.16.1.0/24"), CIDR, "the cluster's subnet 10.16.0.0/16"),
    ((WIDE,), choosing("100.64.0.0/10"), CIDR, "the cluster's subnet 100.64.0.0/16"),
    ((WIDE,), choosing("172.31.0.0/24"), CIDR, "the cluster's subnet 172.31.0.0/21"),
    ((WIDE,), choosing("100.65.0.0/24"), CIDR, "the link to the nodes"),
    ((WIDE,), choosing("169.254.169.0/24"), CIDR, "special range"),
    ((WIDE,), choosing("0.0.0.0/0"), CIDR, "special range"),
    ((WIDE,), choosing("10.128.0.0/9"), CIDR, "from which CIDRs are allocated"),
    ((), network(MAIN, {**APPS, "cidr": "192.168.4.0/22"}, {"name": "b", "cidr": "192.168.5.0/24"}),
     "spec.subnets[1].cidr", "of subnet apps"),
    ((network_class(egressModes=["Node"]),), network(MAIN, egress="Dedicated"), "spec.egress", "use None or Node"),
    ((), network(MAIN, egress="dedicated"), "spec.egress", "does not allow"),
    ((), network(MAIN, imports=["a/b,kube-system/metrics"]), "spec.imports[0]", "NAMESPACE/NAME"),
    ((), network(MAIN, sharedWith=["shop"]), "spec.sharedWith", "this namespace"),
    ((network_class(maxNamespaces=1),), network(MAIN, sharedWith=["blog"]), "spec.sharedWith", "at most 0"),
    ((), guest(MAIN, "shop/other"), "spec.join", "another namespace"),
    ((), guest(MAIN, "blog/main", {"egress": "Node"}), "spec.join", "excludes all other fields"),
    ((network("shop/first"),), network("shop/second"), "spec.subnets", "TenantNetwork first"),
    ((subnet("own", cidrBlock="10.20.0.0/24", namespaces=["shop"]),), network(MAIN), "spec.subnets", "remove primary"),
    ((vpc("own", namespaces=["shop"]),), network(MAIN), "spec.subnets", "remove primary"),
    ((ANY_NAMESPACE, subnet("own", cidrBlock="10.20.0.0/24", namespaceSelectors=[{}])), network("plain/main"),
     "spec.subnets", "remove primary"),
    ((namespace("kube-system", **REQUIRED),), network("kube-system/main"), "spec.subnets", "default VPC"),
    ((vpc(vpc_name(MAIN)),), network(MAIN), "metadata.name", "not this network's"),
    ((subnet(subnet_name(MAIN, "apps"), cidrBlock="10.20.0.0/24"),), network(MAIN), "spec.subnets[0].name",
     "not this network's"),
    ((attachment("shop/main-db", "{}"),), network(MAIN, {"name": "db"}), "spec.subnets[0].name", "shop/main-db"),
    ((subnet("own", cidrBlock="10.20.0.0/24", provider="main-db.shop.ovn"),), network(MAIN, {"name": "db"}),
     "spec.subnets[0].name", "shop/main-db"),
    ((network("shop/a", {"name": "b-c"}),), network("shop/a-b", {"name": "c"}), "spec.subnets[0].name", "shop/a-b-c"),
]
CLASSES = [
    ({"pools": [{"cidr": "10.128.0.1/12"}]}, "spec.pools[0]", "write 10.128.0.0/12"),
    ({"pools": [{"cidr": "10.0.0.0/8"}]}, "spec.pools[0]", "overlaps the Service CIDR"),
    ({"pools": [{"cidr": "10.16.0.0/12"}]}, "spec.pools[0]", "10.16.0.0/16"),
    ({"pools": [{"cidr": "192.168.0.0/20"}]}, "spec.pools[0]", "the address of a node"),
    ({"pools": [{"cidr": "10.128.0.0/25"}]}, "spec.pools[0]", "from 25 to 29"),
    ({"pools": [{"cidr": "10.128.0.0/12", "minPrefixLength": 26}]}, "spec.pools[0]", "not above"),
    ({"pools": [{"cidr": "10.128.0.0/12", "defaultPrefixLength": 64}]}, "spec.pools[0]", "to 29"),
    ({"pools": None, "allowedCIDRs": None}, "spec.pools", "set pools or allowedCIDRs"),
    ({"allowedCIDRs": ["lan"]}, "spec.allowedCIDRs[0]", "not a CIDR"),
    ({"allowedCIDRs": ["10.128.0.0/16"]}, "spec.allowedCIDRs[0]", "inside a pool"),
    ({"externalSubnet": None}, "spec.externalSubnet", "set externalSubnet"),
    ({"dnsServers": ["1); drop;"]}, "spec.dnsServers[0]", "not an IP address"),
    ({"namespaceSelector": None}, "spec.namespaceSelector", "selects all"),
    ({"namespaceSelector": {"matchExpressions": [{"key": "a", "operator": "in"}]}}, "spec.namespaceSelector",
     "no namespace"),
]
# fmt: on


@pytest.mark.exhaustive
@pytest.mark.parametrize(("others", "candidate", "field", "words"), NETWORKS, ids=[case[3] for case in NETWORKS])
def test_a_bad_network_is_refused(others, candidate, field, words):
    cluster = tenant_cluster(*others)
    rejected(review(validator_of(*cluster.api.objects.values()), "CREATE", candidate), field, words)
    before = dict(cluster.api.objects)
    assert cluster.apply(candidate).run() == []
    kind, key = key_of(candidate)
    reason, message = ready(cluster, key)
    assert words in message
    assert warnings(cluster, kind, key) == {reason: message}
    assert {at: obj for at, obj in cluster.api.objects.items() if at != (kind, key)} == before
    cluster.delete(kind, key).run()
    assert cluster.api.objects == before


@pytest.mark.parametrize(("spec", "field", "words"), CLASSES, ids=[case[2] for case in CLASSES])
def test_a_bad_class_is_refused_and_grants_nothing(spec, field, words):
    rejected(review(validator_of(*BASE), "CREATE", network_class("new", **spec)), field, words)
    cluster = tenant_cluster(network_class(**spec), network(MAIN))
    assert words in ready(cluster, "standard", "NetworkClass")[1]
    assert (ready(cluster, MAIN)[0] in ("ClassNotReady", "NotPermitted"), generated(cluster)) == (True, [])


def test_the_objects_of_one_manifest_are_admitted_in_any_order():
    accepted(review(validator_of(), "CREATE", network_class()))
    accepted(review(validator_of(), "CREATE", network(MAIN, egress="Dedicated")))
    warned(review(validator_of(*BASE), "CREATE", guest("blog/main", MAIN)), "its sharedWith must list blog")


def test_a_misspelt_class_is_named_and_can_be_corrected():
    misspelt = network(MAIN, className="standrad")
    warned(review(validator_of(*BASE), "CREATE", misspelt), "does not exist", "may use standard")
    cluster = tenant_cluster(misspelt)
    stored = cluster.get("TenantNetwork", MAIN)
    corrected = {**stored, "spec": network(MAIN)["spec"]}
    accepted(review(validator_of(*cluster.api.objects.values()), "UPDATE", corrected, stored))
    cluster.apply(corrected).run()
    assert ready(cluster, MAIN) == ("True", "")


def test_the_webhook_admits_an_addition_and_rejects_a_change_of_what_exists():
    cluster = tenant_cluster(network(MAIN), network_class("other"))
    validator = validator_of(*cluster.api.objects.values())
    stored = cluster.get("TenantNetwork", MAIN)

    def edit(*entries, **spec):
        return review(validator, "UPDATE", {**stored, "spec": network(MAIN, *entries, **spec)["spec"]}, stored)

    accepted(edit(APPS, {"name": "db"}, egress="Dedicated"))
    rejected(edit({**APPS, "prefixLength": 22}), "spec.subnets[0]", "cannot change")
    rejected(edit(className="other"), "spec.className", "create another TenantNetwork")
