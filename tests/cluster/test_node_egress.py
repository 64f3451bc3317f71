"""Which address a pod has outside, as the host there sees it, for each setting of its subnet.

The host outside has routes to the nodes and none to pods, unless a test gives it one.
"""

from __future__ import annotations

import asyncio
import signal
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

import pytest
import pytest_asyncio
from cluster_harness import Cluster, send_signal, settle
from echo import ECHO_PORT, echoing, megabyte
from ovnbridge_lab import Network

from tests.support.labs import chart_lab
from tests.support.manifests import apply, ovn, pod
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")

V4, V6 = "http://203.0.113.10/", "http://[2001:db8:113::10]/"
PYTHON = "/usr/bin/python3"
"""The one of nodes and pods; that of the tests may be where they do not see it."""
NODES = {n: (f"172.30.0.10{n}", f"fd00:172:30::10{n}") for n in (1, 2, 3)}
FAMILIES = pytest.mark.parametrize("family", [0, 1], ids=["IPv4", "IPv6"])
"""Places in the pairs here."""
URLS, OUTSIDE = (V4, V6), ("203.0.113.10", "2001:db8:113::10")
ROUTER, GATEWAY, OWN = ((f"172.30.0.{n}", f"fd00:172:30::{n}") for n in (1, 10, 77))
CENTRAL = {"gatewayType": "centralized", "natOutgoing": True}
SUBNETS: dict[str, dict[str, Any]] = {
    "spread": {"cidrBlock": "10.61.0.0/24,fd00:10:61::/112", "natOutgoing": True},
    "central": {"cidrBlock": "10.62.0.0/24,fd00:10:62::/112", "gatewayNode": "node2,node3", **CENTRAL},
    "several": {
        "cidrBlock": "10.63.0.0/24,fd00:10:63::/112",
        "gatewayNode": "node2,node3",
        "enableEcmp": True,
        **CENTRAL,
    },
    "named": {"cidrBlock": "10.64.0.0/24", "gatewayNode": f"node3:{OWN[0]}", **CENTRAL},
    "choosy": {
        "cidrBlock": "10.65.0.0/24,fd00:10:65::/112",
        "natOutgoing": True,
        "natOutgoingPolicyRules": [
            {"match": {"srcIPs": "10.65.0.0/29", "dstIPs": "203.0.113.0/24"}, "action": "nat"},
            {"match": {"srcIPs": "fd00:10:65::/125", "dstIPs": "2001:db8:113::/64"}, "action": "nat"},
            {"match": {"dstIPs": "203.0.113.0/24"}, "action": "forward"},
            {"match": {"dstIPs": "2001:db8:113::/64"}, "action": "forward"},
        ],
    },
    "plain": {"cidrBlock": "10.66.0.0/24,fd00:10:66::/112", "natOutgoing": False},
    "handed": {
        "cidrBlock": "10.67.0.0/24,fd00:10:67::/112",
        "natOutgoing": False,
        "externalEgressGateway": ",".join(GATEWAY),
        "policyRoutingPriority": 1001,
        "policyRoutingTableID": 1001,
    },
}
PODS = (
    *(pod(name, "node1", subnet=name) for name in SUBNETS if name != "choosy"),
    pod("choosy", "node1", ovn(ip_address="10.65.0.2,fd00:10:65::2"), subnet="choosy"),
    pod("choosy-forward", "node1", ovn(ip_address="10.65.0.9,fd00:10:65::9"), subnet="choosy"),
)


def subnet(name: str, **changes: Any) -> dict[str, Any]:
    spec = {**SUBNETS[name], **changes}
    return {"apiVersion": "kubeovn.io/v1", "kind": "Subnet", "metadata": {"name": name}, "spec": spec}


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def out() -> AsyncIterator[Cluster]:
    """A dual-stack lab with a pod on node1 for each setting."""
    network = Network(
        pods="10.16.0.0/16,fd00:10:16::/112",
        join="100.64.0.0/16,fd00:100:64::/112",
        services="10.96.0.0/12,fd00:10:96::/112",
    )
    async with chart_lab(nodes=3, network=network) as lab:
        cluster = Cluster(lab, counts_requests=False)
        await lab.node_exec("node3", "ip", "address", "add", f"{OWN[0]}/24", "dev", lab.options.node_link)
        await apply(lab, *(subnet(name) for name in SUBNETS))
        await apply(lab, *PODS)
        await lab.wait_pods("default")
        yield cluster


async def seen(cluster: Cluster, name: str, url: str = V4) -> str:
    """The address that the host outside sees; empty when no answer arrives."""
    asked = await cluster.lab.exec(name, "curl", "-sgm2", url, check=False)
    return str(asked.stdout).strip()


async def all_seen(cluster: Cluster, name: str, url: str) -> set[str]:
    """The same of 24 connections; empty when one of them fails."""
    asked = await cluster.lab.exec(
        name, "curl", "-sgm2", "--fail-early", "-HConnection: close", "-w\n", *[url] * 24, check=False
    )
    return set() if asked.returncode else set(asked.stdout.split())


async def address_of(cluster: Cluster, name: str, family: int) -> str:
    return str((await cluster.get("pod", name))["status"]["podIPs"][family]["ip"])


def sees(cluster: Cluster, name: str, *addresses: str, url: str = V4) -> Callable[[], Awaitable[bool]]:
    async def found() -> bool:
        return await seen(cluster, name, url) in addresses

    return found


@pytest.mark.parametrize(
    ("name", "url", "addresses"),
    [
        ("spread", V4, [NODES[1][0]]),
        ("spread", V6, [NODES[1][1]]),
        ("central", V4, [NODES[2][0]]),
        ("central", V6, [NODES[2][1]]),
        ("named", V4, [OWN[0]]),
        ("choosy", V4, [NODES[1][0]]),
        ("choosy", V6, [NODES[1][1]]),
    ],
)
@pytest.mark.packets("nat-outgoing")
async def test_translated(out: Cluster, name: str, url: str, addresses: list[str]) -> None:
    await until(sees(out, name, *addresses, url=url), what=f"{name} seen as {addresses}")


@FAMILIES
async def test_all_connections_of_a_pod_use_one_ecmp_gateway(out: Cluster, family: int) -> None:
    async def one() -> bool:
        return await all_seen(out, "several", URLS[family]) in ({NODES[2][family]}, {NODES[3][family]})

    await until(one, what="seen as node2 alone or as node3 alone")


@FAMILIES
async def test_with_its_own_address(out: Cluster, family: int) -> None:
    """Without natOutgoing, and by a rule: the reply needs a return route that the outside lacks by default."""
    for name in ("plain", "choosy-forward"):
        address = await address_of(out, name, family)
        assert await seen(out, name, URLS[family]) == ""
        await out.lab.outside_exec("ip", "route", "add", address, "via", ("203.0.113.1", "2001:db8:113::1")[family])
        await out.lab.node_exec("fabric", "ip", "route", "add", address, "via", NODES[1][family])
        assert await seen(out, name, URLS[family]) == address


@FAMILIES
async def test_a_routed_connection_whose_replies_leave_through_another_node(out: Cluster, family: int) -> None:
    address = await address_of(out, "spread", family)
    await out.lab.outside_exec("ip", "route", "add", address, "via", ("203.0.113.1", "2001:db8:113::1")[family])
    await out.lab.node_exec("fabric", "ip", "route", "add", address, "via", NODES[2][family])
    try:
        async with echoing(out.lab, "spread"):
            assert await megabyte(out.lab, "outside", address) == OUTSIDE[family]
    finally:
        await out.lab.outside_exec("ip", "route", "del", address)
        await out.lab.node_exec("fabric", "ip", "route", "del", address)


async def test_handed_to_an_external_gateway(out: Cluster) -> None:
    """The gateway is a machine that is no node and translates by itself."""
    await out.lab.central_exec("sysctl", "-qw", "net.ipv4.ip_forward=1", "net.ipv6.conf.all.forwarding=1")
    rules = "ip saddr 10.67.0.0/24 masquerade; ip6 saddr fd00:10:67::/112 masquerade;"
    await out.lab.central_exec(
        "nft", f"table inet gateway {{ chain c {{ type nat hook postrouting priority 100; {rules} }}; }}"
    )
    for family, url in enumerate(URLS):
        await out.lab.central_exec(
            "ip", "route", "add", await address_of(out, "handed", family), "via", NODES[1][family]
        )
        await out.lab.central_exec("ip", "route", "add", "default", "via", ROUTER[family])
        await until(sees(out, "handed", GATEWAY[family], url=url), what="seen as the gateway")
    await apply(out.lab, subnet("handed", externalEgressGateway="", natOutgoing=True))
    for family, url in enumerate(URLS):
        await until(sees(out, "handed", NODES[1][family], url=url), what="seen as its node")

    async def gone() -> bool:
        left = "for f in -4 -6; do ip $f rule show table 1001; ip $f route show table 1001; done"
        return not (await out.lab.node_exec("node1", "sh", "-c", left, check=False)).stdout

    await until(gone, what="neither rule nor route is left")


SEGMENT = """
import socket
server = socket.create_server(("", 5001), family=socket.AF_INET6, dualstack_ipv6=True)
print(server.accept()[0].getsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG))
"""


@FAMILIES
async def test_an_egress_path_with_a_smaller_mtu(out: Cluster, family: int) -> None:
    """The external host learns it from the first packet, and a pod when it sends too large a packet."""
    route = ("ip", "route", "change", "default", "via", ROUTER[family])
    await out.lab.node_exec("node1", *route, "mtu", "lock", "1300")
    prefix = await out.lab.remote.in_machine("outside")
    server = await asyncio.create_subprocess_exec(*prefix, PYTHON, "-uc", SEGMENT, stdout=asyncio.subprocess.PIPE)
    connect = f"import socket; socket.create_connection(({OUTSIDE[family]!r}, 5001), timeout=2)"

    async def connected() -> bool:
        return (await out.lab.exec("choosy", PYTHON, "-c", connect, check=False)).returncode == 0

    await until(connected, what="a connection")
    options = 12  # the time stamps of each segment
    assert int((await server.communicate())[0]) == 1300 - (40, 60)[family] - options
    large = await out.lab.exec("choosy", "ping", "-c1", "-W2", "-Mdo", "-s1320", OUTSIDE[family], check=False)
    await out.lab.node_exec("node1", *route)
    assert "mtu=1300" in large.stdout.replace(" ", "")


@FAMILIES
async def test_traffic_is_counted_by_subnet(out: Cluster, family: int) -> None:
    labels = f'cidr="{SUBNETS["spread"]["cidrBlock"].split(",")[family]}",direction="egress"'

    async def packets() -> int:
        page = (await out.lab.node_exec("node1", "curl", "-s", "127.0.0.1:10665/metrics")).stdout
        lines = [line for line in page.splitlines() if "gateway_packets{" in line and labels in line]
        return int(lines[0].split()[-1])

    before = await packets()
    await out.lab.exec("spread", "ping", "-c3", "-i0.1", OUTSIDE[family])
    assert await packets() == before + 3


@FAMILIES
async def test_a_megabyte_passes_and_only_the_outside_sees_another_address(out: Cluster, family: int) -> None:
    """Between pods of two subnets, nodes and an external host."""
    at = {name: await address_of(out, name, family) for name in ("spread", "central")}
    at |= {"node1": NODES[1][family], "node3": NODES[3][family], "outside": OUTSIDE[family]}
    translated = {("spread", "outside"): NODES[1][family], ("central", "outside"): NODES[2][family]}
    for server in at:
        async with echoing(out.lab, server):
            for client in at.keys() - {server, "outside"}:
                expected = translated.get((client, server), at[client])
                assert await megabyte(out.lab, client, at[server]) == expected, f"{client} to {server}"


@FAMILIES
async def test_a_redirected_connection_is_answered_the_way_it_came(out: Cluster, family: int) -> None:
    """A NodePort that keeps the client's address, asked by another node and from outside.

    OVN sends what pods answer to a node's address straight to that node, past the one that translated; so only there
    the client's address is not kept. No tunnel ends at the nodes' IPv6 addresses.
    """
    chain = f"type nat hook prerouting priority -100; fib daddr type local tcp dport {ECHO_PORT}"
    table, address = f"table {('ip', 'ip6')[family]} proxy", await address_of(out, "spread", family)
    await out.lab.node_exec("node1", "nft", f"{table} {{ chain c {{ {chain} dnat to {address}; }}; }}")
    join = (await out.get("node", "node1"))["metadata"]["annotations"]["ovn.kubernetes.io/ip_address"].split(",")
    async with echoing(out.lab, "spread"):
        assert await megabyte(out.lab, "outside", NODES[1][family]) == OUTSIDE[family]
        assert await megabyte(out.lab, "node2", NODES[1][family]) == join[family]
    await out.lab.node_exec("node1", "nft", f"delete {table}")


@FAMILIES
async def test_a_local_node_port_keeps_the_address_of_another_node(out: Cluster, family: int) -> None:
    """The same with a Service, which OVN translates. The client's node has the rule that portmap adds for hostPorts."""
    portmap = "type nat hook postrouting priority 100; meta mark & 0x2000 != 0 masquerade;"
    await out.lab.node_exec("node2", "nft", f"table inet portmap {{ chain c {{ {portmap} }}; }}")
    ports = [{"port": ECHO_PORT, "nodePort": 30080}]
    spec = {"type": "NodePort", "externalTrafficPolicy": "Local", "ipFamilyPolicy": "RequireDualStack"}
    service = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "echo"}}
    await out.lab.kubectl("label", "--overwrite", "pod", "spread", "app=echo")
    await apply(out.lab, {**service, "spec": {**spec, "ports": ports, "selector": {"app": "echo"}}})
    await out.quiet()
    async with echoing(out.lab, "spread"):
        assert await megabyte(out.lab, "node2", NODES[1][family], 30080) == NODES[2][family]
    await out.lab.node_exec("node2", "nft", "delete table inet portmap")


REJECT = "policy accept; ct state established,related accept; reject with icmpx admin-prohibited;"
POLICY = "iptables{0} --wait -P FORWARD {1} && ip6tables{0} --wait -P FORWARD {1}"
FIREWALLS = {
    "docker": (POLICY.format("", "DROP"), POLICY.format("", "ACCEPT")),
    "docker with the old back end": (POLICY.format("-legacy", "DROP"), POLICY.format("-legacy", "ACCEPT")),
    "firewalld": (
        "nft 'table inet firewalld { chain filter_FORWARD { type filter hook forward priority filter + 10; "
        + REJECT
        + " }; chain filter_INPUT { type filter hook input priority filter + 10; iifname lo accept; "
        + f"meta l4proto ipv6-icmp accept; {REJECT} }}; }}'",
        "nft delete table inet firewalld",
    ),
}
"""Commands that set the rules that these programs set, and that remove them."""


@pytest.mark.parametrize("firewall", FIREWALLS)
async def test_a_firewall_that_drops_by_default(out: Cluster, firewall: str) -> None:
    """An accept rule in ovnbridge's table does not help there: it must be in the firewall's table."""
    begin, end = FIREWALLS[firewall]
    await out.lab.node_exec("node1", "sh", "-c", begin)
    for family, url in enumerate(URLS):
        await until(sees(out, "spread", NODES[1][family], url=url), what="the way out")
    await out.lab.node_exec("node1", "sh", "-c", end)


async def test_the_join_subnet_answers_after_tailscale_has_put_its_rule_first(out: Cluster) -> None:
    async def gateway_answers():
        return (await out.lab.node_exec("node1", "ping", "-nc1", "-W1", "100.64.0.1", check=False)).returncode == 0

    rules = ("-N ts-input", "-A ts-input -s 100.64.0.0/10 ! -i tailscale0 -j DROP", "-I INPUT 1 -j ts-input")
    await out.lab.node_exec("node1", "iptables", "-A", "INPUT", "-i", "lo", "-j", "ACCEPT")
    await out.quiet()
    for rule in rules:
        await out.lab.node_exec("node1", "iptables", *rule.split())
    await until(gateway_answers, what="the router's reply arrives")
    await out.lab.node_exec("node1", "iptables", "-D", "INPUT", "-j", "ts-input")


async def test_fail_over(out: Cluster) -> None:
    """The data path of the gateway node dies: the next one takes over, and its address is seen."""
    component = out.lab.component("ovn-controller-node2")
    await component.kill(signal.SIGKILL)

    async def ended() -> bool:
        return out.lab.component("ovn-controller-node2").pid is None

    async def only_node3() -> bool:
        return [await all_seen(out, "several", url) for url in URLS] == [{address} for address in NODES[3]]

    await until(ended, what="ovn-controller ended")
    bridge = f"unix:{out.lab.remote.paths.node('node2')}/run/br-int.mgmt"
    await out.lab.node_exec("node2", "ovs-ofctl", "-OOpenFlow15", "del-flows", bridge)
    try:
        await until(sees(out, "central", NODES[3][0]), timeout=40, what="seen as node3")
        await until(sees(out, "central", NODES[3][1], url=V6), what="seen as node3")
        await until(only_node3, what="all connections of the subnet with ECMP through node3")
    finally:
        await component.start()
    # A gateway does not move back by itself.
    await out.lab.kubectl("wait", "--for=condition=NetworkUnavailable=False", "--timeout=60s", "node/node2")
    await apply(out.lab, subnet("central", gatewayNode="node2"))
    await until(sees(out, "central", NODES[2][0]), timeout=40, what="seen as node2 again")
    await apply(out.lab, subnet("central"))
    await settle(out.lab)


TALK = """
import socket, sys
if sys.argv[1] == "listen":
    server = socket.create_server(("", 5000))
    peer = server.accept()[0]
else:
    peer = socket.create_connection((sys.argv[1], 5000), timeout=2)
print(flush=True)
for line in sys.stdin:
    peer.sendall(line.encode())
    print(peer.recv(100).decode().strip(), flush=True)
"""


async def test_connections_survive_the_agent(out: Cluster) -> None:
    """A connection that began before a restart of the agent continues, and no rule is rewritten."""

    async def talker(prefix: tuple[str, ...], role: str) -> asyncio.subprocess.Process:
        pipe = asyncio.subprocess.PIPE
        return await asyncio.create_subprocess_exec(
            *prefix, PYTHON, "-uc", TALK, role, stdin=pipe, stdout=pipe, limit=1 << 16
        )

    async def exchange(word: bytes) -> None:
        """Each side sends a word and receives the other's."""
        for process in ends:
            assert process.stdin is not None
            process.stdin.write(word + b"\n")
        for process in ends:
            assert process.stdout is not None
            assert await asyncio.wait_for(process.stdout.readline(), 10) == word + b"\n"

    async def rules() -> str:
        listed = await out.lab.node_exec("node1", "nft", "-a", "list", "chain", "inet", "ovnbridge", "outgoing")
        return str(listed.stdout)

    server = await talker(await out.lab.remote.in_machine("outside"), "listen")

    async def listening() -> bool:
        return ":5000" in (await out.lab.outside_exec("ss", "-ltn")).stdout

    await until(listening, what="a listener outside")
    ends = (server, await talker(await out.lab.pod_prefix("spread"), "203.0.113.10"))
    for process in ends:
        assert process.stdout is not None
        assert await asyncio.wait_for(process.stdout.readline(), 10) == b"\n"
    await exchange(b"before")
    before = await rules()
    await out.lab.component("cni-node1").restart()

    async def ready() -> bool:
        return (await out.lab.node_exec("node1", "curl", "-sf", "127.0.0.1:10665/readyz", check=False)).returncode == 0

    await until(ready, what="the agent ready again")
    await exchange(b"after")
    assert await rules() == before, "the same rules, with the same handles"
    for process in ends:
        send_signal(process, signal.SIGKILL)
        await process.wait()
