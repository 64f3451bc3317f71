"""VpcEgressGateway with packets, as the lab's outside host sees them, in both families.

The tests share one lab and run in their order. The lab has port security on.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from pathlib import Path

import pytest
import pytest_asyncio
from ovnbridge_lab import Lab, Network
from ovnbridge_lab.processes import SLOWDOWN

from tests.support.bgp_router import bgp_router
from tests.support.manifests import apply, ovn, pod
from tests.support.waiting import until

pytestmark = [pytest.mark.slow, pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(300 * SLOWDOWN)]
FAMILIES = pytest.mark.parametrize("family", [0, 1], ids=["IPv4", "IPv6"])
PATIENCE = 60 * SLOWDOWN
OUTSIDE = ("203.0.113.10", "2001:db8:113::10")
SOCKET = "/run/openvswitch/kube-ovn-daemon.sock"
CLIENTS = [f"client{number}" for number in range(10, 18)]
PLAN = "ovnbridge.io/egress-plan"


def custom(kind, name, **spec):
    meta = {"name": name, **({"namespace": "default"} if kind == "VpcEgressGateway" else {})}
    return {"apiVersion": "kubeovn.io/v1", "kind": kind, "metadata": meta, "spec": spec}


def attachment(name, **config):
    meta = {"name": name, "namespace": "default"}
    spec = {"config": json.dumps({"cniVersion": "0.3.1", **config})}
    return {"apiVersion": "k8s.cni.cncf.io/v1", "kind": "NetworkAttachmentDefinition", "metadata": meta, "spec": spec}


def macvlan(name):
    ipam = {"type": "kube-ovn", "server_socket": SOCKET, "provider": f"{name}.default"}
    return attachment(name, type="macvlan", master="eth1", ipam=ipam)


def gateway(name, **spec):
    return custom("VpcEgressGateway", name, **{"image": "ovnbridge", "externalSubnet": "wire", **spec})


def selecting(**labels):
    return [{"podSelector": {"matchLabels": labels}}]


def private(number):
    return f"10.70.0.{number}", f"fd00:10:70::{number}"


BLUE = gateway(
    "blue",
    vpc="blue",
    internalSubnet="blue-gateways",
    replicas=3,
    policies=[{"snat": True, "subnets": ["blue-net"]}],
    bfd={"enabled": True, "minRX": 300 * SLOWDOWN, "minTX": 300 * SLOWDOWN, "multiplier": 3},
)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab():
    network = Network(
        pods="10.16.0.0/16,fd00:10:16::/112",
        join="100.64.0.0/16,fd00:100:64::/112",
        services="10.96.0.0/12,fd00:10:96::/112",
    )
    async with Lab(nodes=4, network=network, controller_args=("--port-security=true",)) as lab:
        await lab.apply(Path(__file__).parents[2] / "examples/multus-lab-crd.yaml")
        await lab.component("controller").restart()  # It would notice the new CRD only after 30 s.
        await lab.kubectl("label", "node", "node1", "node2", "node3", "gateway=true")
        excluded = ["172.31.0.1..172.31.0.49", "fd00:172:31::1..fd00:172:31::49"]
        await apply(
            lab,
            macvlan("wire"),
            custom(
                "Subnet",
                "wire",
                provider="wire.default",
                cidrBlock="172.31.0.0/24,fd00:172:31::/64",
                excludeIps=excluded,
            ),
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


def url(family):
    return f"http://[{OUTSIDE[1]}]/" if family else f"http://{OUTSIDE[0]}/"


async def seen(lab, name, family=0):
    """Return the source address that the outside host sees, or ""."""
    return (await run(lab, name, "curl", "-sg", "--noproxy", "*", "-m", str(SLOWDOWN), url(family))).stdout.strip()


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


@FAMILIES
async def test_a_selected_pod_leaves_through_the_gateway_and_others_through_their_node(lab, family):
    await apply(lab, gateway("fixed", selectors=selecting(egress="fixed"), externalIPs=["172.31.0.20,fd00:172:31::20"]))
    assert await ready(lab, "fixed") == [["172.31.0.20", "fd00:172:31::20"]]
    await eventually(lambda: seen(lab, "chosen", family), ("172.31.0.20", "fd00:172:31::20")[family].__eq__)
    assert await seen(lab, "plain", family) == lab.options.node_addresses(4)[family]


@FAMILIES
async def test_a_selected_pod_still_talks_with_pods_and_nodes(lab, family):
    own = json.loads(await lab.kubectl("get", "pod", "chosen", "-o", "json"))["status"]["podIPs"][family]["ip"]
    for place, host in (("plain", own), ("node1", own), ("chosen", lab.options.node_addresses(1)[family])):
        assert (await run(lab, place, "ping", "-c1", "-W5", host)).returncode == 0, (place, host)


@FAMILIES
async def test_a_selected_pods_reply_returns_only_if_the_request_was_translated(lab, family):
    """With `externalTrafficPolicy: Local`, the reply is for the outside host's address. The guide lists this limit."""

    async def answers(port):
        node = lab.options.node_addresses(4)[family]
        address = f"http://[{node}]:{port}/" if family else f"http://{node}:{port}/"
        return (await run(lab, "outside", "curl", "-sg", "--noproxy", "*", "-m2", address)).returncode == 0

    for policy, port in (("Cluster", 30080), ("Local", 30081)):
        spec = {"type": "NodePort", "externalTrafficPolicy": policy, "ipFamilyPolicy": "RequireDualStack"}
        spec |= {"selector": {"app": "web"}, "ports": [{"port": 80, "nodePort": port}]}
        await apply(lab, {"apiVersion": "v1", "kind": "Service", "metadata": {"name": policy.lower()}, "spec": spec})
    await apply(lab, pod("web", "node4", labels={"app": "web"}, container={"ports": [{"containerPort": 80}]}))
    await eventually(lambda: answers(30081), bool)
    await lab.kubectl("label", "pod", "web", "egress=fixed")
    await eventually(lambda: seen(lab, "web", family), ("172.31.0.20", "fd00:172:31::20")[family].__eq__)
    assert (await answers(30080), await answers(30081)) == (True, False)
    await lab.kubectl("label", "pod", "web", "egress-")


async def test_the_first_packet_of_a_new_pod_leaves_through_the_gateway(lab):
    """The outside host answers a node's address too, so a packet on that path would show."""
    names = [f"early{number}" for number in range(4)]
    for name in names:
        script = f"curl -s --noproxy '*' -m 20 {url(0)} > /tmp/{name}; sleep 1000"
        await apply(lab, pod(name, "node3", labels={"egress": "fixed"}, container={"command": ["sh", "-c", script]}))
    for name in names:
        assert (
            await eventually(lambda name=name: run(lab, "plain", "cat", f"/tmp/{name}"), lambda r: r.stdout)
        ).stdout == "172.31.0.20\n"
    await lab.kubectl("delete", "pod", "--wait=false", *names)


async def test_a_neighbour_and_an_unselected_pod_cannot_use_the_gateway(lab):
    (own,) = await pods(lab, "fixed")
    chosen = json.loads(await lab.kubectl("get", "pod", "chosen", "-o", "json"))["status"]["podIP"]
    for place, route, host in (
        ("fabric", (chosen, "via", "172.31.0.20"), chosen),
        ("plain", (OUTSIDE[0], "via", own["status"]["podIP"]), OUTSIDE[0]),
    ):
        assert (await run(lab, place, "ip", "route", "add", *route)).returncode == 0
        assert (await run(lab, place, "ping", "-c2", "-W1", host)).returncode == 1
        await run(lab, place, "ip", "route", "del", *route)


async def test_a_sender_learns_a_smaller_external_mtu(lab):
    (own,) = await pods(lab, "fixed")
    await run(lab, own["metadata"]["name"], "ip", "link", "set", "net1", "mtu", "1300")
    result = await run(lab, "chosen", "ping", "-c2", "-W2", "-Mdo", "-s1320", OUTSIDE[0])
    assert "mtu = 1300" in result.stdout


async def test_an_invalid_edit_changes_nothing_and_no_replica_means_no_egress(lab):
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
    await lab.kubectl("delete", "vpc-egress-gateway", "old")


async def test_traffic_policy_local_uses_the_replica_on_the_senders_node(lab):
    await apply(lab, gateway("near", selectors=selecting(egress="fixed"), replicas=4, trafficPolicy="Local"))
    await ready(lab, "near", 4)
    (own,) = (one for one in await pods(lab, "near") if one["spec"]["nodeName"] == "node4")
    for family, wanted in enumerate(json.loads(own["metadata"]["annotations"][PLAN])["external"]["addresses"]):
        await eventually(lambda family=family: seen(lab, "chosen", family), wanted.__eq__)
    await lab.kubectl("delete", "vpc-egress-gateway", "near")


@FAMILIES
async def test_each_client_keeps_one_of_several_outside_addresses(lab, family):
    await apply(lab, {**BLUE, "spec": {**BLUE["spec"], "nodeSelector": [{"matchLabels": {"gateway": "true"}}]}})
    outside = {addresses[family] for addresses in await ready(lab, "blue", 3)}
    first = await eventually(lambda: everyone(lab, family), lambda found: all(found.values()))
    assert len(set(first.values())) > 1
    assert set(first.values()) <= outside
    for _ in range(3):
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


async def test_replicas_take_over_from_a_silent_one_without_the_controller(lab):
    await lab.component("controller").stop()
    try:
        await moves_and_returns(lab, lambda name, _: link_down(lab, name, "eth0", "net1"))
    finally:
        await lab.component("controller").start()


async def test_replicas_take_over_from_a_node_that_is_cut_off(lab):
    await moves_and_returns(lab, lambda _, node: link_down(lab, node, "eth0", "eth1"))


async def test_a_replica_that_loses_the_external_gateway_hands_over(lab):
    await moves_and_returns(lab, lambda name, _: link_down(lab, name, "net1"))


async def test_bfd_recovers_after_a_replica_restarts_with_new_discriminators(lab):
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


async def test_scaling_down_restarts_no_pod_and_moves_only_the_clients_of_the_removed_one(lab):
    before, names = await everyone(lab), {one["metadata"]["uid"] for one in await pods(lab, "blue")}
    await lab.kubectl("scale", "vpc-egress-gateway", "blue", "--replicas=2")
    left = {addresses[0] for addresses in await ready(lab, "blue", 2)}
    after = await eventually(lambda: everyone(lab), lambda found: set(found.values()) <= left)
    assert all(after[client] == source for client, source in before.items() if source in left)
    assert {one["metadata"]["uid"] for one in await pods(lab, "blue")} <= names


@FAMILIES
async def test_a_policy_without_snat_routes_in_both_directions(lab, family):
    policies = [{"snat": True, "subnets": ["blue-net"]}, {"ipBlocks": list(private(10))}]
    await lab.kubectl(
        "patch", "vpc-egress-gateway", "blue", "--type=merge", "-p", json.dumps({"spec": {"policies": policies}})
    )
    own, outside = private(10)[family], await ready(lab, "blue", 2)
    await run(lab, "fabric", "ip", "route", "add", own, "via", outside[0][family])
    await run(lab, "outside", "ip", "route", "add", own, "via", ("203.0.113.1", "2001:db8:113::1")[family])
    await eventually(lambda: seen(lab, "client10", family), own.__eq__)
    assert (await run(lab, "outside", "ping", "-c1", "-W5", own)).returncode == 0
    assert await seen(lab, "client11", family) in {addresses[family] for addresses in outside}
    await run(lab, "fabric", "ip", "route", "del", own)


@pytest.mark.skipif(not Path("/usr/lib/frr/bgpd").exists(), reason="FRR is not installed")
async def test_with_bgp_the_router_learns_the_sources_and_the_status_reports_a_neighbour_that_is_down(lab):
    neighbours = ["172.31.0.1", "fd00:172:31::1"]
    await apply(lab, custom("BgpConf", "up", localASN=65002, peerASN=65001, neighbours=neighbours, connectTime="1s"))
    await lab.kubectl(
        "patch", "vpc-egress-gateway", "blue", "--type=merge", '-p={"spec": {"bgpConf": "up", "replicas": 1}}'
    )
    await eventually(lambda: status(lab, "blue"), lambda found: "a BGP neighbour" in json.dumps(found))
    await run(lab, "outside", "ip", "route", "add", private(12)[0], "via", "203.0.113.1")
    await run(lab, "outside", "ip", "route", "add", private(12)[1], "via", "2001:db8:113::1")
    async with bgp_router(lab):
        await ready(lab, "blue")
        for family in (0, 1):
            await eventually(lambda family=family: seen(lab, "client12", family), private(12)[family].__eq__)


async def test_the_external_network_can_be_an_underlay_subnet(lab):
    await lab.kubectl("delete", "vpc-egress-gateway", "--all")
    await eventually(lambda: lab.kubectl("get", "pods", "-l", "app=vpc-egress-gateway", "-o", "name"), "".__eq__)
    await lab.kubectl("delete", "subnet", "wire")
    cidrs = "172.31.0.0/24,fd00:172:31::/64"
    await apply(
        lab,
        custom("ProviderNetwork", "net1", defaultInterface="eth1"),
        custom("Vlan", "untagged", id=0, provider="net1"),
        attachment("under", type="kube-ovn", server_socket=SOCKET, provider="under.default.ovn"),
        custom("Subnet", "under", vlan="untagged", provider="under.default.ovn", cidrBlock=cidrs),
    )
    await lab.kubectl("wait", "--for=jsonpath={.status.ready}=true", "provider-network", "net1")
    addresses = ["172.31.0.21", "fd00:172:31::21"]
    spec = {"externalSubnet": "under", "externalIPs": [",".join(addresses)], "selectors": selecting(egress="fixed")}
    await apply(lab, gateway("under", **spec))
    for family, wanted in enumerate(addresses):
        await eventually(lambda family=family: seen(lab, "chosen", family), wanted.__eq__)
