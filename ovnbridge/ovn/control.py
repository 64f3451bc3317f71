"""The client of the control sockets of OVS and OVN daemons. It does what `ovs-appctl` does, without a process.

A command is one JSON-RPC request on a new connection. `call` blocks, for the supervisors, and `ask` is its coroutine.

python-ovs provides the stream and the messages. Its own client does not fit: it has no timeout, and its JSON parser
needs many seconds for a megabyte, which a dump of connections or flows exceeds.
"""

from __future__ import annotations

import errno
import json
import os
import select
import socket
import time
from contextlib import closing
from pathlib import Path
from typing import Any, Final

import ovs.jsonrpc
import ovs.stream

from ovnbridge.programs import ToolError

SECONDS: Final = 2.0
_READ_BYTES: Final = 64 << 10


class ControlError(ToolError):
    """A daemon did not respond, or rejected the command."""


class Busy(ControlError):
    """The daemon runs, but did not answer in time."""


class Rejected(ControlError):
    """The daemon answered with an error."""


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


def call(path: Path, command: str, *arguments: str, seconds: float = SECONDS) -> str:
    """Run a command on a daemon, and return its output without surrounding white space. Raises ControlError."""
    return str(invoke(path, command, *arguments, seconds=seconds)).strip()


def invoke(path: Path, method: str, *parameters: Any, seconds: float = SECONDS) -> Any:
    """Call a JSON-RPC method at a Unix socket, such as a database's, and return the result. Raises ControlError."""
    deadline = time.monotonic() + seconds
    with closing(_Request(path, method, parameters)) as request:
        poller = select.poll()
        poller.register(request, select.POLLIN)
        while (reply := request.receive()) is None:
            left = deadline - time.monotonic()
            if left <= 0 or not poller.poll(left * 1000):
                raise Busy(f"{path.name} does not answer in time")
    return reply.result


async def ask(path: Path, command: str, *arguments: str, seconds: float = SECONDS) -> str:
    """Run a command on a daemon and return its output. Raises ControlError."""
    import asyncio  # Each of the three supervisors of a node would pay 1.4 MiB for it (`python -m bench.imports`).

    loop = asyncio.get_running_loop()
    readable = asyncio.Event()
    with closing(_Request(path, command, arguments)) as request:
        loop.add_reader(request.fileno(), readable.set)
        try:
            async with asyncio.timeout(seconds):
                while (reply := request.receive()) is None:
                    await readable.wait()
                    readable.clear()
        except TimeoutError:
            raise Busy(f"{path.name} does not answer in time") from None
        finally:
            loop.remove_reader(request.fileno())
    return str(reply.result)


class _Request:
    """A command that has been sent. No method blocks. Raises ControlError."""

    def __init__(self, path: Path, command: str, arguments: tuple[Any, ...]) -> None:
        self._name = path.name
        self._command = command
        self._received = bytearray()
        failure, self._stream = ovs.stream.Stream.open(f"unix:{path}")
        if failure == errno.EAGAIN:  # A daemon that hangs accepts nothing, so its queue of connections fills.
            raise Busy(f"{self._name} does not answer: it accepts no connection")
        if failure:
            raise self._no_answer(os.strerror(failure))
        message = ovs.jsonrpc.Message.create_request(command, list(arguments))
        sent = self._stream.send(json.dumps(message.to_json()))  # The buffer of a new socket has room for all of it.
        if sent < 0:
            self.close()
            raise self._no_answer(os.strerror(-sent))

    def fileno(self) -> int:
        return int(self._stream.socket.fileno())

    def close(self) -> None:
        self._stream.close()

    def receive(self) -> Any:
        """Read what has arrived. Return the reply, or None while it is incomplete."""
        failure, chunk = self._stream.recv(_READ_BYTES)
        if failure == errno.EAGAIN:
            return None
        if not chunk:
            raise self._no_answer(os.strerror(failure) if failure else "closed")
        self._received += chunk
        # A message has no length and no delimiter. It is complete when it parses.
        if not chunk.rstrip().endswith(b"}"):
            return None
        try:
            document = json.loads(self._received)
        except ValueError:
            return None
        reply = ovs.jsonrpc.Message.from_json(document)
        if isinstance(reply, str):  # the reason why it is no JSON-RPC message
            raise self._no_answer(reply)
        if reply.error is not None:
            raise Rejected(f"{self._command}: {str(reply.error).strip()}")
        return reply

    def _no_answer(self, reason: str) -> ControlError:
        return ControlError(f"{self._name} does not answer: {reason}")


def listens(control: Path) -> bool:
    """Return whether a daemon listens on a socket, even if it is too busy to reply."""
    with socket.socket(socket.AF_UNIX) as client:
        client.settimeout(2)
        return client.connect_ex(os.fspath(control)) not in (errno.ENOENT, errno.ECONNREFUSED)


def kube_ovn_sockets(daemon: str, directory: Path) -> list[Path]:
    """Return the control sockets of running daemons that Kube-OVN started. Their names have the process ID."""
    candidates = directory.glob(f"{daemon}.*.ctl")
    return [path for path in candidates if not path.is_symlink() and listens(path)]
