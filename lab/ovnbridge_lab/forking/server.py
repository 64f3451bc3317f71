"""The fork server: `python -m ovnbridge_lab.forking.server DESCRIPTOR` serves a listening socket until stdin closes."""

from __future__ import annotations

import gc
import importlib
import os
import runpy
import select
import signal
import socket
import sys
from collections.abc import Mapping, Sequence
from typing import Any, Final
from unittest import mock

import msgspec

from ovnbridge_lab.forking.request import MAX_BYTES, MAX_DESCRIPTORS, Request
from ovnbridge_lab.namespaces import join

_IMPORTED: Final = (
    "ovnbridge.cli",
    "ovnbridge.operations.command",
    "ovnbridge.roles.cni",
    "ovnbridge.roles.controller",
    "ovnbridge.roles.process",
    "ovnbridge.roles.speaker",
    "ovnbridge.roles.webhook",
    "ovnbridge_lab.command",
    "ovnbridge_lab.lab",
    "ovnbridge_lab.role_processes",
)


def _import_all() -> dict[str, str | None]:
    """Import the modules. Return the environment variables that they have read, with the values that they got."""
    read: dict[str, str | None] = {}
    environ_class = type(os.environ)
    lookup = environ_class.__getitem__

    def recording_lookup(environ: Any, name: str) -> str:
        read[name] = None
        read[name] = value = lookup(environ, name)
        return value

    with mock.patch.object(environ_class, "__getitem__", recording_lookup):
        for module in _IMPORTED:
            importlib.import_module(module)
    return read


def _imports_the_same(environment: Mapping[str, str], read_on_import: Mapping[str, str | None]) -> bool:
    """Return whether a new Python with this environment would get the modules that this process has."""
    import_path = filter(None, environment.get("PYTHONPATH", "").split(os.pathsep))
    has_same_values = all(environment.get(name) == value for name, value in read_on_import.items())
    return has_same_values and set(import_path) <= set(sys.path)


def _accept_in_child(listener: socket.socket) -> socket.socket:
    """Fork for each connection, and return it in the child. The server itself exits when its stdin closes."""
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # The kernel reaps the children.
    while sys.stdin not in select.select([listener, sys.stdin], [], [])[0]:
        connection, _ = listener.accept()
        if os.fork() == 0:
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            listener.close()
            return connection
        connection.close()
    sys.exit(0)


def _fork_into(pid_namespace: int, connection: socket.socket) -> None:
    """Return in a child inside the pid namespace. This process waits for that child, and reports its exit status."""
    join(pid_namespace)
    child = os.fork()
    if child == 0:
        return
    os.closerange(0, connection.fileno())
    os.closerange(connection.fileno() + 1, os.sysconf("SC_OPEN_MAX"))
    readable, _, _ = select.select([connection.fileno(), os.pidfd_open(child)], [], [])
    if connection.fileno() in readable:  # The client has gone.
        os.kill(child, signal.SIGKILL)
    _, status = os.waitpid(child, 0)
    try:
        connection.send(b"%d" % os.waitstatus_to_exitcode(status))
    finally:  # The client may have ended first.
        os._exit(0)


def _enter(streams: Sequence[int], namespaces: Sequence[int], directory: str) -> None:
    for number, descriptor in enumerate(streams):
        os.dup2(descriptor, number)
    # The server's own objects have cached whether their files can seek.
    sys.stdout = os.fdopen(1, "w", buffering=1, closefd=False)
    sys.stderr = os.fdopen(2, "w", buffering=1, closefd=False, errors="backslashreplace")
    os.setsid()
    for namespace in namespaces:
        join(namespace)
    os.chdir(directory)


def main() -> None:
    """Import the roles, and serve. Only a role gets past `_fork_into`, and it ends as any Python program does."""
    listener = socket.socket(fileno=int(sys.argv[1]))
    read_on_import = _import_all()
    gc.freeze()  # A collection in a role would otherwise copy every page that the roles share.

    with _accept_in_child(listener) as connection:
        packet, descriptors, _, _ = socket.recv_fds(connection, MAX_BYTES, MAX_DESCRIPTORS)
        request = msgspec.json.decode(packet, type=Request)
        pid_namespace, *namespaces = descriptors[3:]
        _fork_into(pid_namespace, connection)
        _enter(descriptors[:3], namespaces, request.directory)
        connection.send(b"%d" % os.getpid())
    for descriptor in descriptors:
        os.close(descriptor)

    if not _imports_the_same(request.environment, read_on_import):
        os.execve(sys.executable, [sys.executable, "-m", request.module, *request.arguments], request.environment)
    os.environ.clear()
    os.environ.update(request.environment)
    sys.argv[1:] = request.arguments
    runpy.run_module(request.module, run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    main()
