"""Enlarges the buffers from which the userspace datapath reads each port's packets.

ovs-vswitchd opens a packet socket for each port, and has no setting for its buffer. The kernel's default of 208 KiB
holds about 90 packets, so a few TCP streams lose a quarter of theirs. That default is one for the whole host. So the
agent changes the open sockets.
"""

from __future__ import annotations

import asyncio
from typing import Final

from ovnbridge.activity import Work
from ovnbridge.node.linux import foreign_sockets
from ovnbridge.node.ovs import Changes, LocalSwitch
from ovnbridge.ovn.control import ControlError, control_socket
from ovnbridge.ovn.local_ovs import run_directory
from ovnbridge.retry import wait_for_event

BYTES: Final = 8 << 20
"""A limit. Only a waiting packet takes memory."""
_SECONDS: Final = 2.0
"""A restart of ovs-vswitchd may change no row."""


class SwitchBuffers:
    """Looks for new packet sockets when a port changes, and every two seconds."""

    def __init__(self, switch: LocalSwitch) -> None:
        self.problem = ""
        self._switch = switch
        self._seen: set[int] = set()
        self._changed = asyncio.Event()
        self._work = Work("switch buffers", self._changed.is_set)
        switch.subscribe(self._on_rows)

    def _on_rows(self, changes: Changes) -> None:
        if self._switch.userspace and ("Interface" in changes or "Bridge" in changes):
            self._changed.set()

    async def run(self) -> None:
        """Enlarge until cancelled."""
        await self._switch.synced()
        while True:
            self._changed.clear()
            if self._switch.userspace:
                self._enlarge_new_ones()
            await wait_for_event(self._changed, _SECONDS if self._switch.userspace else None)

    def _enlarge_new_ones(self) -> None:
        try:
            present = foreign_sockets.packet_sockets()
            if present - self._seen:
                pid = foreign_sockets.listener_of(control_socket(run_directory(), "ovs-vswitchd"))
                foreign_sockets.set_receive_buffers(pid, present - self._seen, BYTES)
        except (ControlError, ConnectionError, FileNotFoundError, ProcessLookupError, BlockingIOError):
            return  # ovs-vswitchd is restarting.
        except OSError as error:
            self.problem = f"ovs-vswitchd keeps its small packet buffers, so bulk traffic loses packets: {error}"
        else:
            self._seen, self.problem = present, ""
