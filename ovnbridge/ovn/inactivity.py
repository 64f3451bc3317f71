"""Lengthens a daemon's inactivity probe while its database is too slow for it.

ovn-controller and ovn-northd disconnect from a server that is silent for two probe intervals. A short interval makes
them leave a dead Raft member soon. But each new connection causes a full recompute, and more work for the server. If
the server is only slow, that repeats without end.

A dead member causes one timeout, and a slow server one after another. So each timeout that soon follows another
multiplies the interval. After a long time without any, the configured interval applies again.

The daemons count no timeouts, so they send the log messages of their module `reconnect` to a socket here.
"""

from __future__ import annotations

import contextlib
import math
import os
import socket
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

from ovnbridge.ovn.tools import log_line

_TIMEOUT_MESSAGE: Final = b"no response to inactivity probe"
_FACTOR: Final = 4
_MAX_MS: Final = 600_000
_REPEAT_SECONDS: Final = 600.0
"""A timeout repeats another if it follows within this time, plus the two intervals that it takes itself."""
_FORGET_SECONDS: Final = 3600.0


class ProbeInterval:
    """The probe interval of one daemon, in milliseconds. 0 turns the probe off."""

    def __init__(self, configured: int, path: Path, now: Callable[[], float] = time.monotonic) -> None:
        self.milliseconds = configured
        self._configured = configured
        self._path = path
        self._now = now
        self._socket: socket.socket | None = None
        self._last_timeouts: dict[bytes, float] = {}
        """By the server's port. The loss of one host causes a timeout of both NB and SB."""

    def listen(self) -> list[str]:
        """Open the socket, and return the daemon's options. They must follow those that turn syslog off."""
        if self._socket is None:
            self._path.unlink(missing_ok=True)
            self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
            directory = os.open(self._path.parent, os.O_PATH)
            try:  # A socket's address has at most 107 bytes, whereas the daemons accept any run directory.
                self._socket.bind(f"/proc/self/fd/{directory}/{self._path.name}")
            finally:
                os.close(directory)
        return [f"--syslog-method=unix:{self._path}", "-vreconnect:syslog:err"]

    def update(self) -> None:
        """Read the timeouts since the last call, and adapt `milliseconds`."""
        now = self._now()
        before = self.milliseconds
        repeats_after = now - _REPEAT_SECONDS - 2 * before / 1000
        is_repeated = False
        for port in self._read_timeouts():
            is_repeated |= self._last_timeouts.get(port, -math.inf) > repeats_after
            self._last_timeouts[port] = now
        if is_repeated:
            self.milliseconds = max(min(before * _FACTOR, _MAX_MS), before)
        elif all(now - when > _FORGET_SECONDS for when in self._last_timeouts.values()):
            self.milliseconds = self._configured
        if self.milliseconds != before:
            reason = "the database repeatedly answers too late" if is_repeated else "the database answers in time"
            log_line(f"{reason}; the inactivity probe is now {self.milliseconds} ms")

    def _read_timeouts(self) -> list[bytes]:
        """Return the port of each message like `ssl:192.0.2.1:6642: no response to inactivity probe after …`."""
        ports = []
        with contextlib.suppress(BlockingIOError):
            while self._socket is not None:
                remote, found, _ = self._socket.recv(4096).partition(b": " + _TIMEOUT_MESSAGE)
                if found:
                    ports.append(remote.rpartition(b":")[2])
        return ports
