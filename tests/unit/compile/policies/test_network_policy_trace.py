"""What OVN does with packets under policies: `ovn-trace` on a real database, against Kubernetes' definition.

One table for each family of cases. With another OVN first in PATH and its schemas in OVN_SCHEMAS the same tests show
whether the order of `docs/reference/policies.md` holds there too.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import msgspec
import pytest

from tests.support.cluster import Cluster, Json, namespace, subnet
from tests.support.policy_oracle import PolicyOracle
from tests.support.scenarios.dhcp import discover, solicit
from tests.support.scenarios.policies import admin, cluster_policy, group, network_policy, policy
from tests.support.trace import UNPATCHED, Ovn, at, cluster_of, needs_ovn, northd

pytestmark = needs_ovn
OPTIONS = msgspec.structs.replace(UNPATCHED, enable_anp=True)
WEB, CLIENT = {"matchLabels": {"app": "web"}}, {"matchLabels": {"app": "client"}}
SEVENTIES = {"port": 70, "endPort": 90}
TEAM = {"matchLabels": {"team": "b"}}


@pytest.fixture(scope="module")
def ovn() -> Iterator[Ovn]:
    with northd() as running:
        yield running


@pytest.fixture(scope="module")
def cluster(ovn: Ovn) -> Cluster:
    """Pods web, client and other in `app`, far in `there`."""
    return cluster_of(ovn, *PODS, namespace("app", team="a"), namespace("there", team="b"), PLACE, options=OPTIONS)


@pytest.fixture
def clean(cluster: Cluster) -> Iterator[Cluster]:
    """What a test has applied goes afterwards."""
    yield cluster
    for kind, key in list(cluster.api.objects):
        if kind.endswith("Policy") or kind == "SecurityGroup":
            cluster.delete(kind, key)
    cluster.run()


PLACE = subnet("s1", cidrBlock="10.30.0.0/24,fd30::/64")


def _pod(name: str, number: int, space: str = "app", **notes: str) -> Json:
    made = at(name, "s1", f"10.30.0.{number},fd30::{number}", **notes)
    made["metadata"] |= {"labels": {"app": name}, "namespace": space}
    made["spec"]["containers"] = [{"name": "c", "ports": [{"name": "http", "containerPort": 8080}]}]
    made["status"] = {"phase": "Running", "podIPs": [{"ip": f"10.30.0.{number}"}, {"ip": f"fd30::{number}"}]}
    return made


PODS = [_pod("web", 11), _pod("client", 12), _pod("other", 13), _pod("far", 14, "there")]
ADDRESS = {"web": 11, "client": 12, "other": 13, "far": 14}

CASES: dict[str, list[Json]] = {
    "default deny": [{"podSelector": WEB}],
    "allow all beside a default deny": [{"podSelector": {}}, {"podSelector": WEB, "ingress": [{}]}],
    "selectors in one peer are both asked": [
        {"podSelector": WEB, "ingress": [{"from": [{"namespaceSelector": TEAM, "podSelector": CLIENT}]}]}
    ],
    "of two peers one is enough": [
        {"podSelector": WEB, "ingress": [{"from": [{"namespaceSelector": TEAM}, {"podSelector": CLIENT}]}]}
    ],
    "named port and range": [
        {"podSelector": WEB, "ingress": [{"from": [{"podSelector": CLIENT}], "ports": [{"port": "http"}]}]},
        {
            "podSelector": WEB,
            "ingress": [{"from": [{"namespaceSelector": TEAM}], "ports": [{"port": 70, "endPort": 90}]}],
        },
    ],
    "blocks with exceptions that overlap": [
        {
            "podSelector": WEB,
            "ingress": [
                {
                    "from": [
                        {"ipBlock": {"cidr": "10.30.0.0/24", "except": ["10.30.0.12/31"]}},
                        {"ipBlock": {"cidr": "10.30.0.12/32"}},
                        {"ipBlock": {"cidr": "fd30::/64", "except": ["fd30::13/128"]}},
                    ]
                }
            ],
        }
    ],
    "egress and ingress": [
        {"podSelector": CLIENT, "policyTypes": ["Egress"], "egress": [{"to": [{"podSelector": WEB}]}]},
        {"podSelector": WEB, "ingress": [{"from": [{"podSelector": CLIENT}], "ports": [{"port": 80}]}]},
    ],
    "egress to a named port": [
        {"podSelector": CLIENT, "policyTypes": ["Egress"], "egress": [{"ports": [{"port": "http"}]}]}
    ],
}


@pytest.mark.parametrize("case", CASES)
def test_packets_go_where_kubernetes_lets_them(ovn: Ovn, clean: Cluster, case: str) -> None:
    made = [policy(f"q{number}", "app", spec) for number, spec in enumerate(CASES[case])]
    clean.apply(*made).run()
    oracle = PolicyOracle(made, [namespace("app", team="a"), namespace("there", team="b")])
    pods = {pod["metadata"]["name"]: pod for pod in PODS}
    seen = set()
    for source, target in (("client", "web"), ("other", "web"), ("far", "web"), ("client", "other"), ("web", "client")):
        for port, form in ((80, "10.30.0.{}"), (8080, "10.30.0.{}"), (80, "fd30::{}")):
            own = {**pods[source], "status": {"podIPs": [{"ip": form.format(ADDRESS[source])}]}}
            other = {**pods[target], "status": {"podIPs": [{"ip": form.format(ADDRESS[target])}]}}
            right = oracle.allows(own, other, "TCP", port)
            spaces = {name: pods[name]["metadata"]["namespace"] for name in (source, target)}
            verdict = ovn.trace(f"{source}.{spaces[source]}", form.format(ADDRESS[target]), match=f"tcp.dst == {port}")
            assert verdict.reaches(f"{target}.{spaces[target]}") is right, (source, target, port, form, verdict.text)
            seen.add(right)
    assert seen == {True, False}, "the case decides nothing"


def test_nothing_is_tracked_without_policies(ovn: Ovn, clean: Cluster) -> None:
    """`ct_next` sends a packet to connection tracking."""
    assert "ct_next" not in ovn.trace("client.app", "10.30.0.11").text
    clean.apply(policy("q", "app", {"podSelector": {}})).run()
    assert "ct_next" in ovn.trace("client.app", "10.30.0.11").text


def test_a_dry_run_logs_and_drops_nothing(ovn: Ovn, clean: Cluster) -> None:
    """Unless another policy decides; a real policy's log names it as well."""
    trial = policy("q", "app", {"podSelector": WEB, "ingress": [{"from": [{"podSelector": CLIENT}]}]}, dry_run="true")
    clean.apply(trial).run()
    for source, logged in (("client", False), ("other", True)):
        verdict = ovn.trace(f"{source}.app", "10.30.0.11")
        assert verdict.reaches("web.app")
        assert ('log(name="dry-run app/q"' in verdict.text) is logged
    clean.apply(policy("real", "app", {"podSelector": WEB}, enable_log="true")).run()
    verdict = ovn.trace("other.app", "10.30.0.11")
    assert verdict.dropped
    assert 'log(name="app/real"' in verdict.text
    assert "meter=" in verdict.text


def test_no_other_traffic_has_a_services_address_as_its_source(ovn: Ovn, clean: Cluster) -> None:
    """Packets that load balancing turns back have it; `tests/cluster/test_policies.py` sends one."""
    clean.apply(policy("q", "app", {"podSelector": WEB})).run()
    macs = f"eth.src == {ovn.mac('other.app')} && eth.dst == {ovn.mac('web.app')}"
    assert ovn.inject(
        "other.app", f"{macs} && ip4.src == 10.96.0.9 && ip4.dst == 10.30.0.11 && udp && ip.ttl == 9"
    ).dropped


LEVELS: list[tuple[str, Any]] = [
    ("cluster policy", lambda allow: cluster_policy("Admin", allow)),
    ("security group", lambda allow: _from_here(group(0, allow))),
    ("NetworkPolicy", network_policy),
    ("baseline", lambda allow: admin("BaselineAdminNetworkPolicy", allow)),
]


def _from_here(made: Json) -> Json:
    made["spec"]["ingressRules"][0]["remoteAddress"] = "10.30.0.0/24"
    return made


@pytest.mark.parametrize("first", range(len(LEVELS) - 1), ids=lambda number: LEVELS[number][0])
def test_the_order_holds_in_ovn(ovn: Ovn, clean: Cluster, first: int) -> None:
    """Each level against all that come behind it."""
    if first <= 1:
        clean.apply(_pod("web", 11, security_groups="sg"))
    for allow in (True, False):
        clean.apply(LEVELS[first][1](allow), *(made(not allow) for _, made in LEVELS[first + 1 :])).run()
        assert ovn.trace("client.app", "10.30.0.11").reaches("web.app") is allow
    clean.apply(_pod("web", 11)).run()


def _security_group(**spec: Any) -> Json:
    return {"kind": "SecurityGroup", "metadata": {"name": "sg"}, "spec": spec}


def test_a_pod_with_an_empty_security_group_gets_its_addresses_and_nothing_else(ovn: Ovn, clean: Cluster) -> None:
    place = subnet("s1", cidrBlock="10.30.0.0/24,fd30::/64", enableDHCP=True)
    clean.apply(place, _security_group(), _pod("web", 11, security_groups="sg")).run()
    assert discover(ovn, "web.app").reaches("web.app")
    assert solicit(ovn, "web.app").reaches("web.app")
    neighbour = "eth.dst == 33:33:ff:00:00:12 && ip6.src == fd30::11 && ip6.dst == ff02::1:ff00:12 && ip.ttl == 255"
    asks = f"{neighbour} && icmp6.type == 135 && icmp6.code == 0 && nd.target == fd30::12"
    answer = ovn.inject("web.app", f"eth.src == {ovn.mac('web.app')} && {asks} && nd.sll == {ovn.mac('web.app')}")
    assert answer.reaches("client.app") or answer.reaches("web.app"), answer.text  # OVN may answer for it
    assert ovn.trace("web.app", "10.30.0.12").dropped
    assert ovn.trace("client.app", "10.30.0.11").dropped
    clean.apply(PLACE, _pod("web", 11)).run()


@pytest.mark.parametrize("match", ["tcp.dst == 53", "udp.dst == 53", "icmp4"])
def test_a_rule_for_all_protocols_gives_them_one_verdict(ovn: Ovn, clean: Cluster, match: str) -> None:
    rule = {"ipVersion": "ipv4", "priority": 1, "remoteType": "address", "protocol": "all", "policy": "allow"}
    clean.apply(_security_group(egressRules=[{**rule, "remoteAddress": "10.30.0.12"}])).run()
    clean.apply(_pod("web", 11, security_groups="sg")).run()
    assert ovn.trace("web.app", "10.30.0.12", match=match).reaches("client.app")
    assert ovn.trace("web.app", "10.30.0.13", match=match).dropped
    clean.apply(_pod("web", 11)).run()


@pytest.mark.parametrize("kind", ["AdminNetworkPolicy", "BaselineAdminNetworkPolicy", "ClusterNetworkPolicy"])
def test_an_admin_policy_logs_the_listed_actions(ovn: Ovn, clean: Cluster, kind: str) -> None:
    for allow, actions, verdict in ((False, "drop", "drop"), (True, "drop", ""), (True, "Drop, allow", "allow")):
        made = cluster_policy("Admin", allow) if kind == "ClusterNetworkPolicy" else admin(kind, allow)
        made["metadata"]["annotations"] = {"ovn.kubernetes.io/log_acl_actions": actions}
        clean.apply(made).run()
        traced = ovn.trace("client.app", "10.30.0.11")
        assert traced.reaches("web.app") is allow
        line = f'log(name="{made["metadata"]["name"]}/ingress/0", verdict={verdict}, severity=warning, meter='
        assert (line in traced.text) if verdict else ("LOG: " not in traced.text), traced.text
