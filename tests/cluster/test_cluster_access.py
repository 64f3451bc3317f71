"""Packets between the cluster and VPCs with cluster access. Red and blue have equal addresses on equal nodes.

Green has pods only on node2, and no `natOutgoing`. The same tests run with each proxy.
"""

from __future__ import annotations

import asyncio
import contextlib
from contextlib import AsyncExitStack, asynccontextmanager

import pytest
import pytest_asyncio
from cluster_harness import running, settle
from ovnbridge_lab import kube_proxy

from tests.support.labs import chart_lab
from tests.support.manifests import apply, custom_resource
from tests.support.traffic import (
    DUAL_STACK,
    ECHO_PORT,
    FAMILIES,
    PATIENCE,
    SCALED_PATIENCE,
    SERVER,
    ask,
    expect,
    namespace,
    open_connection,
    output,
    server,
)
from tests.support.waiting import until

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(SCALED_PATIENCE * 10)]
LONGER = pytest.mark.features

NODE1 = ("172.30.0.101", "fd00:172:30::101")
NODE2 = ("172.30.0.102", "fd00:172:30::102")
OUTSIDE = ("203.0.113.10", "2001:db8:113::10")
WEB = ("10.40.0.10", "fd00:40::10")
CLIENT = ("10.40.0.11", "fd00:40::11")
PLAIN = ("10.16.1.10", "fd00:10:16::110")
FROM_OWN_NODE = ("100.65.0.2", "fd00:100:65::2")
FORWARDED = ("100.65.0.3", "fd00:100:65::3")
DNS = ("10.96.0.10", "fd00:10:96::10")
NUMBERS = {"plain": 1, "red": 2, "blue": 3, "green": 4}
BALANCER = {"red": "172.30.0.202", "blue": "172.30.0.203"}
SHARED = "--shared-services=default/kubernetes,kube-system/kube-dns,kube-system/on-node"
TWIN_CLIENT = """
import socket, sys, time
name, host, port, source_port = sys.argv[1:]
connection = socket.create_connection((host, int(port)), timeout=20, source_address=("", int(source_port)))
for _ in range(10):
    connection.sendall(name.encode())
    print(connection.recv(99).decode())
    time.sleep(0.2)
"""


def cluster_ip(space, family=0):
    return (f"10.96.40.{NUMBERS[space]}", f"fd00:10:96::400{NUMBERS[space]}")[family]


def node_port(space):
    return 30400 + NUMBERS[space]


def service(space, name, pod, number=0, annotations=None, **spec):
    ports = [
        {"name": "http", "port": 80},
        {"name": "udp", "port": 80, "protocol": "UDP"},
        {"name": "echo", "port": ECHO_PORT},
    ]
    if number:
        spec.setdefault("type", "NodePort")
        ports[0]["nodePort"] = ports[1]["nodePort"] = number
    spec = {"selector": {"name": pod}, "ports": ports, "ipFamilyPolicy": "RequireDualStack", **spec}
    metadata = {"name": name, "namespace": space, "annotations": annotations or {}}
    return {"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}


def web_service(space, **spec):
    addresses = [cluster_ip(space, family) for family in (0, 1)]
    return service(space, "web", f"{space}-web", node_port(space), clusterIP=addresses[0], clusterIPs=addresses, **spec)


def tenant(name, *, nat_outgoing=True):
    cidrs = "10.40.0.0/24,fd00:40::/112"
    return (
        namespace(name),
        custom_resource("Vpc", name, {"ovnbridge.io/cluster-access": "true"}, namespaces=[name]),
        custom_resource(
            "Subnet", f"{name}-net", vpc=name, cidrBlock=cidrs, namespaces=[name], natOutgoing=nat_outgoing
        ),
        server(f"{name}/{name}-web", "node2", addresses=WEB),
    )


def balanced(space):
    annotations = {"ovn.kubernetes.io/service_external_ip_from_subnet": "public"}
    return web_service(space, annotations=annotations, type="LoadBalancer", loadBalancerIP=BALANCER[space])


def workloads():
    pool = {"provider": "lb.pool", "cidrBlock": "172.30.0.0/24", "excludeIps": ["172.30.0.1..172.30.0.199"]}
    return (
        custom_resource("Subnet", "public", {"ovnbridge.io/namespaces": "*"}, **pool),
        *tenant("red"),
        *tenant("blue"),
        *tenant("green", nat_outgoing=False),
        namespace("plain"),
        server("plain/plain-web", "node1", addresses=PLAIN),
        server("kube-system/dns", "node2"),
        *(server(f"{space}/client", "node1", addresses=CLIENT) for space in ("red", "blue")),
        service("kube-system", "kube-dns", "dns", clusterIP=DNS[0], clusterIPs=list(DNS)),
        web_service("plain"),
        web_service("green"),
        balanced("red"),
        balanced("blue"),
    )


VARIANTS = [
    "agent",
    pytest.param("nftables", marks=pytest.mark.slow),
    pytest.param("iptables", marks=pytest.mark.slow),
    pytest.param("ipvs", marks=(pytest.mark.kernel, pytest.mark.slow)),
]


@pytest_asyncio.fixture(scope="module", loop_scope="module", params=VARIANTS)
async def lab(request):
    proxy = request.param
    if proxy != "agent":
        kube_proxy.program()
    cni_args = [] if proxy == "agent" else [kube_proxy.AGENT_FLAG]
    async with AsyncExitStack() as stack:
        lab = chart_lab(nodes=2, network=DUAL_STACK, cni_args=cni_args, controller_args=[SHARED])
        await stack.enter_async_context(lab)
        if proxy != "agent":
            await stack.enter_async_context(kube_proxy.running(lab, proxy, DUAL_STACK.pods))
        await apply(lab, *workloads())
        await lab.wait_pods(timeout=PATIENCE * 3)
        await expect(lab, "outside", NODE1[0], ["green-web", FORWARDED[0]], node_port("green"))
        await settle(lab)
        yield lab


async def reaches(lab, place, host, name, port=80, protocol="tcp"):
    """Wait until the server with this name answers, whichever client it sees."""

    async def answers():
        return (await ask(lab, place, host, port, protocol))[:1] == [name]

    await until(answers, f"{name} answers {place} at {host} {protocol} {port}", PATIENCE)


async def open_among(lab, requests):
    """Send each request once, and return those that get an answer."""
    answers = await asyncio.gather(*(ask(lab, *request) for request in requests))
    return [request for request, answer in zip(requests, answers) if answer]


@asynccontextmanager
async def annotated(lab, *target, **annotations):
    texts = {f"ovnbridge.io/{name.replace('_', '-')}": value for name, value in annotations.items()}
    await lab.kubectl("annotate", "--overwrite", *target, *(f"{name}={value}" for name, value in texts.items()))
    try:
        yield
    finally:
        await lab.kubectl("annotate", *target, *(f"{name}-" for name in texts))


@asynccontextmanager
async def existing(lab, *objects):
    await apply(lab, *objects)
    try:
        yield
    finally:
        for one in objects:
            space = one["metadata"].get("namespace", "default")
            await lab.kubectl("delete", one["kind"], one["metadata"]["name"], "-n", space)


@pytest.mark.packets("cluster-access")
@FAMILIES
async def test_pods_reach_dns_and_the_outside_and_nodes_reach_their_services(lab, family):
    for space in ("red", "blue"):
        web = f"{space}-web"
        await reaches(lab, f"{space}/client", DNS[family], "dns", protocol="udp")
        await reaches(lab, f"{space}/{web}", DNS[family], "dns")
        await expect(lab, f"{space}/client", OUTSIDE[family], [NODE1[family]])
        await expect(lab, "node1", cluster_ip(space, family), [web, FORWARDED[family]])
        await expect(lab, "node2", cluster_ip(space, family), [web, FROM_OWN_NODE[family]])
        for node in (NODE1, NODE2):
            await expect(lab, "outside", node[family], [web, FORWARDED[family]], node_port(space))
        await expect(lab, "outside", NODE1[family], [web, FORWARDED[family]], node_port(space), "udp")


async def test_everything_else_stays_closed(lab):
    join = (
        await lab.kubectl(
            "get", "node", "node2", "-o", r"jsonpath={.metadata.annotations.ovn\.kubernetes\.io/ip_address}"
        )
    ).split(",")
    async with (
        running(lab, "node1", "/usr/bin/python3", "-c", SERVER, "node1"),
        running(lab, "node2", "/usr/bin/python3", "-c", SERVER, "node2"),
        running(lab, "central", "/usr/bin/python3", "-c", SERVER, "central"),
    ):
        for node, host in (("node1", NODE1[0]), ("node2", NODE2[0]), ("central", "172.30.0.10")):
            await reaches(lab, "plain/plain-web", host, node)
        requests = [("red/client", "172.30.0.10")]
        for family in (0, 1):
            hosts = (NODE1, NODE2, join, PLAIN, FROM_OWN_NODE)
            requests += [("red/client", host[family]) for host in hosts]
            requests += [("red/client", cluster_ip(space, family)) for space in ("plain", "blue", "green")]
            requests += [("red/client", NODE2[family], node_port(space)) for space in ("plain", "blue")]
            requests += [("green/green-web", OUTSIDE[family]), ("plain/plain-web", cluster_ip("red", family))]
            requests += [("node2", WEB[family]), ("plain/plain-web", WEB[family])]
        assert await open_among(lab, requests) == []


@LONGER
async def test_the_condition_is_true_and_the_api_server_answers(lab):
    await lab.kubectl("wait", "--for=condition=ClusterAccess", "vpc", "red", "blue", "green")
    url = "http://10.96.0.1:443/version"  # The embedded API server has no TLS.
    assert "gitVersion" in await output(lab, "green/green-web", "curl", "-s", "--noproxy", "*", "-m", "20", url)


@LONGER
async def test_each_load_balancer_leads_to_its_own_twin(lab):
    for space, host in BALANCER.items():
        await expect(lab, "outside", host, [f"{space}-web", FORWARDED[0]])
        await expect(lab, "plain/plain-web", host, [f"{space}-web", FORWARDED[0]])
    await expect(lab, "red/client", BALANCER["blue"], ["blue-web", FORWARDED[0]])
    assert await ask(lab, "green/green-web", BALANCER["blue"]) == []


@LONGER
@FAMILIES
async def test_a_pod_reaches_the_node_ports_of_its_own_vpc(lab, family):
    for node in (NODE1, NODE2):
        await reaches(lab, "red/client", node[family], "red-web", node_port("red"))
        await reaches(lab, "green/green-web", node[family], "green-web", node_port("green"))


@LONGER
@FAMILIES
async def test_equal_connections_of_two_vpcs_get_their_own_replies(lab, family):
    await twins_talk_to(lab, DNS[family], 20123 + family)


async def twins_talk_to(lab, host, source_port):
    async def talk(space):
        arguments = (space, host, str(ECHO_PORT), str(source_port))
        return (await output(lab, f"{space}/client", "/usr/bin/python3", "-c", TWIN_CLIENT, *arguments)).split()

    assert await asyncio.gather(talk("red"), talk("blue")) == [["red"] * 10, ["blue"] * 10]


@LONGER
async def test_a_shared_service_may_be_a_process_of_the_pods_own_node(lab):
    """So is the API server for a pod on a control-plane node. Its other ports stay closed at the cluster IP."""
    addresses = ["10.96.0.11", "fd00:10:96::11"]
    on_node = server("kube-system/on-node", "node1")
    on_node["spec"]["hostNetwork"] = True
    shared = service("kube-system", "on-node", "on-node", clusterIP=addresses[0], clusterIPs=addresses)
    shared["spec"]["ports"] = [{"port": ECHO_PORT, "name": "echo"}, {"port": 81, "targetPort": 80, "name": "http"}]
    async with existing(lab, on_node, shared):
        for family, host in enumerate(addresses):
            await expect(lab, "red/client", host, ["on-node", FORWARDED[family]], 81)
            await expect(lab, "red/red-web", host, ["on-node", NODE2[family]], 81)
            await twins_talk_to(lab, host, 20125 + family)
        assert await open_among(lab, [("red/client", host) for host in addresses]) == []


@LONGER
async def test_a_vpc_with_snat_keeps_its_address_and_its_clients(lab):
    physical = {"cidrBlock": "172.31.0.0/24", "gateway": "172.31.0.1", "excludeIps": ["172.31.0.1..172.31.0.127"]}
    await lab.kubectl("label", "--overwrite", "node", "node1", "ovn.kubernetes.io/external-gw=true")
    await apply(
        lab,
        custom_resource("ProviderNetwork", "uplink", defaultInterface="eth1"),
        custom_resource("Vlan", "uplink", provider="uplink", id=0),
        custom_resource("Subnet", "external", vlan="uplink", **physical),
        namespace("own"),
        custom_resource("Vpc", "own", {"ovnbridge.io/cluster-access": "true"}, namespaces=["own"], enableExternal=True),
        custom_resource("Subnet", "own-net", vpc="own", cidrBlock="10.40.0.0/24", namespaces=["own"]),
        custom_resource("OvnEip", "own", v4Ip="172.31.0.200"),
        custom_resource("OvnSnatRule", "own", ovnEip="own", vpcSubnet="own-net"),
        server("own/own-web", "node2", "own-net"),
        service("own", "local", "own-web", 30411, externalTrafficPolicy="Local", ipFamilyPolicy="SingleStack"),
    )
    await lab.wait_pods("own", timeout=PATIENCE)
    await expect(lab, "own/own-web", OUTSIDE[0], ["172.31.0.200"])
    await reaches(lab, "own/own-web", DNS[0], "dns", protocol="udp")
    await expect(lab, "outside", NODE2[0], ["own-web", OUTSIDE[0]], 30411)
    await expect(lab, "outside", NODE2[0], ["own-web", FORWARDED[0]], 30411, "udp")


@LONGER
@FAMILIES
async def test_a_reply_above_the_mtu_arrives(lab, family):
    script = "exec 3<>/dev/udp/$0/$1; echo 3000 >&3; timeout 5 dd bs=4000 count=1 status=none <&3 | wc -c"

    async def arrives(place, host, port):
        return (await output(lab, place, "bash", "-c", script, host, str(port))).strip() == "3000"

    await until(lambda: arrives("red/client", DNS[family], 80), "a large reply reaches the VPC", PATIENCE)
    await until(lambda: arrives("outside", NODE1[family], node_port("red")), "a large reply leaves it", PATIENCE)


@LONGER
async def test_the_local_policy_keeps_the_clients_address(lab):
    async with existing(lab, service("red", "local", "red-web", 30410, externalTrafficPolicy="Local")):
        for family in (0, 1):
            await expect(lab, "outside", NODE2[family], ["red-web", OUTSIDE[family]], 30410)
            for node in (NODE1, NODE2):
                await expect(lab, "node1", node[family], ["red-web", NODE1[family]], 30410)
            await expect(lab, "red/client", NODE2[family], ["red-web", CLIENT[family]], 30410)
        assert await open_among(lab, [("outside", node, 30410) for node in NODE1]) == []


@LONGER
async def test_only_its_own_vpc_reaches_the_health_check_of_a_service(lab):
    local = {"type": "LoadBalancer", "externalTrafficPolicy": "Local", "healthCheckNodePort": 30412}

    async def status(place, host):
        url = f"http://{host}:30412/healthz"
        return await output(lab, place, "curl", "-s", "--noproxy", "*", "-m5", "-o/dev/null", "-w%{http_code}", url)

    async def is_answered():
        return [await status("red/client", node[0]) for node in (NODE1, NODE2)] == ["503", "200"]

    async with existing(lab, service("red", "checked", "red-web", **local)):
        await until(is_answered, "both nodes answer the health check", PATIENCE)
        assert await open_among(lab, [("blue/client", node[0], 30412) for node in (NODE1, NODE2)]) == []


@LONGER
async def test_probes_and_host_ports_reach_the_pod_of_their_own_vpc(lab):
    def probed(space, probe):
        pod = server(f"{space}/probed", "node2", addresses=["10.40.0.12", "fd00:40::12"])
        ports = [{"containerPort": 80, "hostPort": 8000 + NUMBERS[space]}]
        pod["spec"]["containers"][0] |= {"readinessProbe": {**probe, "periodSeconds": 1}, "ports": ports}
        pod["spec"]["containers"][0]["command"][-1] = f"{space}-probed"
        return pod

    async def is_refused():
        return "would reach a pod of another VPC" in await lab.kubectl("get", "events", "-n", "green")

    red = probed("red", {"httpGet": {"port": 80}})
    blue = probed("blue", {"tcpSocket": {"port": ECHO_PORT}})
    async with existing(lab, deny_all("red"), red, blue):
        for space in ("red", "blue"):
            await lab.wait_pods(space, timeout=PATIENCE)
        await expect(lab, "node2", "10.40.0.12", ["red-probed", FROM_OWN_NODE[0]])
        for family in (0, 1):
            await expect(lab, "outside", NODE2[family], ["blue-probed", OUTSIDE[family]], 8003)
        await expect(lab, "node2", "127.0.0.1", ["blue-probed", FROM_OWN_NODE[0]], 8003)
        assert await ask(lab, "outside", NODE2[0], 8002) == []
        async with existing(lab, probed("green", {"httpGet": {"port": 80}})):
            await until(is_refused, "the second pod with this probe does not start", PATIENCE)
            await expect(lab, "node2", "10.40.0.12", ["red-probed", FROM_OWN_NODE[0]])


def deny_all(space, **rules):
    spec = {"podSelector": {}, "policyTypes": ["Ingress", "Egress"], **rules}
    metadata = {"name": "deny", "namespace": space}
    return {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": metadata, "spec": spec}


@LONGER
async def test_a_policy_allows_dns_by_selecting_its_pods(lab):
    system = {"matchLabels": {"kubernetes.io/metadata.name": "kube-system"}}
    peer = {"namespaceSelector": system, "podSelector": {"matchLabels": {"name": "dns"}}}
    async with existing(lab, deny_all("red", egress=[{"to": [peer], "ports": [{"protocol": "UDP", "port": 80}]}])):
        await settle(lab)
        for family in (0, 1):
            await reaches(lab, "red/client", DNS[family], "dns", protocol="udp")
        requests = [("red/client", DNS[0]), ("red/client", OUTSIDE[0]), ("outside", NODE2[0], node_port("red"))]
        assert await open_among(lab, requests) == []


@LONGER
@pytest.mark.parametrize("withdrawn", ["grant", "import"])
async def test_a_shared_service_needs_both_sides_and_ends_with_either(lab, withdrawn):
    """The endpoint of blue's Service has the address of red's own pod."""
    sides = {
        "grant": annotated(lab, "-n", "blue", "service", "web", namespaces="red"),
        "import": annotated(lab, "vpc", "red", imports="blue/web"),
    }
    removed = sides.pop(withdrawn)
    async with sides.popitem()[1], AsyncExitStack() as stack:
        await settle(lab)
        assert await ask(lab, "red/client", cluster_ip("blue")) == []
        async with removed:
            for family in (0, 1):
                await expect(lab, "red/client", cluster_ip("blue", family), ["blue-web", FORWARDED[family]])
                await expect(lab, "red/red-web", cluster_ip("blue", family), ["blue-web", FORWARDED[family]], 80, "udp")
            assert await ask(lab, "green/green-web", cluster_ip("blue")) == []
            round_trip = await stack.enter_async_context(open_connection(lab, "red/client", cluster_ip("blue")))
        await settle(lab)
        assert not await round_trip()


@LONGER
async def test_the_default_vpc_shares_services_in_both_directions(lab):
    async with annotated(lab, "-n", "green", "service", "web", namespaces="plain"):
        await expect(lab, "plain/plain-web", cluster_ip("green"), ["green-web", FORWARDED[0]])
        assert await ask(lab, "kube-system/dns", cluster_ip("green")) == []
    async with (
        annotated(lab, "-n", "plain", "service", "web", namespaces="*"),
        annotated(lab, "vpc", "green", imports="plain/web"),
    ):
        await reaches(lab, "green/green-web", cluster_ip("plain", 1), "plain-web")
        assert await ask(lab, "red/client", cluster_ip("plain")) == []


@LONGER
async def test_a_platform_reaches_the_services_with_its_labels(lab):
    await lab.kubectl("label", "--overwrite", "-n", "red", "service", "web", "app=importer")
    async with annotated(lab, "namespace", "plain", tenant_services="app=importer"):
        await expect(lab, "plain/plain-web", cluster_ip("red"), ["red-web", FORWARDED[0]])
        assert await ask(lab, "plain/plain-web", cluster_ip("blue")) == []


@LONGER
async def test_a_tenants_own_endpoints_open_no_way_out(lab):
    """A Service without a selector may name a node or an outside host, and its tenant may import it."""

    def leading_to(name, host, number):
        made = service("green", name, "", annotations={"ovnbridge.io/namespaces": "*"}, clusterIP=f"10.96.41.{number}")
        made["spec"] |= {"selector": None, "ipFamilyPolicy": "SingleStack"}
        # The reference to a missing pod puts the Service into the default VPC.
        endpoint = {"addresses": [host], "targetRef": {"kind": "Pod", "name": "missing"}}
        metadata = {"name": name, "namespace": "green", "labels": {"kubernetes.io/service-name": name}}
        body = {"addressType": "IPv4", "endpoints": [endpoint], "ports": [{"name": "http", "port": 80}]}
        return made, {"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": metadata, **body}

    targets = {"here": NODE2[0], "there": NODE1[0], "beyond": OUTSIDE[0]}
    objects = [one for number, target in enumerate(targets.items(), 1) for one in leading_to(*target, number)]
    async with (
        running(lab, "node1", "/usr/bin/python3", "-c", SERVER, "node1"),
        running(lab, "node2", "/usr/bin/python3", "-c", SERVER, "node2"),
        existing(lab, *objects),
        annotated(lab, "vpc", "green", imports=",".join(f"green/{name}" for name in targets)),
    ):
        await reaches(lab, "node2", "10.96.41.1", "node2")
        await reaches(lab, "node2", "10.96.41.2", "node1")
        await expect(lab, "node2", "10.96.41.3", [NODE2[0]])
        await settle(lab)
        assert await open_among(lab, [("green/green-web", f"10.96.41.{number}") for number in (1, 2, 3)]) == []


@LONGER
async def test_nodes_reach_an_endpoint_that_has_only_an_address(lab):
    manual = service("red", "manual", "", clusterIP="10.96.41.9")
    manual["spec"] |= {"selector": None, "ipFamilyPolicy": "SingleStack"}
    metadata = {"name": "manual", "namespace": "red", "labels": {"kubernetes.io/service-name": "manual"}}
    body = {"addressType": "IPv4", "endpoints": [{"addresses": [WEB[0]]}], "ports": [{"name": "http", "port": 80}]}
    endpoints = {"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": metadata, **body}
    async with existing(lab, manual, endpoints):
        for place in ("node1", "node2", "red/client"):
            await reaches(lab, place, "10.96.41.9", "red-web")


@LONGER
async def test_a_node_without_pods_of_a_vpc_has_no_flows_for_it(lab):
    keys = set()
    for name in ("green", "green-net", "cluster_access.green"):
        key = await lab.sbctl("--bare", "--columns=tunnel_key", "find", "Datapath_Binding", f"external_ids:name={name}")
        keys.add(f"metadata={int(key):#x}")

    async def count(node):
        flows = await lab.appctl(node, "ovs-vswitchd", "bridge/dump-flows", "br-int")
        return sum(not keys.isdisjoint(line.replace(" ", ",").split(",")) for line in flows.splitlines())

    assert await count("node2") > 100
    assert await count("node1") <= 20


@LONGER
async def test_connections_survive_a_restart_of_the_agents(lab):
    async with (
        open_connection(lab, "red/client", DNS[0]) as leaving,
        open_connection(lab, "node1", cluster_ip("blue")) as entering,
    ):
        agents = [lab.component(f"cni-{node}") for node in lab.node_names]
        for agent in agents:
            await agent.kill()
        try:
            await expect(lab, "outside", NODE1[0], ["red-web", FORWARDED[0]], node_port("red"))
        finally:
            await asyncio.gather(*(agent.restart() for agent in agents))
        await settle(lab)
        assert await leaving()
        assert await entering()


@LONGER
async def test_a_deleted_link_comes_back_and_leaks_nothing_meanwhile(lab):
    """Without its route, a marked packet would follow the main table to the physical network."""
    name = await lab.vsctl(
        "node2", "--bare", "--columns=name", "find", "Interface", "external_ids:iface-id=cluster_access.red"
    )
    await lab.vsctl("node2", "del-port", name.strip())
    for family in (0, 1):
        await expect(lab, "outside", NODE1[family], ["red-web", FORWARDED[family]], node_port("red"))
        await reaches(lab, "red/red-web", DNS[family], "dns")


@LONGER
async def test_a_vpc_is_closed_again_without_the_annotation(lab):
    async def has_link():
        return "cluster_access.green" in await lab.vsctl("node2", "--columns=external_ids", "list", "Interface")

    async def lost_link():
        return not await has_link()

    async with open_connection(lab, "green/green-web", DNS[0]) as round_trip:
        await lab.kubectl("annotate", "vpc", "green", "ovnbridge.io/cluster-access-")
        try:
            await until(lost_link, "the link is deleted", PATIENCE)
            await settle(lab)
            assert not await round_trip()
            requests = [("green/green-web", DNS[0]), ("outside", NODE2[0], node_port("green"))]
            assert await open_among(lab, requests) == []
            assert "cluster_access.green" not in await lab.nbctl("show")
        finally:
            await lab.kubectl("annotate", "vpc", "green", "ovnbridge.io/cluster-access=true")
    await reaches(lab, "green/green-web", DNS[0], "dns")


@LONGER
async def test_a_vpc_has_ipv6_egress_beside_the_reverse_path_filter_of_firewalld(lab):
    rules = "icmpv6 type nd-neighbor-solicit accept; meta nfproto ipv6 fib saddr . mark . iif oif missing drop;"
    table = (
        f"table inet firewalld {{ chain filter_PREROUTING {{ type filter hook prerouting priority 10; {rules} }}; }}"
    )
    seen = await until(lambda: ask(lab, "red/client", OUTSIDE[1]), "egress", PATIENCE)
    async with contextlib.AsyncExitStack() as stack:
        for node in lab.node_names:
            await lab.node_exec(node, "nft", table)
            stack.push_async_callback(lab.node_exec, node, "nft", "delete table inet firewalld")
        await expect(lab, "red/client", OUTSIDE[1], seen)
