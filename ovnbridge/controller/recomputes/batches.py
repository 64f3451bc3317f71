"""Delays costly changes, and releases them in batches. The package's docstring explains why."""

from __future__ import annotations

import asyncio
import dataclasses
from collections.abc import Awaitable, Callable, Iterator
from typing import Any, Final

from ovnbridge.activity import Wakeup, Work
from ovnbridge.compile import delays
from ovnbridge.compile.indexes import IPS_BY_SUBNET
from ovnbridge.controller.recomputes import costly
from ovnbridge.controller.recomputes.budget import NEGLIGIBLE_SECONDS, Budget
from ovnbridge.engine.desired import ObjectKey
from ovnbridge.engine.reader import Reader
from ovnbridge.model.ovn import Key
from ovnbridge.observe.collectors import Figure
from ovnbridge.reactor import Reactor
from ovnbridge.retry import wait_for_event

_MAX_BATCH_SECONDS: Final = 1.0
_QUIET_SECONDS: Final = 0.05
"""A batch is complete when the controller has had nothing to do for this long."""
_POLL_SECONDS: Final = 0.25
_ROWS: Final = "rows"
"""Stands for the kind in the requests of `waiting_rows.py`."""


@dataclasses.dataclass(slots=True)
class _Batch:
    deadline: float
    tenants: dict[ObjectKey, str] = dataclasses.field(default_factory=dict)
    has_costly_row: bool = False


def _now() -> float:
    return asyncio.get_running_loop().time()


class Batches:
    """Fills the World table `delays.TABLE` while `run` runs. Before and after that, nothing is delayed."""

    def __init__(self, reactor: Reactor) -> None:
        self.on_start: Callable[[], None] = lambda: None
        self._reactor = reactor
        self._budget = Budget(1.0)
        self._recompute_seconds: Callable[[], float] = lambda: 0.0
        self._delayed: dict[ObjectKey, str] = {}
        """The tenant of each object that waits."""
        self._deletions: set[ObjectKey] = set()
        """The objects whose change is a `costly.Deletion`."""
        self._batch: _Batch | None = None
        self._count = 0
        self._work = Work("delayed changes", lambda: bool(self._delayed))
        self._changed = Wakeup("recompute batches")

    def observe(self, kind: str, key: str, value: Any | None) -> None:
        """Delay the change of an object if it is costly. Call this before the World has the new value."""
        if value is None:
            self._deletions.discard((kind, key))
            self._release((kind, key))
            return
        if not self._is_large():
            return
        change = costly.BY_KIND[kind](self._reactor.engine, self._reactor.world.get(kind, key), value)
        if isinstance(change, costly.Deletion):
            self._deletions.add((kind, key))
        if change is not None and change.may_wait:
            self._request((kind, key), change.tenant)
        if change is not None and change.revokes:
            self._budget.charge(change.tenant, self._recompute_seconds(), _now())

    def is_between_batches(self) -> bool:
        """Return whether a costly row should wait."""
        return self._batch is None and self._is_large()

    def request_for_rows(self, tenant: str) -> None:
        """Make sure that another batch starts. Deletions of unused rows are charged to the tenant ""."""
        self._delayed[_ROWS, tenant] = tenant
        self._changed.set()

    def pause_seconds(self, _key: Key) -> float:
        """Return for how long the committer pauses at a row of `costly.TABLES`: until the open batch is complete."""
        if self._batch is None:
            return 0.0
        self._batch.has_costly_row = True
        return max(0.0, self._batch.deadline - _now())

    def figures(self) -> Iterator[Figure]:
        """Yield the metrics."""
        delayed = len(self._delayed)
        yield Figure("ovnbridge_delayed_changes", "Changes that wait for the recompute budget", delayed)
        doc = "Batches of changes that make ovn-northd recompute"
        yield Figure("ovnbridge_recompute_batches_total", doc, self._count, total=True)

    async def run(
        self,
        budget: Budget,
        recompute_seconds: Callable[[], float],
        *,
        are_objects_written: Callable[[], bool],
        write_rows: Callable[[], Awaitable[None]],
    ) -> None:
        """Run batches until cancelled. `write_rows` ends the committer's pause."""
        self._budget = budget
        self._recompute_seconds = recompute_seconds
        try:
            while True:
                self._changed.clear()
                self._release_due()
                if self._batch is None:
                    await wait_for_event(self._changed, _POLL_SECONDS if self._delayed else None)
                    continue
                await self._wait_until_complete(self._batch, are_objects_written)
                await write_rows()
                self._end(self._batch)
        finally:
            self._recompute_seconds = lambda: 0.0
            self._batch = None
            self._release_due()

    def _is_large(self) -> bool:
        return self._recompute_seconds() >= NEGLIGIBLE_SECONDS

    def _request(self, target: ObjectKey, tenant: str) -> None:
        if target not in self._delayed and not self._join(target, tenant):
            self._delayed[target] = tenant
            seconds = max(self._budget.seconds_to_wait(tenant, _now()), 1.0)
            self._reactor.world.put(delays.TABLE, delays.delay_key(*target), seconds)
        self._changed.set()

    def _join(self, target: ObjectKey, tenant: str) -> bool:
        """Add a change to the open batch or to a new one. Return False if it must wait."""
        now = _now()
        is_due = (self._batch is not None or self._budget.may_start(now)) and self._budget.may_join(tenant, now)
        if not (is_due or target in self._deletions) or self._has_addresses(*target):
            return False
        if self._batch is None:
            self._batch = _Batch(now + min(_MAX_BATCH_SECONDS, self._recompute_seconds()))
            self._release_rows()
        elif target in self._batch.tenants or now >= self._batch.deadline:
            return False
        self._batch.tenants[target] = tenant
        return True

    def _has_addresses(self, kind: str, key: str) -> bool:
        """Return whether a Subnet's deletion cannot happen yet."""
        if kind != "Subnet" or self._reactor.engine.desired.row("Logical_Switch", key) is None:
            return False
        return Reader(self._reactor.engine).any(IPS_BY_SUBNET, key)

    def _release_due(self) -> None:
        is_large = self._is_large()
        if not is_large:
            self._release_rows()
        for target, tenant in list(self._delayed.items()):
            if target in self._delayed and (not is_large or self._join(target, tenant)):
                self._release(target)

    def _release_rows(self) -> None:
        """All waiting rows go with any batch, because they add no recompute to it."""
        self._delayed = {target: tenant for target, tenant in self._delayed.items() if target[0] != _ROWS}
        self.on_start()

    def _release(self, target: ObjectKey) -> None:
        if self._delayed.pop(target, None) is not None:
            self._reactor.world.put(delays.TABLE, delays.delay_key(*target), None)
            self._reactor.wake()

    async def _wait_until_complete(self, batch: _Batch, are_objects_written: Callable[[], bool]) -> None:
        """A network is several objects, and the controller creates each when the one before it exists."""
        engine = self._reactor.engine
        while _now() < batch.deadline:
            evaluations = engine.evaluations
            await asyncio.sleep(_QUIET_SECONDS)
            if engine.evaluations == evaluations and not engine.world.has_changes() and are_objects_written():
                batch.deadline = _now()

    def _end(self, batch: _Batch) -> None:
        self._batch = None
        if batch.has_costly_row:
            self._count += 1
            self._budget.charge_batch(set(batch.tenants.values()), self._recompute_seconds(), _now())
