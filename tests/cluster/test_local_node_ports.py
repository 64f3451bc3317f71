"""Which endpoint each kind of client reaches at a node port with `externalTrafficPolicy: Local`, with packets.

Kube-OVN leaves these ports to kube-proxy, which gives a client in `--cluster-cidr` any endpoint, and every other client
those of the destination node (`writeExternalTrafficChain` in `pkg/proxy`). A takeover must lose none of these paths.
"""

from __future__ import annotations

from contextlib import AsyncExitStack

import pytest
import pytest_asyncio
from cluster_harness import grant, settle
from ovnbridge_lab import kube_proxy

from tests.support import manifests
from tests.support.manifests import custom_resource
from tests.support.shared_labs import TWO_NODES
from tests.support.waiting import until

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.features]

NODE1, NODE2 = "172.30.0.101", "172.30.0.102"
PORTS = {"overlay-server": 30081, "underlay-server": 30082}
"""The node port of each server. Both run on node2."""
SERVER = """
import socket
server = socket.create_server(("", 7000))
while True:
    connection, (client, _) = server.accept()
    connection.sendall(client.encode())
    connection.close()
"""
CLIENT = """
import socket, sys
try: print(socket.create_connection((sys.argv[1], int(sys.argv[2])), 2).recv(99).decode())
except OSError as error: print(type(error).__name__)
"""
EXTERNAL_GATEWAY = {
    "apiVersion": "v1",
    "kind": "ConfigMap",
    "metadata": {"name": "ovn-external-gw-config", "namespace": "kube-system"},
    "data": {"enable-external-gw": "true", "external-gw-nodes": "node1,node2", "type": "centralized"},
}


def served(name, subnet):
    """Return a server on node2, which tells each client its address, and its Service."""
    container = {"command": ["/usr/bin/python3", "-c", SERVER]}
    pod = manifests.pod(name, "node2", subnet=subnet, labels={"name": name}, container=container)
    ports = [{"port": 7000, "nodePort": PORTS[name]}]
    spec = {"type": "NodePort", "externalTrafficPolicy": "Local", "selector": {"name": name}, "ports": ports}
    return pod, {"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec}


@pytest_asyncio.fixture(
    scope="module",
    loop_scope="module",
    params=["replacement", pytest.param("kube-proxy", marks=pytest.mark.real_nodes)],
)
async def lab(request):
    proxied = request.param == "kube-proxy"
    if proxied:
        kube_proxy.program()
    async with AsyncExitStack() as stack:
        lab = await stack.enter_async_context(TWO_NODES.borrow(cni_args=[kube_proxy.AGENT_FLAG] if proxied else []))
        if proxied:
            await stack.enter_async_context(kube_proxy.running(lab, "nftables", lab.options.network.pods))
        await grant(lab, subnets="external")
        physical = {"cidrBlock": "172.31.0.0/24", "gateway": "172.31.0.1", "excludeIps": ["172.31.0.1..172.31.0.127"]}
        await manifests.apply(
            lab,
            custom_resource("ProviderNetwork", "uplink", defaultInterface="eth1"),
            custom_resource("Vlan", "uplink", provider="uplink", id=0),
            custom_resource("Subnet", "external", vlan="uplink", **physical),
            EXTERNAL_GATEWAY,
            *served("overlay-server", ""),
            *served("underlay-server", "external"),
            *(manifests.pod(f"overlay-{node}", node) for node in lab.node_names),
            *(manifests.pod(f"underlay-{node}", node, subnet="external") for node in lab.node_names),
        )
        await lab.wait_pods("default", timeout=120)
        await settle(lab)
        yield lab


async def ask(lab, pod, node, server):
    """Return the client's address as the server sees it, or the name of the error."""
    done = await lab.exec(pod, "/usr/bin/python3", "-c", CLIENT, node, str(PORTS[server]))
    return done.stdout.strip()


async def address_of(lab, pod):
    return await lab.kubectl("get", "pod", pod, "-o", "jsonpath={.status.podIP}")


@pytest.mark.parametrize(
    ("client", "server"),
    [
        ("overlay-node1", "overlay-server"),
        ("overlay-node2", "overlay-server"),
        ("underlay-node1", "overlay-server"),
        ("underlay-node2", "overlay-server"),
        ("underlay-node1", "underlay-server"),
        ("underlay-node2", "underlay-server"),
    ],
)
async def test_a_pod_keeps_its_address_at_the_node_of_the_endpoint(lab, client, server):
    address = await address_of(lab, client)

    async def is_seen():
        return await ask(lab, client, NODE2, server) == address

    await until(is_seen, f"{server} sees {client}", 20)


async def test_a_pod_reaches_any_endpoint_at_its_own_node(lab):
    async def is_answered():
        return not (await ask(lab, "overlay-node1", NODE1, "overlay-server")).endswith("Error")

    await until(is_answered, "node1 leads its own pod to node2", 20)


async def test_a_pod_at_another_node_without_endpoints(lab, request):
    """kube-proxy serves it. Without kube-proxy it is an external client, as Kubernetes' tests of Services expect."""
    if request.node.callspec.params["lab"] == "replacement":
        assert await ask(lab, "overlay-node2", NODE1, "overlay-server") == "ConnectionRefusedError"
        return

    async def is_answered():
        return not (await ask(lab, "overlay-node2", NODE1, "overlay-server")).endswith("Error")

    await until(is_answered, "node1 leads a pod of node2 back to node2", 20)


async def test_an_underlay_pod_gets_no_answer_at_a_node_without_endpoints(lab):
    assert await ask(lab, "underlay-node2", NODE1, "overlay-server") == "TimeoutError"
