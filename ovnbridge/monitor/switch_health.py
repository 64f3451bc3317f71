"""Checks a node's Open vSwitch daemons and ports for the pinger. Needs no access to the OVN databases."""

from __future__ import annotations

import asyncio
import time
from pathlib import Path
from typing import Final

from ovnbridge.model.cluster_access import vpc_of_link
from ovnbridge.monitor.query import select
from ovnbridge.ovn.control import ControlError, ask, control_socket
from ovnbridge.ovsdb.client import Database
from ovnbridge.ovsdb.errors import OvsdbError

_SETTLE_SECONDS: Final = 10.0
"""The time that a port may be without flows while it is added or removed."""


async def responds(directory: Path, daemon: str, seconds: float) -> bool:
    """Return whether a daemon replies on its control socket within `seconds`."""
    try:
        return bool(await ask(control_socket(directory, daemon), "version", seconds=seconds))
    except ControlError:
        return False


async def ports_without_flows(local: Database, timeout: float) -> set[str]:
    """Return the iface-ids of the ports that stay without `ovn-installed`, or none if the database is unreachable."""
    missing = await _not_installed(local, timeout)
    end = time.monotonic() + _SETTLE_SECONDS
    while missing and time.monotonic() < end:
        await asyncio.sleep(0.5)
        missing &= await _not_installed(local, timeout)
    return missing


async def _not_installed(local: Database, timeout: float) -> set[str]:
    try:
        async with asyncio.timeout(timeout):
            await local.synced.wait()  # a job checks immediately after its start
        rows = [row["external_ids"] for row in await select(local, "Interface", ("external_ids",))]
    except (OvsdbError, TimeoutError):
        return set()
    ports = {ids["iface-id"] for ids in rows if "iface-id" in ids and ids.get("ovn-installed") != "true"}
    return {port for port in ports if not vpc_of_link(port)}  # A link is a localport, which OVN never binds.
