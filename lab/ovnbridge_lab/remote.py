"""Access to a running lab from outside: its control socket, processes and namespaces."""

from __future__ import annotations

import http.client
import os
import socket
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import aiohttp
import msgspec

from ovnbridge_lab.errors import LabError
from ovnbridge_lab.launch import supervisor_pid
from ovnbridge_lab.namespaces import NETNS_DIRECTORY
from ovnbridge_lab.paths import LabPaths

_CONTROL_TIMEOUT = aiohttp.ClientTimeout(total=300)


class Remote:
    """A client for one lab. `outer_pid` converts the lab's pids to the caller's pid namespace."""

    def __init__(self, name: str) -> None:
        self.paths = LabPaths(name)
        self.name = name
        pid = supervisor_pid(self.paths)
        if pid is None:
            raise LabError(f"lab {name} is not up")
        self.supervisor = pid
        self._session: aiohttp.ClientSession | None = None
        self._outer: dict[int, int] = {}
        self._holders: dict[str, int] = {}

    async def close(self) -> None:
        if self._session is not None:
            await self._session.close()
            self._session = None

    async def ask(self, path: str, body: Mapping[str, Any] | None = None) -> Any:
        """Send a GET to the control socket, or a POST if there is a body. Returns the decoded response."""
        if self._session is None:
            connector = aiohttp.UnixConnector(str(self.paths.control))
            self._session = aiohttp.ClientSession(connector=connector, timeout=_CONTROL_TIMEOUT)
        method = "GET" if body is None else "POST"
        data = None if body is None else msgspec.json.encode(body)
        try:
            async with self._session.request(method, f"http://lab{path}", data=data) as response:
                text = await response.read()
        except aiohttp.ClientError as error:
            raise LabError(f"lab {self.name} does not answer: {error}") from error
        if response.status >= 400:
            raise LabError(text.decode(errors="replace"))
        return msgspec.json.decode(text)

    async def status(self) -> dict[str, Any]:
        status: dict[str, Any] = await self.ask("/status")
        return status

    def status_now(self) -> dict[str, Any]:
        """A blocking version of `status`. The supervisor is another process and responds quickly."""
        connection = _UnixConnection(str(self.paths.control))
        try:
            connection.request("GET", "/status")
            status: dict[str, Any] = msgspec.json.decode(connection.getresponse().read())
        except OSError as error:
            raise LabError(f"lab {self.name} does not answer: {error}") from error
        finally:
            connection.close()
        return status

    def outer_pid(self, inner: int) -> int | None:
        """Convert a pid in the lab's namespace to one in the caller's. Returns None if the process has exited."""
        known = self._outer.get(inner)
        if known is not None and _inner_pid(known, self.supervisor) == inner:
            return known
        for entry in os.listdir("/proc"):
            if entry.isdecimal() and _inner_pid(int(entry), self.supervisor) == inner:
                self._outer[inner] = int(entry)
                return int(entry)
        return None

    async def in_machine(self, name: str) -> tuple[str, ...]:
        """Return the prefix that runs a command on a machine."""
        return (
            "nsenter",
            f"--target={await self._holder(name)}",
            "--mount",
            "--net",
            "--uts",
            "--pid",
            "--wdns=/",
            "--",
        )

    async def in_pod(self, netns: str) -> tuple[str, ...]:
        """Return the prefix that runs a command in a pod."""
        path = f"/proc/{self.supervisor}/root{NETNS_DIRECTORY / netns}"
        target = f"--target={await self._holder('')}"
        return ("nsenter", target, "--mount", "--pid", "--root", "--wd", f"--net={path}", "--")

    async def _holder(self, name: str) -> int:
        if name not in self._holders:
            status = await self.status()
            inner = status["pod_root"] if not name else status["holders"].get(name)
            if inner is None:
                raise LabError(f"lab {self.name} has no machine {name}; there are {', '.join(status['holders'])}")
            pid = self.outer_pid(inner)
            if pid is None:
                raise LabError(f"process {inner} of lab {self.name} is gone")
            self._holders[name] = pid
        return self._holders[name]

    async def sandboxes(self) -> dict[str, dict[str, Any]]:
        found: dict[str, dict[str, Any]] = await self.ask("/sandboxes")
        return found


class _UnixConnection(http.client.HTTPConnection):
    def __init__(self, path: str) -> None:
        super().__init__("lab", timeout=20)
        self._path = path

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        self.sock.settimeout(20)
        self.sock.connect(self._path)


def _inner_pid(pid: int, supervisor: int) -> int | None:
    try:
        if os.stat(f"/proc/{pid}/ns/pid").st_ino != os.stat(f"/proc/{supervisor}/ns/pid").st_ino:
            return None
        status = Path(f"/proc/{pid}/status").read_text()
    except OSError:
        return None
    return int(next(line for line in status.splitlines() if line.startswith("NSpid:")).split()[-1])
