"""The interface of a guest, and the simpler of its two implementations: a network namespace."""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import tempfile
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Protocol

from ovnbridge.node.linux import netns
from ovnbridge_lab.errors import LabError
from ovnbridge_lab.kubevirt.launcher import Launcher
from ovnbridge_lab.processes import run

ECHO_PORT: Final = 7
ECHO_SERVER: Final = ("busybox", "nc", "-ll", "-p", str(ECHO_PORT), "-e", "cat")
NETWORK_SCRIPT: Final = """#!/bin/sh
# Configures an interface from the variables address, router and mtu. Without them, udhcpc calls this script again.
interface=${interface:-eth0}
case "$1" in
  "")
    ip link set lo up
    ip link set "$interface" up
    [ -n "$address" ] || exec busybox udhcpc -i "$interface" -s "$0" -O mtu -t 20 -T 1 -n ${foreground:+-f} ;;
  bound) address=$ip/$mask ;;
  deconfig) exec ip -4 address flush dev "$interface" ;;
  *) exit 0 ;;
esac
ip link set "$interface" mtu "${mtu:-1500}"
ip address add "$address" dev "$interface"
[ -z "$router" ] || ip route add default via "$router" dev "$interface"
echo "configured: address $address, router $router, MTU $mtu, DNS ${dns:-none}"
"""
_KEEP_NEIGHBOURS: Final = ("net.ipv4.conf.all.arp_evict_nocarrier=0", "net.ipv6.conf.all.ndisc_evict_nocarrier=0")
_RARP: Final = b"\x80\x35"
_RARP_PAUSES: Final = (0, 0.05, 0.15, 0.25, 0.35)
"""The seconds before each of qemu's announcements, by its default migration parameters."""


class Guest(Protocol):
    """An operating system that answers ping, and echoes TCP on `ECHO_PORT`."""

    async def boot(self, launcher: Launcher, mac: str, settings: Mapping[str, str]) -> str:
        """Start in a launcher that has its bridge. `settings` are for `NETWORK_SCRIPT`, whose output is returned."""

    async def prepare(self, target: Launcher) -> None:
        """Get ready to resume in a second launcher that has its bridge."""

    async def move(self) -> float:
        """Resume in the target. Returns the seconds for which the guest was paused."""

    async def abandon(self) -> None:
        """Undo `prepare`."""

    async def stop(self) -> None:
        """End all processes. This is safe in every state."""


@dataclass(frozen=True)
class _Card:
    """An interface of a `NamespaceGuest`: the number in the names of its two ends, and its bridge in the launcher."""

    number: int
    mac: str
    bridge: str


class NamespaceGuest:
    """A network namespace whose veths move between the launchers' bridges. It needs no qemu and no boot.

    With `announces` false, it sends no RARP after a move, as if a filter dropped it.
    """

    def __init__(self, *, announces: bool = True) -> None:
        self.announces = announces
        self._process: asyncio.subprocess.Process | None = None
        self._launchers: list[Launcher] = []
        self._announcing: asyncio.Task[None] | None = None
        self._clients = contextlib.AsyncExitStack()
        self.cards: dict[str, _Card] = {}
        """By the name of the launcher's interface."""

    @property
    def netns(self) -> str:
        """The path of the guest's network namespace."""
        assert self._process is not None
        return f"/proc/{self._process.pid}/ns/net"

    async def run(self, *command: str) -> str:
        """Run one of this host's programs in the guest."""
        return await run("nsenter", f"--net={self.netns}", *command, timeout=60)

    async def boot(self, launcher: Launcher, mac: str, settings: Mapping[str, str]) -> str:
        self.cards, self._launchers = {}, [launcher]
        self._process = await asyncio.create_subprocess_exec(
            *("setpriv", "--pdeathsig=KILL", "unshare", "--net", "sh", "-c", 'echo; exec "$@" >&-', "sh", *ECHO_SERVER),
            stdout=asyncio.subprocess.PIPE,
            start_new_session=True,
        )
        assert self._process.stdout is not None
        await self._process.stdout.readline()  # The namespace exists.
        await self.run("sysctl", "-qw", "net.ipv4.conf.all.rp_filter=2")  # The default of systemd.
        # A move takes the carrier from a veth, but not from qemu's card. So a real guest keeps its neighbours.
        await self.run("sysctl", "-eqw", *_KEEP_NEIGHBOURS)
        return await self._configure(await self._add_card(launcher, mac), settings)

    async def _configure(self, number: int, settings: Mapping[str, str]) -> str:
        """Run `NETWORK_SCRIPT`, and return its first line. A DHCP client keeps running, and renews its lease."""
        script = Path(self._clients.enter_context(tempfile.TemporaryDirectory()), "network")
        script.write_text(NETWORK_SCRIPT)
        script.chmod(0o755)
        client = await asyncio.create_subprocess_exec(
            *("nsenter", f"--net={self.netns}", "setpriv", "--pdeathsig=KILL", script),
            env={"PATH": os.environ["PATH"], "interface": f"eth{number}", "foreground": "yes", **settings},
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.DEVNULL,
        )
        self._clients.push_async_callback(_kill, client)
        assert client.stdout is not None
        return (await client.stdout.readline()).decode()

    async def renew(self) -> None:
        """Ask DHCP anew on the first interface, as a guest does that finds itself in another network."""
        await self.run("ip", "address", "flush", "dev", "eth0")
        await self._configure(0, {})

    async def _add_card(self, launcher: Launcher, mac: str) -> int:
        """Connect a new interface to the launcher's bridge, and return its number."""
        assert self._process is not None
        number = max((card.number + 1 for card in self.cards.values()), default=0)
        self.cards[launcher.link] = _Card(number, mac, launcher.bridge)
        peer = ("peer", "name", f"eth{number}", "address", mac, "netns", str(self._process.pid))
        tap = (f"tap{number}", "master", launcher.bridge, "up")
        await run(*launcher.enter, "ip", "link", "add", *tap, "type", "veth", *peer)
        await self.run("ethtool", "-K", f"eth{number}", "tx", "off")  # The userspace datapath computes no checksums.
        return number

    async def plug(self, launcher: Launcher, mac: str, address: str, mtu: int) -> None:
        """Add a further interface. Without an address, it asks DHCP. Raises LabError if that does not answer."""
        number = await self._add_card(launcher, mac)
        if not await self._configure(number, {"address": address, "mtu": str(mtu)}):
            raise LabError(f"the guest in {launcher.name} got no address on eth{number}")

    async def unplug(self, link: str) -> None:
        """Remove the interface that is connected to a link of the launcher, if the guest has it."""
        if card := self.cards.pop(link, None):
            await self.run("ip", "link", "delete", f"eth{card.number}")

    async def prepare(self, target: Launcher) -> None:
        self._launchers.append(target)

    async def move(self) -> float:
        source, target = self._launchers
        paused = asyncio.get_running_loop().time()
        cards = self.cards.values()
        leave = "".join(f"link set tap{card.number} netns {target.netns}\n" for card in cards)
        arrive = "".join(f"link set tap{card.number} master {card.bridge} up\n" for card in cards)
        await run(*source.enter, "ip", "-batch", "-", stdin=leave)
        await run(*target.enter, "ip", "-batch", "-", stdin=arrive)
        self._launchers = [target]
        if self.announces:
            self._announcing = asyncio.create_task(self._announce())
        return asyncio.get_running_loop().time() - paused

    async def _announce(self) -> None:
        with netns.entered(self.netns):
            sender = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
        with sender:
            for pause in _RARP_PAUSES:
                await asyncio.sleep(pause)
                for card in self.cards.values():
                    with contextlib.suppress(OSError):  # The interface is being plugged or unplugged.
                        sender.sendto(_announcement(card.mac), (f"eth{card.number}", 0))

    async def abandon(self) -> None:
        del self._launchers[1:]

    async def stop(self) -> None:
        if self._announcing is not None:
            self._announcing.cancel()
        await self._clients.aclose()
        if self._process is not None and self._process.returncode is None:
            os.killpg(self._process.pid, 9)
            await self._process.wait()


async def _kill(process: asyncio.subprocess.Process) -> None:
    with contextlib.suppress(ProcessLookupError):
        process.kill()
    await process.wait()


def _announcement(mac: str) -> bytes:
    """Return the RARP request with which qemu announces a MAC address."""
    sender = bytes.fromhex(mac.replace(":", ""))
    request = bytes.fromhex("0001 0800 06 04 0003") + 2 * (sender + bytes(4))
    return (b"\xff" * 6 + sender + _RARP + request).ljust(60, b"\0")
