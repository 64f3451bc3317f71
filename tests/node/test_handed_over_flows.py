"""The agent restores a handed-over UDP entry that another program deletes, in a real kernel."""

import asyncio
import contextlib
from types import SimpleNamespace

import pytest
from rig import inside, run

from ovnbridge.model.service import Backend
from ovnbridge.node.compile import machines, service_senders
from ovnbridge.node.compile.access import marks
from ovnbridge.node.compile.access.marks import Way
from ovnbridge.node.compile.machines import Alias, Target
from ovnbridge.node.handed_over_flows import HandedOverFlows
from ovnbridge.node.handover import moved_endpoints
from ovnbridge.node.linux import host_conntrack
from ovnbridge.node.linux.conntrack import Ends
from ovnbridge.node.linux.host_conntrack import HostEntry
from tests.support.waiting import until

pytestmark = pytest.mark.root

NODE, NEW_NODE = Way(marks.NODE, 2), Way(marks.NODE, 3)
SERVING = {
    (("0.0.0.0", 30053), "250.96.0.5:2222"),
    (("10.96.0.5", 53), "250.96.0.5:2222"),
    (("fd00:96::5", 53), "[100::5]:2222"),
}


def flow(port, host="172.30.0.101", dialled=30053, alias="250.96.0.5", **changes):
    client, join = ("fd00:16::9", "fd00:64::2") if ":" in host else ("203.0.113.9", "100.64.0.2")
    entry = HostEntry("udp", Ends(client, port, host, dialled), Ends(join, port + 5000, alias, 2222), NODE.mark)
    return entry._replace(**changes)


class Machine:
    def __init__(self):
        self.answers = {service_senders.serving_aliases: SERVING, machines.targets: {}}
        self.ask = self.answers.__getitem__
        self.rules = SimpleNamespace(settled=asyncio.Event())
        self.rules.settled.set()
        self._subscribers = []
        self.subscribe = self._subscribers.append

    def evaluated(self):
        for notify in self._subscribers:
            notify()

    async def moves(self, way):
        """Return when the agent has changed the present entries."""

        async def has_followed():
            return all(entry.original.source_port != 98 or entry.mark == way.mark for entry in await everything())

        await host_conntrack.replace([(flow(98), flow(98))])
        self.answers[machines.targets] = {
            Alias("udp", "250.96.0.5", 2222): Target("red", Backend("10.128.0.2", 53), way)
        }
        self.evaluated()
        await until(has_followed)
        await host_conntrack.replace([(flow(98), None)])


def is_listening():
    with open("/proc/thread-self/net/netlink") as sockets:
        return any(line.split()[1:4:2] == ["12", "00000004"] for line in sockets)


async def everything():
    return {*await host_conntrack.listed(4), *await host_conntrack.listed(6)}


async def flush_until_restored(last):
    """The agent takes deletions in their order, so it has seen all others when `last` is back."""

    async def is_back():
        return last in await everything()

    run("conntrack", "-F")
    await host_conntrack.replace([(last, last)])
    run("conntrack", "-D", "-p", "udp", "--sport", str(last.original.source_port))
    await until(is_back)
    return await everything() - {last}


@pytest.fixture
def with_agent(sandboxes):
    async def beside_agent(test):
        machine = Machine()
        moved = moved_endpoints.MovedEndpoints(machine)
        task = asyncio.gather(moved.run(), HandedOverFlows(machine, moved).run())
        machine.evaluated()
        await until(is_listening)
        try:
            await test(machine)
        finally:
            task.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await task

    with inside(sandboxes().name):
        run("nft", "table inet nat { chain out { type nat hook postrouting priority 100; masquerade; }; }")
        yield lambda test: asyncio.run(beside_agent(test))


def test_only_an_entry_whose_alias_serves_what_the_client_dialled_comes_back(with_agent):
    valid = {flow(1), flow(2, "10.96.0.5", 53, zone=60007), flow(3, "fd00:96::5", 53, "100::5")}
    others = {
        flow(4, alias="250.96.0.6"),
        flow(5, "10.96.0.6", 53),
        flow(6, dialled=30054),
        flow(7, protocol="tcp"),
        flow(8, mark=Way(marks.LINK, 2).mark),
        flow(9, mark=0),
    }

    async def test(_):
        await host_conntrack.replace((entry, entry) for entry in valid | others)
        assert await everything() == valid | others
        assert await flush_until_restored(flow(99)) == valid

    with_agent(test)


def test_the_agents_own_deletion_stays(with_agent):
    async def test(_):
        await host_conntrack.replace([(flow(1), flow(1))])
        await host_conntrack.replace([(flow(1), None)])
        assert await flush_until_restored(flow(99)) == set()

    with_agent(test)


def test_a_restored_entry_leads_to_the_machines_new_node(with_agent, monkeypatch):
    monkeypatch.setattr(moved_endpoints, "_RECENT_SECONDS", 600)

    async def test(machine):
        async def has_followed():
            return await everything() == {flow(1, mark=NEW_NODE.mark)}

        await machine.moves(NEW_NODE)
        await host_conntrack.replace([(flow(1), flow(1))])
        run("conntrack", "-F")
        await until(has_followed)

    with_agent(test)


def test_a_source_keeps_a_restored_entry_while_the_service_still_names_its_own_launcher(with_agent, monkeypatch):
    monkeypatch.setattr(moved_endpoints, "_RECENT_SECONDS", 0)

    async def test(machine):
        await machine.moves(Way(marks.LINK, 7))
        await host_conntrack.replace([(flow(1), flow(1))])
        assert await flush_until_restored(flow(99)) == {flow(1)}
        assert await flush_until_restored(flow(97)) == {flow(1), flow(99)}

    with_agent(test)


def test_another_machines_move_leaves_the_entries_that_a_source_has_handed_over(with_agent, monkeypatch):
    monkeypatch.setattr(moved_endpoints, "_RECENT_SECONDS", 0)

    async def has_followed():
        return other._replace(mark=NEW_NODE.mark) in await everything()

    async def test(machine):
        await machine.moves(Way(marks.LINK, 7))
        await host_conntrack.replace([(flow(1), flow(1)), (other, other)])
        moved = {Alias("udp", "250.96.0.6", 2222): Target("red", Backend("10.128.0.3", 53), NEW_NODE)}
        machine.answers[machines.targets] = machine.answers[machines.targets] | moved
        machine.evaluated()
        await until(has_followed)
        assert await flush_until_restored(flow(99)) == {flow(1)}

    other = flow(2, alias="250.96.0.6")
    with_agent(test)


def test_a_flow_without_an_answer_does_not_come_back(with_agent):
    async def test(_):
        original = ("-s", "203.0.113.9", "-d", "172.30.0.101", "--sport", "1", "--dport", "30053")
        reply = ("-r", "250.96.0.5", "-q", "100.64.0.2", "--reply-port-src", "2222", "--reply-port-dst", "5001")
        run("conntrack", "-I", "-p", "udp", *original, *reply, "-t", "60", "--mark", str(NODE.mark))
        assert await everything() == {flow(1, is_answered=False)}
        assert await flush_until_restored(flow(99)) == set()

    with_agent(test)


def test_the_agent_listens_only_while_a_service_has_an_alias(with_agent):
    async def test(machine):
        machine.answers[service_senders.serving_aliases] = set()
        machine.evaluated()
        await until(lambda: not is_listening())
        machine.answers[service_senders.serving_aliases] = SERVING
        machine.evaluated()
        await until(is_listening)

    with_agent(test)
