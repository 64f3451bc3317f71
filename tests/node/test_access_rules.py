"""The node's rules for cluster access: what a forged annotation gains, and the packets that only a raw socket sends.

The middle namespace of `gateway_net` is the node. The namespace on its other side stands for the router of a VPC.
"""

from __future__ import annotations

from contextlib import ExitStack

import pytest
from gateway_net import V4, Net
from single_packets import Path
from written_rules import load

from ovnbridge.engine.items import Member, Row
from ovnbridge.engine.reader import Reader
from ovnbridge.node.compile import probes
from ovnbridge.node.compile.access import aliases, links
from tests.support.cluster import merged, settled
from tests.support.needs import require
from tests.support.scenarios.cluster_access import TWINS, WEB, agent, annotated, connected, endpoints, running, service

PROBE = {"readinessProbe": {"httpGet": {"port": 80}}}


def items_of(engine, kind):
    return [item for items in engine.desired.snapshot().values() for item in items if isinstance(item, kind)]


def link_of(engine, vpc):
    return Reader(engine).query(links.way_into, vpc)


def rules_into(engine, vpc):
    """Return the rules that translate a connection to an address of a VPC."""
    chains = (str(row.columns["rules"]) for row in items_of(engine, Row) if row.table == "NftChain")
    mark = f"ct mark set ct mark | {link_of(engine, vpc).mark:#x}"
    return {rule for text in chains for rule in text.splitlines() if mark in rule}


def with_annotations(obj, **annotations):
    return merged(obj, {"metadata": {"annotations": {f"ovn.kubernetes.io/{k}": v for k, v in annotations.items()}}})


def test_a_forged_vpc_on_a_service_or_a_pod_leads_nowhere():
    web = running("red/web", "n-2", WEB, ports=[{"containerPort": 22, "hostPort": 2222}])
    cluster = settled(*TWINS, web, endpoints("red", "web", ("web", "n-2", WEB), port=22))
    honest = agent(cluster, "n-2")
    assert any(f"{WEB}:22" in rule for rule in rules_into(honest, "red"))
    forged_service = with_annotations(cluster.get("Service", "red/web"), vpc="blue", vpc_derived="blue")
    forged_pod = with_annotations(cluster.get("Pod", "red/web"), logical_switch="blue-net")
    assert rules_into(agent(cluster, "n-2", forged_service, forged_pod), "blue") == rules_into(honest, "blue")


def test_an_endpoint_that_is_no_local_pod_of_the_namespace_is_not_served():
    cluster = settled(*TWINS, endpoints("red", "web", ("web", "n-2", WEB), ("web", "n-2", "10.40.0.99")))
    assert {rule.split()[-1] for rule in rules_into(agent(cluster, "n-2"), "red")} == {f"{WEB}:8080"}


def test_both_nodes_agree_on_aliases_and_no_two_endpoints_share_one():
    """Among 600 endpoints, some hashes collide."""
    many = [("web", "n-2", f"10.40.{number // 200}.{number % 200 + 2}") for number in range(600)]
    cluster = settled(*TWINS, endpoints("red", "web", *many))
    first, second = (Reader(agent(cluster, name)).query(aliases.of_service, "red/web") for name in ("n-1", "n-2"))
    assert first == second
    assert len(set(first.values())) == 600


def test_a_link_keeps_its_number_and_another_vpc_takes_none_that_exists():
    cluster = settled(*TWINS)
    engine = agent(cluster, "n-2")
    wanted_by_blue = link_of(engine, "blue")
    row = {"name": wanted_by_blue.interface, "external_ids": {"iface-id": "cluster_access.red"}, "ifindex": 7}
    engine.world.put(links.FACT.kind, *links.FACT.fact("", "", row))
    engine.settle()
    assert link_of(engine, "red") == wanted_by_blue
    assert link_of(engine, "blue") not in (None, wanted_by_blue)


def test_of_two_pods_with_one_probe_target_the_connected_one_keeps_it():
    waiting = running("blue/web", "n-2", WEB, **PROBE) | {"status": {"phase": "Pending"}}
    cluster = settled(*TWINS, waiting, running("red/web", "n-2", WEB, **PROBE))
    engine = agent(cluster, "n-2")
    assert "another VPC" in probes.start_problem(Reader(engine), "blue/web", (WEB,))
    assert probes.start_problem(Reader(engine), "red/web", (WEB,)) == ""
    (entry,) = (member for member in items_of(engine, Member) if member.key == "access-probes4")
    assert entry.entry == f"goto probe.{link_of(engine, 'red').interface}"


def test_two_connected_pods_with_one_probe_target_do_not_answer_for_each_other():
    cluster = settled(*TWINS, *(running(f"{space}/web", "n-2", WEB, **PROBE) for space in ("red", "blue")))
    elements = (member for member in items_of(agent(cluster, "n-2"), Member) if member.column == "elements")
    sets = {member.key for member in elements if "probes" in str(member.key)}
    assert sets == {"probes-closed4"}


@pytest.fixture
def net():
    require("root")
    with ExitStack() as stack:
        yield Net(stack)


@pytest.mark.oldest_ovn
def test_nft_takes_every_rule_and_lists_it_back(net):
    ports = [{"containerPort": 80, "hostPort": 80}, {"containerPort": 81, "hostPort": 81, "hostIP": "127.0.0.1"}]
    cluster = settled(
        *TWINS,
        running("red/web", "n-2", WEB, ports=ports, **PROBE),
        annotated(service("blue", externalTrafficPolicy="Local", sessionAffinity="ClientIP"), namespaces="*"),
        annotated(connected("red"), imports="blue/web"),
    )
    for name in ("n-1", "n-2"):
        assert load(net.pod, agent(cluster, name)) == []


def test_a_link_admits_only_the_sources_of_its_vpc_and_no_link_local_destination(net):
    engine = agent(settled(*TWINS), "n-2")
    name = link_of(engine, "red").interface
    metadata_service = "169.254.169.254"
    net.script(net.pod, "link set eth0 down", f"link set eth0 name {name}", f"link set {name} up")
    net.script(net.pod, f"route add default via {V4.far}", f"route add 10.40.0.0/24 via {V4.a}")
    net.script(net.vpc, f"address add {WEB} dev lo")
    net.script(net.outside, f"address add {metadata_service} dev lo")
    net.inside(net.pod, "sysctl", "-w", "net.ipv4.ip_forward=1")
    own = Path(net.vpc, WEB, net.outside, V4.remote)
    foreign = Path(net.vpc, V4.a, net.outside, V4.remote)
    link_local = Path(net.vpc, WEB, net.outside, metadata_service)
    by_main_table = Path(net.outside, V4.far, net.vpc, WEB)
    net.script(net.outside, f"route add {WEB} via {V4.own}")
    assert all(path.passes(80) for path in (own, foreign, link_local, by_main_table))
    load(net.pod, engine)
    assert own.seen_from(80) == V4.own
    assert foreign.drops(80)
    assert link_local.drops(80)
    assert by_main_table.drops(80)
