"""The reconcile loop: runs the engine, and passes changed keys to the committer, the object writer and the allocator.

    watches, OVSDB monitors -> World -> engine -> desired items -> committer -> OVN
                                 ^                              -> writer    -> API server
                                 +----------------------------- <- allocator

**The problem.** Changes arrive faster than OVN and the API server accept writes, and any write can fail. A queue of
writes would grow without a limit, and its entries would be outdated when their turn came. So the reactor passes on only
keys, and never waits for a sink. A sink computes the difference for a key when it is ready to write. A burst of changes
to one key thus costs one write, and after a failure the sink only has to remember the key.

**The invariant.** A row or an object that differs from its desired state is queued in a sink, or waits for one of the
four orderings that the reactor adds:

- An object's status waits until the object's rows are committed (`blocked`), so that `Ready` is true when users see it.
- A changed ACL waits until the engine has compiled the pods that it selects, for at most `MAX_DELAY_SECONDS`. An ACL
  with an incomplete address set would drop allowed traffic.
- The deletion of a port waits in the same way, because another unit may take the port over. At the end of a live
  migration, one pod's unit withdraws the machine's port, and the other pod's unit yields it.
- After a start, the undesired rows wait until the desired ones are written (`touch_all`). The rows of an earlier
  controller thus forward until their replacements exist.

**Example.** A pod is created. Its unit yields a claim, and the allocator has the writer create an IP object. The reply
enters the World, the unit runs again, and now yields a port and annotations. The reactor queues the port in the
committer and the pod in the writer.

A replica that does not lead runs the same loop without sinks, so it has the desired state when it takes over.
"""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final, Protocol

from ovnbridge.activity import Wakeup, Work
from ovnbridge.engine import fair_queue
from ovnbridge.engine.desired import ObjectKey, RowKey
from ovnbridge.engine.engine import Engine
from ovnbridge.engine.items import Annotations, ObjectItem, deletes_object
from ovnbridge.engine.world import World
from ovnbridge.former import former_members, former_names
from ovnbridge.model.ovn import NAMED_SETS, SERVICE_TABLES, TEMPLATE_TABLES, TRAFFIC_RULES, Atom, Key, same_named
from ovnbridge.observe.log import logger
from ovnbridge.reactor.allocator import Allocator
from ovnbridge.reactor.check import Checked, SelfCheck
from ovnbridge.reactor.prefixes import PrefixAllocator

log = logger(__name__)

SLICE: Final = 0.02
"""Seconds of evaluation before yielding to other tasks."""
MAX_DELAY_SECONDS: Final = 1.0
"""Maximum seconds that a change to ACL rules or the deletion of a port is delayed while the engine is still busy."""
_STEPS: Final = 16
"""Engine steps between two clock reads. A pod's step takes about 0.3 ms."""
USAGE_INTERVAL: Final = 1.0
"""Minimum seconds between two updates of the subnets' address counts."""


class RowSink(Protocol):
    """The part of the committer that the reactor uses."""

    def touch(self, keys: Iterable[RowKey], *, urgent: bool = False, together: bool = False) -> None:
        """Queue rows that may differ from their desired state. With `together`, write them in one transaction."""

    def busy(self, table: str, key: Key) -> bool:
        """Return whether a row is queued or being written."""

    def idle(self) -> bool:
        """Return whether nothing is left to compare or write."""


class ObjectSink(Protocol):
    """The part of the object writer that the reactor uses."""

    def touch(self, kind: str, key: str, *, urgent: bool = False) -> None:
        """Queue an object that may differ from its desired state."""


@former_members(pump="run_slice")
class Reactor:
    """Connects one World and its engine to the sinks that write the desired state."""

    def __init__(self, *, world: World, engine: Engine) -> None:
        self.world = world
        self.engine = engine
        self.allocator = Allocator(
            world=world, desired=engine.desired, touch=self._touch_object, usage_changed=self._usage_changed
        )
        self._prefixes = PrefixAllocator(world=world, desired=engine.desired, touch=self._touch_object)
        self._partial: dict[RowKey, set[tuple[str, Atom]]] = {}
        """Queued rows of which only these (column, value) members can differ."""
        self._whole: set[RowKey] = set()
        """Queued rows that must be compared completely."""
        self._unconfirmed: dict[RowKey, set[tuple[str, Atom]] | None] = {}
        """Compared rows whose commit is not confirmed, with the members that differed, or None for the whole row."""
        self.repaired: Counter[str] = Counter()
        """Number of rows rewritten after another client changed them, by table."""
        self._suspects: set[RowKey] = set()
        """Rows that changed while this process was not writing them, and that are not compared yet."""
        self._behind_since: float | None = None
        self._wake = Wakeup("reactor")
        self._rows: RowSink | None = None
        self._objects: ObjectSink | None = None
        self._owned_rows: Callable[[], Iterable[RowKey]] = tuple
        self._leftovers: dict[RowKey, None] = {}
        """Existing rows that are not desired. They are compared after all desired rows."""
        self._spared: dict[str, set[RowKey]] = {}
        """By scope, the undesired rows that a comparison has left in place because the scope is held."""
        self._waiting: dict[ObjectKey, None] = {}
        """Objects whose status waits for a commit."""
        self._usage_due: float | None = None
        self._usage = Work("address counts", lambda: self._usage_due is not None)
        self._deciding = False
        self._delayed_since: float | None = None
        """Since when changes are delayed until the engine has no work left (`_delays`)."""
        self.idle = asyncio.Event()
        self.checks = SelfCheck(self)

    def wake(self) -> None:
        """Notify the reactor that the World changed."""
        if self._behind_since is None:
            self._behind_since = time.monotonic()
        self.idle.clear()
        self._wake.set()

    def behind_since(self) -> float:
        """Return the `time.monotonic` of the oldest change that is not fully evaluated, or the current time."""
        return time.monotonic() if self._behind_since is None else self._behind_since

    # -- sinks -----------------------------------------------------------------------------------------------------

    def attach(self, *, rows: RowSink, objects: ObjectSink, actual_rows: Callable[[], Iterable[RowKey]]) -> None:
        """Start writing and allocating. Everything is compared once, and after that only changes are.

        Call this once all sources have synced.
        """
        self._rows, self._objects, self._owned_rows = rows, objects, actual_rows
        self._deciding = True
        desired = self.engine.desired
        if desired.retention.begin():
            desired.retention.objects.update(self._undesired_objects())
        self.allocator.touch_claims(dict.fromkeys((*desired.claims(), *self.world.keys("IP"))))
        self._prefixes.touch_claims(desired.claims())
        self.touch_all()
        for kind, key in desired.object_keys():
            if not self._annotated(kind, key):
                objects.touch(kind, key)
        self.wake()

    def _undesired_objects(self) -> list[ObjectKey]:
        desired = self.engine.desired
        leases = [name for name in self.world.keys("IP") if self.allocator.unwanted(name, self.world.get("IP", name))]
        others = [key for key in desired.object_keys() if any(map(deletes_object, desired.items(*key)))]
        return [*(("IP", name) for name in leases), *others]

    def _release_retained(self) -> None:
        """Queue what has waited for the end of a failure."""
        rows, objects = self.engine.desired.retention.take_released()
        if rows:
            self._leftovers.update((row, None) for row in rows if self.engine.desired.row(*row) is None)
            self.touch_rows([row for row in rows if row not in self._leftovers])
            self._compare_leftovers()
        for kind, key in objects:
            if kind == "IP":
                self.allocator.touch_claims([key])
            self.object_changed(kind, key)

    def _annotated(self, kind: str, key: str) -> bool:
        """Return whether an object needs only annotations and already has them, as most pods do at startup."""
        match self.engine.desired.items(kind, key):
            case [Annotations(values=wanted)] if (actual := self.world.get(kind, key)) is not None:
                return bool(wanted.items() <= actual.metadata.all_annotations().items())
        return False

    def detach(self) -> None:
        """Stop writing. The sources and the engine keep running, as a warm standby."""
        self._rows = self._objects = None
        self._leftovers = {}
        self._spared = {}
        self._deciding = False

    @property
    def writing(self) -> bool:
        """Whether sinks are attached."""
        return self._rows is not None

    def touch_all(self) -> None:
        """Queue every desired and every existing row for comparison.

        Undesired rows are processed after the desired ones are written. After a takeover or a change of flags, the old
        rows thus keep forwarding until their replacements exist.
        """
        if self._rows is None:
            return
        keys = self._desired_rows()
        self._leftovers = {row: None for row in self._owned_rows() if row not in keys}
        self._rows.touch([row for row in keys if row[0] in SERVICE_TABLES], together=True)
        self.touch_rows(keys)
        self._compare_leftovers()

    def spared(self, row: RowKey, scope: str) -> None:
        """Record that only the hold of a scope keeps a row. The row is compared again when that hold ends."""
        if self._rows is not None:
            self._spared.setdefault(scope, set()).add(row)

    def _compare_leftovers(self) -> None:
        if self._leftovers and self._rows is not None and self._rows.idle():
            first = [row for row in self._leftovers if not self._may_be_named(row)] or list(self._leftovers)
            for row in first:
                del self._leftovers[row]
            self.touch_rows(first)

    def _may_be_named(self, row: RowKey) -> bool:
        """Return whether the match of another undesired row may still need this set, which nothing replaces."""
        table, key = row
        return table in NAMED_SETS and not any(self.engine.desired.row(*twin) for twin in same_named(table, str(key)))

    def all_rows(self) -> Iterable[RowKey]:
        """Return the keys of all desired and existing rows, or none if this process is not writing."""
        if self._rows is None:
            return ()
        keys = self._desired_rows()
        keys.update(dict.fromkeys(self._owned_rows()))
        return keys

    def _desired_rows(self) -> dict[RowKey, None]:
        keys = dict.fromkeys(self.engine.desired.row_keys())
        keys.update(dict.fromkeys(self.engine.desired.member_keys()))
        return keys

    def rows_changed(self, keys: Iterable[RowKey]) -> None:
        """Queue a full comparison of rows that changed in the database or failed to be written."""
        rows = dict.fromkeys(keys)
        self._suspect(rows)
        self.touch_rows(rows)

    def members_changed(self, row: RowKey, members: set[tuple[str, Atom]]) -> None:
        """Queue a comparison of only these members of a row, which the database added or removed."""
        self._suspect((row,))
        self._touch_members(row, members)

    def _suspect(self, rows: Iterable[RowKey]) -> None:
        if self._rows is not None:
            self._suspects.update(row for row in rows if not self.under_way(row))

    def object_changed(self, kind: str, key: str) -> None:
        """Queue a changed Kubernetes object for comparison if it has any desired items."""
        self.allocator.touch_kept(kind, key)
        self._prefixes.observe(kind, key)
        if self._objects is not None and self.engine.desired.items(kind, key):
            self._touch_object(kind, key)

    def committed(self, keys: Sequence[RowKey]) -> None:
        """Record that rows are committed, and queue the statuses that waited for them."""
        for row in keys:
            self._unconfirmed.pop(row, None)
        # Iterating over an emptied dict or set takes as long as at its largest size, so replace them.
        if not self._unconfirmed:
            self._unconfirmed = {}
        if not self._whole:
            self._whole = set()
        if not self._partial:
            self._partial = {}
        if self._waiting and keys:
            waiting, self._waiting = self._waiting, {}
            for kind, key in waiting:
                self._touch_object(kind, key)
        self._compare_leftovers()

    # -- Interface for the object writer

    def items(self, kind: str, key: str) -> Sequence[ObjectItem]:
        """Return an object's desired items. Its units run first, so a recreated object never gets stale items."""
        if self.engine.refresh(kind, key):
            if self._delayed_since is None and not self._delays(time.monotonic()):
                self._hand_over_touched()  # `blocked` must see the rows that this changed.
            self.wake()
        items = self.engine.desired.items(kind, key)
        if (kind, key) in self.engine.desired.retention.objects:
            return [item for item in items if not deletes_object(item)]
        return items

    def namespace_of(self, target: ObjectKey) -> str:
        """Return an object's namespace. An IP object counts for that of the object that claims its address."""
        kind, key = target
        claimant = self.engine.desired.claimant(key) if kind == "IP" else None
        return fair_queue.namespace_of(claimant or target)

    def lease_body(self, kind: str, key: str) -> Mapping[str, Any] | None:
        """Return the IP object of a pending lease, or the Subnet of a reserved prefix. Return None for other kinds."""
        if kind == "Subnet":
            return self._prefixes.body(key)
        return self.allocator.body(key) if kind == "IP" else None

    def owned(self, kind: str, key: str, actual: Any) -> bool:
        """Return whether an existing IP object must be deleted. Return False for other kinds."""
        if kind != "IP" or not self.allocator.end(key, actual):
            return False
        if self.world.has_changes():
            self.wake()
        return True

    def blocked(self, kind: str, key: str) -> bool:
        """Return whether an object's status must wait until the object's rows are committed."""
        rows = self._rows
        if rows is None or self.engine.desired.retention.delays(kind, key):
            return True
        if self._delayed_since is not None:
            self._waiting[(kind, key)] = None
            return True
        doubtful = (self._partial.keys(), self._whole, self._unconfirmed.keys())
        for unit in self.engine.units_for(kind, key):
            wanted = self.engine.desired.rows_of(unit)
            if sum(map(len, doubtful)) < len(wanted):  # For a unit with many rows, scan the pending ones.
                wanted = {row for group in doubtful for row in group if row in wanted}
            if any(rows.busy(*row) for row in wanted):
                self._waiting[(kind, key)] = None
                return True
        return False

    # -- Reconcile loop

    async def run(self) -> None:
        """Run the reconcile loop until cancelled."""
        loop = asyncio.get_running_loop()
        while True:
            if self._usage_due is None:
                await self._wake.wait()
            else:
                try:
                    async with asyncio.timeout_at(self._usage_due):
                        await self._wake.wait()
                except TimeoutError:
                    pass
            self._wake.clear()
            if self._usage_due is not None and loop.time() >= self._usage_due:
                self._usage_due = None
                self.allocator.publish_usage()
            while self.run_slice():
                await asyncio.sleep(0)
            if not self._wake.is_set():
                self._behind_since = None
                if self._usage_due is None:
                    self.idle.set()

    def settle(self) -> None:
        """Reconcile until no work is left, without yielding. Dry runs and tests use this."""
        while self.run_slice():
            pass
        self.allocator.publish_usage()
        while self.run_slice():
            pass

    async def settled(self) -> None:
        """Reconcile until no work is left, and let other tasks run between slices."""
        while self.run_slice():
            await asyncio.sleep(0)
        self.allocator.publish_usage()
        while self.run_slice():
            await asyncio.sleep(0)

    def run_slice(self) -> bool:
        """Evaluate one slice and pass the changes to the sinks. Return whether work is left."""
        end = time.monotonic() + SLICE
        more, now = self.engine.settle(_STEPS), end
        while more and (now := time.monotonic()) < end:
            more = self.engine.settle(_STEPS)
        if not (more and self._delays(now)):
            self._delayed_since = None
            self._hand_over_touched()
        if not more:
            self.touch_rows(self.engine.desired.take_early())
            if not self.world.has_changes():
                self._release_retained()
        if self._deciding:
            more = self.allocator.decide(256) or more
            more = self._prefixes.decide(64) or more
        self._prefixes.publish_use()
        return more or self.world.has_changes()

    def _delays(self, now: float) -> bool:
        """Return whether to delay the changes, because units that have not run yet may complete or undo them."""
        desired = self.engine.desired
        if self._rows is None or not (desired.rules_touched() or desired.port_withdrawn()):
            return False
        if self._delayed_since is None:
            self._delayed_since = now
        return now - self._delayed_since < MAX_DELAY_SECONDS

    async def self_check(self) -> Checked:
        """Run one self-check (`reactor/check.py`), repair all differences, and return its results.

        `checks.total` accumulates the results of all passes.
        """
        return await self.checks.run()

    def under_way(self, row: RowKey) -> bool:
        """Return whether a row is queued or being written."""
        return row in self._whole or row in self._partial or (self._rows is not None and self._rows.busy(*row))

    def members_to_compare(self, row: RowKey) -> set[tuple[str, Atom]] | None:
        """Return the members to which a row's next comparison can be limited, or None for the whole row.

        Members of earlier comparisons are included until their commit is confirmed.
        """
        members = self._partial.pop(row, None)
        if row in self._whole:
            self._whole.discard(row)
            members = None
        elif row in self._unconfirmed:
            before = self._unconfirmed[row]
            members = None if before is None else {*before, *(members or ())}
        self._unconfirmed[row] = members
        return members

    def compared(self, row: RowKey, different: set[tuple[str, Atom]] | None) -> None:
        """Record which members of a row differed. None means that more than members differed.

        Only these are compared again. During a burst, a row is queued many times before its commit is confirmed.
        """
        if row in self._suspects:
            self._suspects.discard(row)
            self.repaired[row[0]] += different is None or bool(different)
        if different is None or different:
            self._unconfirmed[row] = different
        else:
            self._unconfirmed.pop(row, None)

    def touch_rows(self, rows: Iterable[RowKey]) -> None:
        if self._rows is not None:
            self._whole.update(rows)
            self._rows.touch(rows)

    def _hand_over_touched(self) -> None:
        """Pass the changed keys to the sinks and the allocator."""
        touched = self.engine.desired.take_touched()
        if touched.pools:
            self.allocator.follow_pools(touched.pools)
        self.allocator.touch_claims(touched.claims)
        self._prefixes.touch_claims(touched.claims)
        if self._rows is not None:
            self._hand_over(touched.rows)
            for scope in touched.released:
                self._leftovers.update(dict.fromkeys(self._spared.pop(scope, ())))
            if touched.released:
                self.allocator.touch_unclaimed()
            self._compare_leftovers()  # The last desired row may have been rejected.
        for kind, key in touched.objects:
            self._touch_object(kind, key)

    def _hand_over(self, rows: Mapping[RowKey, set[tuple[str, Atom]] | None]) -> None:
        """Pass changed rows on to be written. A value of None means the whole row, not only some members."""
        whole = [row for row, members in rows.items() if members is None]
        if self._rows is not None and any(table in TRAFFIC_RULES for table, _ in whole):
            self._rows.touch([row for row in rows if row[0] in TRAFFIC_RULES], together=True)
        if self._rows is not None and {table for table, _ in rows} >= TEMPLATE_TABLES:
            self._rows.touch([row for row in rows if row[0] in TEMPLATE_TABLES], together=True)
        if whole:
            self.touch_rows(whole)
        for row, members in rows.items():
            if members is not None:
                self._touch_members(row, members)

    def _touch_members(self, row: RowKey, members: set[tuple[str, Atom]]) -> None:
        if self._rows is None:
            return
        if row not in self._whole:
            self._partial.setdefault(row, set()).update(members)
        self._rows.touch((row,))

    def _touch_object(self, kind: str, key: str) -> None:
        if self._objects is not None:
            # A pod's start waits for its annotations, so they go before the IP objects of later pods.
            self._objects.touch(kind, key, urgent=kind == "Pod")

    def _usage_changed(self) -> None:
        """Schedule one usage update after USAGE_INTERVAL. Does nothing without a running event loop."""
        if self._usage_due is None:
            try:
                self._usage_due = asyncio.get_running_loop().time() + USAGE_INTERVAL
            except RuntimeError:
                return
            self.wake()


former_names(__name__, LONGEST_HOLD="MAX_DELAY_SECONDS")
