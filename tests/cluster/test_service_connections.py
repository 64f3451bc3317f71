"""Hairpin connections, open TCP connections and steady UDP senders, with packets.

The expected behaviour is kube-proxy's: it rejects only new connections (`pkg/proxy/nftables/proxier.go`), and deletes
the UDP entries that lead to no serving endpoint (`pkg/proxy/conntrack/cleanup.go`).
"""

from __future__ import annotations

import asyncio
import json
from contextlib import AsyncExitStack, asynccontextmanager

import pytest
import pytest_asyncio
from cluster_harness import grant, settle
from ovnbridge_lab import kube_proxy

from tests.support import manifests
from tests.support.shared_labs import TWO_NODES
from tests.support.traffic import outdated_datapath_flows
from tests.support.waiting import until

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.slow]

NODE1, NODE2, PORT = "172.30.0.101", "172.30.0.102", 7000
SERVER = """
import signal, socket, sys, threading
signal.signal(signal.SIGTERM, signal.SIG_IGN)
me = sys.argv[1].encode()
datagrams = socket.socket(socket.AF_INET, socket.SOCK_DGRAM); datagrams.bind(("", 7000))
def answer():
    while True: datagrams.sendto(me, datagrams.recvfrom(99)[1])
def talk(connection):
    with connection:
        while connection.recv(99): connection.sendall(me)
threading.Thread(target=answer, daemon=True).start()
streams = socket.create_server(("", 7000))
while True: threading.Thread(target=talk, args=(streams.accept()[0],), daemon=True).start()
"""
CLIENT = """
import socket, sys
s = socket.socket(type=socket.SOCK_DGRAM if sys.argv[1] == "UDP" else socket.SOCK_STREAM); s.settimeout(1)
try: s.connect((sys.argv[2], int(sys.argv[3])))
except OSError: pass
for _ in sys.stdin:
    try: s.send(b"?"); print(s.recv(99).decode() or "-", flush=True)
    except OSError: print("-", flush=True)
"""
NOBODY = "-"


def resource(api, kind, name, **spec):
    return {"apiVersion": api, "kind": kind, "metadata": {"name": name}, "spec": spec}


def server(name, node, **notes):
    container = {"command": ["/usr/bin/python3", "-c", SERVER, name]}
    return manifests.pod(name, node, manifests.ovn(**notes), labels={"name": name}, container=container)


def service(name, cluster_ip, protocol="TCP", node_port=0, **spec):
    """It selects the pods that have its name as a label."""
    port = {"port": PORT, "protocol": protocol, **({"nodePort": node_port} if node_port else {})}
    spec = {"type": "NodePort" if node_port else "ClusterIP", "selector": {name: "yes"}, **spec}
    return resource("v1", "Service", name, clusterIP=cluster_ip, ports=[port], **spec)


@pytest_asyncio.fixture(scope="module", loop_scope="module", params=["replacement", "kube-proxy"])
async def lab(request):
    proxied = request.param == "kube-proxy"
    if proxied:
        kube_proxy.program()
    async with AsyncExitStack() as stack:
        lab = await stack.enter_async_context(TWO_NODES.borrow(cni_args=[kube_proxy.AGENT_FLAG] if proxied else []))
        if proxied:
            await stack.enter_async_context(kube_proxy.running(lab, "nftables", lab.options.network.pods))
        await grant(lab, subnets="inside", external_ips=f"{NODE1},198.51.100.0/28")
        await manifests.apply(
            lab,
            resource("kubeovn.io/v1", "Vpc", "tenant"),
            resource("kubeovn.io/v1", "Subnet", "inside", vpc="tenant", cidrBlock="10.40.0.0/24"),
            server("one", "node1"),
            server("two", "node2"),
            server("inner", "node1", logical_switch="inside"),
            manifests.pod("client", "node2"),
            manifests.pod("inner-client", "node2", subnet="inside"),
        )
        await lab.wait_pods("default", timeout=90)
        yield lab


@pytest_asyncio.fixture(autouse=True, loop_scope="module")
async def clean(lab):
    yield
    await lab.kubectl("delete", "networkpolicy,security-groups,switch-lb-rules", "--all")
    await lab.kubectl("delete", "service", "--field-selector=metadata.name!=kubernetes")


@asynccontextmanager
async def socket_of(lab, who, address, port=PORT, protocol="TCP"):
    """One socket in a pod or on a machine. Yields a function that sends on it and returns who answered."""
    machine = who in ("outside", *lab.node_names)
    prefix = await (lab.remote.in_machine(who) if machine else lab.pod_prefix(who))
    command = (*prefix, "/usr/bin/python3", "-c", CLIENT, protocol, address, str(port))
    process = await asyncio.create_subprocess_exec(*command, stdin=-1, stdout=-1)

    async def ask():
        process.stdin.write(b"\n")
        return (await process.stdout.readline()).decode().strip()

    try:
        yield ask
    finally:
        process.stdin.close()
        await process.wait()


async def answers(ask, wanted, what):
    async def as_wanted():
        await asyncio.sleep(0.1)
        return await ask() == wanted

    await until(as_wanted, f"{wanted} answers {what}", 30)


async def reaches(lab, wanted, who, *target):
    """Waits until a new socket gets this answer."""

    async def rebalanced():
        async with socket_of(lab, who, *target) as ask:
            return await ask()

    await answers(rebalanced, wanted, f"{who} at {target}")


async def is_unanswered(lab, who, *target):
    await settle(lab)
    async with socket_of(lab, who, *target) as ask:
        assert await ask() == NOBODY, f"{who} at {target}"


async def label(lab, pod, *labels):
    await lab.kubectl("label", "--overwrite", "pod", pod, *labels)


async def test_a_node_reaches_a_pod_that_called_itself_at_the_nodes_address(lab):
    await manifests.apply(lab, service("own", "10.96.0.60", externalIPs=[NODE1]))
    await label(lab, "one", "own=yes")
    await reaches(lab, "one", "client", "10.96.0.60")
    await reaches(lab, "one", "one", NODE1)
    await reaches(lab, "one", "node1", await lab.kubectl("get", "pod", "one", "-o", "jsonpath={.status.podIP}"))


@pytest.mark.parametrize("guard", ["NetworkPolicy", "SecurityGroup", "rules that drop"])
async def test_an_isolated_pod_reaches_itself_at_every_address(lab, guard):
    outer = {"type": "LoadBalancer", "externalIPs": ["198.51.100.9"], "externalTrafficPolicy": "Local"}
    near = {"externalIPs": ["198.51.100.11"], "trafficDistribution": "PreferClose"}
    ports = [{"name": "p", "port": PORT, "protocol": "TCP"}]
    await manifests.apply(
        lab,
        service("self", "10.96.0.61", node_port=30061, **outer),
        service("near", "10.96.0.62", node_port=30062, **near),
        service("within", "10.96.0.63", externalIPs=["198.51.100.12"]),
        resource("kubeovn.io/v1", "SwitchLBRule", "r", vip="192.0.2.9", selector=["name:inner"], ports=ports),
    )
    status = json.dumps({"status": {"loadBalancer": {"ingress": [{"ip": "198.51.100.10"}]}}})
    await lab.kubectl("patch", "service", "self", "--subresource=status", "--type=merge", "-p", status)
    await label(lab, "one", "self=yes", "near=yes")
    await label(lab, "inner", "within=yes")
    await reaches(lab, "one", "client", "10.96.0.61")
    await reaches(lab, "inner", "inner-client", "10.96.0.63")
    if guard == "NetworkPolicy":
        selector = {"matchExpressions": [{"key": "name", "operator": "Exists"}]}
        spec = {"podSelector": selector, "policyTypes": ["Ingress", "Egress"]}
        await manifests.apply(lab, resource("networking.k8s.io/v1", guard, "closed", **spec))
    else:
        rule = {"ipVersion": "ipv4", "protocol": "all", "priority": 1, "policy": "drop"}
        rule |= {"remoteType": "address", "remoteAddress": "0.0.0.0/0"}
        rules = {"ingressRules": [rule], "egressRules": [rule]} if guard == "rules that drop" else {}
        group = resource("kubeovn.io/v1", "SecurityGroup", "closed", **rules)
        group["metadata"]["annotations"] = {"ovnbridge.io/namespaces": "default"}
        await manifests.apply(lab, group)
        await lab.kubectl("annotate", "pod", "one", "inner", "ovn.kubernetes.io/security_groups=closed")
    try:
        await is_unanswered(lab, "client", "10.96.0.61")
        await is_unanswered(lab, "inner-client", "10.96.0.63")
        for address in ("10.96.0.61", "198.51.100.9", "198.51.100.10", "10.96.0.62", "198.51.100.11"):
            await reaches(lab, "one", "one", address)
        await reaches(lab, "one", "one", NODE1, 30061)
        if guard == "rules that drop":  # This client is the node, whose address the rules include.
            await is_unanswered(lab, "one", NODE1, 30062)
        else:
            await reaches(lab, "one", "one", NODE1, 30062)
        for address in ("10.96.0.63", "198.51.100.12", "192.0.2.9"):
            await reaches(lab, "inner", "inner", address)
    finally:
        await lab.kubectl("annotate", "pod", "one", "inner", "ovn.kubernetes.io/security_groups-")


@pytest.mark.parametrize(
    ("policy", "paths"),
    [
        ("Cluster", [("outside", NODE1, 30064), ("node2", "10.96.0.64"), ("client", "10.96.0.64")]),
        ("Local", [("outside", NODE1, 30064), ("node2", NODE1, 30064), ("client", NODE1, 30064)]),
    ],
)
async def test_open_connections_outlive_the_last_endpoint(lab, policy, paths):
    await manifests.apply(lab, service("open", "10.96.0.64", node_port=30064, externalTrafficPolicy=policy))
    await label(lab, "one", "open=yes")
    async with AsyncExitStack() as stack:
        for path in paths:
            await reaches(lab, "one", *path)
        sockets = {path: await stack.enter_async_context(socket_of(lab, *path)) for path in paths}
        assert {await ask() for ask in sockets.values()} == {"one"}
        await label(lab, "one", "open-")
        for path in paths:
            await is_unanswered(lab, *path)
        assert {path: await ask() for path, ask in sockets.items()} == dict.fromkeys(paths, "one")


async def test_an_open_connection_outlives_the_only_endpoint_of_a_vpc(lab):
    # The VPC does not list this namespace, so naming it needs the label.
    await lab.kubectl("label", "namespace", "default", "ovnbridge.io/network-admin=true")
    made = service("only", "10.96.0.65")
    made["metadata"]["annotations"] = manifests.ovn(vpc="tenant")
    await manifests.apply(lab, made)
    await label(lab, "inner", "only=yes")
    await reaches(lab, "inner", "inner-client", "10.96.0.65")
    async with socket_of(lab, "inner-client", "10.96.0.65") as ask:
        assert await ask() == "inner"
        await label(lab, "inner", "only-")
        await is_unanswered(lab, "inner-client", "10.96.0.65")
        assert await ask() == "inner"
    await lab.kubectl("label", "namespace", "default", "ovnbridge.io/network-admin-")


async def test_senders_that_began_before_the_service_get_answers(lab):
    await label(lab, "one", "late=yes")
    paths = [("node2", "10.96.0.66", PORT), ("outside", NODE1, 30066), ("client", "10.96.0.66", PORT)]
    async with AsyncExitStack() as stack:
        sockets = {path: await stack.enter_async_context(socket_of(lab, *path, "UDP")) for path in paths}
        assert {await ask() for ask in sockets.values()} == {NOBODY}
        await manifests.apply(lab, service("late", "10.96.0.66", "UDP", 30066))
        for path, ask in sockets.items():
            await answers(ask, "one", path)


async def test_a_rejected_sender_gets_replies_once_the_destination_node_has_an_endpoint(lab, request):
    await manifests.apply(lab, service("asked", "10.96.0.67", "UDP", 30067, externalTrafficPolicy="Local"))
    await label(lab, "two", "asked=yes")
    await reaches(lab, "two", "client", NODE2, 30067, "UDP")
    async with socket_of(lab, "client", NODE1, 30067, "UDP") as ask:
        if request.node.callspec.params["lab"] == "kube-proxy":  # it rejects no pod
            await answers(ask, "two", "a pod")
            await label(lab, "two", "asked-")
        else:
            assert await ask() == NOBODY
        await label(lab, "one", "asked=yes")
        await answers(ask, "one", "the same socket")


@pytest.mark.parametrize("affinity", ["None", "ClientIP"])
async def test_a_sender_leaves_an_endpoint_that_is_removed(lab, affinity):
    await label(lab, "one", "moving=yes")
    await label(lab, "two", "moving-")
    await manifests.apply(lab, service("moving", "10.96.0.68", "UDP", sessionAffinity=affinity))
    await reaches(lab, "one", "client", "10.96.0.68", PORT, "UDP")
    async with socket_of(lab, "client", "10.96.0.68", PORT, "UDP") as ask:
        assert await ask() == "one"
        await label(lab, "two", "moving=yes")
        await label(lab, "one", "moving-")
        await answers(ask, "two", "the same socket")


async def test_a_sender_in_a_vpc_leaves_an_endpoint_although_it_sends_right_after_the_flush(lab):
    await manifests.apply(lab, server("spare", "node1", logical_switch="inside"))
    await lab.wait_pods("default")
    await label(lab, "inner", "busy=yes")
    await manifests.apply(lab, service("busy", "10.96.0.70", "UDP"))
    await reaches(lab, "inner", "inner-client", "10.96.0.70", PORT, "UDP")
    async with socket_of(lab, "inner-client", "10.96.0.70", PORT, "UDP") as ask:
        assert await ask() == "inner"
        async with outdated_datapath_flows(lab):
            await label(lab, "spare", "busy=yes")
            await label(lab, "inner", "busy-")
            await lab.wait_until_idle()  # `settle` would also wait for the paused revalidators.
            await lab.nbctl("--wait=hv", "sync")
            await ask()  # This datagram creates the conntrack entry that OVN has just deleted.
        await answers(ask, "spare", "the same socket")


async def test_senders_stay_with_an_endpoint_that_terminates_and_serves(lab):
    found = json.loads(await lab.kubectl("get", "pod", "one", "two", "-o", "json"))["items"]
    one, two = (pod["status"]["podIP"] for pod in found)

    def endpoints(*listed):
        return {
            "apiVersion": "discovery.k8s.io/v1",
            "kind": "EndpointSlice",
            "metadata": {"name": "ending", "labels": {"kubernetes.io/service-name": "ending"}},
            "addressType": "IPv4",
            "ports": [{"name": "", "port": PORT, "protocol": "UDP"}],
            "endpoints": [
                {"addresses": [address], "conditions": {"ready": ready, "serving": True, "terminating": not ready}}
                for address, ready in listed
            ],
        }

    await manifests.apply(lab, service("ending", "10.96.0.69", "UDP", selector=None), endpoints((one, True)))
    paths = [(who, "10.96.0.69", PORT, "UDP") for who in ("client", "node2")]
    async with AsyncExitStack() as stack:
        for path in paths:
            await reaches(lab, "one", *path)
        sockets = {path: await stack.enter_async_context(socket_of(lab, *path)) for path in paths}
        assert {await ask() for ask in sockets.values()} == {"one"}
        await manifests.apply(lab, endpoints((one, False), (two, True)))
        for path in paths:
            await reaches(lab, "two", *path)
        await lab.nbctl("--wait=hv", "sync")
        assert {path: await ask() for path, ask in sockets.items()} == dict.fromkeys(paths, "one")
        await manifests.apply(lab, endpoints((two, True)))
        for path, ask in sockets.items():
            await answers(ask, "two", path)


async def test_the_only_service_with_backends_by_node_comes_back(lab):
    """The lab fails the test when ovn-controller aborts."""
    await label(lab, "two", "here=yes")
    for _ in range(2):
        await manifests.apply(lab, service("here", "10.96.0.70", internalTrafficPolicy="Local"))
        await reaches(lab, "two", "client", "10.96.0.70")
        await lab.kubectl("delete", "service", "here")
        await is_unanswered(lab, "client", "10.96.0.70")
        await lab.nbctl("--wait=hv", "sync")
