"""Deletes the conntrack entries that keep steady UDP senders from a Service's backends.

A steady sender keeps its entry alive. The entry may lead to a backend that is gone, or to none, because the sender
began before the Service had one. `keeper` compares `UdpService` rows (address and port of a Service, and its backends)
with the entries that the `conntrack` program lists. A userspace datapath has entries of its own.

A datagram that comes after the deletion and before OVN's new flows makes the same entry again. So `again` has the
entries read some more times after each change.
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
from ovnbridge.model.kernel import ANY_ADDRESS, UDP_SERVICE
from ovnbridge.model.service import Backend
from ovnbridge.node.dataplane.tables import Rows, wanted_rows
from ovnbridge.node.ovs import appctl

_FLOW: Final = re.compile(
    r"^udp.*?dst=([^\s,]+)[\s,]sport=\d+[\s,]dport=(\d+).*?src=([^\s,]+)[\s,]dst=[^\s,]+[\s,]sport=(\d+)", re.MULTILINE
)
"""Where a datagram was sent, and who answers: a line of `conntrack -L` or of `dpctl/dump-conntrack`."""
_RULES_SECONDS: Final = 60.0
_AGAIN_SECONDS: Final = (1.0, 4.0, 20.0)
"""Between looks after a change; OVN's flows on a busy node may take as long."""
_GAINED_SECONDS: Final = sum(_AGAIN_SECONDS) + 5.0
"""For how long after a row got a new backend its untranslated entries are deleted."""
_Target: TypeAlias = tuple[str, int]
"""Address and port that datagrams are sent to."""


class Conntrack:
    """See the module's docstring; a `Facility`."""

    tables: Final = frozenset({UDP_SERVICE})

    def __init__(self, rules: Callable[[], Awaitable[Any]], userspace: Callable[[], bool]) -> None:
        """`rules` waits until the rules that choose backends are written: before, a sender would go back. `userspace`:
        whether pods are connected to a datapath whose entries the kernel does not have."""
        self._rules = rules
        self._userspace = userspace
        self._backends: dict[_Target, frozenset[str]] = {}
        self._gained: dict[_Target, float] = {}
        """When a row last got a new backend, for the rows that got one within `_GAINED_SECONDS`."""
        self._stale: dict[RowKey, set[tuple[_Target, Backend]]] = {}
        """What the last `read` found to delete."""

    async def read(self, desired: DesiredStore) -> Rows:
        """The wanted rows, with the backends that senders have besides. Raises OSError."""
        if wanted_rows(desired, UDP_SERVICE):
            # Rules that the kernel refuses are somebody else's problem.
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_RULES_SECONDS):
                    await self._rules()
        self._follow(desired)
        self._stale = {}
        if not self._backends:
            return {}
        # Untranslated entries are many, and some are right, as those of subnets without `enableLb`.
        only = () if self._gained else ("--dst-nat",)
        texts = [await _run("conntrack", "-L", "-p", "udp", "-f", family, *only) for family in ("ipv4", "ipv6")]
        if self._userspace():
            texts.append(await appctl("dpctl/dump-conntrack"))
        for key, target, backend in stale("\n".join(texts), self._backends, self._gained):
            self._stale.setdefault((UDP_SERVICE, key), set()).add((target, backend))
        found = {(UDP_SERVICE, key): backends for key, backends in self._backends.items()}
        return {
            at: {"backends": backends | {str(backend) for _, backend in self._stale.get(at, ())}}
            for at, backends in found.items()
        }

    def _follow(self, desired: DesiredStore) -> None:
        """Take over the wanted backends, and note which rows have a new one."""
        now, before = time.monotonic(), self._backends
        self._backends = {
            (str(key[0]), int(key[1])): frozenset(map(str, desired.members(UDP_SERVICE, key).get("backends", ())))
            for key in wanted_rows(desired, UDP_SERVICE)
        }
        self._gained = {key: when for key, when in self._gained.items() if now - when < _GAINED_SECONDS}
        self._gained |= {
            key: now for key, backends in self._backends.items() if backends.difference(before.get(key, ()))
        }

    async def write(self, changes: Sequence[Change], desired: DesiredStore) -> Mapping[RowKey, str]:
        """Delete the entries that lead to backends that are not wanted."""
        for change in changes:
            for (address, port), backend in sorted(self._stale.pop((change.table, change.key), ())):
                await self._forget(address, port, backend)
        return {}

    async def _forget(self, address: str, port: int, backend: Backend) -> None:
        six = ":" in address
        what = ("--orig-dst", address, "--orig-port-dst", str(port))
        whom = ("--reply-src", backend.address, "--reply-port-src", str(backend.port))
        await _run("conntrack", "-D", "-p", "udp", "-f", "ipv6" if six else "ipv4", *what, *whom)
        if self._userspace():
            word = "ct_ipv6" if six else "ct_nw"
            sent = f"{word}_dst={address},ct_nw_proto=17,ct_tp_dst={port}"
            answered = f"{word}_src={backend.address},ct_nw_proto=17,ct_tp_src={backend.port}"
            await appctl("dpctl/flush-conntrack", sent, answered)


async def again(changed: asyncio.Event, look: Callable[[], None]) -> None:
    """Look some more times after the latest change, until cancelled."""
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
    """What a program prints. Raises OSError."""
    process = await asyncio.create_subprocess_exec(
        *command, stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.DEVNULL
    )
    output, _ = await process.communicate()
    return output.decode()


def stale(
    text: str, backends: Mapping[_Target, Container[str]], gained: Container[_Target]
) -> Iterator[tuple[_Target, _Target, Backend]]:
    """(row, target, who answers) of the listed entries that lead to no backend of their row.

    Untranslated entries count only for the rows in `gained`.
    """
    for target, backend in flows(text):
        key = target if target in backends else (ANY_ADDRESS[6 if ":" in target[0] else 4], target[1])
        if key in backends and str(backend) not in backends[key] and (target != backend or key in gained):
            yield key, target, backend


def flows(text: str) -> Iterator[tuple[tuple[str, int], Backend]]:
    """(address and port that a datagram was sent to, who answers) of the listed UDP entries, each pair once."""
    for address, port, host, number in set(_FLOW.findall(text)):
        yield (address, int(port)), Backend(host, int(number))
