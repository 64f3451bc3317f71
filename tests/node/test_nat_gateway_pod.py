"""What the node agent makes of a NAT gateway's network namespace, with real packets."""

from __future__ import annotations

import socket
import time
from collections.abc import Iterator
from contextlib import ExitStack

import gateway_net
import pytest
from gateway_net import LOST, PORT, V4, V6, Family, both, echoes
from msgspec.structs import replace
from rig import inside

from ovnbridge.gateway.nat.failover import floating_addresses
from ovnbridge.gateway.nat.sandbox import NotRunning, Sandbox
from ovnbridge.gateway.nat.wanted import Wanted
from ovnbridge.model import address
from ovnbridge.model.nat_gateway import (
    DNAT,
    FIP,
    SNAT,
    Binding,
    Failover,
    Limit,
    Plan,
    Replica,
    ReplicaConfig,
    Route,
    Translation,
)
from ovnbridge.programs import ToolError

pytestmark = pytest.mark.root

PLAN = Plan(
    workload="kube-system/vpc-nat-gw-g",
    lan=("10.0.1.254", "fd01::254"),
    connected=("10.0.1.0/24", "fd01::/64"),
    routers=("10.0.1.5", "fd01::5"),
    routes=(
        Route(cidr="0.0.0.0/0", via="198.51.100.1", inner=False),
        Route(cidr="::/0", via="2001:db8::1", inner=False),
    ),
)
EIPS = tuple(Binding(subnet="e", addresses=(f"198.51.100.{n}/24", f"2001:db8::{n}/64")) for n in (10, 11, 12))


class Net(gateway_net.Net):
    """The network, with the node agent's part for the pod."""

    def __init__(self, stack: ExitStack) -> None:
        super().__init__(stack)
        self.sandbox = Sandbox(self.pod.path)

    def apply(self, *translations: Translation, plan: Plan = PLAN, eips: tuple[Binding, ...] = EIPS) -> None:
        self.sandbox.apply(Wanted(plan, eips, translations), "net1")


@pytest.fixture
def net() -> Iterator[Net]:
    with ExitStack() as stack:
        yield Net(stack)


def snat(f: Family, eip: str = "") -> Translation:
    return Translation(SNAT, eip or f.eip, f.cidr)


def dnat(f: Family, host: str, port: int = 80, protocol: str = "tcp") -> Translation:
    return Translation(DNAT, f.eip, host, protocol, port, PORT)


@both
def test_each_kind_of_rule_translates(net: Net, f: Family) -> None:
    net.apply(snat(f), Translation(FIP, f.eip2, f.b), dnat(f, f.a))
    assert net.ask(f.a, f.far) == (f.eip, f.far)
    assert net.ask(f.b, f.far) == (f.eip2, f.far)
    assert net.ask(f.far, f.eip2) == (f.far, f.b)
    assert net.ask(f.far, f.eip, 80) == (f.far, f.a)
    # A backend that calls its own EIP gets an answer.
    assert net.ask(f.a, f.eip, 80) == (f.eip, f.a)
    assert net.ask(f.b, f.eip2) == (f.eip2, f.b)
    assert net.fails(f.far, f.eip, 81)


@both
def test_untranslated_traffic_passes_in_neither_direction(net: Net, f: Family) -> None:
    net.inside(net.pod, "sysctl", "-w", "net.ipv4.ip_forward=1", "net.ipv6.conf.all.forwarding=1")
    assert net.ask(f.far, f.a) == (f.far, f.a)
    net.sandbox.close()
    assert net.fails(f.far, f.a)
    net.apply(dnat(f, f.a))
    net.sandbox.close()
    assert net.ask(f.far, f.eip, 80) == (f.far, f.a)
    assert net.fails(f.far, f.a)
    assert net.fails(f.a, f.far)


@both
def test_a_removed_rule_ends_its_connections_and_no_others(net: Net, f: Family) -> None:
    rules = [snat(f), dnat(f, f.a), Translation(FIP, f.eip2, f.b)]
    net.apply(*rules)
    with ExitStack() as stack:
        ends = ((f.a, f.far, PORT), (f.far, f.eip, 80), (f.far, f.eip2, PORT))
        clients = [stack.enter_context(net.connection(*one)) for one in ends]
        assert all(client.recv(200) for client in clients)
        while rules:
            rules.pop(0)
            net.apply(*rules)
            assert not echoes(clients.pop(0), LOST)
            assert all(map(echoes, clients))


def test_tcp_and_udp_use_one_port(net: Net) -> None:
    net.apply(dnat(V4, V4.a), dnat(V4, V4.b, protocol="udp"))
    with inside(net.vpc.name):
        server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    with inside(net.outside.name):
        client = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    with server, client:
        server.bind((V4.b, PORT))
        server.settimeout(5)
        client.sendto(b"datagram", (V4.eip, 80))
        assert server.recv(100) == b"datagram"
    assert net.ask(V4.far, V4.eip, 80) == (V4.far, V4.a)


@both
def test_rules_share_a_port_and_a_range(net: Net, f: Family) -> None:
    hosts = [f"{f.a}{n}" for n in range(10)]
    net.script(net.vpc, *(f"address add {host} dev eth0{' nodad' * (f is V6)}" for host in hosts))
    narrow = Translation(SNAT, f.eip3, f"{f.b}/{128 if f is V6 else 32}")
    net.apply(dnat(f, f.a), dnat(f, f.b), snat(f), snat(f, f.eip2), narrow)
    assert {net.ask(f.far, f.eip, 80)[1] for _ in range(4)} == {f.a, f.b}
    seen = [net.ask(host, f.far)[0] for host in hosts]
    assert set(seen) == {f.eip, f.eip2}
    assert [net.ask(host, f.far)[0] for host in hosts] == seen
    assert net.ask(f.b, f.far)[0] == f.eip3


def test_a_target_outside_the_subnets_is_routed_into_the_vpc(net: Net) -> None:
    """The address of a SwitchLBRule is such a target."""
    net.script(net.vpc, "address add 192.0.2.9/32 dev lo")
    net.apply(dnat(V4, "192.0.2.9"))
    assert net.ask(V4.far, V4.eip, 80) == (V4.far, "192.0.2.9")
    net.apply()
    assert "192.0.2.9" not in net.pod.ip("route")


def test_a_pod_without_an_own_address_uses_its_eips(net: Net) -> None:
    net.script(net.pod, "address delete 198.51.100.2/24 dev net1")
    net.script(net.outside, "address add 203.0.113.9/32 dev lo")
    net.apply(snat(V4, V4.eip2))
    net.apply(snat(V4, V4.eip2), eips=EIPS[1:])  # removes the primary address
    assert net.ask(V4.a, "203.0.113.9")[0] == V4.eip2
    assert f"{V4.eip}/" not in net.pod.ip("address")


@both
@pytest.mark.parametrize("kind", [SNAT, FIP])
@pytest.mark.parametrize("side", ["inner", "outer"])
def test_a_sender_learns_a_smaller_mtu_behind_the_gateway(net: Net, f: Family, kind: str, side: str) -> None:
    net.set_mtu(side, 1400)
    net.apply(Translation(kind, f.eip, f.cidr if kind == SNAT else f.a))
    assert net.full_size_datagram(f, inbound=side == "inner") == 1450


@both
def test_a_node_gets_the_eip_as_its_source_so_that_the_reply_returns_through_the_gateway(net: Net, f: Family) -> None:
    for nodes, seen_as in ((f.remote, f.eip), (f.eip3, f.remote)):
        net.apply(dnat(f, f.a), plan=replace(PLAN, direct=(str(address.network(nodes)),)))
        assert net.ask(f.remote, f.eip, 80) == (seen_as, f.a)
        assert net.ask(f.far, f.eip, 80) == (f.far, f.a)
        assert net.fails(f.remote, f.a)


def test_drift_is_repaired_and_a_restart_keeps_connections_and_counters(net: Net) -> None:
    net.apply(snat(V4), snat(V6))
    with net.connection(V4.a, V4.far) as client:
        client.recv(200)
        net.inside(net.pod, "ping", "-c1", "-s1000", "-I", V6.eip3, V6.far)
        assert net.sandbox.counters()["egress", V6.eip3] == net.sandbox.counters()["ingress", V6.eip3] == (1, 1048)
        net.sandbox = Sandbox(net.pod.path)
        net.apply(snat(V4), snat(V6))
        assert net.sandbox.counters()["egress", V6.eip3] == (1, 1048)
        assert echoes(client)
    net.inside(net.pod, "sh", "-c", "nft flush ruleset; sysctl -w net.ipv4.ip_forward=0")
    net.script(net.pod, f"address delete {V4.eip}/24 dev net1", "route delete default")
    net.apply(snat(V4), snat(V6))
    assert net.ask(V4.a, V4.far)[0] == V4.eip
    assert "default via 198.51.100.1 dev net1" in net.pod.ip("route")


def test_a_missing_external_interface_is_named(net: Net) -> None:
    with pytest.raises(ToolError, match="check that Multus is installed"):
        net.sandbox.apply(Wanted(PLAN), "net2")


@pytest.mark.parametrize("iptables", ["iptables-legacy", "iptables-nft"])
def test_a_pod_of_kube_ovn_is_adopted_with_its_connections(net: Net, iptables: str) -> None:
    """The pod has Kube-OVN's chains and qdiscs for SNAT and for a limit in each direction."""
    script = f"""
        sysctl -w net.ipv4.ip_forward=1
        ip address add {V4.eip}/24 dev net1
        {iptables} -t nat -N DNAT_FILTER; {iptables} -t nat -N SHARED_SNAT
        {iptables} -t nat -A PREROUTING -j DNAT_FILTER; {iptables} -t nat -A POSTROUTING -j SHARED_SNAT
        {iptables} -t nat -A SHARED_SNAT -o net1 -s {V4.cidr} -j SNAT --to-source {V4.eip} --random-fully
        tc qdisc add dev net1 root handle 1: htb default 9999
        ip link add ifb-net1 up type ifb
        tc qdisc add dev net1 ingress
        tc filter add dev net1 ingress protocol all u32 match u32 0 0 action mirred egress redirect dev ifb-net1
    """
    net.inside(net.pod, "sh", "-ec", script)
    with net.connection(V4.a, V4.far) as client:
        assert client.recv(200).decode().startswith(V4.eip)
        net.apply(snat(V4))
        assert echoes(client)
    assert "SHARED_SNAT" not in net.inside(net.pod, iptables, "-t", "nat", "-S")
    assert [word for word in ("htb", "ingress", "ifb") if word in net.inside(net.pod, "tc", "qdisc")] == []
    assert net.ask(V4.a, V4.far)[0] == V4.eip
    net.apply(eips=EIPS[1:])
    assert f"{V4.eip}/" not in net.pod.ip("address")


def limited(*limits: Limit) -> tuple[Binding, ...]:
    return (replace(EIPS[0], limits=limits), *EIPS[1:])


def classes_with_traffic(net: Net) -> set[tuple[str, str]]:
    """Return the interface and rate of each class that has sent packets."""
    texts = {name: net.inside(net.pod, "tc", "-s", "class", "show", "dev", name) for name in ("eth0", "net1")}
    parts = ((name, part) for name, text in texts.items() for part in text.split("class htb")[1:])
    return {(name, part.partition(" rate ")[2].split()[0]) for name, part in parts if "Sent 0 bytes" not in part}


@both
def test_the_limit_with_the_lowest_priority_number_gets_the_packet(net: Net, f: Family) -> None:
    eips = limited(Limit(rate=10**7, priority=2), Limit(rate=2 * 10**7, priority=2, received=True))
    own = (
        Limit(rate=3 * 10**7, priority=1, received=True, inner=True, cidr=f"{f.a}/{128 if f is V6 else 32}"),
        Limit(rate=4 * 10**7, priority=3, received=True),
        Limit(rate=5 * 10**7, priority=1, side="daddr", cidr="192.0.2.0/24"),
    )
    net.apply(snat(f), plan=replace(PLAN, limits=own), eips=eips)
    net.ask(f.a, f.far)
    assert classes_with_traffic(net) == {("net1", "30Mbit"), ("eth0", "20Mbit")}
    net.ask(f.b, f.far)
    assert ("net1", "10Mbit") in classes_with_traffic(net)
    net.apply(snat(f))
    assert "htb" not in net.inside(net.pod, "tc", "qdisc")


def megabits(client: socket.socket, seconds: float) -> float:
    start, size = time.monotonic(), 0
    while (passed := time.monotonic() - start) < seconds:
        size += len(client.recv(1 << 16))
    return size * 8 / passed / 10**6


@pytest.mark.slow
@pytest.mark.parametrize("received", [True, False], ids=["ingress", "egress"])
def test_a_limit_changes_while_traffic_runs(net: Net, received: bool) -> None:
    rules = (snat(V4), dnat(V4, V4.a))
    net.apply(*rules, eips=limited(Limit(rate=10**7, received=received)))
    with net.connection(*((V4.a, V4.far) if received else (V4.far, V4.eip, 80))) as client:
        client.recv(200)
        client.sendall(b"bulk")
        for rate in (10, 30):
            net.apply(*rules, eips=limited(Limit(rate=rate * 10**6, received=received)))
            megabits(client, 1.5)
            assert megabits(client, 4) == pytest.approx(rate, rel=0.1)


def with_peer(mac: str) -> Plan:
    """Return the plan of a replica whose peer is the host a."""
    replicas = (Replica(pod="own", lan=PLAN.lan), Replica(pod="peer", lan=(V4.a, V6.a), mac=mac))
    failover = Failover(key="key", interval=100, multiplier=3, replicas=replicas)
    return replace(PLAN, pod="own", lan=("10.0.1.250",), failover=failover)


@both
def test_only_the_other_replica_reaches_conntrackd(net: Net, f: Family) -> None:
    mac = net.inside(net.vpc, "cat", "/sys/class/net/eth0/address").strip()
    with pytest.raises(NotRunning):
        net.apply(plan=with_peer(mac))
    inner, outer = ("10.0.1.254", "198.51.100.2") if f is V4 else ("fd01::254", "2001:db8::2")
    family = socket.AF_INET if f is V4 else socket.AF_INET6
    with inside(net.pod.name):
        conntrackd = socket.socket(family, socket.SOCK_DGRAM)
    with conntrackd:
        conntrackd.bind(("", 3780))
        for place, source, target in ((net.outside, f.far, outer), (net.vpc, f.b, inner), (net.vpc, f.a, inner)):
            net.inside(place, "ping", "-c1", "-I", source, target)  # resolves the neighbour
            with inside(place.name), socket.socket(family, socket.SOCK_DGRAM) as sender:
                sender.bind((source, 0))
                sender.sendto(b"state", (target, 3780))
        conntrackd.settimeout(5)
        assert conntrackd.recvfrom(10)[1][0] == f.a


@pytest.mark.parametrize(
    ("active", "held"),
    [(True, {"eth0": {"10.0.1.250/32"}, "net1": {f"{V4.eip}/24"}}), (False, {"eth0": set(), "net1": set()})],
)
def test_only_the_active_replica_holds_the_lan_address_and_the_eips(active: bool, held: dict) -> None:
    config = ReplicaConfig(plan=with_peer(""), inner="eth0", outer="net1", addresses=(f"{V4.eip}/24",))
    assert floating_addresses(config, active=active) == held
