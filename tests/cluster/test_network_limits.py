"""A tenant's limits and usage, with packets. The limit of upcalls is in `tests/kernel/test_dataplane.py`."""

from __future__ import annotations

import json
import re

import pytest
import pytest_asyncio
from ovnbridge_lab.dataplane import loads
from ovnbridge_lab.dataplane.paths import Path
from ovnbridge_lab.dataplane.site import CLUSTER_IPS, NODE1, NODE_PORTS, OUTSIDE, Site, pod, service_port
from ovnbridge_lab.processes import SLOWDOWN
from tenant_lab import patch

from ovnbridge.console.usage import Usage, summed
from ovnbridge.console.viewer import Viewer
from ovnbridge.model.tenant_objects import vpc_name
from tests.support.checkout import ROOT
from tests.support.labs import chart_lab
from tests.support.network_metrics import limit_events, metric, page
from tests.support.waiting import until

pytestmark = [
    pytest.mark.features,
    pytest.mark.asyncio(loop_scope="module"),
    pytest.mark.timeout(900),
]
BLUE_PODS = ["blue/client", *(f"blue/more{number}" for number in range(3))]
LIMIT = 200
PATIENCE = 10 * SLOWDOWN


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def site():
    async with chart_lab(nodes=2) as lab:
        site = Site(lab)
        await site.fill()
        await site.add(*(pod(key, "node1") for key in BLUE_PODS[1:]))
        yield site


async def limit_blue(site, text):
    annotation = f"ovnbridge.io/limits={text}" if text else "ovnbridge.io/limits-"
    await site.lab.kubectl("annotate", "--overwrite", "vpc", vpc_name("blue/main"), annotation)
    await site.lab.settle()
    await site.lab.appctl("node1", "ovs-vswitchd", "dpctl/flush-conntrack")
    site["node1"].shell("conntrack -F")


@pytest_asyncio.fixture(loop_scope="module")
async def removed_limits(site):
    yield
    await limit_blue(site, "")


async def zone_limits(site):
    text = await site.lab.appctl("node1", "ovs-vswitchd", "dpctl/ct-get-limits")
    return {int(zone): int(limit) for zone, limit in re.findall(r"zone=(\d+),limit=(\d+)", text)}


async def zone_of(site, port):
    text = await site.lab.vsctl("node1", "get", "bridge", "br-int", f"external_ids:ct-zone-{port}")
    return int(text.strip().strip('"'))


async def entries(site, port):
    """Return node1's conntrack entries for a port: those in OVN's zones, and those of the host."""
    of_switch = (await site.lab.appctl("node1", "ovs-vswitchd", "dpctl/dump-conntrack")).splitlines()
    in_ovn = [line for line in of_switch if f"dport={port})," in line and re.search(r"\),zone=\d", line)]
    of_host = [line for line in site["node1"].shell("conntrack -L").splitlines() if f"dport={port} zone-orig=" in line]
    return len(in_ovn), len(of_host)


async def open_until_the_limit(held, site, pods, target):
    """The limit of a pod's zone grows while it connects, so it keeps trying. Return what all pods hold."""
    opened = 0

    async def is_reached():
        nonlocal opened
        opened += sum(held.open(site[key], target, [0] * 30, 0.3 * SLOWDOWN) for key in pods)
        in_ovn, _ = await entries(site, target[1])
        return min(in_ovn, await metric(site, "node1", "connections", network="blue/main")) >= 0.95 * LIMIT

    await until(is_reached, "blue has its limit", 60 * SLOWDOWN)
    return opened + sum(held.open(site[key], target, [0] * 30, 0.5 * SLOWDOWN) for key in pods)


@pytest.mark.parametrize("pods", [BLUE_PODS[:1], BLUE_PODS], ids=["one pod", "four pods"])
@pytest.mark.usefixtures("removed_limits")
async def test_the_limit_of_connections_counts_for_all_pods_and_spares_a_neighbour(site, pods):
    await limit_blue(site, f"connections={LIMIT}")
    with loads.Connections() as held:
        for key in ("blue/far", "red/far"):
            held.listen(site[key], service_port(key))
        own_service = (CLUSTER_IPS["blue/far"], service_port("blue/far"))

        assert await open_until_the_limit(held, site, pods, own_service) >= 0.7 * LIMIT
        in_ovn, on_the_link = await entries(site, service_port("blue/far"))
        assert in_ovn <= LIMIT
        assert on_the_link <= LIMIT
        reds_service = (CLUSTER_IPS["red/far"], service_port("red/far"))
        assert held.open(site["red/client"], reds_service, [0] * (LIMIT + 100), PATIENCE) == LIMIT + 100

    assert await metric(site, "node1", "limit_reached_total", network="blue/main", limit="connections") > 0
    assert await metric(site, "node1", "limit_reached_total", network="red/main") == 0
    await until(lambda: limit_events(site, "blue", "connections"), "the event on blue's network")
    assert not await limit_events(site, "red")


@pytest.mark.usefixtures("removed_limits")
async def test_the_limit_holds_while_the_agent_is_away_and_goes_with_its_pod(site):
    await limit_blue(site, f"connections={LIMIT}")
    await site.add(pod("blue/brief", "node1"))
    zone = await zone_of(site, "brief.blue")
    assert 0 < (await zone_limits(site))[zone] < LIMIT
    await site.lab.appctl("node1", "ovs-vswitchd", "dpctl/ct-set-limits", "zone=50000,limit=7")

    await site.lab.component("cni-node1").stop()
    assert (await zone_limits(site))[zone] == LIMIT
    await site.lab.component("cni-node1").start()
    await site.lab.kubectl("delete", "pod", "-n", "blue", "brief")

    async def is_free():
        return zone not in await zone_limits(site)

    await until(is_free, "the zone has no limit", PATIENCE)
    assert (await zone_limits(site))[50000] == 7, "an administrator's own limit stays"
    assert await zone_of(site, "client.plain") not in await zone_limits(site)


@pytest.mark.usefixtures("removed_limits")
async def test_a_tenant_leaves_source_ports_of_the_nodes_address_to_the_others(site):
    await limit_blue(site, "sourcePorts=3200")
    with loads.Connections() as held:
        held.listen(site["outside"], 7201)
        target = (OUTSIDE, 7201)
        # 3,200 are a twentieth of the ordinary ports, and 21 a twentieth of the 424 from 600 to 1023.
        assert held.open(site["blue/client"], target, range(600, 1024), 2 * SLOWDOWN) == 21
        assert held.open(site["red/client"], target, range(600, 700), PATIENCE) == 100
    await limit_blue(site, "sourcePorts=50")
    with loads.Connections() as held:
        held.listen(site["outside"], 7202)
        target = (OUTSIDE, 7202)
        assert sum(held.open(site[key], target, [0] * 30, 0.9 * SLOWDOWN) for key in BLUE_PODS) == 50
        assert held.open(site["red/client"], target, [0] * 100, PATIENCE) == 100

    assert await metric(site, "node1", "refused_connections_total", network="blue/main", exit="node") >= 70 + 403
    await until(lambda: limit_events(site, "blue", "sourcePorts"), "the event on blue's network")


@pytest.mark.usefixtures("removed_limits")
async def test_a_tenants_meter_drops_only_its_own_requests(site):
    await limit_blue(site, "controlPackets=5")
    blue, red = (loads.Sender(site, key) for key in ("blue/client", "red/client"))
    with blue.socket, red.socket:
        for sender in (blue, red):
            for number in range(loads.DHCP_REQUESTS):
                sender.socket.send(sender.dhcp_request(number))

        assert red.dhcp_answers(PATIENCE) == loads.DHCP_REQUESTS
        assert 0 < blue.dhcp_answers(1) < loads.DHCP_REQUESTS

    async def is_counted():
        return await metric(site, "node1", "limit_reached_total", network="blue/main", limit="controlPackets")

    await until(is_counted, "the metric of the meter", PATIENCE)
    await until(lambda: limit_events(site, "blue", "controlPackets"), "the event on blue's network")
    assert not await limit_events(site, "red")


DATAGRAMS = 200
PAYLOAD = 1000
IP_AND_UDP = 28


def send_datagrams(path):
    """Send `DATAGRAMS` and get half as many back. With the two of the handshake, return the IP bytes each way."""
    with path.datagram_ends() as (client, server):
        for number in range(DATAGRAMS):
            client.send(bytes(PAYLOAD))
            server.recv(PAYLOAD)
            if number % 2:
                server.send(bytes(PAYLOAD))
                client.recv(PAYLOAD)
    return [count * (PAYLOAD + IP_AND_UDP) + 1 + IP_AND_UDP for count in (DATAGRAMS, DATAGRAMS // 2)]


async def usage(site, unit="bytes", **labels):
    """Return the sums of both nodes, for egress and ingress."""
    return [
        sum([await metric(site, node, f"{unit}_total", direction=way, **labels) for node in site.lab.node_names])
        for way in ("egress", "ingress")
    ]


async def wait_for_usage(site, before, expected, **labels):
    """Open vSwitch collects the counters of its cached flows about twice a second."""

    async def gained():
        return [now - earlier for now, earlier in zip(await usage(site, **labels), before, strict=True)]

    async def has_arrived():
        return all(found >= wanted for found, wanted in zip(await gained(), expected, strict=True))

    await until(has_arrived, f"{expected} bytes with {labels}", PATIENCE)
    assert await gained() == pytest.approx(expected, rel=0.02)


def to_node_port(site):
    ports = NODE_PORTS["blue/far"], service_port("blue/far")
    return Path("", site["outside"], site["blue/far"], NODE1, *ports)


@pytest.mark.parametrize(
    ("path", "network", "exit_name"),
    [
        ("tenant_egress_node", "blue/main", "node"),
        ("tenant_shared_service", "blue/main", "cluster"),
        ("tenant_egress_dedicated", "green/main", "external"),
        ("platform_to_tenant", "blue/main", "inbound"),
        ("node_port", "blue/main", "inbound"),
    ],
)
async def test_a_transfer_counts_once_at_its_own_exit(site, path, network, exit_name):
    before = await usage(site, network=network, exit=exit_name)
    all_before = await usage(site)

    sent = send_datagrams(site.paths().get(path) or to_node_port(site))

    expected = sent[::-1] if exit_name == "inbound" else sent
    await wait_for_usage(site, before, expected, network=network, exit=exit_name)
    await wait_for_usage(site, all_before, expected)


async def test_traffic_within_a_network_passes_no_exit(site):
    before = await usage(site, network="blue/main")
    send_datagrams(site.paths()["tenant_pods"])
    await site.lab.settle()
    assert await usage(site, network="blue/main") == before


async def test_refused_connections_count_by_direction(site):
    before = await usage(site, "refused_connections", network="red/main")
    blues = await usage(site, "refused_connections", network="blue/main", exit="inbound")
    with loads.Connections() as held:
        held.listen(site["outside"], 7203)
        assert held.open(site["red/client"], (OUTSIDE, 7203), [0] * 9, PATIENCE) == 9
        # The node is closed to a tenant, and nothing listens in the pod. No SYN is repeated so soon.
        assert held.open(site["red/client"], (NODE1, 22), [0] * 5, 0.5) == 0
        assert held.open(site["ingress/client"], (site.address("blue/far"), 7204), [0] * 3, PATIENCE) == 0

    assert await usage(site, "refused_connections", network="red/main") == [before[0] + 5, before[1]]
    assert await usage(site, "refused_connections", network="blue/main", exit="inbound") == [0, blues[1] + 3]


async def test_the_counters_survive_the_agent_and_a_failover(site):
    lab = site.lab
    paths = site.paths()
    labels = {"tenant_egress_dedicated": {"network": "green/main"}, "tenant_egress_node": {"network": "blue/main"}}
    before = {name: await usage(site, **labels[name]) for name in labels}
    for name in labels:
        sent = send_datagrams(paths[name])
        await wait_for_usage(site, before[name], sent, **labels[name])

    for node in lab.node_names:
        await lab.component(f"cni-{node}").kill()
    for name in labels:
        send_datagrams(paths[name])
    for node in lab.node_names:
        await lab.component(f"cni-{node}").start()
    await lab.settle()
    for name in labels:
        await wait_for_usage(site, before[name], [2 * size for size in sent], **labels[name])

    dedicated = "tenant_egress_dedicated"
    for times, (new, old) in enumerate([("node1", "node2"), ("node2", "node1")], 3):
        await lab.kubectl("label", "node", new, "ovn.kubernetes.io/external-gw=true")
        await lab.kubectl("label", "node", old, "ovn.kubernetes.io/external-gw-")
        await lab.settle()
        on_new = await metric(site, new, "bytes_total", network="green/main")
        await until(lambda: site["green/client"].shell(f"ping -c1 -W1 {OUTSIDE} >&2 && echo up || :"), "egress")
        send_datagrams(paths[dedicated])
        await wait_for_usage(site, before[dedicated], [times * size for size in sent], **labels[dedicated])
        assert await metric(site, new, "bytes_total", network="green/main") >= on_new + sum(sent)


async def test_the_console_adds_the_nodes_up_and_shows_a_tenant_only_its_own(site):
    send_datagrams(site.paths()["tenant_egress_node"])
    send_datagrams(site.paths()["tenant_egress_dedicated"])
    await site.lab.settle()
    found = Usage(summed([await page(site, node) for node in site.lab.node_names]), 0)

    (blue,) = found.visible(Viewer("user", frozenset({"blue"}))).networks
    assert [blue.exits["node"].sent, blue.exits["node"].received] == await usage(site, network="blue/main", exit="node")
    assert blue.exits["node"].packets == sum(await usage(site, "packets", network="blue/main", exit="node"))
    assert 0 <= blue.fullest < 1
    assert {one.network for one in found.visible(Viewer("admin")).networks} == {"blue/main", "red/main", "green/main"}


async def test_each_query_of_the_dashboard_names_series_that_the_agents_export(site):
    exported = await page(site, "node1")
    panels = json.loads((ROOT / "manifests/monitoring/usage-dashboard.json").read_text())["panels"]
    for query in (target["expr"] for panel in panels for target in panel["targets"]):
        grouping = re.search(r"by \((.*?)\)", query)[1].split(", ")
        for name in re.findall(r"ovnbridge_\w+", query):
            assert set(grouping) <= set(re.findall(r'(\w+)="', re.search(rf"^{name}{{.*", exported, re.MULTILINE)[0]))


@pytest_asyncio.fixture(loop_scope="module")
async def peering(site):
    """It must go again: the subnets of a peered VPC drop packets to the nodes before an exit counts them."""
    ends = {"blue": ("red", "169.254.9.1/30", "169.254.9.2"), "red": ("blue", "169.254.9.2/30", "169.254.9.1")}
    for own, (other, address, next_hop) in ends.items():
        subnet = site.address(f"{other}/far").rpartition(".")[0] + ".0/24"
        spec = {
            "vpcPeerings": [{"remoteVpc": vpc_name(f"{other}/main"), "localConnectIP": address}],
            "staticRoutes": [{"cidr": subnet, "nextHopIP": next_hop, "policy": "policyDst"}],
        }
        await patch(site.lab, "vpc", vpc_name(f"{own}/main"), **spec)
    await site.lab.settle()
    yield
    for own in ends:
        await patch(site.lab, "vpc", vpc_name(f"{own}/main"), vpcPeerings=None, staticRoutes=None)
    await site.lab.settle()


@pytest.mark.usefixtures("peering")
async def test_a_peering_counts_for_both_vpcs(site):
    sent = send_datagrams(Path("", site["blue/client"], site["red/far"], site.address("red/far"), 7205))

    await wait_for_usage(site, [0, 0], sent, network="blue/main", exit="peering", via=vpc_name("red/main"))
    await wait_for_usage(site, [0, 0], sent[::-1], network="red/main", exit="peering")
