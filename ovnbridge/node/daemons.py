"""Checks the health of this node's Open vSwitch and ovn-controller, for metrics, `ovnbridge status` and `doctor`.

The OVN databases do not show that ovn-controller has died: its chassis remains, and its ports stay up.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from ovnbridge.observe.http import Observation
from ovnbridge.observe.metrics import Metrics
from ovnbridge.ovn.control import ControlError, ask, control_socket

_SECONDS: Final = 3.0
_COMMANDS: Final = {"ovs-vswitchd": "version", "ovsdb-server": "version", "ovn-controller": "connection-status"}


def run_directories(remote: str) -> tuple[Path, ...]:
    """Return the directories of control sockets: that of the OVS database socket, and OVN's run directory."""
    beside = Path("/run/openvswitch")
    if remote.startswith("unix:"):
        beside = Path(remote.removeprefix("unix:")).parent
    return beside, Path(os.environ.get("OVN_RUNDIR", "/run/ovn"))


async def observe(directories: Sequence[Path]) -> list[Observation]:
    """Return the current problems of the daemons."""
    replies = await _ask_all(directories)
    connection = replies.pop("ovn-controller")
    problems = [Observation("ovs", f"{daemon} does not answer") for daemon, reply in replies.items() if reply is None]
    if connection is None:
        problems.append(Observation("ovn-controller", "ovn-controller does not answer"))
    elif connection != "connected":
        problems.append(Observation("ovn-controller", f"ovn-controller is {connection} to OVN SB"))
    return problems


async def publish_metrics(directories: Sequence[Path], metrics: Metrics, node: str) -> None:
    """Export the state of the daemons. Prometheus reaches the agent even if the pods' network is down."""
    replies = await _ask_all(directories)
    for daemon, reply in replies.items():
        labels = {"node_name": node, "daemon": daemon}
        metrics.gauge(
            "ovnbridge_node_daemon_up", "Whether a daemon of the node answers", int(reply is not None), labels
        )
    connected = int(replies["ovn-controller"] == "connected")
    doc = "Whether ovn-controller is connected to OVN SB"
    metrics.gauge("ovnbridge_node_southbound_connected", doc, connected, {"node_name": node})


async def southbound_status(directories: Sequence[Path]) -> str | None:
    """Return ovn-controller's `connection-status`, or None if it does not answer."""
    return await _ask(directories, "ovn-controller", _COMMANDS["ovn-controller"])


async def _ask_all(directories: Sequence[Path]) -> dict[str, str | None]:
    requests = (_ask(directories, daemon, command) for daemon, command in _COMMANDS.items())
    replies = await asyncio.gather(*requests)
    return dict(zip(_COMMANDS, replies, strict=True))


async def _ask(directories: Sequence[Path], daemon: str, command: str) -> str | None:
    """Send a command to a daemon's control socket. Return the reply, or None if the daemon does not respond."""
    for directory in directories:
        with suppress(ControlError):
            reply = await ask(control_socket(directory, daemon), command, seconds=_SECONDS)
            return reply.strip()
    return None
