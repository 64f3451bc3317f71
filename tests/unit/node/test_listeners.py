"""Which sockets count as the node's own ports, and for how long. The sockets and /proc are real."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from types import SimpleNamespace

import pytest

from ovnbridge.engine.diff import Insert
from ovnbridge.engine.engine import Engine
from ovnbridge.engine.reader import Query
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.kube import Node, Pod, Service
from ovnbridge.model.resource import NODE, POD, SERVICE
from ovnbridge.node.cluster import ClusterView
from ovnbridge.node.dataplane.health_ports import HealthPorts
from ovnbridge.node.linux.listeners import Listener, listeners
from ovnbridge.node.listeners import KEPT_SECONDS, Listeners
from tests.support.waiting import until

ANNOTATION = "ovnbridge.io/listening-ports"


class Agent:
    def __init__(self, runtime="containerd://2.1.0"):
        self.cluster = ClusterView("n-1")
        self.reported = None
        self.node = convert(
            {"metadata": {"name": "n-1"}, "status": {"nodeInfo": {"containerRuntimeVersion": runtime}}}, Node
        )
        self.cluster.apply(NODE, "n-1", self.node)
        engine = Engine(self.cluster.world, ())
        machine = SimpleNamespace(
            wake=lambda: None, ask=lambda function, *arguments: engine.ask(Query(function, arguments))
        )
        machine.health = SimpleNamespace(find=lambda _, port: port if port == "31999" else None)
        self.listeners = Listeners(cluster=self.cluster, machine=machine, reporter=self)

    async def annotate_node(self, values):
        self.reported = values[ANNOTATION]

    async def poll(self, *found, now=0):
        self.reported = None
        await self.listeners.take(self.node, list(found), now)
        return set(self.cluster.world.keys("Listener"))

    def add_host_port(self, port):
        spec = {"nodeName": "n-1", "containers": [{"ports": [{"containerPort": 80, "hostPort": port}]}]}
        self.cluster.apply(
            POD, "app/web", convert({"metadata": {"namespace": "app", "name": "web"}, "spec": spec}, Pod)
        )


def tcp(port):
    return Listener("TCP", "0.0.0.0", port, inode=port)


@pytest.mark.parametrize(("family", "host"), [(socket.AF_INET, "127.0.0.1"), (socket.AF_INET6, "::1")])
def test_a_listener_counts_and_a_connection_or_an_ephemeral_udp_socket_does_not(family, host):
    with contextlib.ExitStack() as stack:
        server = stack.enter_context(socket.create_server((host, 0), family=family))
        client = stack.enter_context(socket.create_connection(server.getsockname()[:2]))
        ephemeral, daemon = (stack.enter_context(socket.socket(family, socket.SOCK_DGRAM)) for _ in range(2))
        ephemeral.bind((host, 0))
        daemon.bind((host, 20_000 + server.getsockname()[1] % 10_000))
        found = {listener[:3] for listener in listeners()}
        sockets = (("TCP", server), ("TCP", client), ("UDP", daemon), ("UDP", ephemeral))
        assert [(protocol, *one.getsockname()[:2]) in found for protocol, one in sockets] == [True, False, True, False]


async def test_a_port_stays_while_its_daemon_restarts():
    agent = Agent()
    assert await agent.poll(tcp(9100), tcp(9101), tcp(31999)) == {"TCP/9100", "TCP/9101"}
    assert await agent.poll(tcp(9100), now=1) == {"TCP/9100"}
    assert await agent.poll(now=1 + KEPT_SECONDS) == {"TCP/9100"}
    assert await agent.poll(now=2 + KEPT_SECONDS) == set()


async def test_the_node_reports_possible_node_ports_and_chosen_ports():
    agent = Agent()
    agent.add_host_port(9100)
    await agent.poll(*map(tcp, (22, 9100, 29999, 30000, 32767, 32768)))
    assert agent.reported == "TCP/30000,TCP/32767,TCP/9100"


@pytest.mark.parametrize(("runtime", "counts"), [("cri-o://1.30.4", False), ("cri-o://1.31.0", True)])
async def test_a_runtime_that_holds_a_host_port_is_no_daemon(runtime, counts):
    agent = Agent(runtime)
    agent.add_host_port(9100)
    assert await agent.poll(tcp(9100), tcp(9101)) == {"TCP/9101", *(["TCP/9100"] if counts else [])}


@pytest.mark.parametrize("is_health_check", [True, False])
async def test_only_its_answer_makes_a_listener_a_health_check(is_health_check):
    agent = Agent()
    with socket.create_server(("", 0)) as free:
        port = free.getsockname()[1]
    async with contextlib.AsyncExitStack() as stack:
        if is_health_check:
            ports = HealthPorts()
            stack.push_async_callback(ports.close)
            await ports.write(
                [Insert("HealthPort", str(port), "", {"service": "app/web", "endpoints": 0}, None, "")], None
            )
        else:
            await stack.enter_async_context(
                await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1", port)
            )
        assert await agent.poll(tcp(port)) == {f"TCP/{port}"}
        body = {"metadata": {"namespace": "app", "name": "web"}, "spec": {"healthCheckNodePort": port}}
        agent.cluster.apply(SERVICE, "app/web", convert(body, Service))
        assert await agent.poll(tcp(port)) == (set() if is_health_check else {f"TCP/{port}"})


async def test_a_new_agent_keeps_the_reported_ports_of_daemons_that_are_down(monkeypatch):
    monkeypatch.setattr("ovnbridge.node.listeners.listeners", lambda: [tcp(9100)])
    monkeypatch.setattr("ovnbridge.node.listeners.has_custom_vpc", lambda _: True)
    agent = Agent()
    metadata = {"name": "n-1", "annotations": {ANNOTATION: "TCP/30000,UDP/30001"}}
    agent.cluster.apply(NODE, "n-1", convert({"metadata": metadata}, Node))
    agent.cluster.listed.set()
    running = asyncio.create_task(agent.listeners.run())
    await until(lambda: set(agent.cluster.world.keys("Listener")), "the first poll", 10)
    running.cancel()
    assert set(agent.cluster.world.keys("Listener")) == {"TCP/30000", "UDP/30001", "TCP/9100"}


async def test_an_answer_like_a_health_check_counts_only_for_tcp_at_a_services_health_check_port(monkeypatch):
    async def answers(_):
        return True

    monkeypatch.setattr("ovnbridge.node.listeners._answers_as_health_check", answers)
    agent = Agent()
    spec = {"healthCheckNodePort": 31000, "ports": [{"port": 80, "nodePort": 31001}]}
    agent.cluster.apply(
        SERVICE, "app/web", convert({"metadata": {"namespace": "app", "name": "web"}, "spec": spec}, Service)
    )
    udp = Listener("UDP", "0.0.0.0", 31000, inode=1)
    assert await agent.poll(tcp(31000), tcp(31001), udp) == {"TCP/31001", "UDP/31000"}
    assert await agent.poll(now=1) == set()
    monkeypatch.undo()
    assert await agent.poll(tcp(31000), now=2) == {"TCP/31000"}
