"""The agent starts before a new node's Open vSwitch has its identity, as sometimes on a first installation."""

from __future__ import annotations

import asyncio
import subprocess
from pathlib import Path

import pytest

from ovnbridge.node.dataplane.ovs_reconciler import COLUMNS
from ovnbridge.node.ovs import LocalSwitch, SwitchError
from ovnbridge.ovsdb.client import Database

pytestmark = pytest.mark.ovn

SCHEMA = "/usr/share/openvswitch/vswitch.ovsschema"


async def test_the_agent_waits_for_a_new_switch_and_then_goes_on(tmp_path: Path) -> None:
    remote, file = f"unix:{tmp_path}/db.sock", tmp_path / "conf.db"
    subprocess.run(["ovsdb-tool", "create", file, SCHEMA], check=True)
    listening = (f"--remote=p{remote}", f"--unixctl={tmp_path}/ctl", "-vconsole:off")
    server = await asyncio.create_subprocess_exec("ovsdb-server", *listening, file)
    database = Database(name="Open_vSwitch", remotes=[remote], columns=COLUMNS, leader_only=False)
    switch = LocalSwitch(database)
    running = asyncio.create_task(database.run())

    try:
        async with asyncio.timeout(30):
            await database.synced.wait()
            reported = asyncio.create_task(switch.synced())
            with pytest.raises(SwitchError):
                await switch.expect(lambda: True, "anything")
            assert not reported.done()
            identity = ("set", "Open_vSwitch", ".", "external_ids:system-id=n1")
            await asyncio.to_thread(
                subprocess.run, ["ovs-vsctl", f"--db={remote}", "--no-wait", "init", "--", *identity], check=True
            )
            await reported
            await switch.expect(lambda: True, "anything")
    finally:
        running.cancel()
        server.kill()
        await server.wait()
