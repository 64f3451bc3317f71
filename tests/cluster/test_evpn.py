"""Packets between VPCs and the hosts behind an EVPN leaf. The leaf is FRR with Linux's VXLAN.

The same tests run with GoBGP as a route reflector.
"""

from __future__ import annotations

import asyncio
import contextlib
import ipaddress
import json
import re

import pytest
import pytest_asyncio
import yaml
from cluster_harness import ROOT, settle
from evpn_fabric import (
    CLIENT,
    EVPN,
    FIRST,
    HOST,
    MAX_ROUTES,
    SECOND,
    SEGMENT_HOST,
    WEB,
    active_node,
    announced,
    connected,
    fabric_lab,
    learnt_routes,
    pings,
    reports,
    vpc,
    vtysh,
)
from ovnbridge_lab import leaf
from ovnbridge_lab.processes import SLOWDOWN
from tenant_lab import open_among

from ovnbridge.model.evpn import FIRST_OVN_TABLE
from tests.support import commands
from tests.support.manifests import apply, custom_resource
from tests.support.traffic import FAMILIES, PATIENCE, SCALED_PATIENCE, ask, background, expect, output, server
from tests.support.waiting import until

pytestmark = [pytest.mark.features, pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(SCALED_PATIENCE * 10)]
LONGER = pytest.mark.slow
NEIGHBOURS = ["leaf", pytest.param("reflector", marks=pytest.mark.slow)]
HOST_NETWORKS = {"198.51.100.0/24", "2001:db8:100::/64"}
COUNTER = """
import socket, sys
udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
udp.bind(("", 5555))
print("listening", flush=True)
while True:
    print(udp.recv(99).decode(), flush=True)
"""
SENDER = """
import socket, sys
udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
udp.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
udp.sendto(sys.argv[2].encode(), (sys.argv[1], 5555))
"""
VXLAN_SENDER = """
import socket, struct, sys
vtep, vni, mac, source, target, text = sys.argv[1:]
udp = struct.pack("!4H", 5555, 5555, 8 + len(text), 0) + text.encode()
ends = socket.inet_aton(source) + socket.inet_aton(target)
header = struct.pack("!BBHIBBH", 0x45, 0, 20 + len(udp), 0, 64, 17, 0) + ends
total = sum(struct.unpack("!10H", header))
header = header[:10] + struct.pack("!H", ~((total & 0xFFFF) + (total >> 16)) & 0xFFFF) + header[12:]
frame = bytes.fromhex(mac.replace(":", "") + "020000000099" + "0800") + header + udp
socket.socket(type=socket.SOCK_DGRAM).sendto(struct.pack("!II", 8 << 24, int(vni) << 8) + frame, (vtep, 4789))
"""


@pytest_asyncio.fixture(scope="module", loop_scope="module", params=NEIGHBOURS)
async def lab(request):
    async with fabric_lab(request.param, supervisors=request.param == "leaf") as lab:
        yield lab


@contextlib.asynccontextmanager
async def listening(lab, place):
    """Yield a function that returns the datagrams which a place has received, up to the text `end` and a bit later."""
    async with background(lab, place, "/usr/bin/python3", "-c", COUNTER) as process:
        assert await process.stdout.readline() == b"listening\n"

        async def received():
            texts = []
            async with asyncio.timeout(SCALED_PATIENCE):
                while "end" not in texts:
                    texts.append((await process.stdout.readline()).decode().strip())
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(0.2 * SLOWDOWN):
                    texts.append((await process.stdout.readline()).decode().strip())
            return sorted(texts)

        yield received


async def send(lab, place, host, text):
    await output(lab, place, "/usr/bin/python3", "-c", SENDER, host, text)


@contextlib.asynccontextmanager
async def applied(lab, *objects):
    await apply(lab, *objects)
    try:
        yield
    finally:
        listed = json.dumps({"apiVersion": "v1", "kind": "List", "items": objects[::-1]})
        await lab.kubectl("delete", "-f", "-", input=listed)


# -- A VPC in a VRF


@FAMILIES
async def test_the_pods_and_the_hosts_of_a_vrf_reach_each_other_without_nat(lab, family):
    await expect(lab, "red/client", HOST[family], ["red-host", CLIENT[family]])
    await expect(lab, "red/red-web", HOST[family], ["red-host", WEB[family]])
    await expect(lab, "red-host", WEB[family], ["red-web", HOST[family]])
    await expect(lab, "red-host", CLIENT[family], ["client", HOST[family]])


@LONGER
@FAMILIES
async def test_two_vpcs_with_one_cidr_reach_only_the_hosts_of_their_own_vrf(lab, family):
    if not leaf.has_vrfs():
        pytest.skip("this kernel has no VRFs: use `make test-kernel-evpn`")
    for name in ("red", "blue"):
        await expect(lab, f"{name}/client", HOST[family], [f"{name}-host", CLIENT[family]])
        await expect(lab, f"{name}-host", WEB[family], [f"{name}-web", HOST[family]])
    await expect(lab, "red-host", FIRST[family], ["first", HOST[family]])
    assert await ask(lab, "blue-host", FIRST[family]) == []


@FAMILIES
async def test_a_full_size_packet_passes_and_a_larger_one_gets_an_icmp_error(lab, family):
    for place, host in (("red/client", HOST), ("red/red-web", HOST), ("segment-host", FIRST), ("segment-host", SECOND)):
        await until(lambda: answered(lab, place, host[family]), f"{place} pings {host}", PATIENCE)  # noqa: B023
    assert "mtu=1400" in (await pings(lab, "red-host", WEB[family], 1450)).replace(" ", "")


async def answered(lab, place, host):
    return " 1 received" in await pings(lab, place, host, 1400)


async def test_the_fabric_cannot_take_the_addresses_of_the_vpc(lab):
    async with announced(lab, f"{FIRST[0]}/32", f"{FIRST[1]}/128", "10.0.0.0/8"):
        await reports(lab, "vpc", "red", "^Connected: .* 3 learnt; ignored routes into the VPC's own addresses: 2;")
        await lab.nbctl("--wait=hv", "sync")
        assert await learnt_routes(lab) == {*HOST_NETWORKS, "10.0.0.0/8"}
        for family in (0, 1):
            assert await ask(lab, "red/client", FIRST[family]) == ["first", CLIENT[family]]
    await reports(lab, "vpc", "red", " 2 learnt; standby")


async def test_learnt_routes_return_that_ovn_northd_has_deleted(lab):
    """It deletes them when the former gateway node releases the port late."""
    await expect(lab, "red/client", HOST[0], ["red-host", CLIENT[0]])
    await lab.sbctl("--all", "destroy", "Learned_Route")

    async def are_back():
        return await learnt_routes(lab) == HOST_NETWORKS

    await until(are_back, "the routes are in SB again", PATIENCE)
    await expect(lab, "red/client", HOST[0], ["red-host", CLIENT[0]])


@LONGER
async def test_a_vpc_keeps_its_routes_at_the_limit_and_takes_no_more(lab):
    async with announced(lab, *(f"172.20.{number}.0/24" for number in range(MAX_ROUTES + 3))):
        await reports(lab, "vpc", "red", f"^TooManyRoutes: .* {MAX_ROUTES} learnt; .*routes over the limit: 5;")
        routes = await learnt_routes(lab)
        assert (len(routes), routes >= HOST_NETWORKS) == (MAX_ROUTES, True)
    await reports(lab, "vpc", "red", "^Connected: .* 2 learnt")


async def add_behind_the_leaf(lab, address, family):
    route = ("route", "add", address, "via", HOST[family], *(("table", "5000") if leaf.has_vrfs() else ()))
    await lab.node_exec("red-host", "ip", "address", "add", address, "dev", "lo", timeout=PATIENCE)
    await lab.node_exec("leaf", "ip", *route, timeout=PATIENCE)


@LONGER
@FAMILIES
async def test_the_fabric_does_not_lead_a_closed_vpc_into_the_cluster(lab, family):
    """The leaf routes an address of the default subnet, one of the join subnet, and one of the nodes' network."""
    closed = (("10.16.9.9", "100.64.9.9", "172.30.0.99"), ("fd00:10:16::999", "fd00:100:64::999", "fd00:172:30::99"))
    async with announced(lab, ("0.0.0.0/0", "::/0")[family]):
        for address in closed[family]:
            await add_behind_the_leaf(lab, address, family)
            await expect(lab, "red/client", address, ["red-host", CLIENT[family]])
        await lab.kubectl("annotate", "vpc", "red", "ovnbridge.io/close-cluster=true")
        try:
            await settle(lab)
            await expect(lab, "red/client", HOST[family], ["red-host", CLIENT[family]])
            assert await open_among(lab, [("red/client", address) for address in closed[family]]) == []
        finally:
            await lab.kubectl("annotate", "vpc", "red", "ovnbridge.io/close-cluster-")
    await reports(lab, "vpc", "red", " 2 learnt")


@LONGER
@FAMILIES
async def test_a_vpc_without_a_way_out_takes_the_default_route_of_the_fabric(lab, family):
    far = ("192.0.2.77", "2001:db8:77::77")[family]
    await add_behind_the_leaf(lab, far, family)
    assert await ask(lab, "red/client", far) == []
    async with announced(lab, ("0.0.0.0/0", "::/0")[family]):
        await expect(lab, "red/client", far, ["red-host", CLIENT[family]])
    await reports(lab, "vpc", "red", " 2 learnt")


@LONGER
async def test_the_fabric_works_beside_nat_and_cluster_access(lab):
    example = yaml.safe_load_all((ROOT / "examples/vpc-nat.yaml").read_text())
    await apply(lab, *(one for one in example if one["metadata"]["name"] in ("uplink", "external")))
    nat = (
        custom_resource("OvnEip", "red", v4Ip="172.31.0.20"),
        custom_resource("OvnSnatRule", "red", ovnEip="red", vpcSubnet="red-net"),
        custom_resource("OvnEip", "web", v4Ip="172.31.0.21"),
        custom_resource("OvnFip", "web", ovnEip="web", ipName="red-web.red"),
        custom_resource(
            "OvnDnatRule",
            "client",
            ovnEip="red",
            protocol="tcp",
            externalPort="81",
            internalPort="80",
            ipName="client.red",
        ),
    )
    spec = {"clusterIP": "10.96.0.10", "selector": {"name": "dns"}, "ports": [{"port": 80}]}
    dns = {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": "kube-dns", "namespace": "kube-system"},
        "spec": spec,
    }
    connected_vpc = vpc("red", enableExternal=True)
    connected_vpc["metadata"]["annotations"]["ovnbridge.io/cluster-access"] = "true"
    await apply(lab, connected_vpc)
    try:
        async with applied(lab, *nat, dns, server("kube-system/dns", "node1")):
            await expect(lab, "red/client", "203.0.113.10", ["172.31.0.20"])
            await expect(lab, "outside", "172.31.0.21", ["red-web", "203.0.113.10"])
            await expect(lab, "outside", "172.31.0.20", ["client", "203.0.113.10"], 81)
            await settle(lab)
            for _ in range(10):  # If the external port learnt the routes too, half of them would take that port.
                assert await ask(lab, "red/client", HOST[0]) == ["red-host", CLIENT[0]]
            assert await ask(lab, "red-host", WEB[0]) == ["red-web", HOST[0]]
            assert await ask(lab, "red-host", CLIENT[0]) == ["client", HOST[0]]
            await until(
                lambda: ask(lab, "red/client", spec["clusterIP"]), "the cluster's DNS Service answers", PATIENCE
            )
    finally:
        await apply(lab, vpc("red"))
        await connected(lab)


# -- A subnet in a segment


@FAMILIES
async def test_the_pods_and_the_hosts_of_a_segment_reach_each_other(lab, family):
    for name, addresses in (("first", FIRST), ("second", SECOND)):
        await expect(lab, f"red/{name}", SEGMENT_HOST[family], ["segment-host", addresses[family]])
        await expect(lab, "segment-host", addresses[family], [name, SEGMENT_HOST[family]])
    await expect(lab, "segment-host", WEB[family], ["red-web", SEGMENT_HOST[family]])
    await expect(lab, "red/client", SEGMENT_HOST[family], ["segment-host", CLIENT[family]])


async def test_each_frame_of_a_segment_arrives_once(lab):
    members = {"red/first": FIRST, "red/second": SECOND, "segment-host": SEGMENT_HOST}
    async with contextlib.AsyncExitStack() as stack:
        inboxes = {place: await stack.enter_async_context(listening(lab, place)) for place in (*members, "red/client")}
        for place in members:
            await send(lab, place, "10.50.0.255", place)
        await send(lab, "segment-host", "10.50.0.255", "end")
        await send(lab, "segment-host", CLIENT[0], "end")  # No node announces the gateway, so the leaf floods this.
        for place in members:
            assert await inboxes[place]() == sorted([*members, "end"]), place
        assert await inboxes["red/client"]() == ["end"]


# -- Policies, forged packets and diagnosis


async def test_policies_and_flow_records_apply_to_the_hosts_of_the_fabric(lab):
    spec = {
        "podSelector": {},
        "ingress": [{"from": [{"ipBlock": {"cidr": f"{host[0]}/32"}} for host in (HOST, SEGMENT_HOST)]}],
    }
    metadata = {"name": "only-ipv4", "namespace": "red"}
    policy = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": metadata, "spec": spec}

    async def recorded():
        done = await commands.command(lab, "flows", "-n", "red", "--output=json")
        flows = [json.loads(line) for line in done.stdout.splitlines()]
        seen = {(flow["source"]["address"], flow["verdict"]) for flow in flows}
        return seen >= {pair for host in (HOST, SEGMENT_HOST) for pair in zip(host, ("allowed", "dropped"))}

    async with applied(lab, policy):
        await settle(lab)
        assert await ask(lab, "red-host", WEB[0]) == ["red-web", HOST[0]]
        assert await ask(lab, "segment-host", FIRST[0]) == ["first", SEGMENT_HOST[0]]
        assert await ask(lab, "red/first", SEGMENT_HOST[0]) == ["segment-host", FIRST[0]]
        assert await asyncio.gather(ask(lab, "red-host", WEB[1]), ask(lab, "segment-host", FIRST[1])) == [[], []]
        await until(recorded, "a flow record of each verdict", PATIENCE)
    await expect(lab, "red-host", WEB[1], ["red-web", HOST[1]])


@LONGER
async def test_a_security_group_applies_to_the_hosts_of_the_fabric(lab):
    rule = {"ipVersion": "ipv4", "protocol": "all", "priority": 1, "remoteType": "address", "policy": "allow"}
    rules = [{**rule, "remoteAddress": SEGMENT_HOST[0]}]
    group = custom_resource("SecurityGroup", "segment", {"ovnbridge.io/namespaces": "red"}, ingressRules=rules)
    guarded = server("red/guarded", "node2", "stretched", ["10.50.0.13"], security_groups="segment")
    async with applied(lab, group, guarded):
        await lab.wait_pods(timeout=PATIENCE)
        await expect(lab, "segment-host", "10.50.0.13", ["guarded", SEGMENT_HOST[0]])
        await settle(lab)
        assert await ask(lab, "red-host", "10.50.0.13") == []


async def test_a_node_takes_vxlan_only_from_the_fabric_and_no_source_of_the_vpc(lab):
    node = await active_node(lab)
    vtep = lab.options.node_addresses(lab.node_names.index(node) + 1)[0]
    mac = (await lab.nbctl("get", "Logical_Router_Port", "red-evpn_fabric", "mac")).strip().strip('"')
    async with listening(lab, "red/red-web") as received:
        for place, source, text in (("outside", HOST, "stranger"), ("leaf", CLIENT, "forged"), ("leaf", HOST, "end")):
            await output(lab, place, "/usr/bin/python3", "-c", VXLAN_SENDER, vtep, "5000", mac, source[0], WEB[0], text)
        assert await received() == ["end"]


@LONGER
async def test_a_pod_cannot_send_vxlan_with_the_address_of_its_node(lab):
    packet = ("172.30.0.2", "100", "ff:ff:ff:ff:ff:ff", FIRST[0], "10.50.0.255")
    async with applied(lab, server("intruder", "node1")), listening(lab, "segment-host") as received:
        await lab.wait_pods(timeout=PATIENCE)
        await expect(lab, "intruder", "203.0.113.10", ["172.30.0.101"])
        for place, text in (("intruder", "forged"), ("node1", "end")):
            await output(lab, place, "/usr/bin/python3", "-c", VXLAN_SENDER, *packet, text)
        assert await received() == ["end"]


@LONGER
async def test_trace_follows_a_packet_to_the_fabric(lab):
    for source, target, vni in (("client", HOST, 5000), ("first", SEGMENT_HOST, 100), ("client", SEGMENT_HOST, 100)):
        for host in target:
            done = await commands.command(lab, "trace", f"red/{source}", host, "tcp", "80")
            assert f"DELIVERED to VNI {vni} of the EVPN fabric" in done.stdout, done.stdout
    done = await commands.command(lab, "trace", "red/client", "192.0.2.99", "tcp", "80")
    assert "vpc red has no route to 192.0.2.99" in done.stdout, done.stdout


# -- Changes


@LONGER
async def test_a_vpc_and_a_subnet_leave_the_fabric_and_join_it_again(lab):
    async def traces():
        """Return the links and routing tables of both VNIs on the nodes, and the cluster's routes on the leaf."""
        found = set()
        for node in lab.node_names:
            listing = await output(lab, node, "sh", "-c", "ip -brief link; ip route show table all")
            found.update(re.findall(rf"evpn-\w\w(?:5000|100)\b|table {FIRST_OVN_TABLE + 5000}", listing))
        routes = await vtysh(lab, "show bgp l2vpn evpn route")
        found.update(text for text in ("10.50.0.0", FIRST[0], SECOND[0]) if f"[{text}]" in routes)
        return found

    async def nothing_is_left():
        return not await traces()

    links = {"evpn-br5000", "evpn-vx5000", "evpn-br100", "evpn-vx100", *(["evpn-vr5000"] if leaf.has_vrfs() else [])}
    assert await traces() >= {*links, f"table {FIRST_OVN_TABLE + 5000}", "10.50.0.0"}
    for target in (("vpc", "red"), ("subnet", "stretched")):
        await lab.kubectl("annotate", *target, f"{EVPN}-")
    try:
        await until(nothing_is_left, "the links and the routes are gone", PATIENCE)
        await settle(lab)
        assert await asyncio.gather(ask(lab, "red/client", HOST[0]), ask(lab, "red/first", SEGMENT_HOST[0])) == [[], []]
        assert await ask(lab, "red/client", FIRST[0]) == ["first", CLIENT[0]]
        if leaf.has_vrfs():
            assert await ask(lab, "blue/client", HOST[0]) == ["blue-host", CLIENT[0]]
    finally:
        await lab.kubectl("annotate", "vpc", "red", f"{EVPN}=red")
        await lab.kubectl("annotate", "subnet", "stretched", f"{EVPN}=segment")
        await connected(lab)
    for node in lab.node_names:
        assert "bgpd failed" not in lab.remote.paths.log(f"speaker-{node}").read_text()


@contextlib.asynccontextmanager
async def losing_no_ping(lab, *pairs):
    """Ping from each place to its host while the block lasts, and fail for a gap in the replies."""
    async with contextlib.AsyncExitStack() as stack:
        # The leaf replaces a next hop within microseconds, so a ping only rarely shows that.
        monitor = await stack.enter_async_context(background(lab, "leaf", "stdbuf", "-oL", "ip", "monitor", "neigh"))
        command = ("ping", "-n", f"-i{0.05 * SLOWDOWN}")
        processes = [await stack.enter_async_context(background(lab, place, *command, host)) for place, host in pairs]
        for process in processes:
            await asyncio.wait_for(process.stdout.readuntil(b"bytes from"), SCALED_PATIENCE)
        yield
        await asyncio.sleep(0.5 * SLOWDOWN)
    deleted = re.findall(r"Deleted (\S+) dev br5000", (await monitor.stdout.read()).decode())
    # The kernel collects the leaf's own multicast entries when all namespaces together have more than gc_thresh1.
    assert [host for host in deleted if not ipaddress.ip_address(host).is_multicast] == []
    for pair, process in zip(pairs, processes):
        # The wait above has read the start of the first reply. That reply counts, as it can overtake an earlier ping's.
        printed = (await process.stdout.read()).decode()
        first, *later = map(int, re.findall(r"icmp_seq=(\d+) ttl", printed))
        answered = {first, *later}
        assert sorted(set(range(min(later), max(later))) - answered) == [], (pair, first, later[:5])
        print(f"{pair}: {len(answered)} replies, none lost")


@LONGER
@pytest.mark.parametrize("role", ["cni", "speaker"])
async def test_a_restart_loses_no_packet_and_keeps_no_withdrawn_route(lab, role):
    """Only the reflector keeps the routes of a speaker that restarts. With the leaf, the traffic only has to return."""

    async def has_routes(prefixes):
        return await learnt_routes(lab) == prefixes

    async def leftovers():
        tables = [await output(lab, node, "bridge", "fdb", "show", "dev", "evpn-vx100") for node in lab.node_names]
        return [table for table in tables if "02:00:00:00:77:77" in table]

    async def has_leftovers(count):
        return len(await leftovers()) == count

    mac = ("02:00:00:00:77:77", "dev", "to-segment", "master")
    pairs = [("red-host", WEB[0]), ("red-host", CLIENT[1]), ("segment-host", FIRST[0]), ("segment-host", SECOND[0])]
    components = [lab.component(f"{role}-{node}") for node in lab.node_names]
    is_lossless = role == "cni" or lab.options.evpn == "reflector"
    async with losing_no_ping(lab, *pairs) if is_lossless else contextlib.nullcontext():
        async with announced(lab, "172.21.0.0/16"):
            await lab.node_exec("leaf", "bridge", "fdb", "add", *mac, "static", timeout=PATIENCE)
            await until(lambda: has_routes({*HOST_NETWORKS, "172.21.0.0/16"}), "the route is learnt", PATIENCE)
            await until(lambda: has_leftovers(2), "the MAC address is learnt", PATIENCE)
            await asyncio.gather(*(component.stop() for component in components))
            await lab.node_exec("leaf", "bridge", "fdb", "del", *mac, timeout=PATIENCE)
        await asyncio.gather(*(component.start() for component in components))
        await until(lambda: has_routes(HOST_NETWORKS), "the route that was withdrawn meanwhile is gone", PATIENCE)
        await until(lambda: has_leftovers(0), "the MAC address that was withdrawn meanwhile is gone", PATIENCE)
        await asyncio.sleep(5 * SLOWDOWN if role == "cni" else 0)
        await connected(lab)


async def test_no_other_port_of_a_segment_gets_what_a_host_sends_through_the_gateway(lab):
    script = f"""
        ip link add other master br100 up type veth peer name bystander
        ip link set bystander up
        nft add table netdev seen
        nft add chain netdev seen in "{{type filter hook ingress device bystander priority 0;}}"
        nft add rule netdev seen in ip daddr {WEB[0]} counter
        nft add rule netdev seen in ip daddr 10.50.0.255 counter
    """
    await connected(lab)
    await lab.node_exec("leaf", "sh", "-ec", script)
    try:
        await expect(lab, "segment-host", WEB[0], ["red-web", SEGMENT_HOST[0]])
        await send(lab, "segment-host", "10.50.0.255", "to all")
        counters = await output(lab, "leaf", "nft", "list", "table", "netdev", "seen")
        assert re.findall(r"packets (\d+)", counters) == ["0", "1"]
    finally:
        await lab.node_exec("leaf", "sh", "-c", "nft delete table netdev seen; ip link del other")
