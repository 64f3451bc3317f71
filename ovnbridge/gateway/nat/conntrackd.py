"""Runs conntrackd, which copies the active replica's connections to the standby replica.

The standby keeps them in conntrackd's external cache, and writes them to the kernel only for a takeover. In the kernel
they would expire, because no packet refreshes them.
"""

from __future__ import annotations

import asyncio
import contextlib
import tempfile
from pathlib import Path
from typing import Final

from ovnbridge.model.nat_gateway import SYNC_PORT
from ovnbridge.node.linux import commands
from ovnbridge.observe.log import logger

log = logger(__name__)

_RETRY_SECONDS: Final = 1.0


def configuration(directory: Path, link: str, own: str, peer: str) -> str:
    """Return the text of conntrackd.conf."""
    ip = "IPv6" if ":" in own else "IPv4"
    return f"""\
Sync {{
  Mode FTFW {{ StartupResync on }}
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
  UNIX {{ Path {directory}/socket }}
  Filter From Userspace {{
    Address Ignore {{ {ip}_address {own} {ip}_address {peer} }}
  }}
}}
"""


class Conntrackd:
    """One daemon. `problem` says why it does not run. The commands return whether they succeeded."""

    def __init__(self) -> None:
        self.problem = ""
        self._file: Path | None = None

    async def run(self, link: str, own: str, peer: str) -> None:
        """Run the daemon until cancelled, and restart it if it exits."""
        while True:
            with tempfile.TemporaryDirectory(prefix="conntrackd-") as directory:
                self._file = Path(directory, "conntrackd.conf")
                content = configuration(Path(directory), link, own, peer)
                self._file.write_text(content, encoding="ascii")
                try:
                    self.problem = f"conntrackd exited with status {await self._serve(self._file)}"
                except OSError as error:
                    self.problem = f"cannot start conntrackd: {error.strerror}"
                finally:
                    self._file = None
            log.warning("connections are not synchronised", error=self.problem)
            await asyncio.sleep(_RETRY_SECONDS)

    async def _serve(self, file: Path) -> int:
        child = await asyncio.create_subprocess_exec("conntrackd", "-C", file, stdin=asyncio.subprocess.DEVNULL)
        try:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_RETRY_SECONDS):
                    return await child.wait()
            self.problem = ""
            return await child.wait()
        finally:
            if child.returncode is None:
                child.kill()
                await child.wait()

    async def commit(self) -> bool:
        """Write the other replica's connections to the kernel."""
        return await self._command("-c")

    async def publish(self) -> bool:
        """After `commit`, make the kernel's connections the ones that the other replica gets."""
        return await self._command("-f") and await self._command("-R") and await self._command("-B")

    async def follow(self) -> bool:
        """Schedule the removal of this replica's connections, and request the other replica's."""
        return await self._command("-t") and await self._command("-n")

    async def _command(self, option: str) -> bool:
        if self._file is None:
            return False
        try:
            await asyncio.to_thread(commands.run, "conntrackd", "-C", str(self._file), option)
        except OSError as error:
            log.warning("a command to conntrackd failed", option=option, error=error)
            return False
        return True
