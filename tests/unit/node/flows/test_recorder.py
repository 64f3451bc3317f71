"""A node's flow records, from IPFIX datagrams on loopback to the answers and metrics of the agent.

The expected values are those of docs/guide/flow-records.md.
"""

from __future__ import annotations

import asyncio
import socket
import time
from contextlib import asynccontextmanager
from types import SimpleNamespace

import msgspec
import pytest
from ipfix_messages import a_set, message, tcp_record, template

from ovnbridge.engine.world import World
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.flows.sampling import APPLICATION, SAMPLING, Sampling, rule_number
from ovnbridge.model.flows.wire import Answer, Request
from ovnbridge.model.kube import Pod
from ovnbridge.model.resource import POD, SUBNET
from ovnbridge.node.cluster import ClusterView
from ovnbridge.node.compile.flow_export import TARGET
from ovnbridge.node.flows import recorder, serving
from ovnbridge.node.flows.holders import Holders
from ovnbridge.node.flows.overload import Overload
from ovnbridge.node.flows.recorder import FlowLimits, Recorder

TUNNEL_KEY = 7
ALLOWED = rule_number("allowed", "ingress", "a")
DROPPED = rule_number("dropped", "ingress", "b")
WOULD_DROP = rule_number("would-drop", "egress", "c")
CREATED = 1_767_225_600


def local_pod(name, subnet="net", **labels):
    metadata = {
        "name": name,
        "namespace": "shop",
        "labels": labels,
        "creationTimestamp": "2026-01-01T00:00:00Z",
        "annotations": {"ovn.kubernetes.io/logical_switch": subnet},
    }
    return convert({"metadata": metadata, "spec": {"nodeName": "n1"}}, Pod)


def interface_ids(name, address="10.0.0.2/24"):
    return {"vendor": "kube-ovn", "pod_name": name, "pod_namespace": "shop", "iface-id": f"{name}.shop", "ip": address}


class Node:
    """A recorder whose Open vSwitch is the test."""

    def __init__(self, **limits):
        self.cluster = ClusterView("n1")
        self.cluster.replace(POD, {"shop/web": local_pod("web")})
        self.cluster.replace(SUBNET, {})
        self.world = World()
        switch = SimpleNamespace(
            subscribe=lambda listener: None,
            synced=lambda: asyncio.sleep(0),
            interfaces=lambda: [{"name": "veth", "external_ids": interface_ids("web")}],
        )
        machine = SimpleNamespace(world=self.world, wake=lambda: None)
        self.recorder = Recorder(cluster=self.cluster, switch=switch, machine=machine, limits=FlowLimits(**limits))

    def set_sampling(self, sampling):
        annotations = {SAMPLING: sampling.text()} if sampling else {}
        self.cluster.apply(SUBNET, "net", convert({"metadata": {"name": "net", "annotations": annotations}}, Subnet))

    @property
    def target(self):
        return self.world.get(TARGET, "")

    def send(self, *records, tunnel_key=TUNNEL_KEY, application=APPLICATION):
        host, port = self.target.split(":")
        domain = application << 24 | tunnel_key
        datagram = message(template(256), a_set(256, *records), domain=domain, exported=int(time.time()))
        with socket.socket(type=socket.SOCK_DGRAM) as exporter:
            exporter.sendto(datagram, (host, int(port)))

    async def record(self, *records):
        expected = self.recorder.rings.added + len(records)
        self.send(*records)
        await until(lambda: self.recorder.rings.added == expected)

    async def answer(self, **request):
        status, body = await serving.answer(self.recorder, guard_with(200), msgspec.json.encode(Request(**request)))
        assert status == 200
        return msgspec.json.decode(body, type=Answer)

    async def metrics(self):
        families = {}

        async def family(name, _help, _labels, samples, kind="gauge"):
            families[name.removeprefix("ovnbridge_flow_")] = dict(samples)

        await serving.publish(self.recorder, SimpleNamespace(family=family))
        return families


def guard_with(status):
    async def guard(authorization, path, verb):
        return status

    return guard


async def until(condition):
    async with asyncio.timeout(20):
        while not condition():
            await asyncio.sleep(0.005)


@asynccontextmanager
async def recording(drop_one_in=1, **limits):
    node = Node(**limits)
    node.set_sampling(Sampling(mode="all", tunnel_key=TUNNEL_KEY, drop_one_in=drop_one_in))
    task = asyncio.create_task(node.recorder.run())
    try:
        await until(lambda: node.target)
        yield node
    finally:
        task.cancel()


@pytest.fixture(autouse=True)
def short_ticks(monkeypatch):
    monkeypatch.setattr(recorder, "_TICK", 0.005)


async def test_the_drop_metric_counts_dropped_packets_and_those_of_dry_runs():
    async with recording() as node:
        await node.record(tcp_record(ALLOWED, packets=9), tcp_record(DROPPED, packets=2), tcp_record(WOULD_DROP))
        await node.record(tcp_record(DROPPED, packets=3))
        assert await node.metrics() == {
            "dropped_packets_total": {
                ("n1", str(DROPPED), "dropped", "ingress"): 5,
                ("n1", str(WOULD_DROP), "would-drop", "egress"): 1,
            },
            "records_total": {("n1",): 4},
            "records_lost_total": {("n1", "overflow"): 0, ("n1", "malformed"): 0, ("n1", "no_template"): 0},
            "records_paused": {("n1",): 0},
        }


async def test_the_rule_with_the_oldest_drop_makes_room(monkeypatch):
    monkeypatch.setattr(recorder, "MOST_RULES", 2)
    async with recording() as node:
        await node.record(*(tcp_record(rule) for rule in (DROPPED, WOULD_DROP, DROPPED, DROPPED + 1)))
        assert node.recorder.drops == {DROPPED: 2, DROPPED + 1: 1}


async def test_a_record_has_the_samples_connection_and_time():
    async with recording() as node:
        began = time.time()
        await node.record(tcp_record(DROPPED, "10.0.0.1", "10.0.0.2", (40000, 80), packets=4, age=3_000_000))
        answer = await node.answer()
        (record,) = answer.records
        assert msgspec.structs.astuple(record)[2:10] == ("net", DROPPED, "10.0.0.1", "10.0.0.2", 6, 40000, 80, 4)
        assert began - 4 <= record.time <= time.time() - 3
        assert [(holder.pod, holder.addresses) for holder in answer.holders] == [("web", ("10.0.0.2",))]


async def test_samples_of_other_switches_and_applications_give_no_record():
    async with recording() as node:
        node.send(tcp_record(ALLOWED), tunnel_key=TUNNEL_KEY + 1)
        node.send(tcp_record(ALLOWED), application=APPLICATION + 1)
        node.send(tcp_record(1))
        await node.record(tcp_record(DROPPED))
        answer = await node.answer()
        assert ([record.rule for record in answer.records], answer.lost) == ([DROPPED], 2)


@pytest.mark.parametrize(
    ("selection", "serials"),
    [
        ({}, [1, 2, 3]),
        ({"limit": 2}, [2, 3]),
        ({"verdict": "dropped"}, [2]),
        ({"port": 443}, [3]),
        ({"subnets": frozenset({"other"})}, []),
        ({"addresses": frozenset({"10.0.0.9"})}, [2, 3]),
        ({"run": "an earlier run", "after": 2}, [1, 2, 3]),
    ],
    ids=str,
)
async def test_a_request_selects_records(selection, serials):
    async with recording() as node:
        await node.record(
            tcp_record(ALLOWED),
            tcp_record(DROPPED, source="10.0.0.9"),
            tcp_record(ALLOWED, target="10.0.0.9", ports=(80, 443)),
        )
        answer = await node.answer(**selection)
        assert [record.serial for record in answer.records] == serials
        assert answer.omitted == (1 if "limit" in selection else 0)


async def test_allowed_connections_do_not_overwrite_drops():
    async with recording(ring=2) as node:
        await node.record(tcp_record(ALLOWED))
        first = await node.answer()
        await node.record(tcp_record(DROPPED), *[tcp_record(ALLOWED)] * 3)
        later = await node.answer(run=first.run, after=first.serial, changes=first.changes)
        assert ([record.serial for record in later.records], later.overwritten, later.holders) == ([2, 4, 5], 1, [])


@pytest.mark.parametrize(("status", "words"), [(401, "audience"), (403, "may not get"), (503, "cannot verify")])
async def test_a_reader_without_permission_gets_no_records(status, words):
    answered, body = await serving.answer(Node().recorder, guard_with(status), b"{}")
    assert answered == status
    assert words in msgspec.json.decode(body)["message"]


async def test_a_flood_removes_the_collector_and_leaves_a_gap():
    async with recording(samples=10) as node:
        await node.record(tcp_record(DROPPED, packets=21))
        await until(lambda: node.target is None)
        assert [end for _, end in (await node.answer()).gaps] == [None]
        assert (await node.metrics())["records_paused"] == {("n1",): 1}


async def test_records_resume_after_a_pause_and_the_gap_ends(monkeypatch):
    monkeypatch.setattr("ovnbridge.node.flows.overload.FIRST_PAUSE", 0.5)
    async with recording(samples=10) as node:
        await node.record(tcp_record(DROPPED, packets=21))
        await until(lambda: node.target is None)
        await until(lambda: node.target is not None)
        ((start, end),) = (await node.answer()).gaps
        assert start < end <= time.time()
        assert (await node.metrics())["records_paused"] == {("n1",): 0}


async def test_the_limit_counts_samples_and_not_the_packets_that_they_stand_for():
    async with recording(samples=10, drop_one_in=100) as node:
        for _ in range(3):
            await node.record(tcp_record(DROPPED, packets=100))
        assert (await node.answer()).gaps == []


async def test_switching_records_off_clears_them():
    async with recording() as node:
        await node.record(tcp_record(DROPPED))
        before = await node.answer()
        node.set_sampling(None)
        await until(lambda: node.recorder.started is None)
        after = await node.answer()
        assert (node.target, after.records, after.since) == (None, [], None)
        assert after.run != before.run
        assert not any((await node.metrics()).values())


def test_a_node_takes_its_limit_each_second_and_twice_as_many_at_once():
    overload = Overload(5000)
    overload.count(10_000, 100)
    overload.count(5000, 101)
    assert not overload.paused(101)
    overload.count(5001, 102)
    assert overload.paused(102)


def test_the_pause_doubles_up_to_80_seconds_while_a_flood_lasts():
    overload, now = Overload(5000), 100
    for calm, pause in ((0, 10), (0, 20), (0, 40), (0, 80), (0, 80), (60, 10)):
        now += calm
        overload.count(10_001, now)
        overload.count(10**6, now + 1)
        now += pause
        assert (overload.paused(now - 0.1), overload.paused(now)) == (True, False)


def test_a_node_remembers_when_each_pod_had_an_address():
    holders = Holders()
    holders.update({"a": interface_ids("old")}, [local_pod("old")], CREATED + 10)
    seen = holders.changes
    holders.update({"b": interface_ids("new")}, [local_pod("new")], CREATED + 20)
    times = [(holder.pod, holder.since, holder.until) for holder in holders.after(seen)]
    assert times == [("old", CREATED, CREATED + 20), ("new", CREATED + 20, None)]
    assert holders.after(holders.changes) == []


def test_a_pods_labels_can_change_but_its_subnet_cannot():
    holders, interfaces = Holders(), {"a": interface_ids("web")}
    holders.update(interfaces, [local_pod("web", app="one")], CREATED)
    holders.update(interfaces, [local_pod("web", "another", app="two")], CREATED)
    assert [(holder.subnet, holder.labels) for holder in holders.after(0)] == [("net", {"app": "two"})]
    assert holders.changes == 2
    holders.update(interfaces, [local_pod("web", app="two")], CREATED)
    assert holders.changes == 2
