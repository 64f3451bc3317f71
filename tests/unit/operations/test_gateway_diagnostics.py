"""`trace` on a real ovn-northd, `policy check`, `doctor` and `status`, with both kinds of gateway.

The packets of `tests/node/test_nat_gateway_pod.py` and `tests/gateways` show the same translations.
"""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterator

import pytest

from ovnbridge.compile.options import Options
from ovnbridge.engine.feature import Kind
from ovnbridge.engine.reader import Reader
from ovnbridge.model.crd.nat_gateway import VpcNatGateway
from ovnbridge.model.resource import VPC_NAT_GATEWAY
from ovnbridge.operations import status
from ovnbridge.operations.checks.cluster import examine_objects
from ovnbridge.operations.findings import Facts
from ovnbridge.operations.gateways import gateways
from ovnbridge.operations.paths.path import path_lines
from ovnbridge.operations.policy.check import Checker
from ovnbridge.operations.sources.archive import scrubbed
from ovnbridge.operations.tracing import command, ovn_trace
from ovnbridge.ovsdb.transport import TlsFiles
from tests.support import egress
from tests.support.cluster import Cluster, node, subnet, vpc
from tests.support.scenarios import nat_gateways as nat
from tests.support.trace import at, cluster_of, needs_ovn, northd

World = tuple[Cluster, Callable[[ovn_trace.Packet], str]]
FAR = "203.0.113.9"


@pytest.fixture(scope="module")
def world() -> Iterator[World]:
    with northd() as ovn:
        cluster = cluster_of(
            ovn,
            *nat.NETWORKS,
            vpc("v", staticRoutes=[{"cidr": "0.0.0.0/0", "nextHopIP": "10.0.1.254"}]),
            subnet("back", vpc="v", cidrBlock="10.0.2.0/24"),
            nat.gateway(),
            *(nat.eip(name, v4ip=f"198.51.100.{number}") for name, number in (("e", 7), ("floating", 8))),
            *(nat.snat(), nat.dnat(), nat.fip(eip="floating", internalIp="10.0.1.6")),
            *(at("web", "lan", "10.0.1.5"), at("db", "lan", "10.0.1.6"), at("other", "back", "10.0.2.5")),
            at("client", "ovn-default", "10.16.0.6"),
            *(node(f"n{number}", f"192.168.1.{number + 1}") for number in range(2)),
            *(vpc("v1"), subnet("inner", vpc="v1", cidrBlock="10.70.0.0/24"), *egress.NETWORKS),
            *(egress.gateway(replicas=2), at("leaver", "inner", "10.70.0.50")),
            options=Options(image="ovnbridge:1", vpc_source_routes=False),
        )
        nat.applied(nat.start_pod(cluster))
        egress.run_pods(cluster, 2)
        ovn.sync()
        yield cluster, functools.partial(ovn_trace.run, [ovn.southbound_remote], TlsFiles("", "", ""))


@needs_ovn
@pytest.mark.parametrize(
    ("question", "verdict", "step"),
    [
        (f"app/web {FAR} 80", "DELIVERED to the physical", "by IptablesSnatRule s: the source becomes 198.51.100.7"),
        (f"app/db {FAR} 80", "DELIVERED to the physical", "by IptablesFIPRule f: the source becomes 198.51.100.8"),
        (f"app/other {FAR} 80", "DROPPED in VpcNatGateway g: no IptablesSnatRule", "vpc-nat-gw-g-0 on node n-1"),
        ("node//n-2 198.51.100.7 80", "DELIVERED to pod app/web", "IptablesDnatRule d: the destination becomes"),
        ("node//n-2 198.51.100.8 22", "DELIVERED to pod app/db", "IptablesFIPRule f: the destination becomes"),
        ("node//n-2 198.51.100.7 81", "UNANSWERED: no rule of IptablesEIP e has tcp port 81", "VpcNatGateway g"),
        ("app/other 198.51.100.7 80", "DELIVERED to pod app/web", "the source becomes 198.51.100.7"),
        ("app/web 10.0.1.254 80", "DELIVERED to pod kube-system/vpc-nat-gw-g-0", "subnet lan"),
        (f"app/leaver {FAR} 80", "DELIVERED to the physical", "SNAT: the source becomes 172.31.0."),
    ],
)
def test_trace_and_policy_check_follow_the_gateways(world: World, question: str, verdict: str, step: str) -> None:
    source, target, port = question.split()
    traced = command.trace(world[0].state, command.parse(source, target, ["tcp", port]), world[1]).value.paths
    checker = Checker(world[0].state)
    start = checker.ends.end(source)
    checked = checker.paths(start, *checker.ends.targets(target, port, start))
    for (path,) in (traced, checked):
        text = "\n".join(path_lines(source, path))
        assert (text.startswith(verdict), step in text) == (True, True), text
    assert traced[0].flow == checked[0].flow


def screen(cluster: Cluster) -> str:
    facts = Facts(gateways=tuple(gateways(Reader(cluster.state.engine))))
    return "\n".join(status.screen(facts, (), (), examine_objects(facts))[0])


def test_status_and_doctor_name_a_missing_replica() -> None:
    assert "VpcNatGateway g: ready, active on n-1\n" in screen(nat.running())
    text = screen(nat.start_pod(nat.created(nat.gateway(replicas=2))))
    assert "VpcNatGateway g: not ready" in text
    assert "gateway-not-ready: VpcNatGateway g: pod kube-system/vpc-nat-gw-g-1 is not running" in text


@needs_ovn
def test_status_lists_the_nodes_of_an_egress_gateway(world: World) -> None:
    assert "VpcEgressGateway app/out: ready, active on n0 and n1" in screen(world[0])


def test_a_sysdump_has_no_bgp_password() -> None:
    speaker = {"enabled": True, "asn": 1, "remoteAsn": 2, "neighbors": ["198.51.100.1"], "password": 'open"sesame'}
    stored = nat.created(nat.gateway(bgpSpeaker=speaker)).get("VpcNatGateway", "g")
    assert str(stored).count("sesame") == 2
    assert "sesame" not in str(scrubbed(Kind(VPC_NAT_GATEWAY, VpcNatGateway), stored))
