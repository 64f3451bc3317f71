"""A Linux guest in qemu, which migrates its memory between two qemu processes. The CPU is emulated."""

from __future__ import annotations

import asyncio
import contextlib
import json
import socket
import tempfile
from collections.abc import Mapping
from typing import Any, Final

from ovnbridge_lab.errors import LabError
from ovnbridge_lab.kubevirt.image import BOOTED, guest_image
from ovnbridge_lab.kubevirt.launcher import Launcher
from ovnbridge_lab.processes import SLOWDOWN, run

_SECONDS: Final = 300 * SLOWDOWN
_MEMORY: Final = "131080k"
"""With a multiple of 64 pages, a guest of qemu 7.2 with an emulated CPU can freeze after a migration."""


class _Process:
    """One qemu, with its serial console on stdout and a QMP connection."""

    def __init__(self, process: asyncio.subprocess.Process, streams: tuple[asyncio.StreamReader, asyncio.StreamWriter]):
        self.process = process
        self._replies, self._commands = streams

    @classmethod
    async def start(cls, launcher: Launcher, *arguments: str) -> _Process:
        await run(*launcher.enter, "ip", "tuntap", "add", "tap0", "mode", "tap")
        await run(*launcher.enter, "ip", "link", "set", "tap0", "master", launcher.bridge, "up")
        ours, theirs = socket.socketpair()
        with theirs:
            process = await asyncio.create_subprocess_exec(
                *("setpriv", "--pdeathsig=KILL", *launcher.enter, "qemu-system-x86_64", *arguments),
                *("-chardev", f"socket,id=qmp,fd={theirs.fileno()}", "-mon", "qmp,mode=control", "-serial", "stdio"),
                stdin=asyncio.subprocess.DEVNULL,
                stdout=asyncio.subprocess.PIPE,
                pass_fds=(theirs.fileno(),),
            )
        return cls(process, await asyncio.open_unix_connection(sock=ours))

    async def execute(self, command: str, **arguments: Any) -> Any:
        self._commands.write(json.dumps({"execute": command, "arguments": arguments}).encode())
        async for line in self._replies:
            reply = json.loads(line)
            if "error" in reply:
                raise LabError(f"qemu, {command}: {reply['error']['desc']}")
            if "return" in reply:
                return reply["return"]
        raise LabError(f"qemu exited before it answered {command}")

    async def stop(self) -> None:
        self._commands.close()
        if self.process.returncode is None:
            self.process.kill()
        await self.process.communicate()


class QemuGuest:
    """Implements `Guest`."""

    def __init__(self) -> None:
        self._arguments: list[str] = []
        self._processes: list[_Process] = []
        self._directories = contextlib.ExitStack()
        self._incoming = ""

    async def _start(self, launcher: Launcher, *more: str) -> _Process:
        self._processes.append(started := await _Process.start(launcher, *self._arguments, *more))
        await started.execute("qmp_capabilities")
        return started

    async def boot(self, launcher: Launcher, mac: str, settings: Mapping[str, str]) -> str:
        image = await guest_image()
        variables = " ".join(f"{name}={value}" for name, value in settings.items())
        self._arguments = [
            *("-accel", "tcg", "-m", _MEMORY, "-nodefaults", "-no-reboot", "-display", "none"),
            *("-kernel", str(image / "kernel"), "-initrd", str(image / "initramfs")),
            *("-append", f"console=ttyS0 quiet panic=-1 {variables}"),
            *("-netdev", "tap,id=pod,ifname=tap0,script=no,downscript=no"),
            *("-device", f"virtio-net-pci,netdev=pod,mac={mac},romfile="),
        ]
        console = (await self._start(launcher)).process.stdout
        assert console is not None
        try:
            return (await asyncio.wait_for(console.readuntil(BOOTED.encode()), _SECONDS)).decode(errors="replace")
        except asyncio.IncompleteReadError as error:
            raise LabError(f"the guest did not boot: {error.partial.decode(errors='replace')}") from None
        except TimeoutError:
            raise LabError(f"the guest did not boot within {_SECONDS:g} s") from None

    async def prepare(self, target: Launcher) -> None:
        directory = self._directories.enter_context(tempfile.TemporaryDirectory(prefix="ovnbridge-guest-"))
        self._incoming = f"unix:{directory}/incoming"
        await self._start(target, "-incoming", self._incoming)

    async def move(self) -> float:
        source, target = self._processes
        await source.execute("migrate", uri=self._incoming)
        try:
            async with asyncio.timeout(_SECONDS):
                while (state := await source.execute("query-migrate")).get("status") != "completed":
                    if state.get("status") == "failed":
                        raise LabError(f"qemu's migration failed: {state.get('error-desc')}")
                    await asyncio.sleep(0.02)
                while not (await target.execute("query-status"))["running"]:
                    await asyncio.sleep(0.01)
        except TimeoutError:
            raise LabError(f"qemu's migration did not finish within {_SECONDS:g} s") from None
        await self._processes.pop(0).stop()
        return float(state["downtime"]) / 1000

    async def abandon(self) -> None:
        while len(self._processes) > 1:
            await self._processes.pop().stop()

    async def stop(self) -> None:
        while self._processes:
            await self._processes.pop().stop()
        self._directories.close()
