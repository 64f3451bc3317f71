"""The four rules of docs/operations/tenancy.md, with packets, in both families and without the webhook.

Each tenant has the name of its exit. A destination counts as closed only after another client has reached it.
"""

from __future__ import annotations

import json
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

import pytest
import pytest_asyncio
from cluster_harness import on_node, running, settle
from ovnbridge_lab import kube_proxy
from tenant_lab import all_answer, external_network, numbered_service, open_among, patch, thing

from ovnbridge.model.tenant_objects import subnet_name, vpc_name
from tests.boundary.neighbours import OFFICE, cluster_ips, selecting, standard_class
from tests.support.gateway_lab import SOCKET
from tests.support.labs import chart_lab
from tests.support.manifests import apply, custom_resource, ovn
from tests.support.nat_gateway_lab import install_multus
from tests.support.scenarios.tenant_networks import APPS, network, tenant
from tests.support.traffic import DUAL_STACK, PATIENCE, SCALED_PATIENCE, SERVER, expect, namespace, output, server

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(SCALED_PATIENCE * 10), pytest.mark.features]

NODE1 = ("172.30.0.101", "fd00:172:30::101")
NODE2 = ("172.30.0.102", "fd00:172:30::102")
NEIGHBOUR = ("172.30.0.1", "fd00:172:30::1")
"""The physical router, as a host in the nodes' network."""
OUTSIDE = ("203.0.113.10", "2001:db8:113::10")
PLAIN = ("10.16.1.10", "fd00:10:16::110")
FLOATING = ("172.31.0.201", "fd00:172:31::201")
OFFICE_HOST = "192.168.77.50"
BALANCER = "172.30.0.222"
IPVS_LINK = "kube-ipvs0"
EXITS = ("link", "snat", "floating", "gateway", "nat-pod", "peered")
NUMBERS = {"kube-system": 10, "plain": 21, "other": 22, "snat": 23, "link": 24}
FROM_POOL = ovn(service_external_ip_from_subnet="public")
FOR_ALL = {"ovnbridge.io/namespaces": "*"}


def service(key, annotations=None, number=0, **spec):
    return numbered_service(key, number or NUMBERS[key.partition("/")[0]], annotations, **spec)


def leading_to(key, number, hosts):
    yield service(key, number=number, selector=None)
    labels = {"kubernetes.io/service-name": key.partition("/")[2]}
    for family, host in zip(("IPv4", "IPv6"), hosts):
        body = {"addressType": family, "endpoints": [{"addresses": [host]}], "ports": [{"name": "http", "port": 80}]}
        yield thing("discovery.k8s.io/v1", "EndpointSlice", f"{key}-{family.lower()}", None, labels, **body)


def platform():
    public = {"provider": "lb.pool", "cidrBlock": "172.30.0.0/24", "excludeIps": ["172.30.0.1..172.30.0.199"]}
    return (
        *external_network(),
        custom_resource("Subnet", "public", FOR_ALL, **public),
        standard_class(),
        namespace("plain"),
        *map(tenant, (*EXITS, "other")),
    )


def workloads():
    office = APPS | {"cidr": ",".join(OFFICE)}
    imports = ["other/web", "plain/web"]
    return (
        network("link/main", office, egress="Node", imports=imports),
        network("other/main", egress="Node"),
        network("snat/main", egress="Dedicated", imports=imports),
        network("floating/main", egress="Dedicated"),
        network("gateway/main"),
        network("nat-pod/main", office),
        network("peered/main", office),
        *(server(f"{name}/{name}", "node2" if name == "snat" else "node1") for name in EXITS),
        *(server(f"{name}/{name}", "node2") for name in ("other", "kube-system")),
        server("plain/plain", "node1", addresses=PLAIN),
        service("kube-system/kube-dns"),
        service("plain/web", FOR_ALL),
        service("snat/web"),
        service("other/web", FROM_POOL | FOR_ALL, type="LoadBalancer", loadBalancerIP=BALANCER),
    )


async def add_exits(lab):
    """Only an administrator can give a tenant these."""
    config = {"cniVersion": "0.3.1", "type": "macvlan", "master": "br-uplink", "mode": "bridge"}
    config["ipam"] = {"type": "kube-ovn", "provider": "wire.kube-system", "server_socket": SOCKET}
    gateway = {
        "vpc": vpc_name("gateway/main"),
        "externalSubnet": "wire",
        "externalIPs": ["172.31.0.40,fd00:172:31::40"],
        "policies": [{"snat": True, "subnets": [subnet_name("gateway/main", "apps")]}],
    }
    await lab.kubectl("label", "--overwrite", "namespace", "kube-system", "ovnbridge.io/network-admin=true")
    await apply(
        lab,
        custom_resource("OvnEip", "floating", v4Ip=FLOATING[0], v6Ip=FLOATING[1], externalSubnet="external"),
        custom_resource("OvnFip", "floating", ovnEip="floating", ipName="floating.floating"),
        thing(
            "k8s.cni.cncf.io/v1", "NetworkAttachmentDefinition", "kube-system/wire", spec={"config": json.dumps(config)}
        ),
        custom_resource("Subnet", "wire", provider="wire.kube-system", cidrBlock="172.31.0.0/24,fd00:172:31::/64"),
        thing("kubeovn.io/v1", "VpcEgressGateway", "kube-system/gateway", spec=gateway),
    )
    await add_nat_gateway(lab)
    peered = vpc_name("peered/main")
    for here, there, number, cidr in (
        (peered, "ovn-cluster", 1, "10.16.0.0/16"),
        ("ovn-cluster", peered, 2, "192.168.77.0/28"),
    ):
        peering = {"remoteVpc": there, "localConnectIP": f"169.254.10.{number}/30"}
        route = {"cidr": cidr, "nextHopIP": f"169.254.10.{3 - number}", "policy": "policyDst"}
        await patch(lab, "vpc", here, vpcPeerings=[peering], staticRoutes=[route])


async def add_nat_gateway(lab):
    vpc = vpc_name("nat-pod/main")
    hops = {"0.0.0.0/0": "192.168.77.254", "::/0": "fd00:192:168:77::254"}
    inside = {"vpc": vpc, "subnet": subnet_name("nat-pod/main", "apps"), "lanIp": ",".join(hops.values())}
    await apply(
        lab,
        custom_resource("VpcNatGateway", "nat-pod", externalSubnets=["wire"], **inside),
        custom_resource("IptablesEIP", "nat-pod", natGwDp="nat-pod", v4ip="172.31.0.41", v6ip="fd00:172:31::41"),
        custom_resource("IptablesSnatRule", "nat-pod", eip="nat-pod", internalCIDR=",".join(OFFICE)),
    )
    await patch(lab, "vpc", vpc, staticRoutes=[{"cidr": cidr, "nextHopIP": hop} for cidr, hop in hops.items()])


def listener(lab, machine, port=80):
    program = SERVER.replace(", 80)", f", {port})").replace("(80,", f"({port},").replace("args=(7,", "args=(0,")
    return running(lab, machine, "/usr/bin/python3", "-c", program, machine)


PROXIES = [
    "agent",
    pytest.param("iptables", marks=pytest.mark.slow),
    pytest.param("ipvs", marks=(pytest.mark.kernel, pytest.mark.slow)),
]


@pytest_asyncio.fixture(scope="module", loop_scope="module", params=PROXIES)
async def lab(request):
    has_kube_proxy = request.param != "agent"
    if has_kube_proxy:
        kube_proxy.program()
    flags = {"cni_args": [kube_proxy.AGENT_FLAG] if has_kube_proxy else [], "controller_args": ["--enable-anp=true"]}
    async with AsyncExitStack() as stack:
        lab = chart_lab(nodes=2, network=DUAL_STACK, webhook=False, reason="the rules hold without it", **flags)
        await stack.enter_async_context(lab)
        if has_kube_proxy:
            await stack.enter_async_context(kube_proxy.running(lab, request.param, DUAL_STACK.pods))
        for machine, port in (("node1", 80), ("node2", 80), ("node2", 6641), ("fabric", 80)):
            await stack.enter_async_context(listener(lab, machine, port))
        await install_multus(lab)
        await lab.apply(Path(__file__).parents[2] / "examples" / "domain-names-lab-crd.yaml")
        await lab.kubectl("label", "--overwrite", "node", "node1", "ovn.kubernetes.io/external-gw=true")
        await apply(lab, *platform(), *workloads())
        await lab.wait_pods(timeout=PATIENCE * 3)
        await add_exits(lab)
        for family in (0, 1):
            await expect(lab, "floating/floating", OUTSIDE[family], [FLOATING[family]])
        await settle(lab)
        yield lab


def pod_of(name):
    return f"{name}/{name}"


# -- What is closed is closed through every exit

CLOSED = [
    *((host, 80) for hosts in (NODE1, NODE2, NEIGHBOUR, PLAIN) for host in hosts),
    *((host, port) for host in NODE2 for port in (6641, 30000 + NUMBERS["plain"], 30000 + NUMBERS["other"])),
]


@pytest.mark.parametrize("name", EXITS)
async def test_no_exit_leads_into_the_cluster(lab, name):
    await all_answer(lab, [("node1", *destination) for destination in CLOSED])
    if name == "peered":
        address = await lab.kubectl("get", "pod", "-n", name, name, "-o", "jsonpath={.status.podIP}")
        await expect(lab, "plain/plain", address, [name, PLAIN[0]])
    else:
        await all_answer(lab, [(pod_of(name), host) for host in OUTSIDE])
    assert await open_among(lab, [(pod_of(name), *destination) for destination in CLOSED]) == []


async def test_what_is_published_or_its_own_stays_open(lab):
    wanted = {(pod_of(name), BALANCER): "other" for name in ("link", "snat", "floating")}
    wanted |= {("snat/snat", host): "floating" for host in FLOATING}
    wanted |= {("fabric", host): "floating" for host in FLOATING}
    wanted |= {("snat/snat", host, 30000 + NUMBERS["snat"]): "snat" for host in NODE2}
    assert await all_answer(lab, wanted) == list(wanted.values())
    assert await open_among(lab, [("floating/floating", host, 30000 + NUMBERS["snat"]) for host in NODE2]) == []


async def test_a_published_address_leads_to_no_node_port(lab):
    """The address is local on the node that announces it."""
    ports = [30000 + NUMBERS[space] for space in ("plain", "other")]
    await all_answer(lab, [("snat/snat", BALANCER), *(("outside", NODE1[0], port) for port in ports)])
    assert await open_among(lab, [("snat/snat", BALANCER, port) for port in ports]) == []


@asynccontextmanager
async def local_on_loopback(lab, host):
    """A program other than kube-proxy makes the address local."""
    await lab.node_exec("node1", "ip", "address", "add", f"{host}/32", "dev", "lo")
    try:
        await settle(lab)
        yield
    finally:
        await lab.node_exec("node1", "ip", "address", "delete", f"{host}/32", "dev", "lo")


async def test_a_shared_cluster_ip_leads_to_no_node_port(lab):
    host, _ = cluster_ips(NUMBERS["kube-system"])
    port = 30000 + NUMBERS["other"]
    await all_answer(lab, [("link/link", host), ("outside", NODE1[0], port)])
    async with local_on_loopback(lab, host):
        assert await open_among(lab, [("link/link", host, port)]) == []


@asynccontextmanager
async def local_as_with_ipvs(lab, *hosts):
    """kube-proxy's IPVS mode makes each address of a Service local on every node."""
    async with AsyncExitStack() as stack:
        for node in lab.node_names:
            if IPVS_LINK in await output(lab, node, "ip", "link"):
                continue
            await lab.node_exec(node, "ip", "link", "add", IPVS_LINK, "type", "bridge")
            stack.push_async_callback(lab.node_exec, node, "ip", "link", "delete", IPVS_LINK)
            for host in hosts:
                await lab.node_exec(node, "ip", "address", "add", f"{host}/32", "dev", IPVS_LINK)
        await settle(lab)
        yield


async def test_a_services_local_address_leads_to_no_node_port(lab):
    hosts = (cluster_ips(NUMBERS["kube-system"])[0], BALANCER)
    port = 30000 + NUMBERS["other"]
    targets = [(client, host) for client in ("link/link", "snat/snat") for host in hosts]
    await all_answer(lab, [*targets, ("outside", NODE1[0], port)])
    async with local_as_with_ipvs(lab, *hosts):
        assert await open_among(lab, [(*target, port) for target in targets]) == []


async def test_a_node_port_without_endpoints_rejects_nothing_at_anothers_address(lab):
    host, _ = cluster_ips(51)
    high = service("plain/high", number=51)
    high["spec"]["ports"][0] |= {"port": 30050, "targetPort": 80}
    await apply(lab, high, service("link/empty", number=50, selector={"name": "nobody"}))
    for made_local in (local_as_with_ipvs, local_on_loopback):
        async with made_local(lab, host):
            assert await all_answer(lab, [("node1", host, 30050)]) == ["plain"]


async def test_doctor_derives_the_same_ranges_while_the_agent_is_down(lab):
    await settle(lab)
    await lab.component("cni-node2").stop()
    try:
        await lab.node_exec("node2", "nft", "flush set inet ovnbridge access-nodes4")
        report = await on_node(lab, "node2", "doctor", "--node", "node2")
    finally:
        await lab.component("cni-node2").start()
    assert "access-nodes4" in report
    assert "access-closed" not in report
    await all_answer(lab, [("snat/snat", NODE1[0], 30000 + NUMBERS["snat"])])


async def test_a_grant_opens_its_addresses_to_its_vpc_but_not_ovn(lab):
    target = ("vpc", vpc_name("floating/main"))
    await lab.kubectl("annotate", *target, f"ovnbridge.io/open-cidrs={','.join(NODE2)}")
    try:
        await all_answer(lab, [("floating/floating", host) for host in NODE2])
        requests = [("floating/floating", host) for host in NEIGHBOUR]
        requests += [("floating/floating", host, 6641) for host in NODE2]
        assert await open_among(lab, [*requests, *(("snat/snat", host) for host in NODE2)]) == []
    finally:
        await lab.kubectl("annotate", *target, "ovnbridge.io/open-cidrs-")
        await settle(lab)


async def test_ovns_ports_accept_only_nodes_and_granted_hosts(lab):
    """A node port would give the client the address of a node."""
    objects = list(leading_to("plain/database", 40, NODE2))
    for endpoints in objects[1:]:
        endpoints["ports"][0]["port"] = 6641
    await apply(lab, *objects)
    ways = [*((host, 6641) for host in NODE2), *((host, 30040) for host in NODE1)]
    await all_answer(lab, [("node1", *way) for way in ways])
    assert await open_among(lab, [("outside", *way) for way in ways]) == []
    await lab.kubectl("annotate", "subnet", "join", f"ovnbridge.io/allow-databases-from={','.join(OUTSIDE)}")
    await all_answer(lab, [("outside", *way) for way in ways])
    assert await open_among(lab, [(place, *way) for place in ("fabric", "plain/plain") for way in ways]) == []


async def test_a_hand_written_endpoint_publishes_nothing_closed(lab):
    targets = {41: PLAIN, 42: NODE2, 43: NEIGHBOUR, 44: OUTSIDE}
    await apply(
        lab, *(made for number, hosts in targets.items() for made in leading_to(f"snat/s{number}", number, hosts))
    )
    await all_answer(lab, [("fabric", host, 30044) for host in NODE1])
    await settle(lab)
    requests = [("outside", host, 30000 + number) for number in (41, 42, 43) for host in NODE1]
    requests += [("snat/snat", host) for number in (41, 42, 43) for host in cluster_ips(number)]
    assert await open_among(lab, requests) == []


# -- What a tenant writes changes no connection between two others


def with_host_port(name, host, port):
    made = server(f"link/{name}", "node2")
    made["spec"]["containers"][0]["ports"] = [{"containerPort": 80, "hostPort": port, "hostIP": host}]
    return made


async def test_a_tenant_takes_no_connection_of_others(lab):
    await output(lab, "outside", "ip", "address", "replace", f"{OFFICE_HOST}/32", "dev", "lo")
    await output(lab, "fabric", "ip", "route", "replace", OFFICE_HOST, "via", OUTSIDE[0])
    hosts = (*OUTSIDE, OFFICE_HOST, BALANCER, *cluster_ips(NUMBERS["kube-system"]))
    requests = [(place, host) for place in ("other/other", "node2") for host in hosts]
    requests += [("outside", host, port) for host in NODE2 for port in (80, 30000 + NUMBERS["plain"])]
    before = await all_answer(lab, requests)
    taken = [*((host, 80) for host in hosts), ("", 80), ("", 30000 + NUMBERS["plain"])]
    own_pool = ovn(service_external_ip_from_subnet=subnet_name("link/main", "apps"))
    thieves = [with_host_port(f"thief{number}", *target) for number, target in enumerate(taken)]
    balancer = service("link/web", own_pool, type="LoadBalancer", loadBalancerIP=OFFICE_HOST)
    await apply(lab, balancer, *thieves, with_host_port("honest", "", 8080))
    try:
        await expect(lab, "outside", NODE2[0], ["honest", OUTSIDE[0]], 8080)
        await settle(lab)
        assert await all_answer(lab, requests) == before
        events = await lab.kubectl("get", "events", "-n", "link")
        for words in ("not an address of the node", "listens on hostPort 80", "range of node ports", "only in its VPC"):
            assert words in events
    finally:
        await lab.kubectl("delete", "pod", "-n", "link", "-l", "name!=link")


# -- A policy judges the real client


def connections(clients, space):
    return [(pod_of(client), host) for client in clients for host in cluster_ips(NUMBERS[space])]


@pytest.mark.parametrize(
    ("space", "admitted"), [("kube-system", "link"), ("other", "link"), ("other", "snat"), ("other", "plain")]
)
async def test_a_selector_means_the_clients_pod(lab, space, admitted):
    denied = connections({"link", "snat", "plain"} - {admitted}, space)
    denied += [("fabric", host, 30000 + NUMBERS[space]) for host in (*NODE1, *NODE2)]
    # The largest TTL is the best that a client can do to look checked.
    await output(
        lab, "fabric", "sh", "-c", "cd /proc/sys/net; echo 255 | tee ipv4/ip_default_ttl ipv6/conf/*/hop_limit"
    )
    await all_answer(lab, denied)
    rule = {"from": [{"namespaceSelector": selecting(admitted)}]}
    spec = {"podSelector": {"matchLabels": {"name": space}}, "ingress": [rule]}
    await apply(lab, thing("networking.k8s.io/v1", "NetworkPolicy", f"{space}/one", spec=spec))
    try:
        await settle(lab)
        await all_answer(lab, connections([admitted], space))
        assert await open_among(lab, denied) == []
    finally:
        await lab.kubectl("delete", "networkpolicy", "-n", space, "one")


async def test_an_administrators_deny_holds_against_an_import(lab):
    denied = connections(["link"], "plain")
    await all_answer(lab, denied)
    rule = {"name": "one", "action": "Deny", "from": [{"namespaces": selecting("link")}]}
    spec = {"tier": "Admin", "priority": 1, "subject": {"namespaces": selecting("plain")}, "ingress": [rule]}
    await apply(lab, thing("policy.networking.k8s.io/v1alpha2", "ClusterNetworkPolicy", "one", spec=spec))
    try:
        await lab.kubectl(
            "wait", "--for=condition=Ready", f"--timeout={SCALED_PATIENCE}s", "clusternetworkpolicy", "one"
        )
        await settle(lab)
        await all_answer(lab, connections(["snat"], "plain"))
        assert await open_among(lab, denied) == []
    finally:
        await lab.kubectl("delete", "clusternetworkpolicy", "one")


async def test_a_source_range_means_an_address_outside(lab):
    target = ("service", "-n", "other", "web")
    try:
        await patch(lab, *target, loadBalancerSourceRanges=["192.168.77.0/24", f"{FLOATING[0]}/32"])
        await settle(lab)
        await all_answer(lab, [("floating/floating", BALANCER)])
        assert await open_among(lab, [("link/link", BALANCER), ("snat/snat", BALANCER)]) == []
        await patch(lab, *target, loadBalancerSourceRanges=[f"{NODE1[0]}/32"])
        await all_answer(lab, [("link/link", BALANCER)])
    finally:
        await patch(lab, *target, loadBalancerSourceRanges=None)
