"""Sends commands to the control sockets of OVS and OVN daemons, through python-ovs."""

from __future__ import annotations

import asyncio
import errno
import os
import time
from pathlib import Path
from typing import Final

import ovs.jsonrpc
import ovs.poller
import ovs.stream

SECONDS: Final = 2.0


class ControlError(Exception):
    """A daemon did not respond, or rejected the command."""


def control_socket(directory: Path, daemon: str) -> Path:
    """Return a daemon's socket: `NAME.ctl` if it exists, else `NAME.PID.ctl` from its pid file. Raises ControlError."""
    fixed = directory / f"{daemon}.ctl"
    if fixed.exists():
        return fixed
    try:
        pid = (directory / f"{daemon}.pid").read_text().strip()
    except OSError as error:
        raise ControlError(f"{daemon} does not run: {error.strerror} ({error.filename})") from error
    return directory / f"{daemon}.{pid}.ctl"


async def ask(path: Path, command: str, *arguments: str, seconds: float = SECONDS) -> str:
    """Run a command on a daemon and return its output. Raises ControlError."""
    return await asyncio.to_thread(_ask, path, command, arguments, seconds)


def _ask(path: Path, command: str, arguments: tuple[str, ...], seconds: float) -> str:
    """Make the request of `ovs.unixctl.client`, which has no timeout, with a deadline."""
    deadline = time.monotonic() + seconds
    failure, stream = ovs.stream.Stream.open(f"unix:{path}")
    if stream is None:
        # A daemon that hangs accepts nothing, so its queue of connections fills.
        reason = "it accepts no connection" if failure == errno.EAGAIN else os.strerror(failure)
        raise ControlError(f"{path.name} does not answer: {reason}")
    connection = ovs.jsonrpc.Connection(stream)
    try:
        request = ovs.jsonrpc.Message.create_request(command, list(arguments))
        failure = connection.send(request)
        while not failure:
            connection.run()
            failure, reply = connection.recv()
            if reply is not None and reply.id == request.id:
                if reply.error is not None:
                    raise ControlError(f"{command}: {str(reply.error).strip()}")
                return str(reply.result)
            if failure == errno.EAGAIN:
                failure = 0
                _wait(connection, deadline, path)
        raise ControlError(f"{path.name} does not answer: {os.strerror(failure) if failure > 0 else 'closed'}")
    finally:
        if connection.stream is not None:
            connection.close()


def _wait(connection: ovs.jsonrpc.Connection, deadline: float, path: Path) -> None:
    left = deadline - time.monotonic()
    if left <= 0:
        raise ControlError(f"{path.name} does not answer in time")
    poller = ovs.poller.Poller()
    connection.wait(poller)
    connection.recv_wait(poller)
    poller.timer_wait(int(left * 1000) + 1)
    poller.block()
