"""Each field of a SecurityGroup's rule, with the value beside its limit. The limits are those of Kube-OVN's CRD."""

import pytest

from ovnbridge.compile.policies import security_group
from ovnbridge.compile.policies.security_group import FEATURE, GroupOptions, deciding_rule
from ovnbridge.engine.reader import Reader
from ovnbridge.engine.stored import StoredRow
from tests.support.containment import fail
from tests.support.scenarios.policies import named
from tests.support.scenarios.tenant_networks import warnings
from tests.support.scenarios.two_pods import HOSTS, OUTSIDE, acl_rows, labelled_pod, passes, two_pods, verdict

AFTER_ACLS = (GroupOptions(security_groups_after_acls=True),)


def rule(policy="allow", priority=1, remote=OUTSIDE[0], **fields):
    version = "ipv6" if ":" in remote else "ipv4"
    common = {"ipVersion": version, "remoteType": "address", "remoteAddress": remote}
    return {**common, "policy": policy, "priority": priority, **fields}


def tcp(first, last):
    return {"protocol": "tcp", "portRangeMin": first, "portRangeMax": last}


def of_group(name):
    return {"remoteType": "securityGroup", "remoteSecurityGroup": name}


def group(*ingress, name="sg", **spec):
    return named("SecurityGroup", name, {"ingressRules": list(ingress), **spec})


def member(name="b", groups="sg"):
    return labelled_pod(name, security_groups=groups)


def is_valid(cluster, applied):
    cluster.apply(applied).run()
    return "InvalidSecurityGroup" not in warnings(cluster, "SecurityGroup", "sg")


def test_each_limit_separates_a_valid_rule_from_an_invalid_one():
    cluster = two_pods()
    for valid, invalid in (
        (rule(priority=1), rule(priority=0)),
        (rule(priority=16384), rule(priority=16385)),
        (rule(**tcp(1, 1)), rule(**tcp(0, 1))),
        (rule(**tcp(80, 81)), rule(**tcp(81, 80))),
        (rule(**tcp(80, 65535)), rule(**tcp(80, 65536))),
        (rule(remote=OUTSIDE[1]), rule(ipVersion="ipv6")),
        (rule(localAddress=HOSTS["b"][0]), rule(localAddress=HOSTS["b"][1])),
        (rule(**of_group("x" * 253)), rule(**of_group("x" * 254))),
        (rule(**of_group("other")), rule(remoteType="group", remoteSecurityGroup="other")),
        (rule("pass"), rule("accept")),
    ):
        assert is_valid(cluster, group(valid)), valid
        assert not is_valid(cluster, group(invalid)), invalid
    assert is_valid(cluster, group(rule(), tier=1))
    assert not is_valid(cluster, group(rule("pass"), tier=1))


@pytest.mark.parametrize("family", [0, 1])
def test_a_local_address_means_one_member_in_both_directions(family):
    only_b = rule(remote=OUTSIDE[family], localAddress=HOSTS["b"][family])
    cluster = two_pods(member("a"), member("b"), group(only_b, egressRules=[only_b]))
    assert [name for name in HOSTS if passes(cluster, OUTSIDE[family], name)] == ["b"]
    assert [name for name in HOSTS if passes(cluster, name, OUTSIDE[family])] == ["b"]
    assert not passes(cluster, OUTSIDE[1 - family], "b")


def test_the_lowest_priority_decides_and_is_named():
    ingress = [rule("allow", 9), rule("pass", 2, **tcp(22, 22)), rule("allow", 2, **tcp(22, 22))]
    ingress += [rule("drop", 3, **tcp(22, 22)), rule("drop", 2, **tcp(23, 23)), rule("drop", 2, **tcp(22, 22))]
    cluster = two_pods(member("a"), member("b"), group(*ingress, egressRules=[rule()], allowSameGroupTraffic=True))
    for connection, expected in {
        (OUTSIDE[0], "b", 80): (True, "ingressRules[0]"),
        (OUTSIDE[0], "b", 22): (False, "ingressRules[5]"),
        ("b", OUTSIDE[0], 22): (True, "egressRules[0]"),
        ("a", "b", 22): (True, "allowSameGroupTraffic"),
        ("203.0.113.2", "b", 80): (False, ""),
    }.items():
        found = verdict(cluster, *connection)
        assert (found.allowed, deciding_rule(Reader(cluster.engine), "sg", found.row)) == expected


def test_a_missing_group_is_reported_and_hides_no_other():
    cluster = two_pods(member(groups="missing,sg"), group(rule(), rule(remote="::", **of_group("later"))))
    assert warnings(cluster, "Pod", "app/b")["SecurityGroupNotFound"].endswith("SecurityGroup missing")
    assert [host for host in OUTSIDE if passes(cluster, host, "b")] == [OUTSIDE[0]]
    assert cluster.row("Address_Set", "ovn.sg.later.associated.v6")


def test_pass_hands_over_to_the_last_tier_which_drops_the_rest():
    cluster = two_pods(member(groups="sg,last"), group(rule("pass")), group(rule(**tcp(80, 80)), name="last", tier=1))
    assert [port for port in (80, 81) if passes(cluster, OUTSIDE[0], "b", port)] == [80]


@pytest.mark.parametrize("has_tiers", [True, False])
def test_only_the_first_tier_overrides_a_network_policy(has_tiers):
    policy = named("NetworkPolicy", "np", {"podSelector": {}, "ingress": [{"ports": [{"port": 81}]}]}, "app")
    cluster = two_pods(member(), policy, has_tiers=has_tiers)
    for tier, expected in ((0, [80]), (1, [81])):
        cluster.apply(group(rule(**tcp(80, 80)), tier=tier)).run()
        assert [port for port in (80, 81) if passes(cluster, OUTSIDE[0], "b", port)] == expected
    assert is_valid(cluster, group(rule("pass"))) == has_tiers


@pytest.mark.parametrize("features", [(), AFTER_ACLS])
def test_the_order_of_older_releases_puts_a_subnets_acl_first(features):
    cluster = two_pods(member(), group(rule()), features=features)
    drop = {"direction": "to-lport", "priority": 2300, "match": f"ip4.src == {OUTSIDE[0]}", "action": "drop"}
    cluster.api.patch("Subnet", "ovn-default", {"spec": {"acls": [drop]}})
    cluster.run()
    assert passes(cluster, OUTSIDE[0], "b") == (not features)
    assert is_valid(cluster, group(rule(priority=200)))
    assert is_valid(cluster, group(rule(priority=201))) == (not features)
    assert is_valid(cluster, group(rule(priority=201), tier=1))


def test_a_source_port_range_comes_with_a_local_address():
    ranges = {"sourcePortRangeMin": 5, "sourcePortRangeMax": 6, **tcp(80, 80)}
    cluster = two_pods(group(rule(localAddress=HOSTS["b"][0], **ranges)))
    assert any("5 <= tcp.src <= 6" in row["match"] for row in acl_rows(cluster))


def test_a_rollback_keeps_the_drops_that_kube_ovn_shares():
    (is_removed,) = FEATURE.not_in_kube_ovn
    names = ("kubeovn_deny_all", "kubeovn_deny_last", "web")
    shared, last, own = (StoredRow(table="Port_Group", name=f"ovn.sg.{name}") for name in names)
    drop = StoredRow(table="ACL", parent=shared, priority=2003)
    vrrp = StoredRow(table="ACL", parent=shared, priority=2005)
    own_rule = StoredRow(table="ACL", parent=own, priority=2005)
    assert list(filter(is_removed, (shared, last, own, drop, vrrp, own_rule))) == [last, vrrp]


def test_a_group_whose_rows_are_anothers_gets_none_of_its_rules_and_hides_no_other():
    """A dash becomes a dot in the name of a port group."""
    cluster = two_pods(group(rule(), name="x.y"), group(rule(remote=OUTSIDE[1])))
    cluster.apply(group(name="x-y")).run()
    cluster.api.patch("Pod", "app/b", {"metadata": {"annotations": {"ovn.kubernetes.io/security_groups": "x-y,sg"}}})
    cluster.run()
    assert [host for host in OUTSIDE if passes(cluster, host, "b")] == [OUTSIDE[1]]


def test_the_members_of_a_group_that_cannot_be_compiled_stay_peers(monkeypatch):
    monkeypatch.setattr(security_group, "_status", fail)
    cluster = two_pods(member(), group(rule()))
    assert not passes(cluster, OUTSIDE[0], "b")
    assert cluster.row("Address_Set", "ovn.sg.sg.associated.v4")["addresses"] == {HOSTS["b"][0]}
