"""The MAC bindings of a moved EIP are deleted from a real SB."""

from __future__ import annotations

import asyncio

import pytest

from ovnbridge.controller.stale_bindings import ANNOUNCING_PORTS, StaleBindings
from ovnbridge.ovsdb.client import Database
from ovnbridge.ovsdb.commit.fence import KEY, Fence
from ovnbridge.ovsdb.commit.fenced import FencedDatabase
from ovnbridge.ovsdb.errors import Deposed
from tests.support.ovsdb import SB_SCHEMA, Server, directory, running, sbctl
from tests.support.waiting import until

OLD, NEW = "02:00:00:00:00:0a", "02:00:00:00:00:0b"
EIP, OTHER = "172.16.0.5", "172.16.0.6"


class Southbound:
    """A switch whose port `blue` announces two addresses."""

    def __init__(self, server):
        self._server = server
        self._datapath = sbctl(server, "create", "Datapath_Binding", "tunnel_key=1").strip()
        for key, port in enumerate(("blue", "red"), 1):
            columns = (f"logical_port={port}", f"tunnel_key={key}", f"datapath={self._datapath}")
            sbctl(server, "create", "Port_Binding", *columns)
        self.announce("blue", OLD, EIP, OTHER)
        self.now = 0.0
        wanted = {
            "columns": {"Port_Binding": ("nat_addresses",), "SB_Global": ("external_ids",)},
            "conditions": {"Port_Binding": [ANNOUNCING_PORTS]},
        }
        self.database = Database(name="OVN_Southbound", remotes=[server.remote], **wanted)

    def announce(self, port, mac, *addresses):
        entry = f'"{mac} {" ".join(addresses)} is_chassis_resident(\\"cr-{port}\\")"' if addresses else "[]"
        sbctl(self._server, "set", "Port_Binding", port, f"nat_addresses={entry}")

    def learn(self, port, address, mac):
        columns = (f"logical_port={port}", f"ip={address}", f'mac="{mac}"', f"datapath={self._datapath}")
        sbctl(self._server, "create", "MAC_Binding", *columns)

    def learners(self):
        return set(sbctl(self._server, "--bare", "--columns=logical_port", "list", "MAC_Binding").split())

    async def write(self, after=0.0):
        self.now += after
        await self.database.transact([{"op": "comment", "comment": "updates precede the reply"}], timeout=10)
        await self.bindings.write()


@pytest.fixture
async def southbound():
    with directory() as folder:
        server = Server.standalone(folder, SB_SCHEMA)
        try:
            made = Southbound(server)
            async with running(made.database.run()):
                await made.database.synced.wait()
                made.fenced = FencedDatabase(made.database, Fence("first", "SB_Global"), "stale MAC bindings")
                made.bindings = StaleBindings(made.fenced, timeout=10, now=lambda: made.now)
                yield made
        finally:
            server.kill()


async def test_only_the_bindings_of_the_moved_address_with_its_old_mac_are_deleted(southbound):
    southbound.learn("stale", EIP, OLD)
    southbound.learn("updated", EIP, NEW)
    southbound.learn("unmoved", OTHER, OLD)
    async with running(southbound.bindings.run()):
        southbound.announce("red", NEW, EIP)
        southbound.announce("blue", OLD, OTHER)
        await until(lambda: southbound.learners() == {"updated", "unmoved"})


async def test_a_late_answer_of_the_old_node_is_deleted_too_until_the_repetitions_end(southbound):
    southbound.announce("blue", OLD)
    await southbound.write()
    southbound.learn("late", EIP, OLD)
    await southbound.write(after=1)
    assert southbound.learners() == {"late"}
    await southbound.write(after=60)
    assert southbound.learners() == set()
    southbound.learn("later", EIP, OLD)
    await southbound.write(after=60)
    assert southbound.learners() == {"later"}


async def test_an_address_that_returns_keeps_its_bindings(southbound):
    southbound.announce("blue", OLD)
    await southbound.write()
    southbound.announce("blue", OLD, EIP)
    southbound.learn("current", EIP, OLD)
    await southbound.write(after=60)
    assert southbound.learners() == {"current"}


async def test_a_deposed_leader_deletes_nothing_even_before_it_knows(southbound):
    deletion = [{"op": "delete", "table": "MAC_Binding", "where": []}]
    southbound.learn("first", EIP, OLD)
    both = await asyncio.gather(*(southbound.fenced.transact(deletion, timeout=10) for _ in range(2)))
    assert both == [[{"count": 1}], [{"count": 0}]], "two writers of one term claim the epoch at once"
    southbound.learn("second", EIP, OLD)
    sbctl(southbound._server, "set", "SB_Global", ".", f"external_ids:{KEY}=second")
    with pytest.raises(Deposed):
        await southbound.fenced.transact(deletion, timeout=10)
    assert southbound.learners() == {"second"}
