"""Services with packets: from pods, hosts and outside, with the client's address where the policy promises it."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from typing import Any

import pytest
import pytest_asyncio
from address_servers import ASK, SERVER, pod, server
from cluster_harness import STANDARD_LAYOUT, Cluster, grant, lab_options, settle
from ovnbridge_lab import Network
from ovnbridge_lab.processes import SLOWDOWN

from tests.support.labs import chart_lab
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")

PORT, NODE_PORT, LOCAL_PORT, LONELY_PORT, HOST_PORT = 7000, 30777, 30778, 30779, 30780
SEND = """
import socket, sys, time
s = socket.socket(socket.AF_INET, socket.SOCK_DGRAM); s.bind(("", int(sys.argv[2])))
s.connect((sys.argv[1], 7000))
s.settimeout(0.1)
first, end = "", time.time() + 90
while time.time() < end:
    try: s.send(b"x"); answer = s.recv(99).decode().split()[0]
    except OSError: answer = ""
    if answer and not first: first = answer; print(answer, flush=True)
    if answer and answer != first: print(answer); break
    time.sleep(0.02)
"""

ELSEWHERE = {
    "apiVersion": "networking.k8s.io/v1",
    "kind": "NetworkPolicy",
    "metadata": {"name": "elsewhere"},
    "spec": {"podSelector": {"matchLabels": {"app": "elsewhere"}}},
}
"""A policy that selects no pod here: the first one of a cluster must not cut others off from Services."""


def service(name: str, selector: dict[str, str], node_port: int = 0, **spec: Any) -> dict[str, Any]:
    ports = [{"name": p.lower(), "port": PORT, "protocol": p} for p in ("TCP", "UDP")]
    if node_port:
        ports = [{**port, "nodePort": node_port} for port in ports]
        spec["type"] = "NodePort"
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": name},
        "spec": {"selector": selector, "ports": ports, **spec},
    }


@pytest_asyncio.fixture(
    scope="module",
    loop_scope="module",
    params=["embedded", pytest.param("real", marks=pytest.mark.real_kubernetes), STANDARD_LAYOUT],
)
async def cluster(request: pytest.FixtureRequest) -> AsyncIterator[Cluster]:
    """A dual-stack lab."""
    families = {"pods": "10.16.0.0/16,fd00:10:16::/112", "join": "100.64.0.0/16,fd00:100:64::/112"}
    network = Network(**families, services="10.96.0.0/12,fd00:10:96::/112")
    async with chart_lab(nodes=3, **lab_options(request.param), network=network) as lab:
        yield Cluster(lab, counts_requests=False)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def workloads(cluster: Cluster) -> None:
    await grant(cluster.lab, external_ips="192.0.2.77")
    on_the_host = pod("s3", "node2", "/usr/bin/python3", "-c", SERVER, app="host")
    on_the_host["spec"]["hostNetwork"] = True
    items = [
        server("s1", "node1", only="one"),
        server("s2", "node2"),
        pod("client", "node1", "sleep", "infinity"),
        service("all", {"app": "server"}, NODE_PORT, externalIPs=["192.0.2.77"]),
        service("local", {"app": "server"}, LOCAL_PORT, externalTrafficPolicy="Local"),
        service("lonely", {"only": "one"}, LONELY_PORT, externalTrafficPolicy="Local"),
        on_the_host,
        service("of-the-host", {"app": "host"}, HOST_PORT, externalTrafficPolicy="Local"),
        service("sticky", {"app": "server"}, sessionAffinity="ClientIP"),
        service("nobody", {"app": "nobody"}),
        ELSEWHERE,
        service("near", {"app": "server"}, internalTrafficPolicy="Local"),
        service("near-one", {"only": "one"}, internalTrafficPolicy="Local"),
    ]
    await cluster.lab.apply(json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))
    await cluster.lab.wait_pods("default")
    await settle(cluster.lab)


@pytest_asyncio.fixture(loop_scope="module")
async def addresses(cluster: Cluster, workloads: None) -> dict[str, str]:
    """Cluster IPs and pods' addresses by name. A test may replace a pod."""
    pods = await cluster.lab.wait_pods("default")
    found = {o["metadata"]["name"]: o["spec"]["clusterIP"] for o in (await cluster.get("services"))["items"]}
    found |= {o["metadata"]["name"]: o["status"]["podIP"] for o in pods}

    async def served() -> bool:
        answers = [await ask(cluster, who, found["all"]) for who in ("client", "node1", "node2", "node3")]
        return all(answer[0] in (found["s1"], found["s2"]) for answer in answers)

    await until(served, what="the Service answers everywhere")
    return found


async def run(cluster: Cluster, who: str, *command: str, timeout: float = 30) -> str:
    if who == "outside":
        done = await cluster.lab.outside_exec(*command, timeout=timeout, check=False)
    elif who.startswith("node"):
        done = await cluster.lab.node_exec(who, *command, timeout=timeout, check=False)
    else:
        done = await cluster.lab.exec(who, *command, timeout=timeout, check=False)
    return str(done.stdout)


async def ask(cluster: Cluster, who: str, address: str, port: int = PORT) -> tuple[str, str]:
    """Which backend answered, and the client's address as it saw it; or the error."""
    answer = await run(cluster, who, "/usr/bin/python3", "-c", ASK, address, str(port))
    server, _, client = answer.strip().partition(" ")
    return server, client


def node(cluster: Cluster, number: int) -> str:
    return cluster.lab.options.node_addresses(number)[0]


@pytest.mark.packets("services")
@pytest.mark.oldest_ovn
async def test_every_client_reaches_every_address(cluster: Cluster, addresses: dict[str, str]) -> None:
    servers = {addresses["s1"], addresses["s2"]}
    for who in ("client", "s1", "node1", "node3"):
        for address, port in (
            (addresses["all"], PORT),
            ("192.0.2.77", PORT),
            (node(cluster, 1), NODE_PORT),
            (node(cluster, 3), NODE_PORT),
            (node(cluster, 1), LONELY_PORT),  # from a node's address to another node's node port
        ):
            assert (await ask(cluster, who, address, port))[0] in servers, f"{who} to {address}:{port}"
    for number in (1, 2, 3):
        assert (await ask(cluster, "outside", node(cluster, number), NODE_PORT))[0] in servers


@pytest.mark.oldest_ovn
async def test_the_client_is_seen_where_the_policy_promises_it(cluster: Cluster, addresses: dict[str, str]) -> None:
    me = cluster.lab.options.outside_addresses[0]
    assert await ask(cluster, "outside", node(cluster, 1), LOCAL_PORT) == (addresses["s1"], me)
    assert await ask(cluster, "outside", node(cluster, 2), LOCAL_PORT) == (addresses["s2"], me)
    assert (await ask(cluster, "outside", node(cluster, 2), LONELY_PORT))[0] == "TimeoutError"
    assert (await ask(cluster, "client", addresses["all"]))[1] == addresses["client"]
    for number, backend in ((1, "s1"), (2, "s2")):
        found = await ask(cluster, "client", node(cluster, number), LOCAL_PORT)
        assert found == (addresses[backend], addresses["client"])
    for here, there, backend in ((1, 2, "s2"), (3, 1, "s1")):
        found = await ask(cluster, f"node{here}", node(cluster, there), LOCAL_PORT)
        assert found == (addresses[backend], node(cluster, here))
    assert (await ask(cluster, "node3", node(cluster, 3), LOCAL_PORT))[1] == node(cluster, 3)
    for who, seen in (("node1", node(cluster, 1)), ("client", addresses["client"]), ("outside", me)):
        assert await ask(cluster, who, node(cluster, 2), HOST_PORT) == (node(cluster, 2), seen)


async def test_the_policy_local_works_beside_a_centralized_gateway(cluster: Cluster, addresses: dict[str, str]) -> None:
    """As with Kube-OVN, a node that is not the gateway masquerades, so that the reply returns to it."""
    outside = cluster.lab.options.outside_addresses[0]
    annotations = (await cluster.get("node", "node2"))["metadata"]["annotations"]
    join, _ = annotations["ovn.kubernetes.io/ip_address"].split(",")

    async def set_gateway(client_of_s2, **spec):
        await cluster.lab.kubectl("patch", "subnet", "ovn-default", "--type=merge", "-p", json.dumps({"spec": spec}))
        await settle(cluster.lab)

        async def sees_clients():
            answers = [await ask(cluster, "outside", node(cluster, number), LOCAL_PORT) for number in (1, 2)]
            return answers == [(addresses["s1"], outside), (addresses["s2"], client_of_s2)]

        await until(sees_clients, timeout=60, what=f"answers of both nodes with {spec}")

    try:
        await set_gateway(join, gatewayType="centralized", gatewayNode="node1")
    finally:
        await set_gateway(outside, gatewayType="distributed", gatewayNode=None)


@pytest.mark.oldest_ovn
async def test_a_service_without_endpoints_rejects_connections(cluster: Cluster, addresses: dict[str, str]) -> None:
    for who in ("client", "node1"):
        assert (await ask(cluster, who, addresses["nobody"]))[0] == "ConnectionRefusedError"
    assert (await ask(cluster, "client", node(cluster, 2), LONELY_PORT))[0] == "ConnectionRefusedError"


@pytest.mark.oldest_ovn
async def test_affinity(cluster: Cluster, addresses: dict[str, str]) -> None:
    """Of each client all connections, the first included, go to one backend."""
    for who in ("client", "s1", "node2"):
        found = {(await ask(cluster, who, addresses["sticky"]))[0] for _ in range(6)}
        assert len(found) == 1
        assert found <= {addresses["s1"], addresses["s2"]}


@pytest.mark.slow
async def test_hosts_keep_their_backend_when_another_comes(cluster: Cluster, addresses: dict[str, str]) -> None:
    """And for no longer than the Service specifies."""
    few = {"sessionAffinityConfig": {"clientIP": {"timeoutSeconds": 1}}}
    items = [
        server("kept-1", "node1", kept="yes"),
        server("kept-2", "node2", kept="yes"),
        service("kept", {"kept": "yes"}, sessionAffinity="ClientIP"),
        service("short", {"kept": "yes"}, sessionAffinity="ClientIP", **few),
    ]
    for item in items[:2]:
        del item["metadata"]["labels"]["app"]
    await cluster.lab.apply(json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))
    await cluster.lab.wait_pods(timeout=60)
    found = {o["metadata"]["name"]: o["spec"]["clusterIP"] for o in (await cluster.get("services"))["items"]}
    seen: set[str] = set()

    async def all_answer(count: int) -> bool:
        """The clients of `short` are balanced again after an idle second."""
        await asyncio.sleep(1.2)
        seen.add((await ask(cluster, "node3", found["short"]))[0])
        return len({text for text in seen if "." in text}) == count

    await until(lambda: all_answer(2), timeout=60, what="both answer")
    hosts = ("node1", "node2", "node3")
    before = [await ask(cluster, host, found["kept"]) for host in hosts]
    more = [server(f"kept-{number}", "node3", kept="yes") for number in (3, 4, 5)]
    for item in more:
        del item["metadata"]["labels"]["app"]
    await cluster.lab.apply(json.dumps({"apiVersion": "v1", "kind": "List", "items": more}))
    await until(lambda: all_answer(5), timeout=90, what="all five answer")
    assert [await ask(cluster, host, found["kept"]) for host in hosts] == before


async def test_inside_the_policy_local_means_the_same_node(cluster: Cluster, addresses: dict[str, str]) -> None:
    """Pods of one switch reach different backends; a node without one drops what is sent there."""
    for who, backend in (("client", "s1"), ("s1", "s1"), ("s2", "s2")):
        assert {(await ask(cluster, who, addresses["near"]))[0] for _ in range(5)} == {addresses[backend]}
    assert (await ask(cluster, "client", addresses["near-one"]))[0] == addresses["s1"]
    assert (await ask(cluster, "s2", addresses["near-one"]))[0] == "TimeoutError"


@pytest.mark.parametrize(
    ("who", "port", "tracking"),
    [
        ("node1", "7001", ("conntrack", "-L")),
        ("client", "7002", ("ovs-appctl", "dpctl/dump-conntrack")),
    ],
)
async def test_a_steady_sender_finds_a_living_backend(
    cluster: Cluster, addresses: dict[str, str], who: str, port: str, tracking: tuple[str, ...]
) -> None:
    """antrea#5112, ovn-kubernetes#5715: one 5-tuple, whose backend goes, is answered by another one.

    Each sender has its own port, because the kernel datapath has the entries of the host and of pods in one table.
    """
    sending = asyncio.create_task(
        run(cluster, who, "/usr/bin/python3", "-uc", SEND, addresses["all"], port, timeout=120)
    )
    pods = {o["status"]["podIP"]: o for o in (await cluster.get("pods", "s1", "s2"))["items"]}

    async def tracked() -> str:
        """The backend that the sender reaches, as connection tracking has it."""
        lines = (await run(cluster, "node1", *tracking)).replace(",", " ").splitlines()
        answers = [line for line in lines if line.startswith("udp") and f"dst={addresses['all']} sport={port} " in line]
        return next((ip for ip in pods if any(f"src={ip} " in line for line in answers)), "")

    backend = pods[await until(tracked, timeout=60, what="a datagram was answered")]
    name, place = backend["metadata"]["name"], backend["spec"]["nodeName"]
    await cluster.lab.kubectl("delete", "pod", name, "--grace-period=1")
    answered = (await sending).split()
    again = server(name, place, **({"only": "one"} if name == "s1" else {}))
    await cluster.lab.apply(json.dumps(again))
    await cluster.lab.wait_pods("default")
    await settle(cluster.lab)
    assert len(answered) == 2, answered
    assert answered[0] == backend["status"]["podIP"]


@pytest.mark.packets("load-balancer-addresses")
async def test_a_node_answers_for_addresses_of_load_balancers(cluster: Cluster) -> None:
    """In the nodes' own network, ARP and neighbour discovery, until the Service goes."""
    await grant(cluster.lab, subnets="public")
    pool = {
        "provider": "lb.pool",
        "cidrBlock": "172.30.0.0/24,fd00:172:30::/64",
        "gateway": "172.30.0.1,fd00:172:30::1",
        "excludeIps": ["172.30.0.1..172.30.0.199", "fd00:172:30::1..fd00:172:30::fff"],
    }
    balanced = service("balanced", {"app": "balanced"}, type="LoadBalancer", ipFamilyPolicy="RequireDualStack")
    balanced["metadata"]["annotations"] = {"ovn.kubernetes.io/service_external_ip_from_subnet": "public"}
    command = ("/usr/bin/python3", "-m", "http.server", str(PORT), "--bind", "::", "--directory", "/etc/apt")
    items = [
        {"apiVersion": "kubeovn.io/v1", "kind": "Subnet", "metadata": {"name": "public"}, "spec": pool},
        balanced,
        pod("balanced", "node1", *command, app="balanced"),
    ]
    await cluster.lab.apply(json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))

    async def answers() -> list[str]:
        urls = (f"http://172.30.0.200:{PORT}", f"http://[fd00:172:30::1000]:{PORT}")
        return [await run(cluster, "outside", "curl", "-gsm2", "-o/dev/null", "-w%{http_code}", url) for url in urls]

    async def served() -> bool:
        return await answers() == ["200", "200"]

    await until(served, timeout=60, what="both addresses answer")
    await cluster.lab.kubectl("delete", "service", "balanced")
    await settle(cluster.lab)
    assert await answers() == ["000", "000"]


NAME_SERVER = """
import socket, sys
s = socket.socket(socket.AF_INET, socket.SOCK_DGRAM); s.bind(("", 53))
while True:
    asked, who = s.recvfrom(512); s.sendto(asked[:2] + bytes((0x81, 0x80 | int(sys.argv[1]))) + asked[4:], who)
"""


async def test_a_vpc_dns_is_ready_while_its_address_resolves(cluster: Cluster) -> None:
    """In a VPC that is unreachable from outside. The test provides the servers: a lab does not run images."""
    settings = {"coredns-vip": "10.96.0.3", "nad-name": "api", "nad-provider": "api.default.ovn"}
    meta = {"name": "vpc-dns-config", "namespace": "kube-system"}
    inside = {"vpc": "tenant", "cidrBlock": "10.77.0.0/24"}
    items = [
        {"apiVersion": "v1", "kind": "ConfigMap", "metadata": meta, "data": settings},
        {"apiVersion": "kubeovn.io/v1", "kind": "Vpc", "metadata": {"name": "tenant"}, "spec": {}},
        {"apiVersion": "kubeovn.io/v1", "kind": "Subnet", "metadata": {"name": "tenant-1"}, "spec": inside},
        {
            "apiVersion": "kubeovn.io/v1",
            "kind": "VpcDns",
            "metadata": {"name": "dns"},
            "spec": {"vpc": "tenant", "subnet": "tenant-1", "replicas": 1},
        },
    ]

    def name_server(name: str, failure: int) -> str:
        made = pod(name, "node1", "/usr/bin/python3", "-c", NAME_SERVER, str(failure), **{"k8s-app": "vpc-dns-dns"})
        notes = {"ovn.kubernetes.io/logical_switch": "tenant-1", "ovn.kubernetes.io/name_server": "10.96.0.3"}
        made["metadata"] |= {"namespace": "kube-system", "annotations": notes}
        return json.dumps(made)

    async def output(status: str, message: str) -> bool:
        found = (await cluster.get("vpc-dns", "dns")).get("status", {}).get("conditions") or [{}]
        return found[0].get("status") == status and message in found[0].get("message", "")

    await cluster.lab.apply(json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))
    await grant(cluster.lab, "kube-system", subnets="tenant-1")
    await until(lambda: output("False", "no pod of Deployment"), what="there is no server")
    await cluster.lab.apply(name_server("fails", 2))
    await until(lambda: output("False", "10.96.0.3 does not resolve"), timeout=60, what="the server fails")
    await cluster.lab.kubectl("delete", "pod", "fails", "-n", "kube-system", "--grace-period=1")
    await cluster.lab.apply(name_server("answers", 0))
    await until(lambda: output("True", ""), timeout=60, what="names are resolved")
    await cluster.lab.kubectl("delete", "vpc-dns", "dns")


GRACEFUL = """
import http.server, os, signal, threading
class Answer(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        text = os.environ["VERSION"].encode()
        self.send_response(200); self.send_header("Content-Length", str(len(text))); self.end_headers()
        self.wfile.write(text)
    def log_message(self, *_): pass
server = http.server.ThreadingHTTPServer(("", 7000), Answer)
signal.signal(signal.SIGTERM, lambda *_: threading.Timer(5, os._exit, (0,)).start())
server.serve_forever()
"""
ASK_UNTIL_ALL_ARE_NEW = """
import sys, time, urllib.request
new = 0
end = time.time() + float(sys.argv[2])
while new < 100 and time.time() < end:
    try: answer = urllib.request.urlopen(f"http://{sys.argv[1]}:7000", timeout=3).read()
    except OSError as error: print(error); continue
    new = new + 1 if answer == b"2" else 0
    time.sleep(0.02)
print("new" if new == 100 else "old")
"""


def deployment(version: str) -> dict[str, Any]:
    """Servers that answer for some seconds after the signal to terminate, as programs behind a Service should."""
    template = pod("", "", "/usr/bin/python3", "-c", GRACEFUL, app="rolling")
    del template["spec"]["nodeName"]
    (container,) = template["spec"]["containers"]
    container["env"] = [{"name": "VERSION", "value": version}]
    container["readinessProbe"] = {"tcpSocket": {"port": PORT}, "periodSeconds": 1}
    selector = {"matchLabels": {"app": "rolling"}}
    spec = {"replicas": 4, "selector": selector, "template": {k: template[k] for k in ("metadata", "spec")}}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "rolling"}, "spec": spec}


async def test_a_rolling_update_loses_no_request(cluster: Cluster, addresses: dict[str, str]) -> None:
    items = [deployment("1"), service("rolling", {"app": "rolling"})]
    await cluster.lab.apply(json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))
    await cluster.lab.kubectl("rollout", "status", "deployment", "rolling", f"--timeout={60 * SLOWDOWN:g}s")
    address = (await cluster.get("service", "rolling"))["spec"]["clusterIP"]

    async def served() -> bool:
        url = f"http://{address}:{PORT}"
        return {await run(cluster, who, "curl", "-sm3", url) for who in ("client", "node2")} == {"1"}

    await until(served, timeout=60, what="the Service answers")
    command = ("/usr/bin/python3", "-uc", ASK_UNTIL_ALL_ARE_NEW, address, str(90 * SLOWDOWN))
    asking = [asyncio.create_task(run(cluster, who, *command, timeout=120)) for who in ("client", "node2")]
    await cluster.lab.apply(json.dumps(deployment("2")))
    assert [answer.strip() for answer in await asyncio.gather(*asking)] == ["new", "new"]
