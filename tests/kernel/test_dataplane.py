"""What a packet costs on the kernel datapath, in counts, and the hosts on which the tunnel must stay slow."""

from __future__ import annotations

import contextlib
import json
import os
import signal
import socket

import pytest
import pytest_asyncio
from ovnbridge_lab.dataplane import counts, loads
from ovnbridge_lab.dataplane.paths import Path
from ovnbridge_lab.dataplane.places import bare_geneve
from ovnbridge_lab.dataplane.ring import Ring, send
from ovnbridge_lab.dataplane.site import DUAL_STACK, NODE1, OUTSIDE, Site
from ovnbridge_lab.processes import SLOWDOWN

from ovnbridge.model.tenant_objects import vpc_name
from tests.support.labs import chart_lab
from tests.support.network_metrics import limit_events
from tests.support.waiting import until

pytestmark = [
    pytest.mark.kernel,
    pytest.mark.features,
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.timeout(900),
]
NODE2 = "172.30.0.102"
BOTH = ["notrack", "offload"]
PATIENCE = 60 * SLOWDOWN
BETWEEN_NODES = (
    *("pods_two_nodes", "pods_two_nodes_ipv6", "cluster_ip", "network_policy", "node_port_remote"),
    *("tenant_pods", "tenant_shared_service", "tenant_egress_dedicated", "platform_to_tenant"),
)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def site():
    async with chart_lab(nodes=2, datapath="kernel", network=DUAL_STACK) as lab:
        site = Site(lab)
        await site.fill()
        for node in lab.node_names:
            await settings_become(site, node, BOTH)
        yield site


@pytest.fixture
def ring():
    with contextlib.closing(Ring()) as ring:
        yield ring


async def settings_become(site, node, on, off=()):
    async def are_recorded():
        record = await site.tunnel_settings(node)
        return record.get("on", []) == on and sorted(record.get("off", ())) == list(off)

    await until(are_recorded, f"{node} has {on} on, and keeps {off} off", PATIENCE)
    assert ("tx-checksumming: on" in site[node].shell("ethtool -k genev_sys_6081")) == ("offload" in on)


async def ask_for_a_test(site, *nodes):
    await site.lab.kubectl("annotate", "node", *nodes, "ovnbridge.io/tunnel-settings-")


def stream_arrives(site):
    with site.paths()["pods_two_nodes"].opened() as opened:
        for sender, receiver in ((opened.client, opened.server), (opened.server, opened.client)):
            receiver.settimeout(PATIENCE)
            sender.sendall(bytes(1 << 20))
            with receiver.makefile("rb") as stream:
                assert len(stream.read(1 << 20)) == 1 << 20


async def test_a_stream_reaches_the_underlay_in_as_few_packets_as_on_a_bare_link(site, ring):
    with bare_geneve() as bare, Path("", bare.first, bare.second, bare.address, 7000).opened() as opened:
        floor = counts.packets_for_a_gib(ring, opened, bare.first)
    for name in BETWEEN_NODES:
        with site.paths()[name].opened() as opened:
            # A node port's node also sends the acknowledgements on to the client.
            most = 3 if name == "node_port_remote" else 2
            assert counts.packets_for_a_gib(ring, opened, site["node1"]) <= most * floor, name


async def test_a_connection_has_no_entry_for_its_tunnel_and_the_next_one_no_upcall(site, ring):
    nodes = [site["node1"], site["node2"]]
    # OVN has one at each pod. A host that forwards has one more, and so has a router with SNAT.
    through_a_third = {"tenant_shared_service": 3, "tenant_egress_dedicated": 3, "platform_to_tenant": 3}
    for name, path in site.paths().items():
        with path.opened() as opened:
            assert counts.entries_of_a_connection(ring, opened, nodes) <= through_a_third.get(name, 2), name
            assert await counts.upcalls_of_a_connection(ring, opened, site) < 0.3, name


@pytest.mark.parametrize(("client", "target"), [("plain/client", OUTSIDE), ("blue/client", OUTSIDE)])
async def test_another_tunnel_that_passes_the_node_keeps_its_nat(site, client, target):
    with Path("", site[client], site["outside"], target, 6081).datagram_ends() as (_, server):
        assert server.getpeername()[0] == NODE1


async def test_a_tenants_packet_to_the_tunnels_port_is_still_checked(site):
    site["node1"].shell("nft 'table inet seen { chain last { type filter hook input priority 999; }; }'")
    site["node1"].shell("nft add rule inet seen last iifname 'ovnvpc*' udp dport 6081 counter")
    with site["blue/client"].socket(kind=socket.SOCK_DGRAM) as sender:
        sender.sendto(bytes(64), (NODE1, 6081))
    await site.lab.settle()
    assert "packets 0 " in site["node1"].shell("nft list table inet seen; nft delete table inet seen")


@contextlib.contextmanager
def table(place, name, chains):
    place.shell(f"nft -f - << 'END'\ntable {name} {{\n{chains}\n}}\nEND")
    try:
        yield
    finally:
        place.shell(f"nft delete table {name}")


async def node_events(site, node, reason):
    events = json.loads(await site.lab.kubectl("get", "events", "-o=json"))["items"]
    return [one["message"] for one in events if (one["involvedObject"]["name"], one["reason"]) == (node, reason)]


async def test_a_nic_that_loses_offloaded_packets_is_found_and_remembered(site):
    hook = 'type filter hook ingress device "u-node1" priority 0'
    with table(site["fabric"], "netdev fault", f"chain nic {{ {hook}; udp dport 6081 meta length > 1500 drop; }}"):
        # node2 starts afresh like a new node, and so asks node1 to test the path to it.
        await ask_for_a_test(site, "node2")
        await settings_become(site, "node1", ["notrack"], ["offload"])
        await settings_become(site, "node2", BOTH)
        stream_arrives(site)
        (message,) = await until(lambda: node_events(site, "node1", "TunnelOffloadOff"), "the event")
        assert "100.64.0.3" in message

    await site.lab.component("cni-node1").restart()
    await site.lab.settle()
    await ask_for_a_test(site, "node2")
    await settings_become(site, "node2", BOTH)
    await settings_become(site, "node1", ["notrack"], ["offload"])
    await ask_for_a_test(site, "node1")
    await settings_become(site, "node1", BOTH)


async def test_a_firewall_that_comes_to_need_conntrack_on_all_nodes_gets_it(site):
    stateful = """chain input {
        type filter hook input priority 0
        ct state new,established,related accept
        udp dport 6081 drop
    }"""
    with table(site["node1"], "inet host", stateful), table(site["node2"], "inet host", stateful):
        for node in site.lab.node_names:
            await settings_become(site, node, ["offload"], ["notrack"])
        stream_arrives(site)
    await ask_for_a_test(site, *site.lab.node_names)
    for node in site.lab.node_names:
        await settings_become(site, node, BOTH)


@contextlib.contextmanager
def encrypted(site):
    """Give both nodes the policies that strongSwan installs for the tunnel, with a fixed key."""
    ends = {"node1": (NODE1, NODE2), "node2": (NODE2, NODE1)}
    for node, (own, other) in ends.items():
        for source, target, direction in ((own, other, "out"), (other, own, "in")):
            pair = f"src {source} dst {target}"
            key = f"aead 'rfc4106(gcm(aes))' 0x{'5a' * 20} 128"
            site[node].shell(f"ip xfrm state add {pair} proto esp spi 4096 mode transport {key}")
            site[node].shell(f"ip xfrm policy add {pair} proto udp dport 6081 dir {direction} tmpl proto esp")
    try:
        yield
    finally:
        for node in ends:
            site[node].shell("ip xfrm policy flush; ip xfrm state flush")


async def test_ipsec_carries_the_tunnel_with_both_settings(site):
    hook = 'type filter hook ingress device "u-node1" priority 0'
    with encrypted(site), table(site["fabric"], "netdev wire", f"chain plain {{ {hook}; udp dport 6081 drop; }}"):
        await ask_for_a_test(site, *site.lab.node_names)
        for node in site.lab.node_names:
            await settings_become(site, node, BOTH)
        site["node1"].shell("conntrack -F")
        stream_arrives(site)
        assert "dport=6081" not in site["node1"].shell("conntrack -L")


async def test_a_node_that_does_not_answer_turns_nothing_off_for_good(site):
    silence = "chain input { type filter hook input priority 0; udp dport 6081 drop; }"
    with table(site["node2"], "inet host", silence):
        await settings_become(site, "node1", [])
    for node in site.lab.node_names:
        await settings_become(site, node, BOTH)


def drops(site, node):
    counters = json.loads(site[node].shell("nft -j list counters netdev"))["nftables"]
    return sorted(one["counter"]["packets"] for one in counters if "counter" in one)


async def test_a_scan_is_throttled_for_its_own_network_only(site):
    await site.lab.kubectl("annotate", "vpc", vpc_name("blue/main"), "ovnbridge.io/limits=upcalls=50")
    await site.lab.settle()
    blue, red = (loads.Sender(site, key) for key in ("blue/client", "red/client"))
    ports = iter(range(10_000, 65_000))

    def scan():
        for _ in range(100):
            blue.socket.send(blue.datagram(OUTSIDE, next(ports)))
        return drops(site, "node1")[-1]

    with blue.socket, red.socket, site.paths()["tenant_pods"].opened() as opened:
        await until(scan, "blue's scan loses packets", PATIENCE)
        for port in range(10_000, 10_100):
            red.socket.send(red.datagram(OUTSIDE, port))
        assert drops(site, "node1")[:-1] == [0, 0], "red and green lose nothing"
        opened.server.settimeout(PATIENCE)
        opened.client.send(b"x")
        assert opened.server.recv(1) == b"x"
        await until(lambda: scan() and limit_events(site, "blue", "upcalls"), "the event", PATIENCE)
    await until(lambda: "update" not in site["node1"].shell("nft list table netdev ovnbridge"), "calm", PATIENCE)


async def test_arp_has_its_limit_at_once_and_again_after_a_reload_of_the_firewall(site):
    await site.lab.kubectl("annotate", "--overwrite", "vpc", vpc_name("blue/main"), "ovnbridge.io/limits=upcalls=20")
    await site.lab.settle()
    site["node1"].shell("nft flush ruleset")
    await until(lambda: "netdev" in site["node1"].shell("nft list tables"), "the table is back", PATIENCE)
    await site.lab.settle()
    blue = loads.Sender(site, "blue/client")
    with blue.socket:
        for _ in range(10):
            blue.socket.send(blue.arp_request(blue.gateway))
    assert drops(site, "node1")[-1] > 0


async def test_a_dhcp_answer_overtakes_the_upcalls_of_a_neighbour(site, ring):
    await site.lab.kubectl("annotate", "--overwrite", "vpc", vpc_name("blue/main"), "ovnbridge.io/limits=upcalls=0")
    await site.lab.settle()
    blue, red = (loads.Sender(site, key) for key in ("blue/client", "red/client"))
    server = site.lab.component("ovn-controller-node1").pid

    async def has_the_requests():
        return f"packets:{loads.DHCP_REQUESTS - 1}," in await requests_in_datapath()

    async def requests_in_datapath():
        flows = await site.lab.appctl("node1", "ovs-vswitchd", "dpctl/dump-flows")
        return "".join(line for line in flows.splitlines() if "dst=67" in line and "controller" in line)

    with blue.socket, red.socket:
        red.socket.send(red.dhcp_request(0))
        await until(requests_in_datapath, "the flow of the requests", PATIENCE)
        os.kill(server, signal.SIGSTOP)
        try:
            for number in range(1, loads.DHCP_REQUESTS):
                red.socket.send(red.dhcp_request(number))
            await until(has_the_requests, "the requests wait for ovn-controller", PATIENCE)
            for frames in loads.burst_steps("unused_addresses", [blue], red):
                ring.run([send(sender.fileno(), frame) for sender, frame in frames if sender is blue.socket])
        finally:
            os.kill(server, signal.SIGCONT)
        assert red.dhcp_answers(PATIENCE) == loads.DHCP_REQUESTS
