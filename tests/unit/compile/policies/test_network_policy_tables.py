"""What policies make of settings, several networks and VPCs: who is in which set, and which ACLs there are."""

from __future__ import annotations

from typing import Any

import pytest

from ovnbridge.compile.options import Options
from ovnbridge.operations.paths.reachability import Reach
from tests.support.cluster import Cluster, Json, namespace, node, pod, subnet, vpc
from tests.support.scenarios.policies import policy

INWARD = {"podSelector": {}, "ingress": [{"from": [{"podSelector": {"matchLabels": {"app": "a"}}}]}]}


def cluster(*objects: Json, options: Options | None = None) -> Cluster:
    made = Cluster(options=options or Options())
    return made.apply(node("n-1", "192.168.0.1"), namespace("app"), *objects)


def labelled(made: Json, **labels: str) -> Json:
    made["metadata"]["labels"] = labels
    return made


def acls(made: Cluster) -> set[tuple[Any, ...]]:
    """Direction, priority and the part of a match beyond its group, of all but the nodes'."""
    keys = [key for table, key in made.memory.row_keys() if table == "ACL" and not str(key[0]).startswith("node")]
    return {(key[1], key[2], str(key[3]).partition(" && ")[2]) for key in keys}


def test_equal_rules_are_one_row_and_again_nothing() -> None:
    peers = [{"ipBlock": {"cidr": "192.0.2.0/24"}}]
    spec = {"podSelector": {}, "ingress": [{"from": peers, "ports": [{"port": n}]} for n in (80, 80, 443)]}
    made = cluster(pod("app/p", "n-1"), policy("one", "app", spec), policy("two", "app", spec))
    made.run()
    assert acls(made) == {
        ("to-lport", 2000, "ip"),
        ("to-lport", 2002, "ip4.src == 192.0.2.0/24 && tcp.dst == 80"),
        ("to-lport", 2002, "ip4.src == 192.0.2.0/24 && tcp.dst == 443"),
        ("to-lport", 32765, "ip.ttl == {253, 254} && (ct.new || ct.est) && !ct.rpl"),
    }
    assert made.apply(policy("one", "app", spec)).run() == []


@pytest.mark.parametrize("by", ["flag", "annotation"])
def test_lax_policies_deny_transports_only(by: str) -> None:
    notes = {"network_policy_enforcement": "lax"} if by == "annotation" else {}
    options = Options(np_enforcement="lax") if by == "flag" else Options()
    made = cluster(pod("app/p", "n-1"), policy("q", "app", {"podSelector": {}}, **notes), options=options)
    made.run()
    assert ("to-lport", 2000, "(tcp || udp || sctp)") in acls(made)
    assert ("to-lport", 2002, "ip4 && udp.src == 67 && udp.dst == 68") in acls(made)
    assert ("to-lport", 2000, "ip") not in acls(made)


def test_the_flag_switches_policies_off() -> None:
    made = cluster(pod("app/p", "n-1"), policy("q", "app", {"podSelector": {}}), options=Options(enable_np=False))
    made.run()
    assert acls(made) == set()


@pytest.mark.parametrize(
    ("narrowed", "ports"),
    [
        (None, {"p.app", "p.app.net.app.ovn"}),
        ("ovn", {"p.app"}),
        ("app/net", {"p.app.net.app.ovn"}),
        ("ovn, app/net", {"p.app", "p.app.net.app.ovn"}),
        ("nonsense", set()),
    ],
)
def test_a_policy_is_for_the_networks_that_it_names(narrowed: str | None, ports: set[str]) -> None:
    net = {"kind": "NetworkAttachmentDefinition", "metadata": {"name": "net", "namespace": "app"}}
    config = '{"type": "kube-ovn", "provider": "net.app.ovn"}'
    second = pod("app/p", "n-1")
    second["metadata"]["annotations"]["k8s.v1.cni.cncf.io/networks"] = "app/net"
    place = subnet("s2", cidrBlock="10.60.0.0/24", provider="net.app.ovn")
    notes = {} if narrowed is None else {"network_policy_for": narrowed}
    made = cluster({**net, "spec": {"config": config}}, place, second)
    made.apply(policy("q", "app", {"podSelector": {}}, **notes)).run()
    groups = {key[0] for table, key in made.memory.row_keys() if table == "ACL" and not str(key[0]).startswith("node")}
    found = {str(port[1]) for group in groups for port in made.row("Port_Group", str(group))["ports"]}
    assert found == ports


@pytest.mark.parametrize("peered", [False, True])
def test_the_address_of_another_vpcs_pod_is_no_peer_unless_they_are_peered(peered: bool) -> None:
    """In a VPC that is not connected, the same address may belong to any pod."""
    ends = [{"remoteVpc": name, "localConnectIP": f"169.254.0.{n}/30"} for name, n in (("v2", 1), ("v1", 2))]
    vpcs = [vpc(name, **({"vpcPeerings": [end]} if peered else {})) for name, end in zip(("v1", "v2"), ends)]
    places = [subnet(f"s{n}", vpc=f"v{n}", cidrBlock=f"10.6{n}.0.0/24") for n in (1, 2)]
    pods = [labelled(pod(f"app/{name}", "n-1", logical_switch=f"s{n}"), app=name) for name, n in (("a", 1), ("b", 2))]
    made = cluster(*vpcs, *places, *pods, policy("q", "app", INWARD))
    made.run()
    reach = Reach(made.engine)
    source, target = reach.pod("app/a"), reach.pod("app/b")
    assert source is not None
    assert target is not None
    assert reach.verdict(source, target, "tcp", 80).allowed is peered
