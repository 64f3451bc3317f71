"""Cluster-wide policies: peers, ports, actions and conditions as the network-policy-api defines them."""

from __future__ import annotations

from typing import Any

import pytest

from ovnbridge.compile.options import Options
from tests.support.cluster import Cluster, Json, namespace, node, pod
from tests.support.memory import MemoryDatabase, schema
from tests.support.scenarios.two_pods import passes

A = {"pods": {"namespaceSelector": {}, "podSelector": {"matchLabels": {"app": "a"}}}}
B = {"pods": {"namespaceSelector": {}, "podSelector": {"matchLabels": {"app": "b"}}}}
ALL_NAMESPACES: Json = {"namespaces": {}}


def policy(kind: str, name: str, **spec: Any) -> Json:
    return {"kind": kind, "metadata": {"name": name, "generation": 4}, "spec": {"subject": B, **spec}}


def cluster(*, tiers: bool = True) -> Cluster:
    """Pods a and b; b serves http on 8080."""
    options = Options(enable_anp=True, enable_dns_name_resolver=True)
    made = Cluster(database=MemoryDatabase(schema([] if tiers else ["ACL.tier"])), options=options)
    container = {"name": "c", "ports": [{"name": "http", "containerPort": 8080}]}
    for name in "ab":
        one = pod(f"app/{name}", "n-1", spec={"containers": [container]})
        one["metadata"]["labels"] = {"app": name}
        made.apply(one)
    made.apply(node("n-1", "192.168.0.1", labels={"role": "db"}), node("n-2", "192.168.0.2"), namespace("app")).run()
    return made


def condition(made: Cluster, kind: str, name: str) -> tuple[str, str, int]:
    (found,) = made.get(kind, name)["status"]["conditions"]
    return found["status"], found["message"], found["observedGeneration"]


@pytest.mark.parametrize(
    ("ports", "denied"),
    [
        ({}, {("tcp", 80), ("tcp", 8080), ("udp", 53)}),
        ({"ports": [{"portNumber": {"protocol": "UDP", "port": 53}}]}, {("udp", 53)}),
        ({"ports": [{"portRange": {"start": 8000, "end": 8080}}]}, {("tcp", 8080)}),
        ({"ports": [{"namedPort": "http"}]}, {("tcp", 8080)}),
        ({"protocols": [{"tcp": {"destinationPort": {"number": 80}}}, {"udp": {}}]}, {("tcp", 80), ("udp", 53)}),
        ({"protocols": [{"tcp": {"destinationPort": {"range": {"start": 1, "end": 99}}}}]}, {("tcp", 80)}),
        ({"protocols": [{"destinationNamedPort": "http"}]}, {("tcp", 8080)}),
    ],
)
@pytest.mark.parametrize("way", ["ingress", "egress"])
def test_ports(way: str, ports: Json, denied: set[tuple[str, int]]) -> None:
    made, kind = cluster(), "ClusterNetworkPolicy" if "protocols" in ports else "AdminNetworkPolicy"
    rule = {"action": "Deny", **ports, **({"from": [A]} if way == "ingress" else {"to": [B]})}
    subject = B if way == "ingress" else A
    made.apply(policy(kind, "q", tier="Admin", priority=1, subject=subject, **{way: [rule]})).run()
    tried = (("tcp", 80), ("tcp", 8080), ("udp", 53))
    assert {(p, n) for p, n in tried if not passes(made, "a", "b", n, p)} == denied


def test_peers_outside_of_pods() -> None:
    made = cluster()
    to = [
        {"nodes": {"matchLabels": {"role": "db"}}},
        {"networks": ["203.0.113.0/24"]},
        {"domainNames": ["*.Example.org"]},
    ]
    rules = [{"action": "Accept", "to": to}, {"action": "Deny", "to": [{"networks": ["0.0.0.0/0"]}]}]
    made.apply(policy("ClusterNetworkPolicy", "q", tier="Admin", priority=1, egress=rules)).run()
    assert passes(made, "b", "192.168.0.1")
    assert not passes(made, "b", "192.168.0.2")
    assert passes(made, "b", "203.0.113.7")
    assert not passes(made, "b", "198.51.100.1")
    ((_, name),) = [key for key in made.api.objects if key[0] == "DNSNameResolver"]
    wanted = made.get("DNSNameResolver", name)
    assert wanted["spec"]["name"] == "*.example.org."
    assert wanted["metadata"]["ownerReferences"][0]["uid"] == made.get("ClusterNetworkPolicy", "q")["metadata"]["uid"]
    address = {"ip": "198.51.100.1", "ttlSeconds": 30, "lastLookupTime": "2026-01-01T00:00:00Z"}
    resolved = {"dnsName": "www.example.org.", "resolvedAddresses": [address]}
    made.api.patch("DNSNameResolver", name, {"status": {"resolvedNames": [resolved]}})
    made.run()
    assert passes(made, "b", "198.51.100.1"), "as soon as the name is known"


@pytest.mark.parametrize("group", ["", "first", "last"])
def test_the_baseline_keeps_pods_from_their_own_node_too(group: str) -> None:
    """Nothing else does, and the node always reaches its pods: probes."""
    made = cluster()
    closed = {"podSelector": {}, "policyTypes": ["Ingress", "Egress"]}
    if group:
        tier = int(group == "last")
        made.apply({"kind": "SecurityGroup", "metadata": {"name": group}, "spec": {"tier": tier}})
        made.apply(pod("app/c", "n-1", security_groups=group))
    else:
        made.apply({"kind": "NetworkPolicy", "metadata": {"name": "n", "namespace": "app"}, "spec": closed})
    made.run()
    who = "c" if group else "b"
    assert passes(made, who, "192.168.0.1")
    assert not passes(made, who, "192.168.0.2")
    assert passes(made, "192.168.0.1", who)
    made.delete("NetworkPolicy", "app/n")
    nodes: Json = {"action": "Deny", "to": [{"nodes": {}}]}
    made.apply(policy("ClusterNetworkPolicy", "q", tier="Baseline", priority=1, egress=[nodes])).run()
    assert not passes(made, "b", "192.168.0.1")
    assert not passes(made, "b", "192.168.0.2")
    assert passes(made, "192.168.0.1", "b")


def test_pass_goes_on_to_network_policies() -> None:
    made = cluster()
    rules = [{"action": "Pass", "from": [A]}, {"action": "Deny", "from": [ALL_NAMESPACES]}]
    made.apply(policy("AdminNetworkPolicy", "q", priority=1, ingress=rules)).run()
    assert passes(made, "a", "b")
    closed = {"kind": "NetworkPolicy", "metadata": {"name": "n", "namespace": "app"}, "spec": {"podSelector": {}}}
    made.apply(closed).run()
    assert not passes(made, "a", "b")


def test_policies_of_one_priority_are_both_enforced_and_report_it() -> None:
    made = cluster()
    for name, peer, port in (("one", A, 80), ("two", A, 81)):
        ports = [{"portNumber": {"port": port}}]
        made.apply(
            policy("AdminNetworkPolicy", name, priority=5, ingress=[{"action": "Deny", "from": [peer], "ports": ports}])
        )
    made.run()
    assert [passes(made, "a", "b", port) for port in (80, 81, 82)] == [False, False, True]
    text = [item.message for item in made.state.reactor.items("AdminNetworkPolicy", "one") if hasattr(item, "message")]
    assert text == ["two has the same priority 5: their order is undefined"]


@pytest.mark.parametrize(
    ("tiers", "spec", "text"),
    [
        (True, {"priority": 1, "ingress": [{"action": "Deny", "from": [A]}]}, "all its rules are in OVN"),
        (True, {"priority": 100}, "priority 100 must be 0 to 99"),
        (True, {"priority": 1, "ingress": [{"action": "Deny"}]}, "peers are missing"),
        (
            True,
            {"priority": 1, "egress": [{"action": "Deny", "to": [{"domainNames": ["a.b"]}]}]},
            "can only be allowed",
        ),
        (False, {"priority": 1, "ingress": [{"action": "Pass", "from": [A]}]}, "needs an OVN with ACL tiers"),
    ],
)
def test_conditions_are_true(tiers: bool, spec: Json, text: str) -> None:
    made = cluster(tiers=tiers)
    made.apply(policy("AdminNetworkPolicy", "q", **spec)).run()
    status, message, generation = condition(made, "AdminNetworkPolicy", "q")
    assert text in message
    assert (status, generation) == ("True" if "all its" in text else "False", 4)
    assert passes(made, "a", "b") is (status == "False")


@pytest.mark.parametrize("action", ["Deny", "Pass", "Allow"])
def test_a_peer_of_a_newer_definition_fails_closed(action: str) -> None:
    """Deny and Pass rules then deny all traffic, as the API specifies, and Allow rules match nothing."""
    made = cluster()
    made.apply(policy("AdminNetworkPolicy", "q", priority=1, ingress=[{"action": action, "from": [{"new": 1}]}])).run()
    assert passes(made, "a", "b") is (action == "Allow")
    assert condition(made, "AdminNetworkPolicy", "q")[0] == "False"


def test_logging_of_pass_its_rate_and_an_unknown_action() -> None:
    made, rules = cluster(), [{"action": "Pass", "from": [A]}, {"action": "Deny", "from": [ALL_NAMESPACES]}]

    def logged(**notes: str) -> set[tuple[str, int]]:
        one = policy("AdminNetworkPolicy", "q", priority=1, ingress=rules)
        one["metadata"]["annotations"] = {f"ovn.kubernetes.io/{name}": text for name, text in notes.items()}
        made.apply(one).run()
        content = made.database.content
        rates = {row["name"]: content["Meter_Band"][min(row["bands"])]["rate"] for row in content["Meter"].values()}
        return {(row["action"], rates[row["meter"]]) for row in content["ACL"].values() if row["log"]}

    assert logged(log_acl_actions="pass,drop", acl_log_meter_rate="7") == {("pass", 7), ("drop", 7)}
    assert logged(log_acl_actions="drop,reject") == {("drop", 100)}
    events = [getattr(item, "message", "") for item in made.state.reactor.items("AdminNetworkPolicy", "q")]
    assert any("unknown action 'reject'" in message for message in events)
    assert logged(log_acl_actions="") == set()
    assert not made.database.content["Meter"]
