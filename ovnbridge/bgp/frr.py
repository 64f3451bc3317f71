"""Runs FRR's daemons as child processes of the speaker, and configures them through their VTY sockets.

`Engine.run` configures prefixes before neighbours. After a graceful restart, a peer drops each retained route that is
missing from the first advertisement.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import shutil
import signal
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Any, Final, NamedTuple, Protocol

from ovnbridge.bgp import configuration
from ovnbridge.bgp.configuration import NextHop, Settings, Vpn
from ovnbridge.model.address import shortest
from ovnbridge.observe.log import logger
from ovnbridge.settings import Unusable

log = logger(__name__)

PROGRAMS: Final = "/usr/lib/frr"
"""The directory of FRR's daemons on Debian."""
_USER: Final = "frr"
"""The user that the daemons switch to after start-up."""
_ANSWER_SECONDS: Final = 30.0
_START_SECONDS: Final = 60.0
"""mgmtd compiles its YANG models first. A busy node would never get past a restart after a short wait."""
_END_SECONDS: Final = 3.0
_IDLE_SECONDS: Final = 3.0
_WITHOUT_BFD_SECONDS: Final = 9.0
_LIMIT: Final = 1 << 26


class VtyError(Exception):
    """A daemon rejected a command or did not respond."""


class Vty:
    """A VTY session with an FRR daemon."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer
        self._lock = asyncio.Lock()

    @classmethod
    async def open(cls, path: Path) -> Vty:
        """Connect and enter privileged mode. Raises OSError, VtyError."""
        vty = cls(*await asyncio.open_unix_connection(path, limit=_LIMIT))
        await vty.show("enable")
        return vty

    async def show(self, line: str) -> str:
        """Run one command and return its output. Raises VtyError."""
        async with self._lock:
            return await self._execute(line)

    async def configure(self, lines: Iterable[str]) -> None:
        """Apply configuration commands, continuing after errors. Raises a VtyError that lists the rejected ones."""
        rejected = []
        async with self._lock:
            await self._execute("configure terminal")
            for line in lines:
                try:
                    await self._execute(line)
                except VtyError as error:
                    rejected.append(str(error))
            await self._execute("end")
        if rejected:
            raise VtyError("; ".join(rejected))

    async def _execute(self, line: str) -> str:
        """Send a command and read its response: text, three NUL bytes, and a status byte that is 0 on success."""
        try:
            async with asyncio.timeout(_ANSWER_SECONDS):
                self._writer.write(line.encode() + b"\0")
                await self._writer.drain()
                text = (await self._reader.readuntil(b"\0\0\0"))[:-3].decode(errors="replace")
                status = (await self._reader.readexactly(1))[0]
        except (OSError, EOFError, TimeoutError, asyncio.LimitOverrunError) as error:
            raise VtyError(f"no answer to {_without_secrets(line)!r}: {error!r}") from error
        if status:
            raise VtyError(f"{_without_secrets(line)!r} was rejected: {text.strip()}")
        return text

    def close(self) -> None:
        """End the session."""
        self._writer.close()


def _without_secrets(line: str) -> str:
    head, separator, _ = line.partition(" password ")
    return f"{head} password …" if separator else line


class Daemons(NamedTuple):
    """The sessions with a running FRR. `zebra_settings` is that with mgmtd, or with an older zebra."""

    bgpd: Vty
    zebra: Vty
    zebra_settings: Vty


class Extension(Protocol):
    """More work for the same FRR. Its methods raise VtyError or OSError to have FRR restarted."""

    @property
    def zebra_arguments(self) -> tuple[str, ...]:
        """More arguments of zebra."""

    async def clear(self) -> None:
        """Delete what a former FRR has left in the kernel, before a new one reads it."""

    async def prepare(self, daemons: Daemons) -> None:
        """Configure a new FRR, before it has neighbours."""

    async def run(self, daemons: Daemons) -> None:
        """Run until cancelled."""


class Engine:
    """Runs bgpd; also zebra for BFD, for EVPN or for both address families on one session, and bfdd for BFD."""

    def __init__(
        self, settings: Settings, directory: Path, programs: str = PROGRAMS, extension: Extension | None = None
    ) -> None:
        self.settings = settings
        self._extension = extension
        self._extension_task: asyncio.Task[None] | None = None
        self._zebra_sessions: list[Vty] = []
        self._directory = directory
        self._programs = Path(programs)
        self._children: dict[str, asyncio.subprocess.Process] = {}
        self._bgpd: Vty | None = None
        self._bfdd: Vty | None = None
        self._hops: dict[str, NextHop] = {}
        self._idle_since: dict[str, float] = {}
        self._without_bfd: dict[str, float] = {}

    @property
    def up(self) -> bool:
        """Whether bgpd runs and is configured."""
        return bool(self._hops)

    async def run(
        self, wanted: Callable[[], frozenset[str]], hops: Callable[[], Mapping[str, NextHop]], changed: asyncio.Event
    ) -> None:
        """Announce the desired prefixes until cancelled. Reconciles when `changed` is set, and at least every 5 s.

        Raises Unusable if FRR is not installed, and VtyError or OSError if it fails. It may then be called again.
        """
        try:
            await self._start()
            assert self._bgpd is not None
            await self._bgpd.configure(configuration.general(self.settings))
            await self._reconcile_prefixes(wanted())
            if self._extension is not None:
                await self._start_extension(self._extension)
            for peer in self.settings.neighbours:
                await self._bgpd.configure(configuration.neighbour(self.settings, peer))
            while True:
                changed.clear()
                await self._reconcile_prefixes(wanted())
                await self._set_next_hops(dict(hops()))
                if self.settings.bfd is not None:
                    await self._restart_idle_sessions()
                await self._pause(changed)
        finally:
            await self._stop()

    async def _start_extension(self, extension: Extension) -> None:
        assert self._bgpd is not None
        for name in ("zebra", "mgmtd" if "mgmtd" in self._children else "zebra"):
            self._zebra_sessions.append(await self._connect_to(name))
        daemons = Daemons(self._bgpd, *self._zebra_sessions)
        await extension.prepare(daemons)
        self._extension_task = asyncio.create_task(extension.run(daemons), name="extension of FRR")

    async def _reconcile_prefixes(self, wanted: frozenset[str]) -> None:
        """Reconcile the announced prefixes with `wanted`. The current ones are read from bgpd each time."""
        assert self._bgpd is not None
        have = configuration.configured_networks(await self._bgpd.show("show running-config"))
        if lines := configuration.networks(self.settings, have, wanted):
            await self._bgpd.configure(lines)
            log.info("announcements changed", added=len(wanted - have), removed=len(have - wanted), total=len(wanted))

    async def _set_next_hops(self, hops: dict[str, NextHop]) -> None:
        assert self._bgpd is not None
        if lines := list(configuration.next_hops(self.settings, hops, self._hops)):
            await self._bgpd.configure(lines)
            for peer, hop in hops.items():
                if self._hops.get(peer) != hop:
                    log.info("next hop set", neighbour=peer, v4=hop.v4, v6=hop.v6)
            self._hops = hops

    async def _restart_idle_sessions(self) -> None:
        """Alternate BFD off and on for a neighbour that stays Idle. An established session has BFD.

        FRR 10.3 does not start a BGP session while BFD is down. Many routers start BFD only after BGP, and they need
        the attempt without BFD. A router that behaves as FRR does needs the attempt with it.
        """
        assert self._bgpd is not None
        now = asyncio.get_running_loop().time()
        sessions = await self.sessions()
        states = {peer: sessions.get(shortest(peer), {}).get("bgpState") for peer in self.settings.neighbours}
        self._idle_since = {peer: self._idle_since.get(peer, now) for peer, state in states.items() if state == "Idle"}
        for peer, state in states.items():
            if peer in self._without_bfd:
                if state == "Established" or now - self._without_bfd[peer] >= _WITHOUT_BFD_SECONDS:
                    await self._bgpd.configure(configuration.bfd(self.settings, peer, enabled=True))
                    del self._without_bfd[peer]
                    self._idle_since.pop(peer, None)
            elif now - self._idle_since.get(peer, now) >= _IDLE_SECONDS:
                log.info("BGP session is idle, connecting without BFD first", neighbour=peer)
                await self._bgpd.configure(configuration.bfd(self.settings, peer, enabled=False))
                await self._bgpd.show(f"clear bgp {peer}")
                self._without_bfd[peer] = now

    async def _pause(self, changed: asyncio.Event) -> None:
        """Wait up to 5 s for a change. Raises VtyError if a child process exits, and the extension's error."""
        waiting = asyncio.create_task(changed.wait())
        ends = {asyncio.create_task(child.wait(), name=name) for name, child in self._children.items()}
        extension = (self._extension_task,) if self._extension_task is not None else ()
        try:
            done, _ = await asyncio.wait((waiting, *ends, *extension), timeout=5.0, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for task in (waiting, *ends):
                task.cancel()
        if ended := [task.get_name() for task in done & ends]:
            raise VtyError(f"{', '.join(ended)} exited")
        for failed in done.intersection(extension):
            failed.result()

    # -- session state

    async def sessions(self) -> dict[str, Any]:
        """Return the output of `show bgp neighbors json`, which is empty while bgpd is not running."""
        sessions: dict[str, Any] = await _show_json(self._bgpd, "show bgp neighbors json")
        return sessions

    async def bfd_peers(self) -> list[dict[str, Any]]:
        """Return the BFD sessions with their counters."""
        peers: Any = await _show_json(self._bfdd, "show bfd peers json") or []
        counters: Any = await _show_json(self._bfdd, "show bfd peers counters json") or []
        known = {entry.get("peer"): entry for entry in counters}
        return [{**known.get(entry.get("peer"), {}), **entry} for entry in peers]

    # -- processes

    async def _start(self) -> None:
        """Start bgpd in a new directory, after zebra and bfdd if the settings need them. Raises Unusable."""
        settings = self.settings
        directory = self._directory
        if not (self._programs / "bgpd").exists():
            raise Unusable(f"FRR's bgpd is not in {self._programs}: install the package frr, or set --frr-dir")
        shutil.rmtree(directory, ignore_errors=True)
        directory.mkdir(parents=True, mode=0o700)
        shutil.chown(directory, _USER, _USER)
        # FRR 10 rejects IPv6 routes on an IPv4 session unless zebra reports a local IPv6 address.
        has_vpns = settings.vpn is not None or settings.evpn
        with_zebra = settings.bfd is not None or settings.both_families or has_vpns
        if self._extension is not None:
            await self._extension.clear()
        if self._extension is not None and (self._programs / "mgmtd").exists():
            await self._start_daemon("mgmtd")  # A zebra that does not find it tries again only later.
            (await self._connect_to("mgmtd")).close()
        if with_zebra:
            await self._start_daemon("zebra", *(self._extension.zebra_arguments if self._extension else ()))
            await _resolve_via_default(await self._connect_to("zebra"))
        if settings.vpn is not None:
            await self._assign_vni(settings.vpn)
        if settings.bfd is not None:
            await self._start_daemon("bfdd")
            self._bfdd = await self._connect_to("bfdd")
        flags = (*(() if has_vpns else ("-n",)), *(() if with_zebra else ("-Z",)))
        await self._start_daemon("bgpd", *flags, *(() if settings.passive else ("-p", "0")))
        self._bgpd = await self._connect_to("bgpd")

    async def _assign_vni(self, vpn: Vpn) -> None:
        """Tell zebra the VNI of the VRF. In FRR 10, only mgmtd accepts zebra's configuration."""
        lines = (f"vrf {vpn.vrf}", f"vni {vpn.vni} prefix-routes-only")
        try:
            with contextlib.closing(await self._connect_to("zebra")) as zebra:
                await zebra.configure(lines)
        except VtyError as error:
            if "Unknown command" not in str(error):
                raise
            await self._start_daemon("mgmtd")
            with contextlib.closing(await self._connect_to("mgmtd")) as mgmtd:
                await mgmtd.configure(lines)

    async def _start_daemon(self, name: str, *arguments: str) -> None:
        directory = self._directory
        self._children[name] = await asyncio.create_subprocess_exec(
            self._programs / name,
            *(() if name == "mgmtd" else ("-f", "/dev/null")),
            *("-P", "0", "--log", "stdout", "--log-level", "critical"),
            *("--vty_socket", str(directory), "-i", str(directory / f"{name}.pid"), "-z", str(directory / "zserv.api")),
            *arguments,
            stdin=asyncio.subprocess.DEVNULL,
            process_group=0,  # the speaker stops the daemons in a fixed order
        )

    async def _connect_to(self, name: str) -> Vty:
        deadline = asyncio.get_running_loop().time() + _START_SECONDS
        while True:
            try:
                return await Vty.open(self._directory / f"{name}.vty")
            except (OSError, VtyError) as error:
                if self._children[name].returncode is not None:
                    raise VtyError(f"{name} exited with status {self._children[name].returncode}") from error
                if asyncio.get_running_loop().time() > deadline:
                    raise VtyError(f"{name} does not answer: {error}") from error
                await asyncio.sleep(0.02)

    async def _stop(self) -> None:
        """Stop the daemons, bgpd first, so that with graceful restart the neighbours keep its routes."""
        if self._extension_task is not None:
            self._extension_task.cancel()
            await asyncio.gather(self._extension_task, return_exceptions=True)
            self._extension_task = None
        if self.settings.evpn and self.settings.restart_time:
            await self._kill("zebra", "bgpd")
        for vty in (self._bgpd, self._bfdd, *self._zebra_sessions):
            if vty is not None:
                vty.close()
        self._zebra_sessions = []
        self._bgpd = self._bfdd = None
        self._hops = {}
        self._idle_since = {}
        self._without_bfd = {}
        for name in reversed(self._children):
            child = self._children[name]
            if child.returncode is None:
                child.send_signal(signal.SIGTERM)
                try:
                    async with asyncio.timeout(_END_SECONDS):
                        await child.wait()
                except TimeoutError:
                    child.kill()
                    await child.wait()
        self._children.clear()

    async def _kill(self, *names: str) -> None:
        """End daemons without their clean-up. zebra would delete its EVPN entries, also when only bgpd ends."""
        running = [child for name in names if (child := self._children.get(name)) and child.returncode is None]
        for child in running:
            child.send_signal(signal.SIGSTOP)
        for child in running:
            child.kill()
            await child.wait()


async def _resolve_via_default(zebra: Vty) -> None:
    """Make zebra report neighbours behind the default route as reachable, and close the session. Raises VtyError."""
    try:
        await zebra.configure(f"{family} nht resolve-via-default" for family in ("ip", "ipv6"))
    except VtyError as error:
        # In FRR 10 the command belongs to mgmtd, and the setting is on by default.
        if "Unknown command" not in str(error):
            raise
    finally:
        zebra.close()


async def _show_json(vty: Vty | None, command: str) -> Any:
    if vty is None:
        return {}
    try:
        return json.loads(await vty.show(command) or "{}")
    except (VtyError, json.JSONDecodeError):
        return {}
