"""Makes one part of the kernel, such as its routes or its nftables, match the desired rows.

The problem: the agent is not the only writer. A firewall reload or an administrator can remove a rule at any time, and
the kernel can reject one. Yet reading all of a large nftables ruleset for each changed endpoint would be too slow.

So a `Backend` presents its part of the kernel as rows, and the reconciler keeps a copy of them. A round compares the
desired rows with that copy, writes the difference, and applies it to the copy too. Two calls cause a round:

- `touch`: desired rows have changed. Only those are compared, and the kernel is not read.
- `look`: the kernel may have changed. All rows are read again and compared.

The invariant: a row that may differ is in `_dirty`, or else `_stale` is set, and the loop does not rest while either
remains. A round clears both before it begins, so a change during the round causes another one. A rejected row becomes
dirty again, and an exception sets `_stale`, because it leaves unknown what was written.

Example: routes A and B become desired, and the kernel rejects B because its next hop is not reachable yet. A is
written. B is in `problems`, is logged once, and is tried again after 0.2 s, 0.4 s and so on, or at once with the next
`touch` or `look`. `settled` is set meanwhile, so nobody waits for a row that may never succeed.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from typing import Final, Protocol

from ovnbridge.activity import Wakeup
from ovnbridge.engine.desired import DesiredStore, RowKey
from ovnbridge.engine.diff import ActualRow, Change, Differ, Owns
from ovnbridge.former import former_names
from ovnbridge.model.kernel import KERNEL
from ovnbridge.model.ovn import Atom, Key
from ovnbridge.node.dataplane.tables import KernelTables, Rows
from ovnbridge.observe.log import logger
from ovnbridge.retry import Backoff

log = logger(__name__)

_MAX_DELAY_SECONDS: Final = 30.0
"""The longest pause before a retry. Not every repair of a row's cause sends a notification."""
_REPETITIONS: Final = 5
"""How often the same changes are repeated without a pause. A single reload of a firewall is thus repaired at once."""
_CALM_SECONDS: Final = 2.0
"""Equal changes count as a repetition only if they follow within this time."""


class Backend(Protocol):
    """A part of the kernel, presented as tables of rows."""

    @property
    def tables(self) -> frozenset[str]:
        """The names of the backend's tables."""

    async def read(self, desired: DesiredStore) -> Rows:
        """Read all existing rows that ovnbridge may own."""

    async def write(self, changes: Sequence[Change], desired: DesiredStore) -> Mapping[RowKey, str]:
        """Apply the changes. Return the error of each row that failed."""


class Reconciler:
    """The reconcile loop of one backend."""

    def __init__(self, facility: Backend, desired: DesiredStore, owns: Owns, *, always_read: bool = False) -> None:
        """With `always_read`, every pass reads the backend again. Use it where reading is cheap."""
        self.facility = facility
        self.tables = facility.tables
        self.rows = KernelTables()
        self.problems: Mapping[RowKey, str] = {}
        """The rows that the kernel rejected, with the reasons."""
        self.settled = asyncio.Event()
        """Set while the kernel matches the desired rows, apart from `problems`."""
        self._desired = desired
        self._differ = Differ(desired=desired, actual=self.rows, facts=KERNEL, owns=owns)
        self._always_read = always_read
        self._stale = True
        """Whether `rows` may differ from the kernel."""
        self._has_failed = False
        """Whether the last round has ended with an exception or a rejected row."""
        self._written: list[Change] = []
        self._repeated = 0
        self._calm_at = 0.0
        self._dirty: dict[RowKey, set[tuple[str, Atom]] | None] = {}
        """The rows to compare, each with the members of its sets that changed. None stands for the whole row."""
        self._wake = Wakeup(f"reconciler {min(self.tables)}")

    def touch(self, rows: Mapping[RowKey, set[tuple[str, Atom]] | None]) -> None:
        """Mark rows, or only the given members of them, as possibly outdated."""
        for key, members in rows.items():
            before = self._dirty.get(key, set())
            self._dirty[key] = None if members is None or before is None else before | members
        self._schedule()

    def look(self) -> None:
        """Schedule a full resync, because another process may have changed the kernel."""
        self._stale = True
        self._schedule()

    def _schedule(self) -> None:
        self.settled.clear()
        self._wake.set()

    async def run(self) -> None:
        """Reconcile until cancelled."""
        backoff = Backoff(first=0.2, longest=_MAX_DELAY_SECONDS, jitter=False)
        while True:
            self._wake.clear()
            try:
                problems = await self._round()
            except Exception as error:  # noqa: BLE001 - the loop must survive, or the node loses its rules
                log.warning("cannot reconcile kernel state", tables=sorted(self.tables), error=error)
                self._stale = True
            else:
                self._log_problems(problems)
                self._dirty.update(dict.fromkeys(problems))
                if not self._wake.is_set():
                    self.settled.set()
            if not self._stale and not self._dirty:
                backoff.reset()
                await self._wake.wait()
            else:
                await backoff.wait(self._wake)

    async def compare(self) -> list[Change]:
        """Read the backend and return the pending changes without applying them."""
        self.rows.rows = await self.facility.read(self._desired)
        return [change for key in self._all_keys() for change in self._differ.diff(*key)]

    def find(self, table: str, key: Key) -> ActualRow | None:
        """Return a row as it was last read or written."""
        return self.rows.find(table, key)

    def _all_keys(self) -> dict[RowKey, None]:
        """Return the keys of all desired and existing rows, ordered by table rank."""
        keys = [key for key in self._desired.row_keys() if key[0] in self.tables]
        return dict.fromkeys(sorted((*keys, *self.rows), key=lambda key: KERNEL[key[0]].rank))

    async def _round(self) -> Mapping[RowKey, str]:
        dirty = self._dirty
        self._dirty = {}
        # Around a failure, a backend may have written what the copy lacks. It learns of the end by an empty write.
        follows_failure = self._has_failed
        self._has_failed = True
        if self._stale or self._always_read or follows_failure:
            self._stale = False
            changes = await self.compare()
        else:
            keys = sorted(dirty, key=lambda key: KERNEL[key[0]].rank)
            changes = [change for key in keys for change in self._differ.diff(*key, dirty[key])]
        if not changes and not follows_failure:
            self._has_failed = False
            return {}
        await self._back_off_if_undone(changes)
        failed = await self.facility.write(changes, self._desired)
        self._has_failed = bool(failed)
        written = [change for change in changes if (change.table, change.key) not in failed]
        for change in written:
            self.rows.follow(change)
        if written:
            names = {f"{change.table} {change.key}": None for change in written}
            log.info("kernel changed", rows=len(names), first=", ".join(list(names)[:5]))
        return failed

    async def _back_off_if_undone(self, changes: list[Change]) -> None:
        """Back off if the same changes are needed repeatedly, which means that another process reverts them.

        Each write wakes the other process, and each of its writes wakes this one. Without a pause, both would spin.
        """
        now = asyncio.get_running_loop().time()
        if changes == self._written and now < self._calm_at:
            self._repeated += 1
        else:
            self._repeated = 0
        if self._repeated >= _REPETITIONS:
            names = ", ".join(f"{change.table} {change.key}" for change in changes[:3])
            pause = min(2.0 ** (self._repeated - _REPETITIONS), _MAX_DELAY_SECONDS)
            log.warning("another process keeps reverting kernel rows", rows=names, pause_seconds=pause)
            await asyncio.sleep(pause)
            now += pause
        self._written = changes
        self._calm_at = now + _CALM_SECONDS

    def _log_problems(self, problems: Mapping[RowKey, str]) -> None:
        for key, reason in problems.items():
            if self.problems.get(key) != reason:
                log.warning("kernel rejected a row", table=key[0], key=key[1], reason=reason)
        self.problems = problems


former_names(__name__, Facility="Backend", Keeper="Reconciler")
