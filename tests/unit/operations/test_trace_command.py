"""`trace` on a real ovn-northd and ovn-trace, and `policy check` on the same objects.

The forms are those of Kube-OVN's `kubectl ko trace`. `tests/cluster/test_diagnostics_agree.py` has real packets.
"""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterator

import pytest

from ovnbridge.controller import ControllerState
from ovnbridge.operations.policy.check import Checker, check
from ovnbridge.operations.sources.files import InputError
from ovnbridge.operations.tracing import command, ovn_trace
from ovnbridge.ovsdb.transport import TlsFiles
from tests.support.cluster import Json, mac_of, merged, namespace, pod, subnet, underlay, vpc
from tests.support.trace import at, cluster_of, needs_ovn, northd

pytestmark = needs_ovn
Run = Callable[[ovn_trace.Packet], str]
WEB_MAC, NOBODY = mac_of("ovn-default/web"), "02:11:22:33:44:55"


def service(name: str, address: str, *backends: tuple[str, str], **spec: object) -> Iterator[Json]:
    meta = {"name": name, "namespace": "app"}
    yield {"kind": "Service", "metadata": meta, "spec": {"clusterIP": address, "ports": [{"port": 80}], **spec}}
    yield {
        "kind": "EndpointSlice",
        "metadata": {**meta, "labels": {"kubernetes.io/service-name": name}},
        "addressType": "IPv4",
        "endpoints": [{"addresses": [host], "nodeName": node} for host, node in backends],
        "ports": [{"port": 8080}],
    }


def tenant(name: str) -> Iterator[Json]:
    """A VPC whose router drops what its first subnet sends."""
    yield namespace(name)
    yield vpc(
        name,
        namespaces=[name],
        policyRoutes=[{"priority": 32000, "action": "drop", "match": "ip4.src == 192.0.2.0/26"}],
    )
    for place, cidr in (("near", "192.0.2.0/26"), ("far", "192.0.2.64/26")):
        yield subnet(f"{name}-{place}", vpc=name, cidrBlock=cidr, namespaces=[name])
    for own, place, host in (("one", "near", "192.0.2.2"), ("two", "near", "192.0.2.3"), ("far", "far", "192.0.2.66")):
        yield pod(f"{name}/{own}", "n-1", logical_switch=f"{name}-{place}", ip_address=host)


@pytest.fixture(scope="module")
def world() -> Iterator[tuple[ControllerState, Run]]:
    nodes = {
        "podSelector": {"matchLabels": {"app": "web"}},
        "ingress": [{"from": [{"ipBlock": {"cidr": "192.168.0.12/32"}}]}],
    }
    no_answers = {"direction": "from-lport", "priority": 1500, "action": "drop", "match": "ip4.dst == 10.70.0.5"}
    with northd() as ovn:
        cluster = cluster_of(
            ovn,
            merged(at("web", "ovn-default", "10.16.0.5"), {"metadata": {"labels": {"app": "web"}}}),
            at("client", "ovn-default", "10.16.0.6", on="n-2"),
            at("open", "ovn-default", "10.16.0.7", on="n-2"),
            pod("app/host", "n-2", spec={"hostNetwork": True}),
            {"kind": "NetworkPolicy", "metadata": {"name": "nodes", "namespace": "app"}, "spec": nodes},
            *service("site", "10.96.0.79", ("10.16.0.5", "n-1"), ports=[{"port": 80, "nodePort": 30079}]),
            *service("both", "10.96.0.80", ("10.16.0.5", "n-1"), ("10.16.0.7", "n-2")),
            *service("none", "10.96.0.81", externalIPs=["198.18.0.81"]),
            *tenant("blue"),
            *tenant("green"),
            *underlay(),
            subnet("flat", cidrBlock="172.31.0.0/24", gateway="172.31.0.1", vlan="v"),
            subnet("strict", cidrBlock="10.70.0.0/24", acls=[no_answers]),
            at("deaf", "strict", "10.70.0.5"),
            at("wired", "flat", "172.31.0.5"),
        )
        ovn.sync()
        yield cluster.state, functools.partial(ovn_trace.run, [ovn.southbound_remote], TlsFiles("", "", ""))


def traced(world: tuple[ControllerState, Run], line: str) -> tuple[int, str]:
    source, target, *words = line.split()
    result = command.trace(world[0], command.parse(source, target, words), world[1])
    return result.status, "\n".join(result.lines(result.value))


@pytest.mark.parametrize(
    ("ends", "port", "traces", "checks"),
    [
        ("node//n-2 app/web", 8080, "DELIVERED to pod app/web", "NetworkPolicy app/nodes, ingress[0]"),
        ("app/host app/web", 8080, "DELIVERED to pod app/web", "NetworkPolicy app/nodes, ingress[0]"),
        ("app/client app/web", 8080, "stopped by network-policy app/nodes", "no ingress rule allows it"),
        ("node//n-1 10.96.0.79", 80, "DELIVERED to pod app/web", "a pod and its own node"),
        ("node//n-2 app/site", 80, "the source becomes 100.64.0.3", "denied: n-2 → Service app/site → app/web"),
        ("app/client 192.168.0.11", 30079, "DROPPED", "cannot identify the client"),
        ("app/client 192.168.0.12", 30079, "DROPPED", "cannot distinguish a node port of the pod's own node"),
        ("app/client 10.96.0.80", 80, "1 of 2 backends", "1 of 2 pods behind the Service"),
        ("app/web 10.96.0.79", 80, "DELIVERED to pod app/web", "a pod reaches itself"),
        ("app/client 10.96.0.81", 80, "UNANSWERED", "no ready endpoint"),
        ("blue/one 192.0.2.3", 80, "DELIVERED to pod blue/two", "allowed: blue/one → blue/two"),
        ("green/one 192.0.2.3", 80, "DELIVERED to pod green/two", "allowed: green/one → green/two"),
        ("blue/one green/two", 80, "go to pod blue/two", "denied"),
        ("green/one green/far", 80, "stopped by vpc green", "Vpc green, policy route 32000"),
        ("blue/far blue/one", 80, "its reply is dropped in blue", "the reply is dropped: Vpc blue"),
        ("app/deaf app/open", 80, "its reply is dropped in strict", "the reply is dropped: entering subnet strict"),
        ("app/wired 198.18.0.81", 80, "UNANSWERED", "Service app/none has no ready endpoint"),
        ("app/wired 172.31.0.1", 80, "DELIVERED to the physical network", "allowed"),
        ("app/wired 198.51.100.1", 80, "DELIVERED to the physical network", "allowed"),
        ("app/client 10.16.0.99", 80, "no port has the address 10.16.0.99", "no port has the address 10.16.0.99"),
    ],
)
def test_both_commands(world: tuple[ControllerState, Run], ends: str, port: int, traces: str, checks: str) -> None:
    expected = 0 if traces.startswith("DELIVERED") else 2
    status, text = traced(world, f"{ends} tcp {port}")
    assert (status, traces in text) == (expected, True), text
    result = check(Checker(world[0]), *ends.split(), str(port))
    text = "\n".join(result.lines(result.value))
    assert (result.status, checks in text) == (expected, True), text


@pytest.mark.parametrize(
    ("line", "begins"),
    [
        (f"app/open 10.16.0.6 {mac_of('ovn-default/client')} udp 53", "DELIVERED to pod app/client"),
        (f"app/open 10.16.0.6 {NOBODY} icmp", "DROPPED in ovn-default: no port has the destination MAC"),
        ("green/far 198.51.100.1", "UNANSWERED: vpc green has no route to 198.51.100.1"),
        ("app/client 10.16.0.1", "DELIVERED to the router of vpc ovn-cluster"),
        ("app/client 10.16.0.1 arp", "DELIVERED to OVN, which answers for the router"),
        ("app/client 10.16.0.99 arp request", "UNANSWERED: no port has the address 10.16.0.99"),
        (f"app/client 10.16.0.5 {WEB_MAC} arp reply", "DELIVERED to pod app/web"),
        ("node//n-1 100.64.0.1 arp request", "DELIVERED to OVN, which answers for the router"),
        ("app/wired 172.31.0.1 arp request", "DELIVERED to the physical network"),
        ("app/host 198.51.100.1 icmp", "DELIVERED to the physical network"),
        (f"node//n-1 198.51.100.1 {NOBODY} tcp 80", "DROPPED in join"),
    ],
)
def test_forms(world: tuple[ControllerState, Run], line: str, begins: str) -> None:
    status, text = traced(world, line)
    assert (status, text[: len(begins)]) == (0 if begins.startswith("DELIVERED") else 2, begins), text


@pytest.mark.parametrize(
    ("line", "text"),
    [
        ("app/client 10.16.0.5 tcp", "tcp needs a port"),
        ("app/client 10.16.0.5 udp 65536", "1 to 65535"),
        ("app/client 10.16.0.5 icmp 80", "after FROM and TO"),
        ("app/client 10.16.0.5 arp reply", "needs the MAC address"),
        ("app/client 10.16.0.5 02:11:22:33:44:55&&1 icmp", "after FROM and TO"),
        ("app/client fd00::1 arp", "arp is for IPv4"),
        ("app/client fd00::1", "app/client has no IPv6 address"),
        ("app/nobody 10.16.0.5", "there is no pod app/nobody"),
        ("node//nobody 10.16.0.5", "there is no such node"),
    ],
)
def test_bad_input(world: tuple[ControllerState, Run], line: str, text: str) -> None:
    with pytest.raises(InputError, match=text):
        traced(world, line)


def test_the_text_of_ovn_trace_ends_with_the_delivery_of_the_request(world):
    request = command.parse("app/client", "10.16.0.7", ["tcp", "80"])
    result = command.trace(world[0], request, world[1], texts=True)
    lines = list(result.lines(result.value))
    assert sum(line.startswith("# tcp,") for line in lines) == 1
    assert 'output to "open.app"' in lines[-1]
