"""The committer says who wrote a row, and which row made it raise."""

from __future__ import annotations

import logging
import subprocess

import pytest

from ovnbridge.ovsdb.commit.transaction import Transaction
from tests.ovsdb.world import World, settled, switch
from tests.support.containment import Planted


async def test_the_database_file_and_the_debug_log_name_the_owner(nb, caplog):
    caplog.set_level(logging.DEBUG)
    async with World([nb.remote], owner=lambda table, key: f"subnet {key}").up() as world:
        world.want("ls", switch("blue"))
        await settled(world)
    assert '"ovnbridge: subnet blue"' in subprocess.check_output(["ovsdb-tool", "show-log", nb.file], text=True)
    written = [(line.table, line.key, line.owner) for line in caplog.records if line.msg == "row written"]
    assert written == [("Logical_Switch", "blue", "subnet blue")]


@pytest.mark.parametrize(("owner", "method"), [(World, "diff"), (Transaction, "_insert")])
async def test_a_row_that_raises_delays_no_other(nb, monkeypatch, owner, method):
    original = getattr(owner, method)

    def planted(self, *arguments):
        if "'wrong'" in str(arguments):
            raise Planted
        return original(self, *arguments)

    monkeypatch.setattr(owner, method, planted)
    async with World([nb.remote]).up() as world:
        world.want("ls", *map(switch, ("a", "wrong", "b", "c")))
        await world.committer.settled()
        assert set(world.replica.keys("Logical_Switch")) == {"a", "b", "c"}
        assert set(world.errors) == {("Logical_Switch", "wrong", "internal error: Planted")}
