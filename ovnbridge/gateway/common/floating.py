"""Assigns the addresses that move between gateway pods, and announces them by ARP and neighbour discovery.

The announcements update the caches of the external network, and make OVN bind a virtual port to this pod.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterable, Mapping, Set
from typing import Final

from ovnbridge.model import address
from ovnbridge.node.linux import packets
from ovnbridge.node.linux.executor import Kernel
from ovnbridge.node.linux.interfaces import Interface, read, set_floating
from ovnbridge.observe.log import logger
from ovnbridge.retry import Backoff, wait_for_event

log = logger(__name__)

_FIRST_SECONDS: Final = 0.1
_MAX_SECONDS: Final = 5.0


def host_prefixes(hosts: Iterable[str]) -> set[str]:
    """Return addresses with the prefix length /32 or /128."""
    return {str(address.network(host)) for host in hosts}


def assign(interface: Interface, addresses: Set[str], announced: Collection[str]) -> None:
    """Make `addresses` the only floating ones of an interface. Blocking. Raises OSError."""
    if announced:  # This comes first: the network is slower to react than the kernel is to add the addresses.
        try:
            hosts = [text.partition("/")[0] for text in announced]
            packets.announce("", interface.name, interface.mac, hosts)
        except OSError as error:
            log.warning("cannot announce addresses", interface=interface.name, error=error)
    set_floating(interface, addresses)


class FloatingAddresses:
    """Keeps a pod's floating addresses, and repeats their announcement. `problem` is the last error, or ""."""

    def __init__(self, inner: str) -> None:
        self.problem = ""
        self._inner = inner
        self._addresses: Mapping[str, Set[str]] = {}
        self._silent = False
        self._kernel = Kernel()
        self._lock = asyncio.Lock()
        self._moved = asyncio.Event()

    async def follow(self, addresses: Mapping[str, Set[str]], *, moved: bool, silent: bool = False) -> None:
        """Assign addresses by interface. `moved`: another pod may have announced them. `silent`: announce none."""
        self._addresses = addresses
        self._silent = silent
        await self._apply(announce_on=addresses if moved else ())
        if moved:
            self._moved.set()

    async def run(self) -> None:
        """Repair and announce the addresses until cancelled."""
        backoff = Backoff(first=_FIRST_SECONDS, longest=_MAX_SECONDS, jitter=False)
        while True:
            pause = backoff.next()
            if await wait_for_event(self._moved, pause):
                self._moved.clear()
                backoff.reset()
            elif pause < _MAX_SECONDS:
                await self._apply(announce_on=self._addresses)
            else:  # OVN misses every announcement that precedes the flows of its virtual port.
                await self._apply(announce_on=[self._inner])

    async def _apply(self, announce_on: Collection[str]) -> None:
        async with self._lock:
            try:
                await self._kernel.run(self._write, announce_on)
            except (KeyError, OSError) as error:
                self.problem = f"cannot set the floating addresses: {error!r}"
                log.warning("cannot set the floating addresses", error=repr(error))
            else:
                self.problem = ""

    def _write(self, announce_on: Collection[str]) -> None:
        interfaces = read()
        for name, addresses in self._addresses.items():
            announced = addresses if name in announce_on else addresses - interfaces[name].floating
            assign(interfaces[name], addresses, () if self._silent else announced)
