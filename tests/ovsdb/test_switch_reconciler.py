"""The agent changes Open vSwitch in one transaction, and leaves the entries of others in the rows that it shares."""

from __future__ import annotations

import pytest

from ovnbridge.engine.desired import DesiredStore, UnitKey
from ovnbridge.engine.feature import Features
from ovnbridge.engine.items import Row
from ovnbridge.engine.world import World
from ovnbridge.model.ovn import Ref
from ovnbridge.node.compile.rows import port
from ovnbridge.node.dataplane.ovs_reconciler import COLUMNS, SwitchReconciler
from ovnbridge.ovsdb.client import Database
from tests.support.ovsdb import VSWITCH_SCHEMA, eventually, running, vsctl

PORTS = [f"p{number}" for number in range(120)]
"""More than the committer puts into a transaction that it may divide."""


class Switch:
    """A real database, and the agent's reconciler for it."""

    def __init__(self, server):
        self.server = server
        self._desired = DesiredStore()
        self.database = Database(name="Open_vSwitch", remotes=[server.remote], columns=COLUMNS, leader_only=False)
        self.reconciler = SwitchReconciler(
            self.database, self._desired, lambda *_: True, World(), Features([]), lambda: None
        )

    def want(self, *ports):
        bridge = Row("Bridge", "br", {"name": "br"}, Ref("Open_vSwitch", ()))
        self._desired.set(UnitKey("test", "bridge"), [bridge, *ports])
        self.reconciler.touch(self._desired.row_keys())


@pytest.fixture
async def switch(standalone):
    switch = Switch(standalone(VSWITCH_SCHEMA))
    vsctl(switch.server, "init")
    async with running(switch.database.run(), switch.reconciler.run()):
        await eventually(switch.database.synced.is_set)
        yield switch


async def test_the_ports_of_one_change_appear_together(switch):
    """Otherwise ovs-vswitchd would apply a part of the change."""
    reconciler = switch.reconciler
    counts = set()
    reconciler.replica.subscribe(lambda _: counts.add(sum(reconciler.find("Port", name) is not None for name in PORTS)))
    switch.want(*(row for name in PORTS for row in port(name, {}, bridge="br")))
    await eventually(lambda: len(PORTS) in counts)
    assert counts <= {0, len(PORTS)}


async def test_a_nic_keeps_the_entries_of_its_operator_when_its_vlans_change(switch):
    def nic(tags):
        entries = {"external_ids": {"vendor": "kube-ovn"}, "other_config": {"ovnbridge-trunks": tags}}
        return port("eth1", {}, entries, bridge="br")

    switch.want(*nic("10"))
    await eventually(lambda: switch.reconciler.find("Port", "eth1"))
    vsctl(switch.server, "set", "Port", "eth1", "other_config:priority-tags=always", "external_ids:cable=a7")
    await eventually(lambda: "cable" in switch.reconciler.find("Port", "eth1").columns["external_ids"])

    switch.want(*nic("10,20"))
    await eventually(lambda: vsctl(switch.server, "get", "Port", "eth1", "other_config:ovnbridge-trunks") == '"10,20"')
    kept = vsctl(switch.server, "get", "Port", "eth1", "other_config:priority-tags", "external_ids:cable")
    assert kept.split() == ["always", "a7"]
