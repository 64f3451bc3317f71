"""`policy check` evaluates the agent's own rules, and the NAT of routers."""

from __future__ import annotations

import pytest

from ovnbridge.node.dataplane.tables import wanted_rows
from ovnbridge.operations.paths.evaluate import Unreadable
from ovnbridge.operations.paths.nft_rules import steps_of
from ovnbridge.operations.policy.check import check
from tests.support.cluster import namespace, settled, vpc
from tests.support.paths import checker_of, paths
from tests.support.scenarios import nat
from tests.support.scenarios.cluster_access import TWINS, agent, annotated, endpoints, running
from tests.support.scenarios.every_kind import every_kind


def is_allowed(cluster, *question):
    return check(checker_of(cluster), *question).value.allowed


def test_every_rule_of_the_agent_can_be_read_and_no_other():
    chains = wanted_rows(agent(every_kind(), "n-1").desired, "NftChain").values()
    rules = [rule for chain in chains for rule in chain["rules"].splitlines()]
    assert len(rules) > 100
    assert all(map(steps_of, rules))
    with pytest.raises(Unreadable):
        steps_of("meta skuid 0 drop")


def test_an_api_server_that_is_no_node_is_closed_to_a_vpc():
    cluster = settled(*TWINS, namespace("default"), endpoints("default", "kubernetes", ("", "", "198.51.100.7")))
    assert not is_allowed(cluster, "red/client", "198.51.100.7", "6443")
    assert is_allowed(cluster, "red/client", "198.51.100.8", "6443")


@pytest.mark.parametrize("granted", ["plain", "kube-system"])
def test_only_a_granted_namespace_reaches_the_databases(granted):
    cluster = settled(*TWINS, annotated(namespace(granted), allow_databases="true"))
    assert is_allowed(cluster, "plain/web", "192.168.0.12", "6641") == (granted == "plain")


def test_an_isolated_vpc_leaves_only_through_nat():
    isolated = annotated(vpc("blue", enableExternal=True), isolation="true")
    cluster = nat.tenant(
        isolated, nat.eip("one", 21), nat.fip("web", "one"), nat.eip("two", 22), nat.dnat("db", "two", 80)
    )
    assert is_allowed(cluster, "app/web", "203.0.113.10", "80")
    assert not is_allowed(cluster, "app/db", "203.0.113.10", "80")
    assert "SNAT by OvnFip web" in str(paths(cluster, "app/web", "203.0.113.10"))
    assert [path.receiver for path in paths(cluster, "203.0.113.10", "172.16.0.21")] == ["pod app/web"]
    assert [path.receiver for path in paths(cluster, "203.0.113.10", "172.16.0.22")] == ["pod app/db"]


def test_a_node_reaches_a_probed_port_and_a_host_port_in_a_vpc_and_no_other():
    container = {"readinessProbe": {"tcpSocket": {"port": 80}}, "ports": [{"containerPort": 81, "hostPort": 80}]}
    cluster = settled(*TWINS, running("red/probed", "n-1", "10.40.0.12", **container))
    assert [path.receiver for path in paths(cluster, "node//n-1", "10.40.0.12")] == ["pod red/probed"]
    assert [path.receiver for path in paths(cluster, "node//n-2", "10.40.0.12")] == [""]
    assert [(path.receiver, path.flow.port) for path in paths(cluster, "node//n-2", "192.168.0.11")] == [
        ("pod red/probed", 81)
    ]
