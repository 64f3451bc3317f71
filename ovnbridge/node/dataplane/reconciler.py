"""Keeps one facility of the kernel as the node's units want it.

Fed by `machine` with keys of rows that may differ, and by the kernel's notifications (`look`); asks the differ when it
gets to them, and hands the changes to the facility. What is refused is tried again, later and later.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from typing import Final, Protocol

from ovnbridge.engine.desired import DesiredStore, RowKey
from ovnbridge.engine.diff import ActualRow, Change, Differ, Owns
from ovnbridge.model.kernel import KERNEL
from ovnbridge.model.ovn import Atom, Key
from ovnbridge.node.dataplane.tables import KernelTables, Rows
from ovnbridge.observe.log import logger

log = logger(__name__)

_RETRY_SECONDS: Final = (0.2, 30.0)
_REPETITIONS: Final = 5
_CALM_SECONDS: Final = 2.0


class Facility(Protocol):
    """A part of the kernel as tables of rows."""

    @property
    def tables(self) -> frozenset[str]:
        """Names of its tables."""

    async def read(self, desired: DesiredStore) -> Rows:
        """All rows that are there and may be ours."""

    async def write(self, changes: Sequence[Change], desired: DesiredStore) -> Mapping[RowKey, str]:
        """Make the changes; returns the rows for which that failed, and why."""


class Keeper:
    """See the module's docstring."""

    def __init__(self, facility: Facility, desired: DesiredStore, owns: Owns, *, always_read: bool = False) -> None:
        """`always_read`: reading costs little, so that nothing that is remembered needs to be believed."""
        self.facility = facility
        self.tables = facility.tables
        self.rows = KernelTables()
        self.problems: Mapping[RowKey, str] = {}
        """Rows that the kernel refuses, and why."""
        self.settled = asyncio.Event()
        """Set while the kernel is as desired, but for `problems`."""
        self._desired = desired
        self._differ = Differ(desired=desired, actual=self.rows, facts=KERNEL, owns=owns)
        self._always_read = always_read
        self._stale = True
        self._written: list[Change] = []
        self._repeated = 0
        self._calm_at = 0.0
        self._dirty: dict[RowKey, set[tuple[str, Atom]] | None] = {}
        self._wake = asyncio.Event()

    def touch(self, rows: Mapping[RowKey, set[tuple[str, Atom]] | None]) -> None:
        """These rows may differ from what is desired, or only these members of them."""
        for key, members in rows.items():
            before = self._dirty.get(key, set())
            self._dirty[key] = None if members is None or before is None else before | members
        self._woken()

    def look(self) -> None:
        """Somebody else changed something: read everything again."""
        self._stale = True
        self._woken()

    def _woken(self) -> None:
        self.settled.clear()
        self._wake.set()

    async def run(self) -> None:
        """Keep the facility until cancelled."""
        delay = _RETRY_SECONDS[0]
        while True:
            self._wake.clear()
            try:
                problems = await self._round()
            except Exception as error:  # noqa: BLE001 - a node without its rules is worse than a surprise in the log
                log.warning("kernel not read or written", tables=sorted(self.tables), error=error)
                self._stale = True
            else:
                self._tell(problems)
                self._dirty.update(dict.fromkeys(problems))
                if not self._wake.is_set():
                    self.settled.set()
            if not self._stale and not self._dirty:
                delay = _RETRY_SECONDS[0]
                await self._wake.wait()
                continue
            try:
                async with asyncio.timeout(delay):
                    await self._wake.wait()
            except TimeoutError:
                delay = min(delay * 2, _RETRY_SECONDS[1])

    async def compare(self) -> list[Change]:
        """What would be written now, everything read anew (`plan`)."""
        self.rows.rows = await self.facility.read(self._desired)
        return [change for key in self._all() for change in self._differ.diff(*key)]

    def find(self, table: str, key: Key) -> ActualRow | None:
        """A row as it was last read or written."""
        return self.rows.find(table, key)

    def _all(self) -> dict[RowKey, None]:
        """Desired rows and existing ones, by rank."""
        keys = [key for key in self._desired.row_keys() if key[0] in self.tables]
        return dict.fromkeys(sorted((*keys, *self.rows), key=lambda key: KERNEL[key[0]].rank))

    async def _round(self) -> Mapping[RowKey, str]:
        dirty, self._dirty = self._dirty, {}
        if self._stale or self._always_read:
            self._stale = False
            changes = await self.compare()
        else:
            keys = sorted(dirty, key=lambda key: KERNEL[key[0]].rank)
            changes = [change for key in keys for change in self._differ.diff(*key, dirty[key])]
        if not changes:
            return {}
        await self._back_off_if_undone(changes)
        refused = await self.facility.write(changes, self._desired)
        written = [change for change in changes if (change.table, change.key) not in refused]
        for change in written:
            self.rows.follow(change)
        if written:
            names = {f"{change.table} {change.key}": None for change in written}
            log.info("kernel changed", rows=len(names), first=", ".join(list(names)[:5]))
        return refused

    async def _back_off_if_undone(self, changes: list[Change]) -> None:
        """Wait, longer each time, when the same must be written again and again: somebody else undoes it."""
        now = asyncio.get_running_loop().time()
        self._repeated = self._repeated + 1 if changes == self._written and now < self._calm_at else 0
        if self._repeated >= _REPETITIONS:
            names = ", ".join(f"{change.table} {change.key}" for change in changes[:3])
            pause = min(2.0 ** (self._repeated - _REPETITIONS), _RETRY_SECONDS[1])
            log.warning("kernel rows do not stay as written", rows=names, pause_seconds=pause)
            await asyncio.sleep(pause)
            now += pause
        self._written, self._calm_at = changes, now + _CALM_SECONDS

    def _tell(self, problems: Mapping[RowKey, str]) -> None:
        for key, reason in problems.items():
            if self.problems.get(key) != reason:
                log.warning("kernel row refused", table=key[0], key=key[1], reason=reason)
        self.problems = problems
