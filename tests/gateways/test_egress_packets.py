"""VpcEgressGateway with packets, as the lab's outside host sees them, in both families.

The tests share one lab. Each creates its own gateway, which is deleted afterwards.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from pathlib import Path

import pytest
import pytest_asyncio
from ovnbridge_lab.processes import SLOWDOWN

from tests.support.bgp_router import bgp_router
from tests.support.cluster import merged
from tests.support.gateway_lab import DUAL_STACK, OUTSIDE, SOCKET, attachment, macvlan, seen, url
from tests.support.labs import chart_lab
from tests.support.manifests import apply, ovn, pod
from tests.support.nat_gateway_lab import install_multus
from tests.support.waiting import until

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(300 * SLOWDOWN)]
features, slow = pytest.mark.features, pytest.mark.slow
FIXED = ("172.31.0.20", "fd00:172:31::20")
PATIENCE = 60
CLIENTS = [f"client{number}" for number in range(10, 18)]
TCP_FLOWS = 'address_family="ipv{}",protocol="tcp",nat_type="snat"'
PLAN = "ovnbridge.io/egress-plan"


def custom(kind, name, **spec):
    meta = {"name": name, **({"namespace": "default"} if kind == "VpcEgressGateway" else {})}
    return {"apiVersion": "kubeovn.io/v1", "kind": kind, "metadata": meta, "spec": spec}


def gateway(name, **spec):
    return custom("VpcEgressGateway", name, **{"image": "ovnbridge", "externalSubnet": "wire", **spec})


def selecting(**labels):
    return [{"podSelector": {"matchLabels": labels}}]


def private(number):
    return f"10.70.0.{number}", f"fd00:10:70::{number}"


WIRE = custom(
    "Subnet",
    "wire",
    provider="wire.default",
    cidrBlock="172.31.0.0/24,fd00:172:31::/64",
    excludeIps=["172.31.0.1..172.31.0.49", "fd00:172:31::1..fd00:172:31::49"],
)
BLUE = gateway(
    "blue",
    vpc="blue",
    internalSubnet="blue-gateways",
    replicas=3,
    nodeSelector=[{"matchLabels": {"gateway": "true"}}],
    policies=[{"snat": True, "subnets": ["blue-net"]}],
    bfd={"enabled": True, "minRX": 300 * SLOWDOWN, "minTX": 300 * SLOWDOWN, "multiplier": 3},
)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab():
    async with chart_lab(nodes=4, network=DUAL_STACK) as lab:
        await install_multus(lab)
        await lab.kubectl("label", "namespace", "default", "ovnbridge.io/network-admin=true")
        await lab.kubectl("label", "node", "node1", "node2", "node3", "gateway=true")
        await apply(
            lab,
            macvlan("wire"),
            WIRE,
            custom("Vpc", "blue"),
            custom("Subnet", "blue-net", vpc="blue", cidrBlock="10.70.0.0/24,fd00:10:70::/112"),
            custom("Subnet", "blue-gateways", vpc="blue", cidrBlock="10.71.0.0/24,fd00:10:71::/112"),
            *(pod(name, "node4", ovn(ip_address=",".join(private(name[-2:]))), subnet="blue-net") for name in CLIENTS),
            pod("plain", "node4"),
            pod("chosen", "node4", labels={"egress": "fixed"}),
        )
        await lab.wait_pods("default", timeout=PATIENCE)
        yield lab


async def run(lab, place, *command):
    execute = lab.node_exec if place in ("outside", "fabric", *lab.node_names) else lab.exec
    return await execute(place, *command, check=False, timeout=PATIENCE)


async def everyone(lab, family=0):
    return dict(zip(CLIENTS, await asyncio.gather(*(seen(lab, name, family) for name in CLIENTS)), strict=True))


async def eventually(read, good):
    values = []

    async def check():
        values.append(await read())
        return good(values[-1])

    try:
        await until(check, timeout=PATIENCE)
    except TimeoutError:
        pytest.fail(f"the last values were {values[-2:]}")
    return values[-1]


async def status(lab, name):
    return json.loads(await lab.kubectl("get", "vpc-egress-gateway", name, "-o", "json")).get("status", {})


async def ready(lab, name, replicas=1):
    """Wait for a gateway, and return the external addresses of its pods."""
    found = await eventually(lambda: status(lab, name), lambda s: s.get("ready") and s["replicas"] == replicas)
    return [entry.split(",") for entry in found["externalIPs"]]


async def pods(lab, name):
    selector = f"ovn.kubernetes.io/vpc-egress-gateway={name}"
    return json.loads(await lab.kubectl("get", "pods", "-l", selector, "-o", "json"))["items"]


async def replica_of(lab, outside):
    (found,) = (one for one in await pods(lab, "blue") if f'"{outside}"' in one["metadata"]["annotations"][PLAN])
    return found["metadata"]["name"], found["spec"]["nodeName"]


@contextlib.asynccontextmanager
async def link_down(lab, place, *links):
    """Drop all packets of some interfaces. Their addresses and routes stay."""
    for link in links:
        assert (await run(lab, place, "tc", "qdisc", "add", "dev", link, "root", "pfifo", "limit", "0")).returncode == 0
    try:
        yield
    finally:
        for link in links:
            await run(lab, place, "tc", "qdisc", "del", "dev", link, "root")


async def remove_gateways(lab):
    await lab.kubectl("delete", "vpc-egress-gateway", "--all")
    await eventually(lambda: lab.kubectl("get", "pods", "-l", "app=vpc-egress-gateway", "-o", "name"), "".__eq__)


@pytest_asyncio.fixture(autouse=True, loop_scope="module")
async def clean(lab):
    yield
    await remove_gateways(lab)


@pytest_asyncio.fixture(loop_scope="module")
async def fixed(lab):
    """A gateway with one pod and fixed addresses, which the pod `chosen` uses."""
    await apply(lab, gateway("fixed", selectors=selecting(egress="fixed"), externalIPs=[",".join(FIXED)]))
    assert await ready(lab, "fixed") == [list(FIXED)]
    for family, wanted in enumerate(FIXED):
        await eventually(lambda family=family: seen(lab, "chosen", family), wanted.__eq__)


@pytest_asyncio.fixture(loop_scope="module")
async def blue(lab):
    """A gateway with three replicas and BFD, which the clients use. Returns the external addresses of its pods."""
    await apply(lab, BLUE)
    outside = await ready(lab, "blue", 3)
    await lab.nbctl("--wait=hv", "sync")
    for family in (0, 1):
        await eventually(lambda family=family: everyone(lab, family), lambda sources: all(sources.values()))
    return outside


@features
async def test_other_pods_and_the_traffic_inside_the_cluster_do_not_use_the_gateway(lab, fixed):
    chosen = json.loads(await lab.kubectl("get", "pod", "chosen", "-o", "json"))["status"]["podIPs"]
    for family in (0, 1):
        assert await seen(lab, "plain", family) == lab.options.node_addresses(4)[family]
        own = chosen[family]["ip"]
        for place, host in (("plain", own), ("node1", own), ("chosen", lab.options.node_addresses(1)[family])):
            assert (await run(lab, place, "ping", "-c1", "-W5", host)).returncode == 0, (place, host)


@slow
async def test_a_selected_pod_answers_through_node_ports_of_both_traffic_policies(lab, fixed):
    """With `externalTrafficPolicy: Local`, the node translates the client, so that the reply avoids the gateway."""

    async def answers(port):
        urls = (url(host, port) for host in lab.options.node_addresses(4))
        return [
            (await run(lab, "outside", "curl", "-sg", "--noproxy", "*", "-m3", one)).returncode == 0 for one in urls
        ]

    for policy, port in (("Cluster", 30080), ("Local", 30081)):
        spec = {"type": "NodePort", "externalTrafficPolicy": policy, "ipFamilyPolicy": "RequireDualStack"}
        spec |= {"selector": {"app": "web"}, "ports": [{"port": 80, "nodePort": port}]}
        await apply(lab, {"apiVersion": "v1", "kind": "Service", "metadata": {"name": policy.lower()}, "spec": spec})
    await apply(lab, pod("web", "node4", labels={"app": "web"}, container={"ports": [{"containerPort": 80}]}))
    await eventually(lambda: answers(30081), all)
    await lab.kubectl("label", "pod", "web", "egress=fixed")
    for family, wanted in enumerate(FIXED):
        await eventually(lambda family=family: seen(lab, "web", family), wanted.__eq__)
    assert (await answers(30080), await answers(30081)) == ([True, True], [True, True])


@features
async def test_the_observer_counts_and_logs_the_connections_that_its_filter_selects(lab):
    def flow_log(port):
        selected = [{"original": {"destinationPorts": [{"start": port, "end": port}]}}]
        return {"enabled": True, "filters": {"include": selected}}

    async def sample(name, labels):
        page = (await run(lab, "plain", "curl", "-s", "--noproxy", "*", url(address, 10666) + "metrics")).stdout
        identity = f'namespace="default",name="observed",pod="{own}",node="{node}"'
        return float(page.partition(f"gateway_{name}{{{identity},{labels}}} ")[2].partition("\n")[0] or 0)

    def records():
        (log,) = lab.directory.glob(f"logs/*{own}*observability*")
        return [json.loads(line) for line in log.read_text().splitlines() if line.startswith('{"schemaVersion"')]

    observability = {
        "interfaceMetrics": {"enabled": True},
        "conntrack": {"metrics": {"enabled": True}, "log": flow_log(81)},
    }
    await apply(lab, gateway("observed", selectors=selecting(egress="fixed"), observability=observability))
    (outside,) = await ready(lab, "observed")
    (created,) = await pods(lab, "observed")
    own, node, address = created["metadata"]["name"], created["spec"]["nodeName"], created["status"]["podIP"]
    await eventually(lambda: sample("observability_collector_up", 'collector="conntrack"'), bool)
    await eventually(lambda: seen(lab, "chosen"), outside[0].__eq__)
    await eventually(lambda: sample("conntrack_nat_flows_started_total", TCP_FLOWS.format(4)), bool)
    assert await sample("interface_tx_packets_total", 'interface="net1",type="external"') >= 3
    assert records() == []

    patch = {"spec": {"observability": {"conntrack": {"log": flow_log(80)}}}}
    await lab.kubectl("patch", "vpc-egress-gateway", "observed", "--type=merge", "-p", json.dumps(patch))
    await eventually(lambda: sample("observability_config_reload_total", 'result="success"'), (2.0).__eq__)
    await eventually(lambda: seen(lab, "chosen", 1), outside[1].__eq__)
    assert await sample("conntrack_nat_flows_active", TCP_FLOWS.format(6)) >= 1
    await run(lab, own, "conntrack", "-D", "-f", "ipv6", "-p", "tcp")
    await until(lambda: any(record["event"] == "end" for record in records()), timeout=PATIENCE)
    end = records()[-1]
    assert (end["translated"]["sourceIP"], end["original"]["destinationIP"], end["pod"]) == (
        outside[1],
        OUTSIDE[1],
        own,
    )
    assert [record["event"] for record in records() if record["conntrackID"] == end["conntrackID"]] == ["start", "end"]
    assert end["counters"]["originalPackets"] >= 3
    assert await sample("conntrack_nat_flows_active", TCP_FLOWS.format(6)) == 0
    assert await sample("conntrack_nat_packets_total", TCP_FLOWS.format(6) + ',direction="reply"') >= 3
    reasons = {one["type"]: one["reason"] for one in (await status(lab, "observed"))["conditions"]}
    assert (reasons["ObservabilityConfigured"], reasons["ServiceMonitorReady"]) == (
        "Configured",
        "ServiceMonitorCRDNotInstalled",
    )


@slow
async def test_the_first_packet_of_a_new_pod_leaves_through_the_gateway(lab, fixed):
    """The outside host answers a node's address too, so a packet on that path would show."""
    names = [f"early{number}" for number in range(4)]
    for name in names:
        script = f"curl -s --noproxy '*' -m 20 {url(OUTSIDE[0])} > /tmp/{name}; sleep 1000"
        await apply(lab, pod(name, "node3", labels={"egress": "fixed"}, container={"command": ["sh", "-c", script]}))
    for name in names:
        assert (
            await eventually(lambda name=name: run(lab, "plain", "cat", f"/tmp/{name}"), lambda r: r.stdout)
        ).stdout == "172.31.0.20\n"
    await lab.kubectl("delete", "pod", "--wait=false", *names)


@features
async def test_a_neighbour_and_an_unselected_pod_cannot_use_the_gateway(lab, fixed):
    (own,) = await pods(lab, "fixed")
    chosen = json.loads(await lab.kubectl("get", "pod", "chosen", "-o", "json"))["status"]["podIP"]
    for place, route, host in (
        ("fabric", (chosen, "via", "172.31.0.20"), chosen),
        ("plain", (OUTSIDE[0], "via", own["status"]["podIP"]), OUTSIDE[0]),
    ):
        assert (await run(lab, place, "ip", "route", "add", *route)).returncode == 0
        assert (await run(lab, place, "ping", "-c2", "-W1", host)).returncode == 1
        await run(lab, place, "ip", "route", "del", *route)


@features
async def test_an_invalid_edit_changes_nothing_and_no_replica_means_no_egress(lab, fixed):
    await lab.kubectl("patch", "vpc-egress-gateway", "fixed", "--type=merge", '-p={"spec": {"externalSubnet": "no"}}')
    await eventually(lambda: status(lab, "fixed"), lambda found: "subnet no does not exist" in json.dumps(found))
    assert await seen(lab, "chosen") == "172.31.0.20"
    await apply(lab, gateway("fixed", selectors=selecting(egress="fixed"), replicas=0))
    await eventually(lambda: pods(lab, "fixed"), lambda found: not found)
    await lab.nbctl("--wait=hv", "sync")
    assert [await seen(lab, "chosen", family) for family in (0, 1)] == ["", ""]
    await lab.kubectl("delete", "vpc-egress-gateway", "fixed")
    await eventually(lambda: seen(lab, "chosen"), lab.options.node_addresses(4)[0].__eq__)


FOREIGN_SETUP = """
sysctl -w net.ipv4.ip_forward=1 net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.net1.rp_filter=0
ip route replace default via 172.31.0.1 dev net1 table 7
ip rule add iif eth0 lookup 7
iptables -t nat -A POSTROUTING -o net1 -j MASQUERADE
"""


@slow
async def test_a_takeover_routes_to_the_pods_that_another_controller_started(lab):
    await lab.component("controller").stop()
    await apply(lab, gateway("old", selectors=selecting(egress="fixed")))
    uid = await lab.kubectl("get", "vpc-egress-gateway", "old", "-o", "jsonpath={.metadata.uid}")
    labels = {"app": "vpc-egress-gateway", "ovn.kubernetes.io/vpc-egress-gateway": "old"}
    owner = {"apiVersion": "kubeovn.io/v1", "kind": "VpcEgressGateway", "name": "old", "uid": uid.strip()}
    annotations = {"k8s.v1.cni.cncf.io/networks": "default/wire"}
    container = {"name": "gateway", "image": "x", "command": ["sh", "-ec", f"{FOREIGN_SETUP}exec sleep infinity"]}
    template = {"metadata": {"labels": labels, "annotations": annotations}, "spec": {"containers": [container]}}
    meta = {"name": "old", "namespace": "default", "labels": labels, "ownerReferences": [owner]}
    spec = {"selector": {"matchLabels": labels}, "template": template}
    await apply(lab, {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": meta, "spec": spec})
    (before,) = await eventually(lambda: pods(lab, "old"), bool)
    await lab.component("controller").start()
    ((outside, _),) = await ready(lab, "old")
    await eventually(lambda: seen(lab, "chosen"), outside.__eq__)
    assert [one["metadata"]["uid"] for one in await pods(lab, "old")] == [before["metadata"]["uid"]]
    await lab.kubectl("delete", "deployment", "old")
    await eventually(lambda: pods(lab, "old"), lambda found: [PLAN in str(one) for one in found] == [True])
    await eventually(lambda: seen(lab, "chosen", 1), lambda source: source.startswith("fd00:172:31::"))


@slow
async def test_traffic_policy_local_uses_the_replica_on_the_senders_node(lab):
    await apply(lab, gateway("near", selectors=selecting(egress="fixed"), replicas=4, trafficPolicy="Local"))
    await ready(lab, "near", 4)
    (own,) = (one for one in await pods(lab, "near") if one["spec"]["nodeName"] == "node4")
    for family, wanted in enumerate(json.loads(own["metadata"]["annotations"][PLAN])["external"]["addresses"]):
        await eventually(lambda family=family: seen(lab, "chosen", family), wanted.__eq__)


@features
async def test_each_client_keeps_one_of_several_outside_addresses(lab, blue):
    for family in (0, 1):
        first = await everyone(lab, family)
        assert len(set(first.values())) > 1
        assert set(first.values()) <= {addresses[family] for addresses in blue}
        for _ in range(2):
            assert await everyone(lab, family) == first


async def moves_and_returns(lab, failure):
    """Check that only the clients of a failed replica move, and that they return to it."""
    before = [await everyone(lab, family) for family in (0, 1)]
    name, node = await replica_of(lab, before[0][CLIENTS[0]])
    (own,) = (one for one in await pods(lab, "blue") if one["metadata"]["name"] == name)
    lost = json.loads(own["metadata"]["annotations"][PLAN])["external"]["addresses"]
    async with failure(name, node):
        for family in (0, 1):

            def moved(found, family=family):
                others = {client: source for client, source in before[family].items() if source != lost[family]}
                assert {client: found[client] for client in others} == others
                return all(source not in ("", lost[family]) for source in found.values())

            await eventually(lambda family=family: everyone(lab, family), moved)
    for family in (0, 1):
        await eventually(lambda family=family: everyone(lab, family), before[family].__eq__)


@features
async def test_replicas_take_over_from_a_silent_one_without_the_controller(lab, blue):
    await lab.component("controller").stop()
    try:
        await moves_and_returns(lab, lambda name, _: link_down(lab, name, "eth0", "net1"))
    finally:
        await lab.component("controller").start()


@slow
async def test_replicas_take_over_from_a_node_that_is_cut_off(lab, blue):
    await moves_and_returns(lab, lambda _, node: link_down(lab, node, "eth0", "eth1"))


@slow
async def test_a_replica_that_loses_the_external_gateway_hands_over(lab, blue):
    await moves_and_returns(lab, lambda name, _: link_down(lab, name, "net1"))


@slow
async def test_bfd_recovers_after_a_replica_restarts_with_new_discriminators(lab, blue):
    before = await everyone(lab)
    name, _ = await replica_of(lab, before[CLIENTS[0]])
    listening = (await run(lab, name, "ss", "-Hlunp", "sport", "=", ":3784")).stdout
    await run(lab, name, "kill", "-KILL", listening.partition("pid=")[2].partition(",")[0])

    def restarted(found):
        states = [one["status"]["containerStatuses"][0] for one in found]
        return sum(state["restartCount"] for state in states) == 1 and all(state["ready"] for state in states)

    await eventually(lambda: pods(lab, "blue"), restarted)
    await eventually(lambda: everyone(lab), before.__eq__)
    await moves_and_returns(lab, lambda name, _: link_down(lab, name, "eth0", "net1"))


@slow
async def test_scaling_down_restarts_no_pod_and_moves_only_the_clients_of_the_removed_one(lab, blue):
    before, names = await everyone(lab), {one["metadata"]["uid"] for one in await pods(lab, "blue")}
    await lab.kubectl("scale", "vpc-egress-gateway", "blue", "--replicas=2")
    left = {addresses[0] for addresses in await ready(lab, "blue", 2)}
    after = await eventually(lambda: everyone(lab), lambda found: set(found.values()) <= left)
    assert all(after[client] == source for client, source in before.items() if source in left)
    assert {one["metadata"]["uid"] for one in await pods(lab, "blue")} <= names


@slow
async def test_a_policy_without_snat_routes_in_both_directions(lab):
    policies = [{"snat": True, "subnets": ["blue-net"]}, {"ipBlocks": list(private(10))}]
    await apply(lab, merged(BLUE, {"spec": {"policies": policies, "replicas": 2}}))
    outside = await ready(lab, "blue", 2)
    for family, own in enumerate(private(10)):
        await run(lab, "fabric", "ip", "route", "add", own, "via", outside[0][family])
        await run(lab, "outside", "ip", "route", "add", own, "via", ("203.0.113.1", "2001:db8:113::1")[family])
        await eventually(lambda family=family: seen(lab, "client10", family), own.__eq__)
        assert (await run(lab, "outside", "ping", "-c1", "-W5", own)).returncode == 0
        translated = {addresses[family] for addresses in outside}
        await eventually(lambda family=family: seen(lab, "client11", family), translated.__contains__)
        await run(lab, "fabric", "ip", "route", "del", own)


@slow
@pytest.mark.skipif(not Path("/usr/lib/frr/bgpd").exists(), reason="FRR is not installed")
async def test_with_bgp_the_router_learns_the_sources_and_the_status_reports_a_neighbour_that_is_down(lab):
    neighbours = ["172.31.0.1", "fd00:172:31::1"]
    await apply(lab, custom("BgpConf", "up", localASN=65002, peerASN=65001, neighbours=neighbours, connectTime="1s"))
    await apply(lab, merged(BLUE, {"spec": {"bgpConf": "up", "replicas": 1}}))
    await eventually(lambda: status(lab, "blue"), lambda found: "a BGP neighbour" in json.dumps(found))
    await run(lab, "outside", "ip", "route", "add", private(12)[0], "via", "203.0.113.1")
    await run(lab, "outside", "ip", "route", "add", private(12)[1], "via", "2001:db8:113::1")
    async with bgp_router(lab):
        await ready(lab, "blue")
        for family in (0, 1):
            await eventually(lambda family=family: seen(lab, "client12", family), private(12)[family].__eq__)


@slow
async def test_the_external_network_can_be_an_underlay_subnet(lab):
    await lab.kubectl("delete", "subnet", "wire")
    cidrs = "172.31.0.0/24,fd00:172:31::/64"
    await apply(
        lab,
        custom("ProviderNetwork", "net1", defaultInterface="eth1"),
        custom("Vlan", "untagged", id=0, provider="net1"),
        attachment("under", type="kube-ovn", server_socket=SOCKET, provider="under.default.ovn"),
        custom("Subnet", "under", vlan="untagged", provider="under.default.ovn", cidrBlock=cidrs),
    )
    try:
        await lab.kubectl("wait", "--for=jsonpath={.status.ready}=true", "provider-network", "net1")
        addresses = ["172.31.0.21", "fd00:172:31::21"]
        spec = {"externalSubnet": "under", "externalIPs": [",".join(addresses)], "selectors": selecting(egress="fixed")}
        await apply(lab, gateway("under", **spec))
        for family, wanted in enumerate(addresses):
            await eventually(lambda family=family: seen(lab, "chosen", family), wanted.__eq__)
    finally:  # macvlan needs eth1 back
        await remove_gateways(lab)
        for key in ("subnet/under", "vlan/untagged", "provider-network/net1"):
            await lab.kubectl("delete", key)
        for node in lab.node_names:
            await eventually(lambda node=node: lab.vsctl(node, "list-br"), lambda bridges: "br-net1" not in bridges)
        await apply(lab, WIRE)
