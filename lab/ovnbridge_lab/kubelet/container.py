"""One run of one container: a process if its program exists on this host, and otherwise a stand-in server."""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import shutil
import signal
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Protocol

from ovnbridge_lab.client import Object
from ovnbridge_lab.kubelet.environment import NodeEnvironment
from ovnbridge_lab.kubelet.server import StandInServer

_REFERENCE = re.compile(r"\$\$|\$\(([A-Za-z_][A-Za-z0-9_.-]*)\)")


class Running(Protocol):
    """A container that was started."""

    async def wait(self) -> int:
        """Wait for the container to exit, and return its exit status."""

    async def stop(self, grace: float, hurry: asyncio.Event) -> None:
        """Stop the container gracefully. Kill it after the grace period, or when `hurry` is set."""


def program_of(container: Object) -> str | None:
    """Return the path of the container's program on this host, or None if it is missing or no command is set."""
    command = container.get("command")
    return shutil.which(command[0]) if command else None


def declared_ports(container: Object) -> list[tuple[str, int]]:
    return [(port.get("protocol") or "TCP", port["containerPort"]) for port in container.get("ports") or ()]


def expand(text: str, variables: Mapping[str, str]) -> str:
    """Expand `$(NAME)` as Kubernetes does in commands. `$$` is a literal dollar sign."""

    def replace(found: re.Match[str]) -> str:
        name = found.group(1)
        return "$" if name is None else variables.get(name, found.group(0))

    return _REFERENCE.sub(replace, text)


def _processes_of(*, session: int) -> list[int]:
    """Return the processes of a session that have not exited. Some have their own process group, such as bgpd."""
    found = []
    for pid in (int(name) for name in os.listdir("/proc") if name.isdigit()):
        with contextlib.suppress(OSError):
            if os.getsid(pid) == session and "\nState:\tZ" not in Path(f"/proc/{pid}/status").read_text():
                found.append(pid)
    return found


class ProcessContainer:
    """A host program in the pod's network namespace. It sees a disposable copy of the host's file system."""

    def __init__(self, process: asyncio.subprocess.Process) -> None:
        self._process = process

    @classmethod
    async def start(
        cls, environment: NodeEnvironment, netns: str, command: Sequence[str], variables: Mapping[str, str], log: Path
    ) -> ProcessContainer:
        with log.open("ab") as file:
            process = await asyncio.create_subprocess_exec(
                *environment.pod_root.enter(*command, netns=netns),
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=file,
                env={"PATH": os.environ.get("PATH", os.defpath), "HOME": "/root", "TERM": "xterm", **variables},
                start_new_session=True,
            )
        return cls(process)

    async def wait(self) -> int:
        status = await self._process.wait()
        await self._kill()  # its remaining children
        return 128 - status if status < 0 else status

    async def stop(self, grace: float, hurry: asyncio.Event) -> None:
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.killpg(self._process.pid, signal.SIGTERM)  # A shell's children belong to the container too.
        waits = [asyncio.ensure_future(self._process.wait()), asyncio.ensure_future(hurry.wait())]
        try:
            await asyncio.wait(waits, timeout=grace, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for wait in waits:
                wait.cancel()
            await self._kill()
        await self._process.wait()

    async def _kill(self) -> None:
        """End all processes of the container, as a runtime does before CNI DEL, so that their connections close."""
        while members := _processes_of(session=self._process.pid):
            for pid in members:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            await asyncio.sleep(0.01)


class StandIn:
    """A container without a process. Stand-in servers listen on its declared ports."""

    def __init__(self, server: StandInServer, *, completes: bool) -> None:
        self._server = server
        self._ended = asyncio.Event()
        if completes:
            self._ended.set()

    @classmethod
    async def start(
        cls, server: StandInServer, ports: Sequence[tuple[str, int]], address: str, *, completes: bool
    ) -> StandIn:
        await server.start(ports, address)
        return cls(server, completes=completes)

    async def wait(self) -> int:
        await self._ended.wait()
        return 0

    async def stop(self, grace: float, hurry: asyncio.Event) -> None:
        self._server.stop()
        self._ended.set()
