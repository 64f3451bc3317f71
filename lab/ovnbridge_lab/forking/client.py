"""Starts a fork server, and asks one for a process."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

import msgspec

from ovnbridge_lab.errors import LabError
from ovnbridge_lab.forking.request import Request
from ovnbridge_lab.paths import package_directories

_NAMESPACE_OF_FLAG: Final = {"--mount": "mnt", "--net": "net", "--uts": "uts", "--cgroup": "cgroup"}
_NUMBER_BYTES: Final = 16


@contextlib.contextmanager
def running_server() -> Iterator[str]:
    """Run a fork server, and yield the path of its socket. Only this user can connect to it."""
    with tempfile.TemporaryDirectory(prefix="ovnbridge-fork-") as directory:
        path = os.path.join(directory, "socket")
        with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as listener:
            listener.bind(path)
            listener.listen()
            command = (sys.executable, "-m", "ovnbridge_lab.forking.server", str(listener.fileno()))
            import_path = filter(None, (*package_directories(), os.environ.get("PYTHONPATH")))
            server = subprocess.Popen(
                command,
                stdin=subprocess.PIPE,
                pass_fds=(listener.fileno(),),
                cwd="/",
                env=os.environ | {"PYTHONPATH": os.pathsep.join(import_path)},
                start_new_session=True,
            )
        with server:
            yield path


class ForkedProcess:
    """A process of the fork server, with the members of asyncio's `Process` that a lab uses."""

    def __init__(self, connection: socket.socket, pid: int) -> None:
        self.pid = pid
        self.returncode: int | None = None
        self._end = asyncio.create_task(self._read_status(connection))

    async def _read_status(self, connection: socket.socket) -> int:
        with connection:
            status = await asyncio.get_running_loop().sock_recv(connection, _NUMBER_BYTES)
        self.returncode = int(status or -signal.SIGKILL)
        return self.returncode

    async def wait(self) -> int:
        return await asyncio.shield(self._end)

    def send_signal(self, number: int) -> None:
        os.kill(self.pid, number)

    def terminate(self) -> None:
        self.send_signal(signal.SIGTERM)


def python_command(server: str) -> tuple[str, ...]:
    """Return the words before `-m MODULE` for a command that runs to its end. Without a server, that is Python."""
    stand_in = os.path.join(os.path.dirname(__file__), "python.py")
    return (sys.executable, "-IS", stand_in, server) if server else (sys.executable,)


def can_fork(command: Sequence[str]) -> bool:
    """Return whether a command runs a module of this Python on a machine, as `Holder.enter` writes it."""
    return command[0] == "nsenter" and tuple(command[command.index("--") + 1 :][:2]) == (sys.executable, "-m")


@contextlib.contextmanager
def _opened(paths: Sequence[str]) -> Iterator[list[int]]:
    with contextlib.ExitStack() as files:
        yield [files.enter_context(open(path, "rb")).fileno() for path in paths]


async def fork(server: str, command: Sequence[str], log: int, environment: Mapping[str, str]) -> ForkedProcess:
    """Have the server run a command for which `can_fork` holds. Raises LabError."""
    separator = command.index("--")
    _, target, *flags = command[:separator]
    _, _, module, *arguments = command[separator + 1 :]
    holder = target.removeprefix("--target=")
    kinds = ["pid", *(_NAMESPACE_OF_FLAG[flag] for flag in flags if flag in _NAMESPACE_OF_FLAG)]
    packet = msgspec.json.encode(Request(module, tuple(arguments), dict(environment)))

    connection = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    try:
        connection.connect(server)
        with _opened([os.devnull, *(f"/proc/{holder}/ns/{kind}" for kind in kinds)]) as (no_input, *namespaces):
            socket.send_fds(connection, [packet], [no_input, log, log, *namespaces])
        connection.setblocking(False)
        pid = int(await asyncio.get_running_loop().sock_recv(connection, _NUMBER_BYTES) or 0)
        if pid <= 1:  # Nothing, or the exit status of a process that could not enter the machine.
            raise ConnectionError("it started no process")
    except OSError as error:
        connection.close()
        raise LabError(f"the fork server {server} cannot run {module}: {error}") from error
    return ForkedProcess(connection, pid)
