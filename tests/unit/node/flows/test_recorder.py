"""A node's flow records, from IPFIX datagrams on loopback to the answers and metrics of the agent.

The expected values are those of docs/guide/flow-records.md.
"""

from __future__ import annotations

import time

import msgspec
import pytest
from ipfix_messages import tcp_record
from recording_node import (
    ALLOWED,
    CREATED,
    DROPPED,
    GATEWAY,
    JOIN_ADDRESS,
    NODE_ADDRESS,
    PROBED,
    TUNNEL_KEY,
    WOULD_DROP,
    Node,
    guard_with,
    interface_ids,
    local_pod,
    recording,
    until,
)

from ovnbridge.model.flows.sampling import APPLICATION
from ovnbridge.model.resource import POD
from ovnbridge.node.flows import recorder, serving
from ovnbridge.node.flows.holders import Holders
from ovnbridge.node.flows.overload import Overload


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
    monkeypatch.setattr(recorder, "MAX_RULES", 2)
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
        ({"cidr": "10.0.0.8/30"}, [2, 3]),
        ({"direction": "egress"}, []),
        ({"protocol": "udp"}, []),
        ({"until": 1}, []),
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


@pytest.mark.parametrize(
    ("record", "traffic"),
    [
        (tcp_record(ALLOWED, NODE_ADDRESS, ports=(40000, PROBED)), "probe"),
        (tcp_record(DROPPED, NODE_ADDRESS, ports=(40000, PROBED)), "application"),
        (tcp_record(ALLOWED, NODE_ADDRESS, ports=(40000, 80)), "application"),
        (tcp_record(ALLOWED, JOIN_ADDRESS, ports=(40000, PROBED)), "application"),
        (tcp_record(DROPPED, "10.0.0.2", GATEWAY, ports=(0, 0), protocol=1), "check"),
        (tcp_record(DROPPED, "10.0.0.2", "10.0.0.9", ports=(0, 0), protocol=1), "application"),
    ],
    ids=["probe", "dropped probe", "other port", "node port", "gateway check", "ping"],
)
async def test_the_class_of_a_record(record, traffic):
    async with recording() as node:
        await node.record(record)
        assert [kept.traffic for kept in (await node.answer()).records] == [traffic]
        assert len((await node.answer(traffic="application")).records) == (traffic == "application")


@pytest.mark.parametrize(("namespace", "traffic"), [("shop", "check"), ("kube-system", "application")])
async def test_only_the_pinger_of_the_installation_is_a_check(namespace, traffic):
    async with recording(namespace=namespace) as node:
        node.cluster.apply(POD, "shop/web", local_pod("web", app="kube-ovn-pinger"))
        await node.record(tcp_record(ALLOWED, "10.0.0.2", "10.0.0.9"))
        assert [record.traffic for record in (await node.answer()).records] == [traffic]


async def test_probes_overwrite_no_application_traffic_and_do_not_shorten_its_period():
    async with recording(ring=2) as node:
        before = await node.answer()
        await node.record(tcp_record(ALLOWED), *[tcp_record(ALLOWED, NODE_ADDRESS, ports=(40000, PROBED))] * 5)
        answer = await node.answer(run=before.run)
        assert [record.serial for record in answer.records] == [1, 6]
        assert (answer.since, answer.overwritten, list(answer.incomplete)) == (before.since, 0, ["other"])


async def test_a_limit_for_each_ring_keeps_old_drops_and_reports_where_the_rest_begins():
    async with recording() as node:
        await node.record(tcp_record(DROPPED), *[tcp_record(ALLOWED)] * 3)
        every = (await node.answer()).records
        answer = await node.answer(limit=1, per_ring=True)
        assert [record.serial for record in answer.records] == [1, 4]
        assert answer.incomplete == {"allowed": every[2].time}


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
