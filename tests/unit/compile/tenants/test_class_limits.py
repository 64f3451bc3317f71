"""Each limit of a NetworkClass, with the last value inside it and the first one outside."""

from ovnbridge.compile import delays
from ovnbridge.compile.tenants import design
from ovnbridge.compile.vpcs.cluster_ranges import Use, overlapping
from ovnbridge.engine.reader import Reader
from ovnbridge.model.crd.tenant import MAX_NETWORK_NAME_LENGTH, MAX_SUBNET_NAME_LENGTH
from ovnbridge.model.tenant_objects import EGRESS, subnet_name, vpc_name
from tests.boundary.neighbours import endpoint_slice
from tests.support.admission import accepted, review, validator_of
from tests.support.cluster import pod, subnet
from tests.support.scenarios.tenant_networks import (
    APPS,
    BASE,
    cidrs,
    guest,
    network,
    network_class,
    ready,
    tenant_cluster,
    vpc_of,
    warnings,
)

NAME = "kubernetes.io/metadata.name"
SHOP = "shop/main"


def class_warnings(cluster, **spec):
    cluster.apply(network_class(**spec)).run()
    return warnings(cluster, "NetworkClass", "standard")


def term(key, operator, *values):
    return {"matchExpressions": [{"key": key, "operator": operator, "values": list(values)}]}


def designed(cluster):
    return design.design_of(Reader(cluster.engine), SHOP)


def test_a_platform_that_a_tenant_could_join_is_reported():
    cluster = tenant_cluster()
    by_name = term(NAME, "In", "ingress")
    for entry, words in (
        ({"namespaceSelector": by_name, "podSelector": term("app", "Exists")}, ""),
        ({"namespaceSelector": term("ovnbridge.io/platform", "Exists")}, ""),
        ({"namespaceSelector": term("ovnbridge.io/platform", "DoesNotExist")}, "any user"),
        ({"namespaceSelector": term("team", "In", "platform")}, "any user"),
        ({"namespaceSelector": term(NAME, "NotIn", "shop")}, "any user"),
        ({"namespaceSelector": by_name, "podSelector": term("app", "In")}, "no pod"),
        ({}, "no pod"),
    ):
        message = class_warnings(cluster, platform={"pods": [entry]}).get("InvalidPlatform", "")
        assert words in message if words else not message, entry
    assert "grants nothing" in class_warnings(cluster, platform={})["InvalidPlatform"]


def test_the_webhook_only_warns_of_a_doubtful_class():
    validator = validator_of(*BASE)
    for spec in ({"platform": {}}, {"platform": {"pods": [{"namespaceSelector": {}}]}}, {"egressModes": ["Node"]}):
        response = review(validator, "CREATE", network_class("new", **spec))
        accepted(response)
        assert response["warnings"]


def test_a_pool_may_hold_one_subnet_of_the_smallest_size():
    cluster = tenant_cluster()
    assert not class_warnings(cluster, pools=[{"cidr": "10.128.0.0/29", "defaultPrefixLength": 29}])
    assert not cluster.get("NetworkClass", "standard")["status"]["pools"][0].get("usedPercent")
    cluster.apply(network(SHOP, APPS | {"prefixLength": 29})).run()
    assert cidrs(cluster, SHOP) == {"apps": "10.128.0.0/29"}
    assert cluster.get("NetworkClass", "standard")["status"]["pools"][0]["usedPercent"] == 100
    assert list(class_warnings(cluster, allowedImports=["*/web"])) == ["InvalidSpec"]
    assert list(class_warnings(cluster, egressModes=["Node"])) == ["ExternalSubnetNotUsed"]


def test_an_import_needs_its_name_or_its_namespace_in_the_class():
    cluster = tenant_cluster(network_class(allowedImports=["a/web", "b/*"]), network(SHOP))
    cluster.apply(network(SHOP, imports=["a/web", "b/db", "a/db", "c/web", "c/b"])).run()
    assert designed(cluster).imports == ("a/web", "b/db")
    cluster.delete("NetworkClass", "standard").apply(network(SHOP, imports=["b/db", "b/new"])).run()
    assert designed(cluster).imports == ("b/db",)


def test_the_longest_names_are_accepted():
    key = f"shop/{'n' * MAX_NETWORK_NAME_LENGTH}"
    assert cidrs(tenant_cluster(network(key, {"name": "s" * MAX_SUBNET_NAME_LENGTH})), key)


def test_a_removed_subnet_with_a_pod_counts_against_the_limit():
    cluster = tenant_cluster(network_class(maxSubnets=2), network(SHOP), pod("shop/web", "n-1"))
    cluster.apply(network(SHOP, {"name": "b"}, {"name": "c"})).run()
    assert [name for name in "bc" if ("Subnet", subnet_name(SHOP, name)) in cluster.api.objects] == ["b"]


def test_an_overlap_with_any_earlier_subnet_is_refused_and_hides_no_later_one():
    entries = ({"name": name, "cidr": f"192.168.{number}.0/24"} for name, number in zip("abcd", (1, 2, 2, 3)))
    cluster = tenant_cluster(network_class(maxSubnets=5), network(SHOP))
    cluster.apply(network(SHOP, APPS, *entries)).run()
    assert [name for name in "abcd" if ("Subnet", subnet_name(SHOP, name)) in cluster.api.objects] == list("abd")


def test_an_edit_names_the_role_that_the_subnet_has():
    cluster = tenant_cluster(network(SHOP, APPS, {"name": "db"}))
    for entries, words in (([{"name": "apps"}], "is primary"), ([{"name": "db", "primary": True}], "is not primary")):
        cluster.apply(network(SHOP, *entries)).run()
        assert words in ready(cluster, SHOP)[1]


def test_the_name_of_another_class_grants_nothing_and_keeps_the_egress():
    cluster = tenant_cluster(network_class("generous"), network(SHOP, egress="Node"))
    cluster.apply(network(SHOP, APPS, {"name": "db"}, className="generous", egress="Dedicated")).run()
    assert ("Subnet", subnet_name(SHOP, "db")) not in cluster.api.objects
    assert designed(cluster).egress == design.Egress("Node")
    for forged in ("Anything", "Dedicated"):
        cluster.api.patch("Vpc", vpc_name(SHOP), {"metadata": {"annotations": {EGRESS: forged}}})
        cluster.run()
        assert designed(cluster).egress == design.Egress()


def test_a_delay_holds_back_more_egress_but_not_its_end(monkeypatch):
    cluster = tenant_cluster(network(SHOP, egress="Node"))
    monkeypatch.setattr(delays, "is_delayed", lambda _, kind, key: (kind, key) == ("TenantNetwork", SHOP))
    cluster.apply(network(SHOP, {"name": "next", "primary": True}, egress="Dedicated")).run()
    assert ready(cluster, SHOP)[0] == "Delayed"
    assert (designed(cluster).egress.mode, designed(cluster).primary) == ("Node", subnet_name(SHOP, "apps"))
    cluster.apply(network(SHOP)).run()
    assert (designed(cluster).egress.mode, designed(cluster).problems) == ("None", ())


def test_a_guest_gets_only_what_it_asks_for_and_its_class_allows():
    guests = guest("blog/main", SHOP, primary=False), guest("plain/main", SHOP)
    cluster = tenant_cluster(network(SHOP, sharedWith=["blog", "plain"]), *guests)
    assert vpc_of(cluster, SHOP)["spec"]["namespaces"] == ["shop"]
    assert "may not use NetworkClass standard of that network" in ready(cluster, "plain/main")[1]
    cluster.apply(network(SHOP, sharedWith=["blog"]), network_class(maxNamespaces=1)).run()
    assert (designed(cluster).guests, designed(cluster).problems) == (("blog",), ())


def test_a_second_primary_network_gets_only_its_other_subnets():
    cluster = tenant_cluster(network(SHOP), network("shop/second", {"name": "first"}))
    cluster.apply(network("shop/second", APPS, {"name": "db"})).run()
    made = [name for name in ("apps", "db") if ("Subnet", subnet_name("shop/second", name)) in cluster.api.objects]
    assert made == ["db"]


def test_a_range_of_the_cluster_has_its_first_and_last_address():
    pool = subnet("public", provider="lb.pool", cidrBlock="198.51.100.8/29")
    cluster = tenant_cluster(pool, endpoint_slice("default/kubernetes", "198.51.100.20"))
    reader = Reader(cluster.engine)
    uses = {number: found.use for number in range(32) for found in overlapping(reader, f"198.51.100.{number}")}
    assert uses == dict.fromkeys(range(8, 16), Use.POOL) | {20: Use.API_SERVER}


def test_a_network_with_its_own_vpc_joins_no_other_and_a_guest_waits_for_its_host():
    cluster = tenant_cluster(network(SHOP, sharedWith=["blog"]), network("blog/main"))
    cluster.apply(guest("blog/main", SHOP, primary=False)).run()
    assert designed(cluster).guests == ()
    cluster.apply(network("shop/late", className="missing", sharedWith=["blog"]), guest("blog/late", "shop/late")).run()
    assert "has no VPC yet" in ready(cluster, "blog/late")[1]
