"""LoadBalancer addresses of an underlay subnet, against a stand-in for MetalLB's controller and layer 2 speaker."""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator
from typing import Any

import pytest
import pytest_asyncio
from cluster_harness import settle
from echo import ECHO_PORT, echoing, megabyte
from ovnbridge_lab import Lab
from ovnbridge_lab.options import Network

from tests.support.labs import chart_lab
from tests.support.manifests import apply, ovn, pod
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")

VIP, VIP6, CLIENT, CLIENT6 = "172.31.0.100", "fd00:172:31::100", "203.0.113.10", "2001:db8:113::10"
HOSTS = {"node1": "172.31.0.11", "node2": "172.31.0.12"}
DUAL = Network(
    pods="10.16.0.0/16,fd00:10:16::/112",
    join="100.64.0.0/16,fd00:100:64::/112",
    services="10.96.0.0/12,fd00:10:96::/112",
)
SPEAKER = f"""
import select, socket, sys
wire = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
wire.bind(("br-net1", 0x0806))
mac, vip, everybody = wire.getsockname()[4], socket.inet_aton("{VIP}"), b"\\xff" * 6
def send(operation, to, address):
    wire.send(to + mac + bytes.fromhex("0806000108000604000" + operation) + mac + vip + to + address)
send("1", everybody, vip)
print(flush=True)
while sys.stdin not in select.select([wire, sys.stdin], [], [])[0]:
    frame = wire.recv(99)
    if frame[21] == 1 and frame[38:42] == vip != frame[28:32]:
        send("2", frame[22:28], frame[28:32])
"""
"""Answers ARP from a packet socket with the interface's MAC address. As with MetalLB, the host lacks the address."""
SERVER = """
import http.server, socket, sys, threading
class Server(http.server.ThreadingHTTPServer):
    address_family = socket.AF_INET6
    def server_bind(self):
        self.socket.bind(self.server_address)
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        client = self.client_address[0].removeprefix("::ffff:")
        self.wfile.write(f"HTTP/1.0 200 OK\\r\\n\\r\\n{sys.argv[1]} {client}".encode())
threading.Thread(target=Server(("::", 8000), Handler).serve_forever).start()
udp = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
udp.bind(("::", 5353))
while True:
    data, client = udp.recvfrom(9000)
    udp.sendto(data + sys.argv[1].encode(), client)
"""
DATAGRAM = """
import socket, sys
udp = socket.socket(socket.AF_INET6 if ":" in sys.argv[1] else socket.AF_INET, socket.SOCK_DGRAM)
udp.bind(("", 40000))
udp.settimeout(1)
udp.connect((sys.argv[1], 53))
udp.send(bytes(int(sys.argv[2])))
print(udp.recv(9000)[int(sys.argv[2]):].decode())
"""


def made(kind: str, name: str, **spec: Any) -> dict[str, Any]:
    version = "v1" if kind == "Service" else "kubeovn.io/v1"
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": spec}


def backend(name: str, node: str) -> dict[str, Any]:
    container = {"command": ["/usr/bin/python3", "-c", SERVER, name]}
    return pod(name, node, ovn(logical_switch="flat"), labels={"app": "web"}, container=container)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab() -> AsyncIterator[Lab]:
    async with chart_lab(nodes=2, network=DUAL) as lab:
        for node, address in HOSTS.items():
            await lab.node_exec(node, "ip", "address", "add", f"{address}/24", "dev", "eth1")
            await lab.node_exec(node, "ip", "route", "add", CLIENT, "via", "172.31.0.1")  # for rp_filter
        ports = [
            {"name": "http", "port": 80, "targetPort": 8000},
            {"name": "echo", "port": 7, "targetPort": ECHO_PORT},
            {"name": "udp", "port": 53, "targetPort": 5353, "protocol": "UDP"},
        ]
        subnet = {"cidrBlock": "172.31.0.0/24,fd00:172:31::/112", "gateway": "172.31.0.1,fd00:172:31::1", "vlan": "v0"}
        local = {"type": "LoadBalancer", "externalTrafficPolicy": "Local", "ipFamilyPolicy": "RequireDualStack"}
        await apply(
            lab,
            made("ProviderNetwork", "net1", defaultInterface="eth1"),
            made("Vlan", "v0", id=0, provider="net1"),
            made(
                "Subnet", "flat", excludeIps=["172.31.0.1..172.31.0.127", VIP6], enableExternalLBAddress=True, **subnet
            ),
            made("Service", "web", selector={"app": "web"}, ports=ports, **local),
            backend("a", "node1"),
            backend("b", "node2"),
        )
        await lab.wait_pods("default")
        status = {"status": {"loadBalancer": {"ingress": [{"ip": ip, "ipMode": "VIP"} for ip in (VIP, VIP6)]}}}
        await lab.kubectl("patch", "service", "web", "--subresource=status", "--type=merge", "-p", json.dumps(status))
        yield lab


@contextlib.asynccontextmanager
async def announcing(lab: Lab, node: str) -> AsyncIterator[None]:
    pipe, prefix = asyncio.subprocess.PIPE, await lab.remote.in_machine(node)
    await lab.node_exec(node, "sysctl", "-w", "net.ipv6.conf.br-net1.proxy_ndp=1")
    await lab.node_exec(node, "ip", "neighbour", "add", "proxy", VIP6, "dev", "br-net1")
    speaker = await asyncio.create_subprocess_exec(*prefix, "/usr/bin/python3", "-c", SPEAKER, stdin=pipe, stdout=pipe)
    assert speaker.stdin is not None
    assert speaker.stdout is not None
    try:
        assert await speaker.stdout.readline() == b"\n"
        yield
    finally:
        speaker.stdin.close()
        await speaker.wait()
        await lab.node_exec(node, "ip", "neighbour", "delete", "proxy", VIP6, "dev", "br-net1")


async def asked(lab: Lab, address: str = VIP) -> str:
    """Return the name of the pod that answers the external host, and the source address that it saw."""
    return (await lab.outside_exec("curl", "-s", "-m1", address, check=False)).stdout


async def answers(lab: Lab, expected: str, address: str = VIP) -> None:
    assert expected, "a check that nothing answers must not be repeated"
    seen: set[str] = set()

    async def done() -> bool:
        seen.add(await asked(lab, address))
        return expected in seen

    try:
        await until(done, timeout=30)
    except TimeoutError:
        pytest.fail(f"{address} answered {seen}, and never {expected!r}")


async def datagram(lab: Lab, address: str = VIP, size: int = 10) -> str:
    return (await lab.outside_exec("/usr/bin/python3", "-c", DATAGRAM, address, str(size), check=False)).stdout.strip()


async def patch(lab: Lab, kind: str, name: str, **spec: Any) -> None:
    await lab.kubectl("patch", kind, name, "--type=merge", "-p", json.dumps({"spec": spec}))


@pytest.mark.packets("metallb")
async def test_the_announcing_nodes_pod_sees_the_client(lab: Lab) -> None:
    async with announcing(lab, "node1"), echoing(lab, "a"):
        await answers(lab, f"a {CLIENT}")
        await answers(lab, f"a {CLIENT6}", f"[{VIP6}]")
        assert [await megabyte(lab, "outside", vip, 7) for vip in (VIP, VIP6)] == [CLIENT, CLIENT6]
        assert [await datagram(lab, vip) for vip in (VIP, VIP6)] == ["a", "a"]
        assert await datagram(lab, size=2500) == "a", "fragments"
        own = json.loads(await lab.kubectl("get", "pod", "a", "-o", "json"))["status"]["podIP"]
        assert await asked(lab, f"{own}:8000") == f"a {CLIENT}", "the pod's own address works as before"
    async with announcing(lab, "node2"):
        await answers(lab, f"b {CLIENT}")
    service = json.loads(await lab.kubectl("get", "service", "web", "-o", "json"))
    assert service["metadata"]["annotations"]["ovn.kubernetes.io/service_external_ip_from_subnet"] == "flat"


@pytest.mark.features
async def test_backends_come_and_go(lab: Lab) -> None:
    async with announcing(lab, "node1"):
        await answers(lab, f"a {CLIENT}")
        assert await datagram(lab) == "a"
        await apply(lab, backend("c", "node1"))
        await answers(lab, f"c {CLIENT}")
        await answers(lab, f"a {CLIENT}")
        await patch(lab, "service", "web", sessionAffinity="ClientIP")

        async def sticks() -> bool:
            return {await asked(lab) for _ in range(16)} in ({f"a {CLIENT}"}, {f"c {CLIENT}"})

        await until(sticks, what="one backend for the client")
        await lab.kubectl("delete", "pod", "a", "--grace-period=1")

        async def moved() -> bool:
            return await datagram(lab) == "c"

        await until(moved, timeout=30, what="the UDP client at the remaining backend")
        await patch(lab, "service", "web", sessionAffinity="None")
        await apply(lab, backend("a", "node1"))
        await lab.kubectl("delete", "pod", "c", "--grace-period=1")
        await lab.wait_pods("default")
        await settle(lab)


async def test_source_ranges_and_the_policy_cluster(lab: Lab) -> None:
    async with announcing(lab, "node1"):
        await answers(lab, f"a {CLIENT}")
        await patch(lab, "service", "web", loadBalancerSourceRanges=["192.0.2.0/24"])
        await settle(lab)
        assert await asked(lab) == ""
        await patch(lab, "service", "web", loadBalancerSourceRanges=["192.0.2.0/24", "203.0.113.0/24"])
        await answers(lab, f"a {CLIENT}")
        await patch(lab, "service", "web", loadBalancerSourceRanges=None, externalTrafficPolicy="Cluster")
        await answers(lab, f"b {HOSTS['node1']}")
        await patch(lab, "service", "web", externalTrafficPolicy="Local")
        await settle(lab)


@pytest.mark.features
async def test_the_agent_repairs_its_flows_and_deletes_only_those_of_kube_ovn(lab: Lab) -> None:
    async def ofctl(*arguments: str) -> str:
        return (await lab.node_exec("node1", "ovs-ofctl", *arguments)).stdout

    async with announcing(lab, "node1"):
        await answers(lab, f"a {CLIENT}")
        await ofctl("add-flow", "br-net1", "cookie=0x77,priority=5,ip,nw_dst=192.0.2.1,actions=drop")
        await ofctl("add-flow", "br-net1", f"cookie=0x1000,priority=10000,ip,nw_dst={VIP},actions=drop")
        await ofctl("del-flows", "br-net1", "table=2")
        await answers(lab, f"a {CLIENT}")
        await patch(lab, "subnet", "flat", enableExternalLBAddress=False)
        await settle(lab)
        assert await asked(lab) == ""  # The pod's replies bypass the host's DNAT.
        left = (await ofctl("dump-flows", "--no-stats", "br-net1")).splitlines()
        assert sorted(line.split()[-1] for line in left) == ["actions=NORMAL", "actions=drop"]
        await patch(lab, "subnet", "flat", enableExternalLBAddress=True)
        await settle(lab)


@pytest.mark.features
async def test_a_tagged_vlan(lab: Lab) -> None:
    """The client is an access port of node2's bridge, because the kernel here may know no VLANs."""
    mac = json.loads((await lab.node_exec("node1", "ip", "-j", "link", "show", "br-net1")).stdout)[0]["address"]
    script = f"""
        ip netns add client; ip link add access up type veth peer name host100 netns client
        ip -n client link set host100 up
        ip -n client address add 172.32.0.1/24 dev host100
        ip -n client neighbour add 172.32.0.100 lladdr {mac} dev host100
        ip netns exec client ethtool -K host100 tx off
    """
    await lab.node_exec("node2", "sh", "-ec", script)
    await lab.vsctl("node2", "add-port", "br-net1", "access", "tag=100")
    server = backend("t", "node1")
    server["metadata"] |= {"annotations": ovn(logical_switch="tagged"), "labels": {"app": "tagged"}}
    subnet = {"cidrBlock": "172.32.0.0/24", "excludeIps": ["172.32.0.1..172.32.0.127"], "enableExternalLBAddress": True}
    local = {"type": "LoadBalancer", "externalTrafficPolicy": "Local", "ports": [{"port": 80, "targetPort": 8000}]}
    await apply(
        lab,
        made("Vlan", "v100", id=100, provider="net1"),
        made("Subnet", "tagged", vlan="v100", **subnet),
        made("Service", "tagged", selector={"app": "tagged"}, **local),
        server,
    )
    status = json.dumps({"status": {"loadBalancer": {"ingress": [{"ip": "172.32.0.100"}]}}})
    await lab.kubectl("patch", "service", "tagged", "--subresource=status", "--type=merge", "-p", status)

    async def answered() -> bool:
        done = await lab.node_exec(
            "node2", "ip", "netns", "exec", "client", "curl", "-sm1", "172.32.0.100", check=False
        )
        return done.stdout == "t 172.32.0.1"

    await until(answered, timeout=60)
    await lab.kubectl("delete", "service/tagged", "pod/t", "subnet/tagged", "--grace-period=1")
    await settle(lab)
