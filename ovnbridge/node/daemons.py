"""Asks this node's ovs-vswitchd and ovn-controller whether they work, for `ovnbridge status` and `doctor`.

Nothing in OVN's databases changes when ovn-controller dies: its chassis stays, and its ports stay up.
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
    """Where control sockets may be: beside the socket of Open vSwitch's database, or in OVN's own directory."""
    beside = Path(remote.removeprefix("unix:")).parent if remote.startswith("unix:") else Path("/run/openvswitch")
    return beside, Path(os.environ.get("OVN_RUNDIR", "/run/ovn"))


async def observe(directories: Sequence[Path]) -> list[Observation]:
    """What is wrong with the two daemons now."""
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
    """The answer to a command of ovs-appctl; None when there is none."""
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
                continue  # the rest is still to come
        raise ConnectionResetError(path)
    finally:
        writer.close()
