"""The agents of several nodes test their tunnels against each other, in virtual time.

The hosts and their transfers are simulated. `tests/kernel/test_dataplane.py` has the same faults with real packets.
"""

from __future__ import annotations

import asyncio
import contextvars
import random
from types import SimpleNamespace

import pytest

from ovnbridge.engine.engine import Engine
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.kube import Node
from ovnbridge.model.resource import NODE
from ovnbridge.model.tunnel import RECORD, record_of
from ovnbridge.node.cluster import ClusterView
from ovnbridge.node.compile.options import OPTIONS, NodeOptions
from ovnbridge.node.compile.tunnel import SETTINGS_ON
from ovnbridge.node.plan import Encapsulation
from ovnbridge.node.tunnel import nics, probe, tuner
from ovnbridge.node.tunnel.probe import Result
from tests.support.virtual_time import CLOCK, in_virtual_time

BOTH = {"notrack", "offload"}
SOUND = nics.Nic("eth0", "mlx5_core", has_gro=True)
MINUTE = 60
HERE = contextvars.ContextVar("host")


class Host:
    """A node, with what its tuner needs of the agent. `breaks` has the settings with which it loses TCP, by peer."""

    def __init__(self, hosts, address, **flags):
        self.hosts, self.address, self.flags = hosts, address, flags
        self.nics = (SOUND,)
        self.breaks = {}
        self.is_down = self.is_userspace = False
        self.writes = 0
        self.server = None
        self.events, self.transfers = [], []
        self.cluster = ClusterView(address)
        self.write_record("")
        hosts[address] = self

    def start(self):
        world = self.cluster.world
        world.put(SETTINGS_ON, "", None)
        world.put(OPTIONS, "", NodeOptions(**self.flags))
        world.put("Encapsulation", "", Encapsulation(interface="eth0", ip="192.0.2.1", mtu=1400))
        configured = asyncio.Event()
        configured.set()
        port = SimpleNamespace(ips=[self.address], addresses=[f"{self.address}/16", "fd00:64::2/112"])
        self.tuner = tuner.Tuner(
            cluster=self.cluster,
            host=SimpleNamespace(configured=configured, port=port),
            machine=SimpleNamespace(engine=Engine(world, ()), world=world, written=lambda: asyncio.sleep(0.01)),
            switch=SimpleNamespace(userspace=self.is_userspace, bridges_by_port=dict),
            reporter=self,
        )
        context = contextvars.copy_context()
        context.run(HERE.set, self)
        self.task = asyncio.create_task(self.tuner.run(), context=context)
        return self

    async def stop(self):
        self.task.cancel()
        await asyncio.wait([self.task])

    @property
    def on(self):
        return self.cluster.world.get(SETTINGS_ON, "") or set()

    @property
    def state(self):
        """The settings that are on, and those that the Node records as off."""
        assert not self.task.done(), self.task.exception()
        record = record_of(self.cluster.node)
        assert set(record.on) >= self.on
        return set(record.on), set(record.off)

    def write_record(self, text):
        metadata = {"name": self.address, "annotations": {RECORD: text}}
        self.cluster.apply(NODE, self.address, convert({"metadata": metadata}, Node))

    async def annotate_node(self, values):
        self.writes += 1
        self.write_record(values[RECORD])

    async def annotation_of_other_nodes(self, _):
        return [f"{address},fd00::1" for address in self.hosts if address != self.address] + [""]

    def node_event(self, *, reason, message):
        self.events.append(reason)

    def loses(self, peer):
        return self.is_down or bool(self.on & self.breaks.get(peer.address, set()))

    def close(self):
        self.server = None


async def listen(address, admits, wants_test):
    host = HERE.get()
    host.server = admits, wants_test
    return host


async def transfer(address, *, asks_for_test):
    host = HERE.get()
    peer = host.hosts[address]
    host.transfers.append(address)
    if host.loses(peer) or peer.is_down or "notrack" in peer.on & peer.breaks.get(host.address, set()):
        await asyncio.sleep(3)
        return Result.LOST
    await asyncio.sleep(0.01)
    if peer.server is None or not peer.server[0](host.address):
        return Result.REFUSED
    if asks_for_test:
        peer.server[1](host.address)
    return Result.CLEAN


async def ping(address, **_):
    host = HERE.get()
    peer = host.hosts[address]
    return not (peer.is_down or "notrack" in host.on & host.breaks.get(address, set()))


@pytest.fixture
def add(monkeypatch):
    """Return a function that adds a node."""
    monkeypatch.setattr(tuner, "time", CLOCK)
    monkeypatch.setattr(tuner, "random", random.Random(1))
    monkeypatch.setattr(tuner.os, "uname", lambda: SimpleNamespace(release="6.1.0"))
    monkeypatch.setattr(tuner.reachability, "ping", ping)
    monkeypatch.setattr(nics, "below", lambda *_: HERE.get().nics)
    monkeypatch.setattr(probe, "listen", listen)
    monkeypatch.setattr(probe, "transfer", transfer)
    hosts = {}
    return lambda **flags: Host(hosts, f"100.64.0.{len(hosts) + 2}", **flags)


async def running(*hosts):
    for host in hosts:
        host.start()
    await asyncio.sleep(MINUTE)
    return hosts


@in_virtual_time
async def test_a_node_turns_nothing_on_before_a_second_agent_answers(add):
    first, second = add(), add()
    await running(first)
    await asyncio.sleep(10 * MINUTE)
    assert first.state == (set(), set())
    await running(second)
    assert first.state == second.state == (BOTH, set())


@in_virtual_time
async def test_a_node_that_joins_later_is_tested_from_both_sides(add):
    first, second = await running(add(), add())
    late = add()
    first.breaks = {late.address: {"offload"}}
    late.breaks = {second.address: {"notrack"}}
    await running(late)
    assert [host.state for host in (first, second, late)] == [
        ({"notrack"}, {"offload"}),
        (BOTH, set()),
        ({"offload"}, {"notrack"}),
    ]
    assert [host.events for host in (first, second, late)] == [["TunnelOffloadOff"], [], ["TunnelTracked"]]


@pytest.mark.parametrize(("driver", "breaks"), [("vmxnet3", set()), ("bnxt_en", {"offload"})])
@in_virtual_time
async def test_a_nic_that_is_added_later_is_noticed_and_so_is_its_removal(add, driver, breaks):
    first, second = await running(add(), add())
    first.nics = (SOUND, nics.Nic("eth1", driver, has_gro=False))
    first.breaks = {second.address: breaks}
    await asyncio.sleep(MINUTE / 2)
    assert (first.state, first.events) == (({"notrack"}, {"offload"}), ["TunnelOffloadOff"])
    assert first.tuner.nics_without_gro() == ["eth1"]
    first.nics, first.breaks = (SOUND, nics.Nic("veth0", "veth", has_gro=False)), {}
    await asyncio.sleep(MINUTE / 2)
    assert (first.state, first.tuner.nics_without_gro()) == ((BOTH, set()), [])


@pytest.mark.parametrize(("setting", "seconds"), [("notrack", 30), ("offload", 6 * MINUTE)])
@in_virtual_time
async def test_a_fault_that_begins_later_is_found(add, setting, seconds):
    first, second = await running(add(), add())
    first.breaks = {second.address: {setting}}
    await asyncio.sleep(seconds)
    assert first.state == (BOTH - {setting}, {setting})


@in_virtual_time
async def test_a_restart_keeps_the_record_and_only_its_removal_repeats_the_test(add):
    first, second = add(), add()
    first.breaks = {second.address: {"offload"}}
    await running(first, second)
    await first.stop()
    first.breaks = {}
    first.start()
    await asyncio.sleep(0.001)
    assert first.on == {"notrack"}
    await asyncio.sleep(10 * MINUTE)
    assert (first.state, len(first.events)) == (({"notrack"}, {"offload"}), 1)
    first.write_record("")
    await asyncio.sleep(MINUTE / 2)
    assert first.state == (BOTH, set())


@in_virtual_time
async def test_a_node_that_stays_down_is_left_alone_and_costs_the_others_nothing(add):
    first, second = await running(add(), add())
    (third,) = await running(add())
    second.is_down = True
    await second.stop()
    await asyncio.sleep(10 * MINUTE)
    first.transfers.clear()
    await asyncio.sleep(20 * MINUTE)
    assert first.state == third.state == (BOTH, set())
    assert set(first.transfers) == {third.address}
    assert len(first.transfers) <= 4


@in_virtual_time
async def test_a_flag_needs_no_test(add):
    forced, other = add(tunnel_offload="on", tunnel_notrack="off"), add()
    forced.nics = (nics.Nic("eth0", "vmxnet3", has_gro=True),)
    forced.breaks = {other.address: {"offload"}}
    await running(forced, other)
    assert (forced.state, forced.events, other.state) == (({"offload"}, {"notrack"}), [], (BOTH, set()))


@in_virtual_time
async def test_only_the_join_subnet_may_ask_for_a_test(add):
    (host,) = await running(add())
    admits, _ = host.server
    assert (admits("100.64.7.7"), admits("10.16.0.9")) == (True, False)


@in_virtual_time
async def test_a_new_nic_turns_the_offload_off_until_it_has_passed(add):
    first, *others = await running(add(), add(), add())
    first.nics = (nics.Nic("eth1", "bnxt_en", has_gro=True),)
    for other in others:
        await other.stop()
    await asyncio.sleep(10)
    assert first.state == (set(), set())
    await running(*others)
    assert first.state == (BOTH, set())


@in_virtual_time
async def test_a_test_that_met_a_silent_node_is_repeated(add):
    first, second = add(), add()
    second.is_down = True
    await running(first, second)
    await asyncio.sleep(10 * MINUTE)
    assert len(first.transfers) < 30
    second.is_down = False
    await asyncio.sleep(1.5 * MINUTE)
    assert first.state == second.state == (BOTH, set())


@in_virtual_time
async def test_only_the_node_with_the_firewall_blames_its_setting(add):
    first, second = await running(add(), add())
    first.breaks = {second.address: {"notrack"}}
    second.write_record("")
    await asyncio.sleep(3 * MINUTE)
    assert (first.state, second.state) == (({"offload"}, {"notrack"}), (BOTH, set()))


@in_virtual_time
async def test_a_sound_cluster_is_not_written_to_and_the_userspace_datapath_is_not_tested(add):
    userspace = add()
    userspace.is_userspace = True
    first, _, _ = await running(add(), add(), userspace)
    writes = first.writes
    await asyncio.sleep(20 * MINUTE)
    assert (first.state, first.writes) == ((BOTH, set()), writes)
    assert (userspace.writes, userspace.transfers) == (0, [])


@in_virtual_time
async def test_a_node_that_searches_for_its_own_fault_refuses_the_tests_of_others(add):
    first, second = await running(add(), add())
    first.breaks = {second.address: {"offload"}}
    admits, wants_test = first.server
    wants_test(second.address)
    await asyncio.sleep(5)
    assert not admits(second.address)
    await asyncio.sleep(MINUTE)
    assert admits(second.address)


@pytest.mark.parametrize("number", range(3))
@in_virtual_time
async def test_a_new_nic_is_tested_to_every_node(add, number):
    first, *others = await running(*(add() for _ in range(4)))
    first.nics = (nics.Nic("eth1", "bnxt_en", has_gro=True),)
    first.breaks = {others[number].address: {"offload"}}
    await asyncio.sleep(MINUTE / 2)
    assert first.state == ({"notrack"}, {"offload"})
