"""The agent passes the speaker's report on to its Node. It has rules and settings for EVPN only while that is used."""

from __future__ import annotations

import asyncio
import json
import os
from types import SimpleNamespace

import pytest

from ovnbridge.bgp.evpn import reports
from ovnbridge.engine.engine import Engine
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.evpn import NODE_REPORT, SUBNET_RECORD, Report
from ovnbridge.model.kube import Node
from ovnbridge.model.resource import NODE, SUBNET
from ovnbridge.node import evpn_reports
from ovnbridge.node.cluster import ClusterView
from ovnbridge.node.compile.options import OPTIONS, NodeOptions
from ovnbridge.node.compile.underlay_addresses import PORT_NUMBERS
from ovnbridge.node.plan import Encapsulation
from tests.support.waiting import until


class Agent:
    """An agent's World, and a reporter that writes to it as the API server's watch would."""

    def __init__(self):
        self.cluster = ClusterView("n-1")
        self.engine = Engine(self.cluster.world, self.cluster.features.units)
        self.cluster.world.put(OPTIONS, "", NodeOptions(node_name="n-1"))
        self.cluster.world.put("Encapsulation", "", Encapsulation(interface="eth0", ip="192.0.2.11", mtu=1400))
        self.cluster.listed.set()
        self.written = []
        self._annotate(NODE, Node, "n-1", {})

    def _annotate(self, resource, kind, name, annotations):
        self.cluster.apply(resource, name, convert({"metadata": {"name": name, "annotations": annotations}}, kind))

    def use_evpn(self, is_used):
        self._annotate(SUBNET, Subnet, "net", {SUBNET_RECORD: "{}"} if is_used else {})

    async def annotate_node(self, values):
        text = values[NODE_REPORT]
        self.written.append(text and json.loads(text)["vtep"])
        self._annotate(NODE, Node, "n-1", values if text else {})

    def settings(self):
        self.engine.settle()
        return dict(self.engine.desired.row("Open_vSwitch", ()).columns["external_ids"])

    def evpn_state(self):
        settings = self.settings()
        chains = sorted(key for table, key in self.engine.desired.row_keys() if table == "NftChain" and "evpn" in key)
        return settings.get("ovn-evpn-local-ip"), chains


@pytest.fixture(autouse=True)
def quick(monkeypatch):
    monkeypatch.setattr(evpn_reports, "_INTERVAL_SECONDS", 0.05)
    for module in (evpn_reports, reports):
        monkeypatch.setattr(module, "REPORT_SOCKET", f"\0evpn-test-{os.getpid()}")


async def test_the_report_follows_the_speaker_and_outlives_its_restart():
    agent = Agent()
    current = Report(vtep="192.0.2.11", valid_seconds=1)
    follower = evpn_reports.EvpnReports(
        cluster=agent.cluster, machine=SimpleNamespace(engine=agent.engine), reporter=agent
    )
    task = asyncio.create_task(follower.run())
    try:
        async with await reports.serve(lambda: current):
            await asyncio.sleep(0.1)
            assert (agent.written, agent.evpn_state()) == ([], (None, []))
            agent.use_evpn(True)
            await until(lambda: agent.written)
            assert agent.evpn_state() == ("192.0.2.11", ["evpn", "evpn-elsewhere"])
        await asyncio.sleep(0.2)
        assert agent.written == ["192.0.2.11"]
        await until(lambda: agent.written == ["192.0.2.11", None])
        assert agent.evpn_state() == (None, ["evpn", "evpn-elsewhere"])
        async with await reports.serve(lambda: current):
            await until(lambda: len(agent.written) == 3)
            agent.use_evpn(False)
            await until(lambda: agent.evpn_state() == (None, []))
    finally:
        task.cancel()


async def test_a_speaker_that_answers_slowly_keeps_its_report():
    answers = []

    async def answer(_, writer):
        await asyncio.sleep(0.15 if answers else 0)  # three intervals
        answers.append(writer.write(b'{"vtep": "192.0.2.11", "validSeconds": 0}\n'))
        writer.close()

    agent = Agent()
    agent.use_evpn(True)
    follower = evpn_reports.EvpnReports(
        cluster=agent.cluster, machine=SimpleNamespace(engine=agent.engine), reporter=agent
    )
    async with await asyncio.start_unix_server(answer, evpn_reports.REPORT_SOCKET):
        task = asyncio.create_task(follower.run())
        await until(lambda: len(answers) >= 3)
        task.cancel()
    assert agent.written == ["192.0.2.11"]


async def test_the_settings_of_ovn_controller_change_when_its_tunnel_port_gets_a_number():
    agent = Agent()
    await agent.annotate_node({NODE_REPORT: json.dumps({"vtep": "192.0.2.11"})})
    before = agent.settings()
    agent.cluster.world.put(PORT_NUMBERS, "ovn-evpn-4789", 6)
    assert agent.settings() == {**before, "ovnbridge-evpn-port": "6"}
