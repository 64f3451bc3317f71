"""Deletes stale conntrack entries of UDP Services.

A client that sends continuously keeps its entry alive. The entry may point to a removed backend, or to none if the
client started before the Service had one. The reconciler compares `UdpService` rows with the output of `conntrack -L`
and, for a userspace datapath, with Open vSwitch's own table.

A datagram that arrives between the deletion and OVN's new flows recreates the entry. `again` therefore repeats the
check several times after each change.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
import time
from collections.abc import Awaitable, Callable, Container, Iterator, Mapping, Sequence
from typing import Any, Final, TypeAlias

from ovnbridge.engine.desired import DesiredStore, RowKey
from ovnbridge.engine.diff import Change
from ovnbridge.model.kernel import UDP_SERVICE, udp_service_keys
from ovnbridge.model.service import Backend
from ovnbridge.node.dataplane.tables import Rows, wanted_rows
from ovnbridge.node.linux import commands
from ovnbridge.node.linux.conntrack import PROTOCOL_NUMBERS
from ovnbridge.node.ovs import appctl

DESTINATIONS: Final = r".*?dst=([^\s,]+)[\s,]sport=\d+[\s,]dport=(\d+).*?src=([^\s,]+)[\s,]dst=[^\s,]+[\s,]sport=(\d+)"
"""Matches the original destination and the reply source in a line of `conntrack -L` or `dpctl/dump-conntrack`."""
_FLOW: Final = re.compile(f"^udp{DESTINATIONS}", re.MULTILINE)
_RULES_SECONDS: Final = 60.0
_AGAIN_SECONDS: Final = (1.0, 4.0, 20.0)
"""The delays between checks after a change. OVN may need that long to install flows on a busy node."""
_GAINED_SECONDS: Final = sum(_AGAIN_SECONDS) + 5.0
"""How long entries without DNAT are deleted after a row gains a backend."""
_Target: TypeAlias = tuple[str, int]
"""The original destination address and port of a packet."""


class Conntrack:
    """The backend for `UdpService` rows."""

    tables: Final = frozenset({UDP_SERVICE})

    def __init__(self, rules: Callable[[], Awaitable[Any]], userspace: Callable[[], bool]) -> None:
        """Store the callbacks.

        `rules` waits until the Service rules are written; before that, a client would return to its old backend.
        `userspace` returns whether the datapath has its own conntrack table.
        """
        self._rules = rules
        self._userspace = userspace
        self._backends: dict[_Target, frozenset[str]] = {}
        self._gained: dict[_Target, float] = {}
        """When each row last gained a backend, if that was within `_GAINED_SECONDS`."""
        self._stale: dict[RowKey, set[tuple[_Target, Backend]]] = {}
        """The stale entries that the last `read` found."""

    async def read(self, desired: DesiredStore) -> Rows:
        """Return the desired rows, plus the stale backends that conntrack entries point to. Raises OSError."""
        if wanted_rows(desired, UDP_SERVICE):
            # Continue if the rules cannot be written; their own reconciler reports that.
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_RULES_SECONDS):
                    await self._rules()
        self._update_backends(desired)
        self._stale = {}
        if not self._backends:
            return {}
        # List entries without DNAT only when needed. They are many, and some are valid, as in subnets without
        # `enableLb`.
        only = () if self._gained else ("--dst-nat",)
        text = await listing("-p", "udp", *only, userspace=self._userspace())
        for key, target, backend in stale(text, self._backends, self._gained):
            self._stale.setdefault((UDP_SERVICE, key), set()).add((target, backend))
        rows: Rows = {}
        for key, backends in self._backends.items():
            stale_backends = {str(backend) for _, backend in self._stale.get((UDP_SERVICE, key), ())}
            rows[UDP_SERVICE, key] = {"backends": backends | stale_backends}
        return rows

    def _update_backends(self, desired: DesiredStore) -> None:
        """Store the desired backends, and record which rows gained one."""
        now = time.monotonic()
        before = self._backends
        self._backends = {
            (str(key[0]), int(key[1])): frozenset(map(str, desired.members(UDP_SERVICE, key).get("backends", ())))
            for key in wanted_rows(desired, UDP_SERVICE)
        }
        self._gained = {key: when for key, when in self._gained.items() if now - when < _GAINED_SECONDS}
        self._gained |= {
            key: now for key, backends in self._backends.items() if backends.difference(before.get(key, ()))
        }

    async def write(self, changes: Sequence[Change], desired: DesiredStore) -> Mapping[RowKey, str]:
        """Delete the entries that point to stale backends."""
        for change in changes:
            for target, backend in sorted(self._stale.pop((change.table, change.key), ())):
                await delete_entries("udp", target, backend, userspace=self._userspace())
        return {}


async def listing(*filters: str, userspace: bool) -> str:
    """Return the kernel's entries that match conntrack's filters, and all of a userspace datapath. Raises OSError."""
    texts = [await _run("conntrack", "-L", "-f", family, *filters) for family in ("ipv4", "ipv6")]
    if userspace:
        texts.append(await appctl("dpctl/dump-conntrack"))
    return "\n".join(texts)


async def delete_entries(protocol: str, target: _Target, backend: Backend, *, userspace: bool) -> None:
    """Delete the entries of all zones that lead from a destination to a backend. Raises OSError."""
    address, port = target
    six = ":" in address
    original = ("--orig-dst", address, "--orig-port-dst", str(port))
    reply = ("--reply-src", backend.address, "--reply-port-src", str(backend.port))
    await _run("conntrack", "-D", "-p", protocol, "-f", "ipv6" if six else "ipv4", *original, *reply)
    if userspace:
        word = "ct_ipv6" if six else "ct_nw"
        number = PROTOCOL_NUMBERS[protocol]
        sent = f"{word}_dst={address},ct_nw_proto={number},ct_tp_dst={port}"
        answered = f"{word}_src={backend.address},ct_nw_proto={number},ct_tp_src={backend.port}"
        await appctl("dpctl/flush-conntrack", sent, answered)


async def delete_source_entries(source: str, eip: str, *, userspace: bool) -> None:
    """Delete the entries of all zones that translate a source address to an EIP. Raises OSError."""
    family, word = ("ipv6", "ct_ipv6") if ":" in source else ("ipv4", "ct_nw")
    await _run("conntrack", "-D", "-f", family, "--orig-src", source, "--reply-dst", eip)
    if userspace:
        await appctl("dpctl/flush-conntrack", f"{word}_src={source}", f"{word}_dst={eip}")


async def delete_masqueraded(cidr: str) -> None:
    """Delete the kernel's UDP entries with SNAT whose destination is in a CIDR. Raises OSError."""
    family = "ipv6" if ":" in cidr else "ipv4"
    await _run("conntrack", "-D", "-p", "udp", "-f", family, "--zone", "0", "--src-nat", "--orig-dst", cidr)


async def again(changed: asyncio.Event, look: Callable[[], None]) -> None:
    """Call `look` several times after the latest change, until cancelled."""
    pauses: Iterator[float] = iter(())
    while True:
        try:
            async with asyncio.timeout(next(pauses, None)):
                await changed.wait()
        except TimeoutError:
            look()
        else:
            changed.clear()
            pauses = iter(_AGAIN_SECONDS)


async def _run(*command: str) -> str:
    """Run a program and return its output. Raises OSError."""
    return (await commands.complete(*command)).output.decode()


def stale(
    text: str, backends: Mapping[_Target, Container[str]], gained: Container[_Target]
) -> Iterator[tuple[_Target, _Target, Backend]]:
    """Yield (row, destination, reply source) for each listed entry that points to no backend of its row.

    Entries without DNAT count only for the rows in `gained`.
    """
    for target, backend in flows(text):
        key = next((key for key in udp_service_keys(*target) if key in backends), None)
        if key is not None and str(backend) not in backends[key] and (target != backend or key in gained):
            yield key, target, backend


def flows(text: str) -> Iterator[tuple[tuple[str, int], Backend]]:
    """Yield each distinct (original destination, reply source) pair of the listed UDP entries."""
    for address, port, host, number in set(_FLOW.findall(text)):
        yield (address, int(port)), Backend(host, int(number))
