"""The agent's changes reach Open vSwitch in one transaction, so that ovs-vswitchd never applies a part of them."""

from __future__ import annotations

from ovnbridge.engine.desired import DesiredStore, UnitKey
from ovnbridge.engine.feature import Features
from ovnbridge.engine.items import Row
from ovnbridge.engine.world import World
from ovnbridge.model.ovn import Ref
from ovnbridge.node.compile.rows import port
from ovnbridge.node.dataplane.ovs_reconciler import COLUMNS, SwitchReconciler
from ovnbridge.ovsdb.client import Database
from tests.support.ovsdb import VSWITCH_SCHEMA, eventually, running

PORTS = [f"p{number}" for number in range(120)]
"""More than the committer puts into a transaction that it may divide."""


async def test_the_ports_of_one_change_appear_together(standalone):
    remotes = [standalone(VSWITCH_SCHEMA).remote]
    database = Database(name="Open_vSwitch", remotes=remotes, columns=COLUMNS, leader_only=False)
    desired = DesiredStore()
    reconciler = SwitchReconciler(database, desired, lambda *_: True, World(), Features([]), lambda: None)
    counts = set()
    reconciler.replica.subscribe(lambda _: counts.add(sum(reconciler.find("Port", name) is not None for name in PORTS)))
    async with running(database.run(), reconciler.run()):
        await eventually(database.synced.is_set)
        await database.transact([{"op": "insert", "table": "Open_vSwitch", "row": {}}], timeout=10)
        bridge = Row("Bridge", "br", {"name": "br"}, Ref("Open_vSwitch", ()))
        ports = [row for name in PORTS for row in port(name, {}, bridge="br")]
        desired.set(UnitKey("test", "bridge"), [bridge, *ports])
        reconciler.touch(desired.row_keys())
        await eventually(lambda: len(PORTS) in counts)
        assert counts <= {0, len(PORTS)}
