"""NB never has a BFD session without its router port, because ovn-northd 26.03 crashes on one."""

from __future__ import annotations

import pytest

from ovnbridge.engine.items import Row
from ovnbridge.model.ovn import Ref
from tests.ovsdb.world import World, settled
from tests.support.ovsdb import nbctl

MARK = {"vendor": "kube-ovn"}
ROUTER = Row("Logical_Router", "r", {"name": "r", "external_ids": MARK})
PORT_COLUMNS = {"name": "p", "mac": "02:00:00:00:00:01", "networks": frozenset({"10.0.0.1/24"}), "external_ids": MARK}
PORT = Row("Logical_Router_Port", "p", PORT_COLUMNS, Ref("Logical_Router", "r"))
SESSION = Row("BFD", ("p", "10.0.0.2"), {"logical_port": "p", "dst_ip": "10.0.0.2", "external_ids": MARK})


def peers(nb):
    return nbctl(nb, "--bare", "--columns=dst_ip", "list", "BFD").split()


async def test_a_session_waits_for_its_port(nb):
    async with World([nb.remote]).up() as world:
        world.want("session", ROUTER, SESSION)
        await settled(world)
        assert peers(nb) == []
        world.want("port", PORT)
        await settled(world)
        assert peers(nb) == ["10.0.0.2"]


@pytest.mark.parametrize("deleted", ["port", "router"])
async def test_the_transaction_that_removes_a_port_removes_all_its_sessions(nb, deleted):
    async with World([nb.remote]).up() as world:
        world.want("router", ROUTER)
        world.want("port", PORT)
        world.want("session", SESSION)
        await settled(world)
        nbctl(nb, "create", "BFD", "logical_port=p", "dst_ip=10.0.0.3")
        before = world.committer.stats.transactions
        world.want(deleted)
        await settled(world)
        assert peers(nb) == []
        assert world.committer.stats.transactions == before + 1
