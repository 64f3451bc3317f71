"""Entries pass only between the two launchers of one machine, as `docs/guide/kubevirt.md` describes."""

from __future__ import annotations

import asyncio
import json
from types import SimpleNamespace

import pytest
from handover_agents import SERVER, Agent

from ovnbridge.model.resource import POD
from ovnbridge.node.handover import host, launchers, peers
from ovnbridge.node.handover.entries import parsed
from ovnbridge.node.handover.launchers import Handover
from tests.support.virtual_time import CLOCK, in_virtual_time
from tests.support.waiting import until

TO = "ovnbridge.io/migrates-to"
FROM = "ovnbridge.io/migrates-from"
LAUNCHER = "app/launcher"


def line(port, client="10.16.0.5", server="10.16.0.7"):
    original = f"src={client},dst={server},sport={port},dport={port}"
    return f"udp,orig=({original}),reply=(src={server},dst={client},sport={port},dport={port}),zone=7"


class Zone:
    """The "switch" is a dictionary with the lines of each port."""

    def __init__(self, switch, port):
        self._switch = switch
        self._port = port

    async def listing(self):
        return "\n".join(self._switch.get(self._port, ()))

    async def add(self, entries):
        for entry in entries:
            original = entry.connection.original
            added = line(original.source_port, original.source, original.destination)
            self._switch.setdefault(self._port, []).append(added)


@pytest.fixture
async def start(monkeypatch):
    monkeypatch.setattr(launchers, "Zone", Zone)
    monkeypatch.setattr(launchers, "_PAUSE_SECONDS", 0.005)
    monkeypatch.setattr(launchers, "_RETRY_SECONDS", 0.005)
    monkeypatch.setattr(peers, "_CACHE_SECONDS", 0)
    nodes = {}
    tasks = []

    async def started(name, zones):
        agent = Agent(nodes, name)
        agent.zones = zones
        agent.handover = Handover(cluster=agent.cluster, switch=zones, ports=agent, reporter=agent, engine=agent.engine)
        tasks.append(asyncio.create_task(agent.handover.run()))
        await asyncio.sleep(0)
        return agent

    yield started
    for task in tasks:
        task.cancel()
    for result in await asyncio.gather(*tasks, return_exceptions=True):
        assert isinstance(result, asyncio.CancelledError)


async def migrating(start, source_zones, target_zones):
    source, target = await start("source", source_zones), await start("target", target_zones)
    source.put_launcher({TO: "target"})
    target.put_launcher({FROM: "source"})
    await target.handover.connected(LAUNCHER)
    return source, target


async def test_the_sandbox_waits_for_the_first_copy_and_later_connections_follow(start):
    source, target = await migrating(start, {"vm.app": [line(1)], "other.app": [line(2)]}, {})
    assert (target.zones, target.events) == ({"vm.app": [line(1)]}, [])
    source.zones["vm.app"].append(line(3))
    await until(lambda: len(target.zones["vm.app"]) > 1)
    assert target.zones == {"vm.app": [line(1), line(3)]}


async def test_a_connection_that_the_guest_has_opened_replaces_a_reversed_entry(start):
    reversed_entry = line(1, "10.16.0.7", "10.16.0.5")
    _, target = await migrating(start, {"vm.app": [line(1)]}, {"vm.app": [reversed_entry]})
    assert line(1) in target.zones["vm.app"]


async def test_a_restarted_target_gets_the_entries_again(start):
    _, former = await migrating(start, {"vm.app": [line(1)]}, {})
    former.put_launcher({})
    restarted = await start("target", {})
    restarted.put_launcher({FROM: "source"})
    await restarted.handover.connected(LAUNCHER)
    assert restarted.zones == {"vm.app": [line(1)]}


async def test_a_node_gets_only_the_ports_of_the_machine_that_migrates_to_it(start):
    source, _ = await migrating(start, {"vm.app": [line(1)], "other.app": [line(2)], "third.app": [line(3)]}, {})
    source.put_launcher({TO: "elsewhere"}, name="other", machine="other")
    source.put_launcher({FROM: "origin"}, name="third", machine="third")
    await until(lambda: len(source.handover._tasks) == 3)
    assert await source.handover._answer("target", "vm.app") == [line(1)]
    assert await source.handover._answer("target", "other.app") == []
    for node in ("origin", "stranger"):
        with pytest.raises(PermissionError):
            await source.handover._answer(node, "third.app")


@pytest.mark.parametrize(
    "ending",
    [
        {"annotations": {}},
        {"annotations": {TO: "target"}, "phase": "Succeeded"},
        {"annotations": {TO: "target"}, "machine": ""},
    ],
    ids=["no annotation", "finished", "no machine"],
)
async def test_the_source_stops_listening_after_the_migration(start, ending):
    source, _ = await migrating(start, {}, {})
    (task,) = source.handover._tasks.values()
    source.put_launcher(**ending)
    await until(task.done, timeout=5)
    server = json.loads(source.nodes["source"][SERVER])
    with pytest.raises(ConnectionRefusedError):
        await asyncio.open_connection(server["address"], server["port"])


@pytest.mark.parametrize(("count", "warnings"), [(2, 0), (3, 1)])
async def test_a_port_with_too_many_connections_keeps_the_first_and_gets_one_event(start, monkeypatch, count, warnings):
    monkeypatch.setattr(launchers, "MAX_CONNECTIONS", 2)
    _, target = await migrating(start, {"vm.app": [line(port) for port in range(count)]}, {})
    await target.handover.connected(LAUNCHER)
    assert [entry.original.source_port for entry in parsed(target.zones["vm.app"])] == [0, 1]
    assert len(target.events) == warnings
    assert all("port vm.app has more than 2 connections" in event for event in target.events)


async def test_only_a_target_waits_and_it_gets_an_event_if_the_source_is_silent(start, monkeypatch):
    monkeypatch.setattr(launchers, "_FIRST_COPY_SECONDS", 0.01)
    agent = await start("node", {})
    agent.put_launcher({TO: "silent"})
    await agent.handover.connected(LAUNCHER)
    await agent.handover.connected("app/absent")
    assert agent.events == []
    agent.put_launcher({FROM: "silent"})
    await agent.handover.connected(LAUNCHER)
    (event,) = agent.events
    assert event.startswith("Warning ConnectionsNotCopied app/launcher 1: ")
    assert "entries of node silent have not arrived" in event


async def test_a_second_machine_joins_without_disturbing_the_first(start):
    source, target = await migrating(start, {"vm.app": [line(1)], "other.app": [line(2)]}, {})
    first, server = dict(source.handover._tasks), source.nodes["source"][SERVER]
    source.put_launcher({TO: "target"}, name="other", machine="other")
    target.put_launcher({FROM: "source"}, name="other", machine="other")
    await until(lambda: target.zones == source.zones, timeout=5)
    assert first.items() < source.handover._tasks.items()
    assert source.nodes["source"][SERVER] == server


async def test_a_launcher_in_a_new_list_of_pods_is_followed(start):
    listed = Agent({}, "source")
    listed.put_launcher({TO: "target"})
    source = await start("source", {})
    source.cluster.replace(POD, dict(listed.cluster.pods))
    await until(lambda: SERVER in source.nodes["source"], timeout=5)


@pytest.mark.parametrize(("seconds", "least", "most"), [(0.001, 20, 100), (1, 3, 4)])
@in_virtual_time
async def test_copies_are_made_several_times_a_second_but_for_a_third_of_the_time(monkeypatch, seconds, least, most):
    monkeypatch.setattr(launchers, "time", CLOCK)
    agent = Agent({}, "target")
    agent.put_launcher({FROM: "source"})
    handover = Handover(cluster=agent.cluster, switch={}, ports=agent, reporter=agent, engine=agent.engine)
    ports = []

    async def ask(port):
        ports.append(port)
        return await asyncio.sleep(seconds, [])

    with pytest.raises(TimeoutError):
        await asyncio.wait_for(handover._keep_copying(LAUNCHER, host.Target(agent.engine, LAUNCHER), ask), 10)
    assert least <= len(ports) <= most


async def test_a_cancellation_counts_although_the_copy_arrives_with_it(start):
    target = await start("target", {})
    target.put_launcher({FROM: "silent"})
    waiting = asyncio.create_task(target.handover.connected("app/launcher"))
    await asyncio.sleep(0.001)
    target.handover._copied["app/launcher"].set()
    waiting.cancel()
    with pytest.raises(asyncio.CancelledError):
        await waiting


async def test_a_pod_whose_port_is_no_machines_takes_no_part(start):
    source = await start("source", {})
    ids = {"iface-id": "launcher.app", "vendor": "kube-ovn", "pod_name": "launcher", "pod_namespace": "app"}
    source.of = lambda _: {"veth": SimpleNamespace(ids=ids)}
    source.put_launcher({TO: "target", FROM: "origin"})
    await source.handover.connected(LAUNCHER)
    await asyncio.sleep(0.05)
    assert (SERVER in source.nodes["source"], source.events) == (False, [])


@pytest.fixture
def steps(monkeypatch):
    """Return the list of what the agents do to the hosts' entries. Each launcher has one address."""

    def recording(name):
        async def record(_, *arguments):
            done.append((name, *arguments))
            return [f"entries-of-{arguments[0]}"] if name == "answer" else None

        return record

    done = []
    monkeypatch.setattr(host.Source, "has", lambda source, question: question == f"/{source._pod}")
    for kind, name in (
        (host.Source, "answer"),
        (host.Source, "leave"),
        (host.Target, "arrive"),
        (host.Target, "discard"),
    ):
        monkeypatch.setattr(kind, name, recording(name))
    return done


@pytest.mark.parametrize(
    ("ending", "expected"),
    [
        ({"annotations": {"ovnbridge.io/migrated-to": "target"}}, {("leave", "target"), ("arrive",)}),
        ({"annotations": {}}, {("discard",)}),
        ({"annotations": {}, "phase": "Succeeded"}, {("leave", "target"), ("discard",)}),
    ],
    ids=["moved", "cancelled", "finished"],
)
async def test_the_hosts_entries_change_only_where_the_guest_has_left_or_arrived(start, steps, ending, expected):
    for agent in await migrating(start, {}, {}):
        agent.put_launcher(**ending)
    await until(lambda: len(steps) >= len(expected), timeout=5)
    await asyncio.sleep(0.02)
    assert set(steps) == expected


async def test_a_node_gets_only_the_addresses_of_the_machine_that_migrates_to_it(start, steps):
    source, _ = await migrating(start, {}, {})
    source.put_launcher({TO: "elsewhere"}, name="other", machine="other")
    await until(lambda: len(source.handover._sources) == 2)
    assert await source.handover._answer("target", f"/{LAUNCHER}") == [f"entries-of-/{LAUNCHER}"]
    assert await source.handover._answer("target", "/app/other") == []
    assert steps == [("answer", f"/{LAUNCHER}")]
