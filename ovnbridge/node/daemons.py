"""Checks the health of this node's ovs-vswitchd and ovn-controller, for `ovnbridge status` and `doctor`.

The OVN databases do not show that ovn-controller has died: its chassis remains, and its ports stay up.
"""

from __future__ import annotations

import asyncio
import json
import os
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from ovnbridge.observe.http import Observation

_SECONDS: Final = 3.0
_REPLY_BYTES: Final = 65536


def run_directories(remote: str) -> tuple[Path, ...]:
    """Return the directories of control sockets: that of the OVS database socket, and OVN's run directory."""
    beside = Path(remote.removeprefix("unix:")).parent if remote.startswith("unix:") else Path("/run/openvswitch")
    return beside, Path(os.environ.get("OVN_RUNDIR", "/run/ovn"))


async def observe(directories: Sequence[Path]) -> list[Observation]:
    """Return the current problems of the two daemons."""
    switch, controller = await asyncio.gather(
        _ask(directories, "ovs-vswitchd", "version"), _ask(directories, "ovn-controller", "connection-status")
    )
    found = []
    if switch is None:
        found.append(Observation("ovs", "ovs-vswitchd does not answer"))
    if controller is None:
        found.append(Observation("ovn-controller", "ovn-controller does not answer"))
    elif controller != "connected":
        found.append(Observation("ovn-controller", f"ovn-controller is {controller} to OVN SB"))
    return found


async def _ask(directories: Sequence[Path], daemon: str, command: str) -> str | None:
    """Send a command to a daemon's control socket. Return the reply, or None if the daemon does not respond."""
    for directory in directories:
        try:
            path = directory / f"{daemon}.ctl"
            if not path.exists():
                path = directory / f"{daemon}.{(directory / f'{daemon}.pid').read_text().strip()}.ctl"
            async with asyncio.timeout(_SECONDS):
                return await _call(path, command)
        except (OSError, TimeoutError):
            continue
    return None


async def _call(path: Path, command: str) -> str:
    reader, writer = await asyncio.open_unix_connection(path)
    try:
        writer.write(json.dumps({"method": command, "params": [], "id": 0}).encode())
        reply = b""
        while part := await reader.read(_REPLY_BYTES):
            reply += part
            try:
                return str(json.loads(reply).get("result")).strip()
            except ValueError:
                continue  # the reply is incomplete
        raise ConnectionResetError(path)
    finally:
        writer.close()
