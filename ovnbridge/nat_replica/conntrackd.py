"""Runs conntrackd, which copies the active replica's connections to the standby replica.

The standby keeps them in conntrackd's external cache, and writes them to the kernel only when it takes over. In the
kernel they would expire, because no packet refreshes them.
"""

from __future__ import annotations

import asyncio
import contextlib
import tempfile
from pathlib import Path
from typing import Final

from ovnbridge.model.nat_gateway import SYNC_PORT
from ovnbridge.observe.log import logger

log = logger(__name__)

_RETRY_SECONDS: Final = 1.0
_COMMAND_SECONDS: Final = 30.0


def configuration(directory: Path, link: str, own: str, peer: str) -> str:
    """Return the text of conntrackd.conf."""
    ip = "IPv6" if ":" in own else "IPv4"
    return f"""\
Sync {{
  Mode FTFW {{
    StartupResync on
  }}
  UDP {{
    {ip}_address {own}
    {ip}_Destination_Address {peer}
    Port {SYNC_PORT}
    Interface {link}
    SndSocketBuffer 4194304
    RcvSocketBuffer 4194304
    Checksum on
  }}
}}
General {{
  Systemd off
  HashSize 65536
  HashLimit 2097152
  NetlinkBufferSize 4194304
  NetlinkBufferSizeMaxGrowth 16777216
  LockFile {directory}/lock
  UNIX {{
    Path {directory}/socket
  }}
  Filter From Userspace {{
    Address Ignore {{
      {ip}_address {own}
      {ip}_address {peer}
    }}
  }}
}}
"""


class Conntrackd:
    """One daemon. `problem` says why it does not run."""

    def __init__(self) -> None:
        self.problem = ""
        self._file: Path | None = None

    async def run(self, link: str, own: str, peer: str) -> None:
        """Run the daemon until cancelled, and restart it if it exits."""
        while True:
            with tempfile.TemporaryDirectory(prefix="conntrackd-") as name:
                file = Path(name, "conntrackd.conf")
                file.write_text(configuration(Path(name), link, own, peer), encoding="ascii")
                self.problem = await self._serve(file)
            log.warning("connections are not synchronised", error=self.problem)
            await asyncio.sleep(_RETRY_SECONDS)

    async def _serve(self, file: Path) -> str:
        try:
            child = await asyncio.create_subprocess_exec("conntrackd", "-C", file, stdin=asyncio.subprocess.DEVNULL)
        except OSError as error:
            return f"cannot start conntrackd: {error.strerror}"
        self._file = file
        try:
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(child.wait(), _RETRY_SECONDS)
            if child.returncode is None:
                self.problem = ""
            return f"conntrackd exited with status {await child.wait()}"
        finally:
            self._file = None
            if child.returncode is None:
                child.kill()
                await child.wait()

    async def commit(self) -> None:
        """Write the other replica's connections to the kernel."""
        await self._command("-c")

    async def publish(self) -> None:
        """After `commit`, make the kernel's connections the ones that the other replica gets."""
        await self._command("-f", "-R", "-B")

    async def follow(self) -> None:
        """Schedule the removal of this replica's connections, and request the other replica's."""
        await self._command("-t", "-n")

    async def _command(self, *options: str) -> None:
        for option in options:
            if self._file is None:
                return
            quiet = asyncio.subprocess.DEVNULL
            child = await asyncio.create_subprocess_exec("conntrackd", "-C", self._file, option, stdout=quiet)
            try:
                await asyncio.wait_for(child.wait(), _COMMAND_SECONDS)
            except TimeoutError:
                child.kill()
            if await child.wait():
                log.warning("a command to conntrackd failed", option=option)
