"""A guest's own connections survive its migrations, and a workload answers from each of its addresses."""

import asyncio
import json
import select
import socket
import ssl
from contextlib import AsyncExitStack, closing, suppress

import pytest
import pytest_asyncio
from cluster_harness import ROOT, settle
from machines import MANAGED_TAP, POD_NETWORK, defined, definition, dhcpv6_offer, multus
from ovnbridge_lab.kubevirt.launcher import host_netns, netns_of
from ovnbridge_lab.kubevirt.objects import install
from tenant_lab import external_network, numbered_service, thing

from ovnbridge.node.linux import netns
from ovnbridge.pki.openssl import make_self_signed
from ovnbridge.pki.serving import KeyPair, load_key_pair
from tests.boundary.neighbours import cluster_ips, standard_class
from tests.support.labs import chart_lab
from tests.support.manifests import apply, custom_resource, pod
from tests.support.scenarios.tenant_networks import APPS, network, tenant
from tests.support.traffic import DUAL_STACK, PATIENCE, SCALED_PATIENCE, namespace, output
from tests.support.waiting import until

pytestmark = [pytest.mark.asyncio(loop_scope="module"), pytest.mark.timeout(SCALED_PATIENCE * 20), pytest.mark.features]

SERVICES = {"plain": 31, "store": 32}
BACKENDS = {"first": "node1", "second": "node2"}
PORT = 7000


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def lab():
    async with chart_lab(nodes=2, network=DUAL_STACK) as lab:
        await lab.kubectl("apply", "-f", str(ROOT / "examples/multus-lab-crd.yaml"))
        await install(lab, restart=True)
        await lab.kubectl("label", "node", "node1", "ovn.kubernetes.io/external-gw=true", "--overwrite")
        await apply(lab, *external_network(), standard_class(), namespace("plain"), tenant("store"))
        await apply(lab, network("store/main", APPS, {"name": "db"}, egress="Dedicated"))
        ports = [{"name": protocol.lower(), "port": PORT, "protocol": protocol} for protocol in ("TCP", "UDP")]
        for space, number in SERVICES.items():
            pods = (pod(name, node, namespace=space, labels={"name": space}) for name, node in BACKENDS.items())
            await apply(lab, *pods, numbered_service(f"{space}/peers", number, type="ClusterIP", ports=ports))
        await lab.wait_pods(timeout=PATIENCE * 3)
        await lab.kubectl("wait", "-n", "store", "tenantnetwork/main", "--for=condition=Ready")
        yield lab


def socket_in(path, host="::", kind=socket.SOCK_STREAM):
    with netns.entered(path):
        return socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, kind | socket.SOCK_NONBLOCK)


class Sockets(AsyncExitStack):
    """Makes connections between network namespaces, and holds both their ends."""

    def __init__(self):
        super().__init__()
        self.listeners = {socket.SOCK_STREAM: [], socket.SOCK_DGRAM: []}

    def listen(self, path):
        for kind, listeners in self.listeners.items():
            listeners.append(self.enter_context(socket_in(path, kind=kind)))
            listeners[-1].setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            listeners[-1].bind(("::", PORT))
        self.listeners[socket.SOCK_STREAM][-1].listen()

    async def connect(self, path, host, kind=socket.SOCK_STREAM):
        """Return the client's and the server's socket."""
        client = self.enter_context(socket_in(path, host, kind))
        await asyncio.wait_for(asyncio.get_running_loop().sock_connect(client, (host, PORT)), SCALED_PATIENCE)
        client.send(b".")
        (server,) = await until(lambda: select.select(self.listeners[kind], [], [], 0)[0], host, PATIENCE)
        if kind == socket.SOCK_DGRAM:
            server.connect(server.recvfrom(1, socket.MSG_PEEK)[1])
        else:
            server = self.enter_context(server.accept()[0])
            server.setblocking(False)
        await receive(server)
        return client, server


async def receive(receiver):
    async with asyncio.timeout(SCALED_PATIENCE):
        assert await asyncio.get_running_loop().sock_recv(receiver, 1) == b"."


async def exchange(client, server):
    """The server sends first, so its packet needs the entry that the client's node has made."""
    try:
        for sender, receiver in ((server, client), (client, server)):
            sender.send(b".")
            await receive(receiver)
    except OSError as error:
        raise AssertionError(f"{error!r} between {client} and {server}") from None


async def keep_busy(pair, done):
    while not done.is_set():
        await exchange(*pair)
        await asyncio.sleep(0.02)


async def add_ipv6(machine):
    """The lab's guests have no client for DHCPv6."""
    host, cidr, router = (machine.launcher.annotation(name).split(",")[1] for name in ("ip_address", "cidr", "gateway"))
    await machine.guest.run("ip", "address", "add", f"{host}/{cidr.partition('/')[2]}", "dev", "eth0", "nodad")
    await machine.guest.run("ip", "route", "add", "default", "via", router, "metric", "1")


async def deny(lab, machine, *directions):
    spec = {"podSelector": {"matchLabels": {"machine": machine.name}}, "policyTypes": list(directions)}
    await apply(lab, thing("networking.k8s.io/v1", "NetworkPolicy", f"{machine.namespace}/{machine.name}", spec=spec))
    await settle(lab)


async def pings(lab, place, host):
    return "bytes from" in await output(lab, place, "ping", "-c1", "-W2", host)


@pytest.mark.parametrize(("space", "migrations"), [("plain", 2), pytest.param("store", 10, marks=pytest.mark.slow)])
async def test_the_guests_busy_and_idle_connections_survive(lab, space, migrations):
    async with defined(lab, definition(namespace=space)) as machine, Sockets() as sockets:
        await machine.start("node1")
        await add_ipv6(machine)
        await settle(lab)
        guest = machine.guest.netns
        for name in BACKENDS:
            sockets.listen(await netns_of(lab, space, name))
        sockets.listen(await host_netns(lab, "outside"))
        direct = await lab.kubectl("get", "pod", "-n", space, "second", "-o", "jsonpath={.status.podIP}")
        hosts = [direct, *cluster_ips(SERVICES[space]) * 2, *(["203.0.113.10"] if space == "store" else [])]
        busy = [await sockets.connect(guest, host) for host in hosts]
        idle = []
        done = asyncio.Event()
        async with asyncio.TaskGroup() as tasks:
            for pair in busy:
                tasks.create_task(keep_busy(pair, done))
            for number in range(migrations):
                if number == migrations // 2:  # The policy drops the copies, so the target learns no wrong entry.
                    await deny(lab, machine, "Ingress")
                idle += [await sockets.connect(guest, host) for host in hosts]
                await machine.migrate(machine.other_node)
                for pair in idle:
                    await exchange(*pair)
            done.set()
        assert not await pings(lab, f"{space}/first", machine.address)


async def test_a_guest_without_egress_goes_on_answering_its_idle_clients(lab):
    async def connect_meanwhile(phase):
        if phase == "PreparingTarget":
            pairs.append(await sockets.connect(client, machine.address))
            pairs.append(await sockets.connect(client, machine.address, socket.SOCK_DGRAM))

    async with defined(lab, definition(namespace="plain")) as machine, Sockets() as sockets:
        await machine.start("node1")
        await deny(lab, machine, "Egress")
        sockets.listen(machine.guest.netns)
        client = await netns_of(lab, "plain", "first")
        pairs = [await sockets.connect(client, machine.address)]
        await machine.migrate("node2", connect_meanwhile)
        for pair in pairs:
            await exchange(*pair)


async def test_an_agent_gives_no_entries_to_another_certificate_on_the_target_node(lab):
    async def ask(phase):
        if phase != "Running":
            return
        node = json.loads(await lab.kubectl("get", "node", "node1", "-o", "json"))
        server = json.loads(node["metadata"]["annotations"]["ovnbridge.io/handover-server"])
        context = ssl.create_default_context(cadata=server["certificate"])
        context.check_hostname = False
        load_key_pair(context, KeyPair(*make_self_signed(("node2",), for_peer=True)))
        client = socket_in(await host_netns(lab, "node2"), server["address"])
        await asyncio.get_running_loop().sock_connect(client, (server["address"], server["port"]))
        reader, writer = await asyncio.open_connection(sock=client, ssl=context, server_hostname="")
        with closing(writer), suppress(OSError):
            answers.append(b"")
            writer.write(f"node2 {machine.name}.plain\n".encode())
            answers[0] = await reader.readline()

    answers = []
    async with defined(lab, definition(namespace="plain")) as machine:
        await machine.start("node1")
        await machine.migrate("node2", ask)
    assert answers == [b""]


async def test_a_guest_answers_from_its_second_address_and_prefers_its_first_router(lab):
    async def routes():
        lines = (await machine.guest.run("ip", "-6", "route", "show", "default")).splitlines()
        return len(lines) == 2 and sorted((line.split()[4], line.split()[-1]) for line in lines)

    manifest = definition(namespace="store", interface=MANAGED_TAP, apps=POD_NETWORK, db=multus("main-db"))
    async with defined(lab, manifest) as machine:
        await machine.start("node2")
        await settle(lab)
        for host in (machine.address, machine.address_of("db")):
            assert "hello" in await output(
                lab, "store/first", "sh", "-c", f"echo hello | timeout 9 busybox nc {host} 7"
            )
        assert await until(routes, "both advertisements", PATIENCE) == [("eth0", "medium"), ("eth1", "low")]


async def test_an_isolated_guest_gets_its_ipv6_router_and_address(lab):
    async def has_router():
        is_tentative = await machine.guest.run("ip", "-6", "address", "show", "tentative")
        return "default via fe80::" in await machine.guest.run("ip", "-6", "route") and not is_tentative

    async with defined(lab, definition(namespace="store", interface=MANAGED_TAP)) as machine:
        await deny(lab, machine, "Ingress", "Egress")
        await machine.start("node1")
        await until(has_router, "a router advertisement", PATIENCE)
        host = machine.launcher.annotation("ip_address").split(",")[1]
        assert socket.inet_pton(socket.AF_INET6, host) in await dhcpv6_offer(machine.guest)


@pytest.mark.slow
async def test_a_centralized_gateway_or_a_forward_rule_keeps_outside_connections_in_a_migration(lab):
    async def reported():
        return await lab.kubectl("get", "events", "-A", "--field-selector", "reason=KnownLimit")

    outside = await host_netns(lab, "outside")
    forward = {"match": {"dstIPs": "203.0.113.0/24"}, "action": "forward"}
    remedies = {
        "central": {"cidrBlock": "10.91.0.0/24", "gatewayType": "centralized", "gatewayNode": "node1"},
        "forwarded": {"cidrBlock": "10.92.0.0/24", "natOutgoingPolicyRules": [forward]},
    }
    await lab.outside_exec("ip", "route", "replace", "10.92.0.0/24", "via", "203.0.113.1")
    await lab.node_exec("fabric", "ip", "route", "replace", "10.92.0.0/24", "via", "172.30.0.101")
    for name, spec in remedies.items():
        subnet = custom_resource("Subnet", name, natOutgoing=True, enableDHCP=True, namespaces=[name], **spec)
        await apply(lab, namespace(name), subnet)
        await lab.kubectl("wait", "--for=condition=Ready", "subnet", name)
        async with defined(lab, definition(namespace=name)) as machine, Sockets() as sockets:
            await machine.start("node1")
            await settle(lab)
            sockets.listen(outside)
            pair = await sockets.connect(machine.guest.netns, "203.0.113.10")
            await machine.migrate("node2")
            await exchange(*pair)
            await settle(lab)
            assert (f"leave subnet {name} through the node" in await reported()) == (name == "forwarded")
