"""Policies at the edge of what they select. Kubernetes' and network-policy-api's references give the results."""

from types import SimpleNamespace

import pytest

from ovnbridge.compile.policies import admin_policy, network_policy, sets
from ovnbridge.compile.policies.admin_rules import ingress_rules
from ovnbridge.compile.policies.matches import Port, port_matches
from ovnbridge.engine.reader import Reader
from tests.support.cluster import typed
from tests.support.containment import fail
from tests.support.scenarios.policies import named, policy
from tests.support.scenarios.tenant_networks import warnings
from tests.support.scenarios.two_pods import HOSTS, OUTSIDE, acl_rows, labelled_pod, passes, two_pods, verdict

ADMIN = "AdminNetworkPolicy"
BASELINE = "BaselineAdminNetworkPolicy"
CLUSTER = "ClusterNetworkPolicy"
EVERY_POD = {"namespaces": {}}
CLOSED = {"podSelector": {}, "policyTypes": ["Ingress", "Egress"]}


def only(name):
    return {"podSelector": {"matchLabels": {"app": name}}}


def set_sizes(cluster):
    stored = (cluster.row(*at) for at in cluster.memory.row_keys() if at[0] in ("Port_Group", "Address_Set"))
    return [len(row.get("ports") or row.get("addresses")) for row in stored if "selects" in row["external_ids"]]


# -- Cluster-wide policies


def rule(action, *peers, **fields):
    return {"action": action, "from": list(peers or [EVERY_POD]), **fields}


def admin(kind, *ingress, name="default", priority=0, **spec):
    return named(kind, name, {"priority": priority, "subject": EVERY_POD, "ingress": list(ingress), **spec})


def ready(cluster, applied):
    cluster.apply(applied).run()
    (condition,) = cluster.get(applied["kind"], applied["metadata"]["name"])["status"]["conditions"]
    return condition


@pytest.mark.parametrize(("kind", "most_rules", "last_priority"), [(ADMIN, 100, 99), (CLUSTER, 25, 1000)])
def test_the_last_rule_of_one_priority_comes_before_the_first_of_the_next(kind, most_rules, last_priority):
    idle = [rule("Allow", {"namespaces": {"matchLabels": {"no": "such"}}})] * (most_rules - 1)
    cluster = two_pods(admin(kind, rule("Allow"), name="next", priority=1))
    assert ready(cluster, admin(kind, *idle, rule("Deny")))["reason"] == "Enforced"
    assert not passes(cluster, "a", "b")
    assert ready(cluster, admin(kind, *idle, rule("Deny"), rule("Deny")))["reason"] == "InvalidPolicy"
    assert ready(cluster, admin(kind, rule("Deny"), priority=last_priority))["status"] == "True"
    assert passes(cluster, "a", "b")
    assert 30000 - last_priority * most_rules in {row["priority"] for row in acl_rows(cluster)}  # as in Kube-OVN
    assert ready(cluster, admin(kind, rule("Deny"), priority=last_priority + 1))["status"] == "False"
    assert not warnings(cluster, kind, "next")


def test_the_first_rule_of_the_baseline_decides():
    cluster = two_pods(admin(BASELINE, rule("Deny"), rule("Allow")))
    assert not passes(cluster, "a", "b")
    assert not any(row["severity"] or row["meter"] for row in acl_rows(cluster))


def test_the_flag_switches_cluster_wide_policies_off():
    assert passes(two_pods(admin(ADMIN, rule("Deny")), enable_anp=False), "a", "b")


def test_an_unknown_peer_fails_closed_for_other_vpcs_too():
    cluster = two_pods()
    for action, effect, words in (("Pass", ("Deny", True), "all traffic"), ("Allow", ("Allow", False), "no traffic")):
        assert words in ready(cluster, admin(ADMIN, rule(action, {}), rule("Pass")))["message"]
        rules = ingress_rules(Reader(cluster.engine), cluster.world.get(ADMIN, "default"))
        assert [(found.action, found.peers.any_peer) for found in rules] == [effect, ("Pass", False)]
    assert "egress[0]" in ready(cluster, admin(ADMIN, rule("Allow"), egress=[{"action": "Deny"}]))["message"]
    assert not list(ingress_rules(Reader(cluster.engine), cluster.world.get(ADMIN, "default")))


def test_each_domain_gets_a_resolver_that_its_policy_owns():
    egress = [{"action": "Allow", "to": [{"domainNames": ["a.example.", "b.example"]}]}]
    newer = admin(CLUSTER, name="newer", egress=egress) | {"apiVersion": "policy.networking.k8s.io/v1beta1"}
    cluster = two_pods(admin(ADMIN, egress=egress), newer, enable_dns_name_resolver=True)
    resolvers = [found for (kind, _), found in cluster.api.objects.items() if kind == "DNSNameResolver"]
    assert sorted(found["spec"]["name"] for found in resolvers) == ["a.example."] * 2 + ["b.example."] * 2
    versions = {found["metadata"]["ownerReferences"][0]["apiVersion"] for found in resolvers}
    assert versions == {newer["apiVersion"], "policy.networking.k8s.io/v1alpha1"}


def test_a_deny_that_cannot_be_compiled_again_still_follows_its_pods(monkeypatch):
    from_c = rule("Deny", {"pods": {"namespaceSelector": {}, **only("c")}})
    subject = {"pods": {"namespaceSelector": {}, **only("c")}}
    cluster = two_pods(admin(ADMIN, from_c, subject=subject))
    monkeypatch.setattr(admin_policy, "fault_of", fail)
    cluster.apply(admin(ADMIN, from_c, subject=subject, priority=1)).run()
    for name in HOSTS:
        cluster.api.patch("Pod", f"app/{name}", {"metadata": {"labels": {"app": "c"}}})
    cluster.run()
    assert not passes(cluster, "a", "b")
    assert set_sizes(cluster) == [2, 2, 2]
    cluster.api.patch("Pod", "app/a", {"metadata": {"labels": {"app": "a"}}})
    cluster.run()
    assert set_sizes(cluster) == [1, 1, 1]


# -- NetworkPolicies


@pytest.mark.parametrize(
    ("ports", "match"),
    [
        ([Port("TCP")], "tcp"),
        ([Port("TCP", 1, 65535)], "tcp"),
        ([Port("TCP", 2, 65535)], "2 <= tcp.dst <= 65535"),
        ([Port("TCP", 80, 80), Port("TCP", 90, 99)], "(tcp.dst == 80 || 90 <= tcp.dst <= 99)"),
    ],
)
def test_only_the_whole_range_means_any_port(ports, match):
    assert port_matches(ports) == [match]


def test_each_named_port_counts_for_its_protocol_and_its_running_container():
    def container(name, number, protocol="TCP", **fields):
        return {"name": name, "ports": [{"name": name, "containerPort": number, "protocol": protocol}], **fields}

    init = [container("setup", 82), container("sidecar", 83, restartPolicy="Always")]
    server = labelled_pod(
        "b", {"containers": [container("web", 80), container("dns", 81, "UDP")], "initContainers": init}
    )
    ports = [{"port": name} for name in ("web", "setup", "sidecar")] + [{"port": "dns", "protocol": "UDP"}]
    blocks = [{"ipBlock": {"cidr": cidr}} for cidr in ("10.16.0.0/24", "fd00:10:16::/120")]
    tried = [(port, protocol) for port in range(80, 84) for protocol in ("tcp", "udp")]
    cluster = two_pods(server)
    for peers in ([only("b")], blocks):
        cluster.apply(policy("out", "app", {**only("a"), "egress": [{"to": peers, "ports": ports}]})).run()
        assert [port for port in tried if passes(cluster, "a", "b", *port)] == [(80, "tcp"), (81, "udp"), (83, "tcp")]
    spec = cluster.world.get("Pod", "app/b").spec
    assert [sets.names_of_port(spec, "TCP", port) for port in (80, 81)] == [("TCP/web",), ()]


def test_the_deciding_rule_is_named():
    ingress = [{"ports": [{"port": 22}]}, {"ports": [{"protocol": "UDP"}]}]
    cluster = two_pods(policy("np", "app", {"policyTypes": CLOSED["policyTypes"], "ingress": ingress}))
    for connection, expected in {
        (OUTSIDE[0], "b", 53, "udp"): "ingress[1]",
        (OUTSIDE[0], "b"): "no ingress rule allows it",
        ("b", OUTSIDE[0]): "no egress rule allows it",
    }.items():
        row = verdict(cluster, *connection).row
        assert network_policy.deciding_rule(Reader(cluster.engine), "app/np", row) == expected


def test_a_policy_logs_its_own_drops_and_only_the_actions_that_it_lists():
    spec = {"podSelector": {}, "ingress": [{"ports": [{"port": 80}]}]}
    cluster = two_pods(policy("a-silent", "app", {"podSelector": {}}))
    for actions, expected in (("drop", [81]), ("allow,drop", [80, 81])):
        cluster.apply(policy("np", "app", spec, enable_log="true", log_acl_actions=actions)).run()
        assert [port for port in (80, 81) if verdict(cluster, "a", "b", port).row.columns["log"]] == expected
    cluster.apply(policy("twin", "app", spec, enable_log="true")).run()
    drops = {row["name"]: row["priority"] for row in acl_rows(cluster) if row["action"] == "drop"}
    assert drops["app/np"] == drops["app/twin"] > drops[None]
    assert not cluster.state.reactor.items("NetworkPolicy", "app/np")


def test_only_an_invalid_log_rate_is_reported():
    cluster = two_pods()
    for text, rate, is_reported in (("1", 1, False), ("0", 100, False), ("fast", 100, True)):
        cluster.apply(policy("np", "app", CLOSED, enable_log="true", acl_log_meter_rate=text)).run()
        assert cluster.row("Meter", f"policy-log-{rate}")
        assert ("InvalidLogRate" in warnings(cluster, "NetworkPolicy", "app/np")) == is_reported


def test_a_lax_policy_lets_a_pod_be_a_dhcp_client_and_no_server():
    cluster = two_pods(policy("np", "app", CLOSED, network_policy_enforcement="lax"))
    rows = (row for row in acl_rows(cluster) if row["priority"] == 2002 and "udp" in row["match"])
    assert {(row["direction"], row["match"].partition(" && ")[2]) for row in rows} == {
        ("to-lport", "ip4 && udp.src == 67 && udp.dst == 68"),
        ("to-lport", "ip6 && udp.src == 547 && udp.dst == 546"),
        ("from-lport", "ip4 && udp.dst == 67 && udp.src == 68"),
        ("from-lport", "ip6 && udp.dst == 547 && udp.src == 546"),
    }


@pytest.mark.parametrize(
    ("annotations", "flags", "passing"),
    [
        ({}, {}, []),
        ({"network_policy_enforcement": "lax"}, {}, ["icmp"]),
        ({"dry_run": "true"}, {}, ["tcp", "icmp"]),
        ({}, {"enable_np": False}, ["tcp", "icmp"]),
    ],
)
def test_a_policy_that_cannot_be_compiled_isolates_as_it_would_have(monkeypatch, annotations, flags, passing):
    monkeypatch.setattr(network_policy, "log_rate_events", fail)
    cluster = two_pods(policy("np", "app", CLOSED, **annotations), **flags)
    assert [protocol for protocol in ("tcp", "icmp") if passes(cluster, "a", "b", 80, protocol)] == passing


def test_a_policy_for_another_network_does_not_hide_the_next():
    others = (policy(name, "app", CLOSED, network_policy_for=f"{name}/{name}") for name in "amz")
    cluster = two_pods(*others, policy("own", "app", CLOSED, network_policy_for="ovn"))
    assert not passes(cluster, OUTSIDE[0], "b")


def test_a_namespaces_policy_is_in_force_before_its_first_pod():
    cluster = two_pods(named("Namespace", "new", {}), policy("np", "new", CLOSED))
    assert any(row["priority"] == 2000 for row in acl_rows(cluster))


def test_a_pod_with_only_ipv6_is_a_peer():
    lone = labelled_pod("a")
    lone["metadata"]["annotations"] = {"ovn.kubernetes.io/logical_switch": "six"}
    six = named("Subnet", "six", {"cidrBlock": "fd00:6::/112"})
    assert not passes(two_pods(six, lone, admin(ADMIN, rule("Deny"))), "a", "b")


@pytest.mark.parametrize("is_gateway", ["is_egress_pod", "is_nat_pod"])
def test_a_gateway_is_exempt_only_from_its_namespaces_default(monkeypatch, is_gateway):
    monkeypatch.setattr(sets, is_gateway, lambda _, pod: pod.metadata.name == "b")
    cluster = two_pods(policy("np", "app", {"podSelector": {}}))
    assert [name for name in HOSTS if passes(cluster, OUTSIDE[0], name)] == ["b"]
    cluster.apply(admin(ADMIN, rule("Deny"))).run()
    assert not passes(cluster, "a", "b")
    cluster.apply(policy("np", "app", only("b"))).run()
    assert not passes(cluster, OUTSIDE[0], "b")


def test_a_port_name_that_a_pod_lacks_opens_no_port_of_it():
    server = labelled_pod("b", {"containers": [{"name": "c", "ports": [{"name": "mux", "containerPort": 1}]}]})
    cluster = two_pods(server, policy("np", "app", {"podSelector": {}, "ingress": [{"ports": [{"port": "mux"}]}]}))
    assert [name for name in HOSTS if passes(cluster, OUTSIDE[0], name, 1)] == ["b"]


def test_a_finished_pod_is_no_peer_while_its_address_is_not_released():
    cluster = two_pods(policy("np", "app", {"podSelector": {}, "ingress": [{"from": [only("a")]}]}))
    assert sets.pod_sets(Reader(cluster.engine), "app/a")
    evicted = cluster.get("Pod", "app/a") | {"status": {"phase": "Failed", "reason": "Evicted"}}
    cluster.world.put("Pod", "app/a", typed("Pod", evicted))
    assert not sets.pod_sets(Reader(cluster.engine), "app/a")


def test_policies_delete_no_row_of_a_node_or_of_another_program():
    def is_owned(table, parent=None, **ids):
        return network_policy.FEATURE.owns[table](SimpleNamespace(columns={"external_ids": ids}, parent=parent))

    assert is_owned("Port_Group", vendor="kube-ovn", np="app/np")
    assert not is_owned("Port_Group", vendor="neutron", np="app/np")
    assert not is_owned("Port_Group", vendor="kube-ovn", np="node/n-1", node="n-1")
    assert is_owned("ACL", ("Port_Group", "group"), vendor="kube-ovn")
    assert not is_owned("ACL", ("Port_Group", "group"), vendor="neutron")


def test_a_deny_covers_the_pods_of_a_vpc_that_is_peered_with_the_default_one():
    peered = named("Vpc", "own", {"vpcPeerings": [{"remoteVpc": "ovn-cluster", "localConnectIP": "169.254.1.1/30"}]})
    client = labelled_pod("a")
    client["metadata"]["annotations"] = {"ovn.kubernetes.io/logical_switch": "far"}
    far = named("Subnet", "far", {"vpc": "own", "cidrBlock": "10.70.0.0/24"})
    assert not passes(two_pods(peered, far, client, admin(ADMIN, rule("Deny"))), "a", "b")


def test_a_policy_that_cannot_be_compiled_has_its_sets(monkeypatch):
    monkeypatch.setattr(network_policy, "log_rate_events", fail)
    cluster = two_pods(policy("np", "app", {**only("b"), "ingress": [{"from": [only("a")]}]}))
    assert set_sizes(cluster) == [1, 1, 1]
