"""A platform serves tenant networks, with packets in both families. Each tenant has the name of its egress mode."""

from __future__ import annotations

import asyncio
import signal
from contextlib import AsyncExitStack

import pytest
import pytest_asyncio
from cluster_harness import settle
from machines import MANAGED_TAP, defined, definition
from ovnbridge_lab import kube_proxy
from ovnbridge_lab.kubevirt.objects import install
from tenant_lab import all_answer, external_network, numbered_service, open_among, patch, thing

from tests.boundary.neighbours import cluster_ips, platform, selecting, standard_class
from tests.support.labs import chart_lab
from tests.support.manifests import apply
from tests.support.scenarios.tenant_networks import network, tenant
from tests.support.traffic import (
    DUAL_STACK,
    PATIENCE,
    SCALED_PATIENCE,
    ask,
    background,
    expect,
    namespace,
    open_connection,
    output,
    server,
)
from tests.support.waiting import until

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(SCALED_PATIENCE * 10), pytest.mark.features]

TENANTS = ("none", "node", "dedicated")
PROXIES = {"ingress/far": "node1", "ingress/near": "node2"}
GRANT = platform("ingress") | {"nodes": True}
CACHE = "169.254.25.10"


@pytest_asyncio.fixture(
    scope="module", loop_scope="module", params=["agent", pytest.param("iptables", marks=pytest.mark.slow)]
)
async def lab(request):
    has_kube_proxy = request.param != "agent"
    flags = {"cni_args": [kube_proxy.AGENT_FLAG] if has_kube_proxy else []}
    async with AsyncExitStack() as stack:
        lab = await stack.enter_async_context(chart_lab(nodes=2, network=DUAL_STACK, **flags))
        if has_kube_proxy:
            await stack.enter_async_context(kube_proxy.running(lab, request.param, DUAL_STACK.pods))
        await install(lab, restart=True)
        await lab.kubectl("label", "--overwrite", "node", "node1", "ovn.kubernetes.io/external-gw=true")
        served = standard_class(namespaceSelector={}, platform=GRANT)
        await apply(lab, *external_network(), served, namespace("ingress"), *map(tenant, TENANTS))
        await apply(
            lab,
            *(network(f"{name}/main", egress=name.title()) for name in TENANTS),
            *(server(f"{name}/{name}", "node2") for name in TENANTS),
            *(server(key, node) for key, node in PROXIES.items()),
            server("default/plain", "node1"),
            numbered_service("node/web", 21),
        )
        await lab.wait_pods(timeout=PATIENCE * 3)
        await all_answer(lab, [("dedicated/dedicated", "203.0.113.10")])
        yield lab


async def addresses(lab, place):
    name = ".".join(reversed(place.split("/"))) if "/" in place else f"node-{place}"
    return (await lab.kubectl("get", "ip", name, "-o", "jsonpath={.spec.ipAddress}")).split(",")


@pytest.mark.parametrize("name", TENANTS)
async def test_the_platform_arrives_with_its_own_address_and_nobody_else_does(lab, name):
    hosts = await addresses(lab, f"{name}/{name}")
    for client in (*PROXIES, "node1"):
        for host, source in zip(hosts, await addresses(lab, client)):
            await expect(lab, client, host, [name, source])
            await expect(lab, client, host, [name, source], protocol="udp")
    await all_answer(lab, [("node2", host) for host in hosts])
    strangers = ["default/plain", *(f"{other}/{other}" for other in TENANTS if other != name)]
    way_back = [(f"{name}/{name}", host) for host in await addresses(lab, "ingress/near")]
    assert await open_among(lab, [*way_back, *((client, host) for client in strangers for host in hosts)]) == []


async def test_a_host_with_a_route_through_a_node_is_no_node(lab):
    host, _ = await addresses(lab, "node/node")
    for node in ("172.30.0.101", "172.30.0.102"):
        await output(lab, "fabric", "ip", "route", "replace", host, "via", node)
        assert await open_among(lab, [("fabric", host), ("dedicated/dedicated", host)]) == []


async def test_a_cluster_ip_keeps_the_address_and_a_policy_selects_the_client(lab):
    for client in PROXIES:
        for host, source in zip(cluster_ips(21), await addresses(lab, client)):
            await expect(lab, client, host, ["node", source])
    peer = {"namespaceSelector": selecting("ingress"), "podSelector": {"matchLabels": {"name": "far"}}}
    spec = {"podSelector": {}, "ingress": [{"from": [peer]}]}
    await apply(lab, thing("networking.k8s.io/v1", "NetworkPolicy", "node/one", spec=spec))
    try:
        await settle(lab)
        hosts = [*cluster_ips(21), *await addresses(lab, "node/node")]
        await all_answer(lab, [("ingress/far", host) for host in hosts])
        assert await open_among(lab, [(client, host) for client in ("ingress/near", "node1") for host in hosts]) == []
    finally:
        await lab.kubectl("delete", "networkpolicy", "-n", "node", "one")


async def test_withdrawing_the_grant_ends_open_connections(lab):
    host, _ = await addresses(lab, "dedicated/dedicated")
    async with AsyncExitStack() as stack:
        clients = ("ingress/far", "node1", "node2")
        connections = [await stack.enter_async_context(open_connection(lab, client, host)) for client in clients]
        stack.push_async_callback(patch, lab, "networkclass", "standard", platform=GRANT)
        await patch(lab, "networkclass", "standard", platform={"nodes": False})
        await settle(lab)
        assert [await round_trip() for round_trip in connections] == [True, False, False]
        await patch(lab, "networkclass", "standard", platform=None)
        await settle(lab)
        assert not await connections[0]()


async def test_the_platform_follows_a_machine_that_migrates(lab):
    async def answers():
        return " 1 received" in await output(lab, "ingress/far", "ping", "-c1", "-W2", machine.address)

    async with defined(lab, definition(namespace="none", interface=MANAGED_TAP)) as machine:
        await machine.start("node1")
        await until(answers, "the machine", PATIENCE)
        await machine.migrate("node2")
        await until(answers, "the machine on its new node", PATIENCE)


async def test_a_tenant_dials_the_endpoints_of_a_headless_import(lab):
    servers = {"ingress": "far", "none": "none"}
    for space, name in servers.items():
        spec = {"clusterIP": "None", "selector": {"name": name}, "ports": [{"port": 80}]}
        spec["ipFamilyPolicy"] = "RequireDualStack"
        await apply(lab, thing("v1", "Service", f"{space}/mesh", {"ovnbridge.io/namespaces": "dedicated"}, spec=spec))
    await apply(lab, server("dedicated/second", "node1"))
    await lab.wait_pods("dedicated", timeout=PATIENCE)
    hosts = [host for space, name in servers.items() for host in await addresses(lab, f"{space}/{name}")]
    requests = [(f"dedicated/{client}", host) for client in ("dedicated", "second") for host in hosts]
    try:
        await patch(lab, "-n", "dedicated", "tenantnetwork", "main", imports=[f"{space}/mesh" for space in servers])
        await all_answer(lab, requests)
        closed = [*((*request, 80, "udp") for request in requests), *(("node/node", host) for host in hosts)]
        assert await open_among(lab, closed) == []
    finally:
        await patch(lab, "-n", "dedicated", "tenantnetwork", "main", imports=None)
        await settle(lab)


async def test_dns_works_with_kubesprays_name_and_cache(lab):
    """NodeLocal DNSCache makes its addresses local, and turns conntrack off for them in the table `raw`."""
    ports = [
        {"name": protocol.lower(), "port": 53, "targetPort": 80, "protocol": protocol} for protocol in ("TCP", "UDP")
    ]
    dns = numbered_service("kube-system/coredns", 3, type="ClusterIP", ports=ports)
    dns["metadata"]["labels"] = {"k8s-app": "kube-dns"}
    labels = {"k8s-app": "node-local-dns"}
    container = {"name": "cache", "image": "node-cache", "args": ["-localip", CACHE]}
    template = {"metadata": {"labels": labels}, "spec": {"hostNetwork": True, "containers": [container]}}
    spec = {"selector": {"matchLabels": labels}, "template": template}
    await apply(
        lab,
        dns,
        server("kube-system/kube-system", "node1"),
        thing("apps/v1", "DaemonSet", "kube-system/cache", spec=spec),
    )
    script = f"""
        ip address add {CACHE} dev lo
        nft add table ip cache
        nft add chain ip cache in '{{ type filter hook prerouting priority raw; }}'
        nft add rule ip cache in th dport 53 notrack
    """
    await lab.node_exec("node2", "sh", "-ec", script)
    ways = [(host, 53, protocol) for host in (CACHE, "10.96.0.3") for protocol in ("tcp", "udp")]
    assert set(await all_answer(lab, [(f"{name}/{name}", *way) for name in TENANTS for way in ways])) == {"kube-system"}


CLIENT = f"""
import http.client, select, sys
while not select.select([sys.stdin], [], [], 0.05)[0]:
    for host in sys.argv[1:]:
        try:
            connection = http.client.HTTPConnection(host, timeout={SCALED_PATIENCE})
            connection.request("GET", "/")
            print(connection.getresponse().read().split()[0].decode())
        except OSError as error:
            print(repr(error))
"""


async def test_an_application_rolls_into_a_network_and_out_without_a_failed_request(lab):
    async def add(name, node):
        replica = server(f"rolling/{name}", node)
        replica["metadata"]["labels"] = {"name": "rolling"}
        await apply(lab, replica)
        await lab.wait_pods("rolling", timeout=PATIENCE)
        await settle(lab)
        assert await ask(lab, f"rolling/{name}", "10.96.0.40")

    async def drain(name, successor, late_node):
        """A server that ends gracefully still answers when it has left the Service."""
        late = lab.component(f"cni-{late_node}")
        await late.kill(signal.SIGSTOP)  # The server's node sees the change first.
        try:
            await lab.kubectl("label", "pod", "-n", "rolling", name, "name-")
            await asyncio.sleep(1)
        finally:
            await late.kill(signal.SIGCONT)
        await settle(lab)
        assert await all_answer(lab, [(f"rolling/{name}", host) for host in cluster_ips(40)]) == [successor] * 2
        await lab.kubectl("delete", "pod", "-n", "rolling", name)
        await settle(lab)

    await apply(lab, namespace("rolling"), numbered_service("rolling/web", 40))
    await add("before", "node1")
    await all_answer(lab, [("outside", f"172.30.0.10{number}", 30040) for number in (1, 2)])
    node_ports = ("172.30.0.101:30040", "172.30.0.102:30040")
    async with background(lab, "outside", "/usr/bin/python3", "-c", CLIENT, *node_ports) as client:
        await apply(lab, network("rolling/main"))
        await lab.kubectl(
            "wait", "--for=condition=Ready", f"--timeout={SCALED_PATIENCE}s", "-n", "rolling", "tnet/main"
        )
        await add("inside", "node2")
        assert (await addresses(lab, "rolling/inside"))[0].startswith("10.128.")
        await drain("before", "inside", late_node="node2")
        await lab.kubectl("delete", "-n", "rolling", "tenantnetwork", "main")
        await add("after", "node1")
        await drain("inside", "after", late_node="node1")
        answers, _ = await client.communicate(b"\n")
    assert set(answers.decode().splitlines()) == {"before", "inside", "after"}
