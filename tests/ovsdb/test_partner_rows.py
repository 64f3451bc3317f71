"""Two rows that the database accepts only in one transaction are written, wherever the committer cuts its queue."""

from __future__ import annotations

import json

import pytest

from ovnbridge.compile.rows import meter
from ovnbridge.engine.desired import UnitKey
from ovnbridge.engine.items import Row
from ovnbridge.model.ovn import NORTHBOUND, OPEN_VSWITCH, Ref
from ovnbridge.node.compile.rows import port
from tests.ovsdb.world import World, settled, switch
from tests.support.ovsdb import NB_SCHEMA, VSWITCH_SCHEMA, eventually, nbctl
from tests.support.relay import Proxy


def meters(nb):
    return sorted(nbctl(nb, "--bare", "--columns=name", "list", "Meter").split())


def want_without_touch(world, unit, rows):
    world.desired.set(UnitKey("test", unit), list(rows))


@pytest.mark.parametrize("max_items", [1, 2, 3])
async def test_the_end_of_a_transaction_does_not_separate_a_meter_from_its_band(nb, max_items):
    async with World([nb.remote], max_items=max_items).up() as world:
        world.want("meters", *meter("a", 10), *meter("b", 20))
        await settled(world)
        assert meters(nb) == ["a", "b"]
        assert world.errors == []


@pytest.mark.parametrize("together", [False, True])
@pytest.mark.parametrize("tables", [["Meter"], ["Meter_Band"], ["Meter", "Meter_Band"]])
async def test_a_touch_of_either_row_writes_both_once(nb, tables, together):
    async with World([nb.remote]).up() as world:
        want_without_touch(world, "meter", meter("a", 10))
        world.committer.touch([(table, "a") for table in tables], together=together)
        await settled(world)
        assert meters(nb) == ["a"]
        assert (world.committer.stats.transactions, world.committer.stats.items) == (1, 2)


async def test_a_bad_band_is_reported_and_its_correction_writes_the_meter(nb):
    async with World([nb.remote], window=1).up() as world:
        world.want("meter", *meter("a", -1))
        world.want("other", switch("blue"))
        await settled(world)
        assert list(world.actual("Logical_Switch")) == ["blue"]
        assert sorted(table for table, _, _ in world.errors) == ["Meter", "Meter_Band"]
        assert "-1" in world.committer.deferred.refused["Meter_Band", "a"]
        world.want("meter", *meter("a", 10))  # This changes the band alone.
        await settled(world)
        assert meters(nb) == ["a"]
        assert not world.committer.deferred


async def test_a_port_and_its_interface_are_retried_together(standalone):
    """The server rejects the interface's MTU. The committer then sends each row alone, and defers both."""
    server = standalone(VSWITCH_SCHEMA)
    bridge = Row("Bridge", "br", {"name": "br"}, Ref("Open_vSwitch", ()))
    async with World([server.remote], facts=OPEN_VSWITCH, name="Open_vSwitch", window=1).up() as world:
        await world.database.transact([{"op": "insert", "table": "Open_vSwitch", "row": {}}], timeout=10)
        world.want("bridge", bridge)
        world.want("port", *port("p", {}, bridge="br", mtu_request=0))
        await settled(world)
        assert set(world.committer.deferred.refused) == {("Interface", "p"), ("Port", "p")}
        want_without_touch(world, "port", port("p", {}, bridge="br"))
        await eventually(lambda: world.actual("Port"))


@pytest.mark.parametrize("table", ["Meter", "Meter_Band"])
async def test_partners_that_have_broken_the_connection_share_their_own_transaction(nb, table):
    async with World([nb.remote]).up() as world:
        world.committer._losses.count([(table, "a")])
        world.committer._losses.isolate((table, "a"))
        world.want("rows", *meter("a", 10), switch("blue"), switch("red"))
        await settled(world)
        assert meters(nb) == ["a"]
        assert (world.committer.stats.transactions, world.errors) == (2, [])
        assert world.committer.stats.items == 4, "the partners are not also in the switches' transaction"


async def test_a_partner_in_flight_is_not_taken_again(nb, short_tmp):
    band, whole = ("Meter_Band", "a"), ("Meter", "a")
    async with Proxy(short_tmp / "proxy", nb.socket) as proxy, World([proxy.remote]).up() as world:
        world.want("meter", *meter("a", 10))
        await settled(world)
        proxy.deliver_replies = False
        world.diffs.clear()
        want_without_touch(world, "meter", meter("a", 20))
        world.committer.touch([band, whole], together=True)
        await eventually(lambda: world.committer.stats.transactions == 2)
        assert world.diffs == [band, whole]
        world.committer.touch([whole])
        await eventually(lambda: not world.committer.queued)
        assert world.diffs == [band, whole, whole]


def required_tables(table):
    """Yield the tables to which each row of this one must have a strong reference."""
    for column in table["columns"].values():
        kind = column["type"]
        if not isinstance(kind, dict) or not isinstance(kind["key"], dict):
            continue
        if kind.get("min", 1) >= 1 and "refTable" in kind["key"] and kind["key"].get("refType") != "weak":
            yield kind["key"]["refTable"]


@pytest.mark.parametrize(("schema", "facts"), [(NB_SCHEMA, NORTHBOUND), (VSWITCH_SCHEMA, OPEN_VSWITCH)])
def test_the_partners_are_the_tables_that_the_schema_binds(schema, facts):
    """A row must refer to a row of a non-root table, and no row of another table keeps that row in existence."""
    tables = json.loads(schema.read_text())["tables"]
    bound = set()
    for name in facts.keys() & tables.keys():
        for required in required_tables(tables[name]):
            if not tables[required].get("isRoot") and all(parent == name for parent, _ in facts[required].parents):
                bound |= {(name, required), (required, name)}
    assert bound
    assert {(table.name, table.partner) for table in facts.values() if table.partner} == bound
