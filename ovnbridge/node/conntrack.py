"""Deletes conntrack entries that lead UDP senders to removed backends, so that the next datagram reaches a live one.

A steady sender keeps its entry of connection tracking alive, and with it the way to a pod that no longer exists. Fed by
`keeper` with `UdpService` rows (address and port of a Service, and its backends); reads and deletes entries through the
`conntrack` program, which filters them faster than we could. A userspace datapath has entries of its own.

What pods send OVN forgets as well (`ct_flush`), at the moment when its flows are new. But a datagram that comes before
the datapath has forgotten the flow that it had made of the old ones goes back to the old backend, and keeps it. So
`again` has the entries looked at some more times.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from typing import Any, Final

from ovnbridge.engine.desired import DesiredStore, RowKey
from ovnbridge.engine.diff import Change, Update
from ovnbridge.model.kernel import UDP_SERVICE
from ovnbridge.model.service import Backend
from ovnbridge.node.kernel_tables import Rows, wanted_rows
from ovnbridge.node.ovs import appctl

_FLOW: Final = re.compile(
    r"^udp.*?dst=([^\s,]+)[\s,]sport=\d+[\s,]dport=(\d+).*?src=([^\s,]+)[\s,]dst=[^\s,]+[\s,]sport=(\d+)", re.MULTILINE
)
"""Where a datagram was sent, and who answers: a line of `conntrack -L` or of `dpctl/dump-conntrack`."""
_RULES_SECONDS: Final = 60.0
_AGAIN_SECONDS: Final = (1.0, 4.0, 20.0)
"""Between looks after a change; OVN's flows on a busy node may take as long."""


class Conntrack:
    """See the module's docstring; a `Facility`."""

    tables: Final = frozenset({UDP_SERVICE})

    def __init__(self, rules: Callable[[], Awaitable[Any]], userspace: Callable[[], bool]) -> None:
        """`rules` waits until the rules that choose backends are written: before, a sender would go back. `userspace`:
        whether pods are connected to a datapath whose entries the kernel does not have."""
        self._rules = rules
        self._userspace = userspace

    async def read(self, desired: DesiredStore) -> Rows:
        """The wanted rows, with the backends that senders have besides. Raises OSError."""
        rows = wanted_rows(desired, UDP_SERVICE)
        if not rows:
            return {}
        try:
            async with asyncio.timeout(_RULES_SECONDS):
                await self._rules()
        except TimeoutError:
            pass  # rules that the kernel refuses are somebody else's problem
        found = {(UDP_SERVICE, key): set(columns["backends"]) for key, columns in rows.items()}
        texts = [await _run("conntrack", "-L", "-p", "udp", "-f", family, "-g") for family in ("ipv4", "ipv6")]
        if self._userspace():
            texts.append(await appctl("dpctl/dump-conntrack"))
        for service, backend in flows("\n".join(texts)):
            if (at := (UDP_SERVICE, service)) in found:
                found[at].add(str(backend))
        return {at: {"backends": frozenset(backends)} for at, backends in found.items()}

    async def write(self, changes: Sequence[Change], desired: DesiredStore) -> Mapping[RowKey, str]:
        """Forget what leads to backends that are not wanted."""
        for change in changes:
            if isinstance(change, Update) and isinstance(change.key, tuple):
                address, port = change.key
                gone = change.before["backends"] - change.columns["backends"]
                for backend in sorted(gone):
                    host, _, number = backend.rpartition(":")
                    await self._forget(str(address), port, Backend(host.strip("[]"), int(number)))
        return {}

    async def _forget(self, address: str, port: str | int, backend: Backend) -> None:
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


def flows(text: str) -> Iterator[tuple[tuple[str, int], Backend]]:
    """(address and port that a datagram was sent to, who answers), for each UDP connection that was translated."""
    for address, port, host, number in _FLOW.findall(text):
        if (address, port) != (host, number):
            yield (address, int(port)), Backend(host, int(number))
