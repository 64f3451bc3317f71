"""Reconciles the database with the desired rows, one batch of natural keys at a time.

**The problem.** One transaction for each row is too slow, because each costs a round trip and a run of ovn-northd. But
a transaction is atomic, so one bad row fails the whole batch. And when the connection breaks before the reply, the
client cannot know whether the transaction was committed.

**The invariant.** Every touched key is diffed after the touch, against a replica that includes all earlier transactions
of that key. `touch` therefore stores only the key, and the committer never sends an operation twice: after any failure,
it diffs the keys again. A key is in at most one transaction, and goes through these states:

    touch -> _dirty -> _taken -> committed
               ^         |-> touched meanwhile (`_again`), or outcome unknown: back to `_dirty`
               |         |-> batch rejected: a smaller batch in `_groups`
               +---------+-> rejected alone, or refers to a missing row: `_deferred`, until a retry or that row

**Example.** A batch has the ports a, b and c, and the server rejects an operation of b. The committer sends a and c,
and then b alone. If the server names no operation, it sends two halves, and so on. b fails again, so the committer
reports it and retries it with a growing delay. One tenant's bad row thus delays no other row for long.

Four more rules cover rarer cases:

- A transaction that repeatedly breaks the connection is bisected like a rejected one (`losses.py`).
- Rows that are touched `together` are written in one transaction of any size, before rows that are touched later. A
  policy's ACLs need that: with only its drop rule in force, allowed packets would be lost.
- A key is taken with its `TableFacts.partner`, also into a full transaction and at a retry. The database accepts
  neither a Meter without its band nor the band without the Meter. Only bisecting separates them, to name the bad one.
- The database rejects the writes of a replaced leader (`fence.py`), and `run` then raises Deposed.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import TypeAlias

import msgspec

from ovnbridge.activity import Work
from ovnbridge.engine.diff import Change
from ovnbridge.engine.failures import log_contained
from ovnbridge.model.ovn import Key, TableFacts
from ovnbridge.observe.log import logger
from ovnbridge.ovsdb.client import Database
from ovnbridge.ovsdb.commit.comments import Owner, about_rows
from ovnbridge.ovsdb.commit.deferred import Deferred
from ovnbridge.ovsdb.commit.dirty import DirtyKeys
from ovnbridge.ovsdb.commit.fence import Fence
from ovnbridge.ovsdb.commit.losses import Losses
from ovnbridge.ovsdb.commit.transaction import Encoders, Transaction
from ovnbridge.ovsdb.errors import Deposed, NotConnected, OutcomeUnknown, TransactionError
from ovnbridge.ovsdb.replica import Replica, RowKey

Differ: TypeAlias = Callable[[str, Key], list[Change]]
Companions: TypeAlias = Callable[[str, Key, int], Iterable[RowKey]]
TransactionListener: TypeAlias = Callable[[int, float, float], None]

_SLICE = 0.01
"""Seconds of diffing for one transaction. Keys without changes do not fill it, and would block the event loop."""
_SERVER_ERRORS = frozenset({"I/O error", "resources exhausted", "not allowed", "unknown database", "canceled"})
"""The errors that are caused by the server, not by a row."""

log = logger(__name__)


class Stats(msgspec.Struct):
    """The committer's counters, for metrics."""

    transactions: int = 0
    operations: int = 0
    items: int = 0
    conflicts: int = 0
    bisects: int = 0
    retries: int = 0
    bad_rows: int = 0


class Committer:
    """Commits the differences of touched keys."""

    def __init__(
        self,
        database: Database,
        replica: Replica,
        differ: Differ,
        *,
        facts: Mapping[str, TableFacts],
        max_items: int = 100,
        window: int = 4,
        deadline: float = 15.0,
        fence: Fence | None = None,
        on_error: Callable[[str, Key, str], None] | None = None,
        on_commit: Callable[[Sequence[RowKey]], None] | None = None,
        since: Callable[[], float] = time.monotonic,
        companions: Companions = lambda table, key, most: (),
        pauses: Mapping[str, Callable[[Key], float]] | None = None,
        owner: Owner = lambda table, key: "",
    ) -> None:
        """Configure the committer.

        `max_items` limits the rows of a transaction, and so the work of bisecting it. `window` transactions may be in
        flight, so that the server works while the next one is diffed. `deadline` is the timeout of a reply in seconds.

        `since` returns the time of the change behind the current touch, for the commit lag. `companions` returns up to
        a given number of rows that are cheaper to write in the same transaction as a row. `pauses` returns, by table,
        the seconds to wait when a key is touched. All keys that are queued after that time are written together.
        """
        self.stats = Stats()
        self._database = database
        self._replica = replica
        self._differ = differ
        self._facts = facts
        self._max_items = max_items
        self._window = window
        self._deadline = deadline
        self._fence = fence
        self._on_error = on_error
        self._on_commit = on_commit
        self._since = since
        self._owner = owner
        self._companions = companions
        self._pauses = pauses or {}
        self._touched: dict[RowKey, float] = {}  # pending key → time since which it may be outdated
        self._transaction_listeners: list[TransactionListener] = []
        self._dirty = DirtyKeys(facts)
        self._groups: deque[list[RowKey]] = deque()  # parts of bisected transactions, each sent separately
        self._together: dict[RowKey, None] = {}  # written in one transaction once none of them is in flight
        self._taken: dict[RowKey, None] = {}  # keys in flight or in a group
        self._again: dict[RowKey, bool] = {}  # taken keys that were touched meanwhile → urgent
        self._deferred = Deferred(lambda key: self.touch([key]))
        self._losses = Losses()
        self._still_there: set[str] = set()  # rows that survived the removal of their known reference
        self._in_flight: dict[asyncio.Task[None], Transaction] = {}
        self._encoders: Encoders | None = None
        self._failure: BaseException | None = None
        self._pause = 0.0
        self._pause_ends: asyncio.TimerHandle | None = None
        self._wake = asyncio.Event()
        self._quiet = asyncio.Event()
        self._work = Work(f"committer of {database.name}", lambda: not self.idle(), lambda: self.stats.transactions)
        self._gathered_sent = asyncio.Event()
        self._gathered_sent.set()
        replica.subscribe(self._replica_changed)

    # -- public interface

    def touch(self, keys: Iterable[RowKey], *, urgent: bool = False, together: bool = False) -> None:
        """Mark natural keys as possibly outdated.

        With `together`, their changes take effect atomically, and none of them is written separately before that.
        """
        since = self._since()
        if together:
            for key in keys:
                self._touched.setdefault(key, since)
                self._together[key] = None
                self._dirty.discard(key)
                self._again.pop(key, None)
            self._wake.set()
            return
        for key in keys:
            self._touched.setdefault(key, since)
            if key in self._together:
                continue
            if key in self._taken:
                self._again[key] = urgent or self._again.get(key, False)
            else:
                self._dirty.add(key, urgent=urgent)
                if key[0] in self._pauses:
                    self._gather(*key)
        self._wake.set()

    async def end_pause(self) -> None:
        """End a pause of `pauses` early, and wait until the keys that have gathered are diffed."""
        if self._pause_ends is not None and not self._gathered_sent.is_set():
            self._pause_ends.cancel()
            self._write_gathered()
        await self._gathered_sent.wait()

    def on_transaction(self, listener: TransactionListener) -> None:
        """Call `listener(rows, seconds, lag)` after each committed transaction.

        `lag` is the longest time in seconds for which one of its rows may have been outdated.
        """
        self._transaction_listeners.append(listener)

    def idle(self) -> bool:
        """Return whether nothing is pending. Rejected keys and keys that wait for a missing row do not count."""
        return not (self._dirty or self._taken or self._together)

    async def settled(self) -> None:
        """Wait until idle."""
        while not self.idle():
            self._quiet.clear()
            await self._quiet.wait()

    def busy(self, table: str, key: Key) -> bool:
        """Return whether a key may be uncommitted: queued, in flight, rejected or waiting."""
        row_key = (table, key)
        queued = row_key in self._taken or row_key in self._dirty or row_key in self._together
        return queued or row_key in self._deferred

    @property
    def queued(self) -> int:
        """The number of keys that wait to be diffed."""
        return len(self._dirty) + sum(map(len, self._groups)) + len(self._again) + len(self._together)

    @property
    def deferred(self) -> Deferred:
        """The keys that cannot be committed now, with the reasons."""
        return self._deferred

    async def run(self) -> None:
        """Commit until cancelled. Raises Deposed when another leader takes over."""
        try:
            while True:
                await self._database.synced.wait()
                if self._fence is not None:
                    self._fence.begin(self._fence_rows)
                    self._fence.check(self._fence_rows)
                while self._may_launch():
                    self._launch()
                    await asyncio.sleep(0)
                if self.idle():
                    self._quiet.set()
                await self._wake.wait()
                self._wake.clear()
                if self._failure is not None:
                    raise self._failure
        finally:
            for task in self._in_flight:
                task.cancel()
            self._replica.unsubscribe(self._replica_changed)
            self._deferred.stop()
            if self._pause_ends is not None:
                self._pause_ends.cancel()

    # -- sending

    @property
    def _fence_rows(self) -> Mapping[str, Mapping[str, object]]:
        return self._database.rows.get(self._fence.table, {}) if self._fence is not None else {}

    def _may_launch(self) -> bool:
        """Only one transaction may be in flight while the fence is unclaimed or a loss is being traced."""
        window = self._window if self._fence is None or self._fence.claimed else 1
        if self._losses.searching:
            window = 1
        return (
            self._failure is None
            and self._pause_ends is None
            and len(self._in_flight) < window
            and self._database.synced.is_set()
            and bool(self._groups or (self._may_join() if self._together else self._dirty))
        )

    def _gather(self, table: str, key: Key) -> None:
        """Begin the pause that a key asks for. The keys of one pause are sent before the next begins."""
        seconds = self._pauses[table](key)
        if seconds and self._pause_ends is None and self._gathered_sent.is_set():
            self._gathered_sent.clear()
            self._pause_ends = asyncio.get_running_loop().call_later(seconds, self._write_gathered)

    def _write_gathered(self) -> None:
        self.touch([*self._dirty.drain(), *self._deferred.waiting], together=True)
        self._resume()

    def _may_join(self) -> bool:
        """Return whether the `together` keys can be sent, which requires that none of them is in flight."""
        return bool(self._together) and self._taken.keys().isdisjoint(self._together)

    def _launch(self) -> None:
        """Diff the next keys and send their changes."""
        schema = self._database.schema
        assert schema is not None
        if self._encoders is None or self._encoders.schema is not schema:
            self._encoders = Encoders(schema)
        transaction = Transaction(self._replica, self._facts, self._encoders, self._still_there)
        finished = self._fill(transaction)
        if self._fence is not None:
            self._fence.check(self._fence_rows)
        try:
            transaction.build(self._fence, self._fence_rows)
        except Exception as error:  # noqa: BLE001 - the other rows must be written
            self._release(finished)
            self._contain(list(transaction.changed), error)
            return
        for key, missing in transaction.missing.items():
            self._deferred.wait(key, [(ref.table, ref.key) for ref in missing])
        if len(transaction.keys) < len(transaction):
            sent = set(transaction.keys)
            finished += [key for key in transaction.changed if key not in sent]
        if finished:
            self._release(finished)
        if transaction.operations:
            self._replica.pending.update(transaction.inserted)
            task = asyncio.create_task(self._commit(transaction))
            self._in_flight[task] = transaction
            task.add_done_callback(self._ended)

    def _fill(self, transaction: Transaction) -> list[RowKey]:
        """Add keys until the transaction is full or the time slice ends. Return the keys that add no changes."""
        loop = asyncio.get_running_loop()
        ends = loop.time() + _SLICE
        clean: list[RowKey] = []
        if self._groups:
            for key in self._groups.popleft():
                self._take(transaction, key, clean)
            return clean
        if self._may_join():
            transaction.together = True
            self._gathered_sent.set()
            joined, self._together = self._together, {}
            for key in joined:
                if key not in self._taken:  # else it came with its partner
                    self._take_with_partner(transaction, key, clean)
        for count, key in enumerate(self._next(transaction), 1):
            self._take_with_partner(transaction, key, clean)
            if len(transaction) >= self._max_items or (not count % 32 and loop.time() > ends):
                break
        return clean

    def _next(self, transaction: Transaction) -> Iterator[RowKey]:
        """Yield the queued keys in order. A key that adds changes is followed by its companions."""
        for key in self._dirty.drain():
            before = len(transaction)
            yield key
            if len(transaction) > before and self._dirty:
                yield from filter(self._dirty.discard, self._companions(*key, len(self._dirty)))

    def _take_with_partner(self, transaction: Transaction, key: RowKey, clean: list[RowKey]) -> None:
        """Take a key and its partner. If one of them breaks the connection, they get a transaction of their own."""
        keys = [key]
        partner_table = self._facts[key[0]].partner
        if partner_table and (partner := (partner_table, key[1])) not in self._taken:
            self._dirty.discard(partner)
            keys.append(partner)
        if self._losses and any(map(self._losses.alone, keys)):
            self._taken.update(dict.fromkeys(keys))
            self._groups.append(keys)
            return
        for row_key in keys:
            self._take(transaction, row_key, clean)

    def _take(self, transaction: Transaction, key: RowKey, clean: list[RowKey]) -> None:
        """Add a key's changes to the transaction, or add the key to `clean` if there are none to send."""
        self._taken[key] = None
        if self._again:
            self._again.pop(key, None)
        if self._deferred:
            self._deferred.retry(key)
        try:
            changes = self._differ(*key)
        except Exception as error:  # noqa: BLE001 - the other rows must be written
            self._contain([key], error)
            return
        if not changes:
            clean.append(key)
        elif self._database.schema is not None and key[0] in self._database.schema.tables:
            transaction.add(key, changes)
        else:
            self._defer(key, f"this version of OVN has no table {key[0]}")
            clean.append(key)

    def _release(self, keys: Iterable[RowKey], *, dirty: bool = False) -> None:
        """Release taken keys. Requeue those that were touched meanwhile, or all of them if `dirty`."""
        done: list[RowKey] = []
        taken, again, deferred = self._taken, self._again, self._deferred
        losses = self._losses if self._losses and not dirty else None
        for key in keys:
            if losses is not None and key not in deferred:
                losses.clear(key)
            taken.pop(key, None)
            urgent = again.pop(key, None) if again else None
            if key in self._together:
                continue
            if dirty or urgent is not None:
                self._dirty.add(key, urgent=bool(urgent))
            elif not deferred:
                done.append(key)
            elif key not in deferred:
                self._deferred.clear(key)
                done.append(key)
        self._forget_touches(done)
        self._wake.set()
        if done and self._on_commit is not None:
            self._on_commit(done)

    def _forget_touches(self, keys: Iterable[RowKey]) -> None:
        for key in keys:
            self._touched.pop(key, None)
        for emptied in (self._taken, self._touched):
            if not emptied:
                emptied.clear()  # frees the dict's table, which popping does not

    # -- replies

    async def _commit(self, transaction: Transaction) -> None:
        """Send one transaction, and handle its outcome: committed, rejected, not sent or unknown."""
        started = time.monotonic()
        since = min((self._touched.pop(key, started) for key in transaction.keys), default=started)
        self.stats.transactions += 1
        self.stats.operations += len(transaction.operations)
        self.stats.items += len(transaction.keys)
        operations = [*transaction.operations, about_rows(transaction.keys, self._owner)]
        try:
            results = await self._database.transact(operations, timeout=self._deadline)
        except TransactionError as error:
            self._forget(transaction, since)
            self._rejected(transaction, error)
        except NotConnected as error:
            log.info("transaction not committed", keys=len(transaction.keys), reason=str(error))
            self._forget(transaction, since)
            self._postpone(transaction)
        except OutcomeUnknown as error:
            log.info("transaction outcome unknown", keys=len(transaction.keys), reason=str(error))
            self._forget(transaction, since)
            self._lost(transaction, str(error))
        else:
            self._forget(transaction)
            self._pause = 0.0
            if logging.getLogger(__name__).isEnabledFor(logging.DEBUG):
                for table, key in transaction.keys:
                    log.debug("row written", table=table, key=key, owner=self._owner(table, key) or "none")
            self._succeeded(transaction, results)
            for listener in self._transaction_listeners:
                listener(len(transaction.keys), time.monotonic() - started, time.monotonic() - since)

    def _succeeded(self, transaction: Transaction, results: list[object]) -> None:
        if self._fence is not None:
            self._fence.check(self._fence_rows)
        rows = self._database.rows
        for key in transaction.stale(results, rows):
            self.stats.conflicts += 1
            self._again.setdefault(key, False)
        vanished = {key: uuid for key, uuid in transaction.inserted.items() if uuid not in rows[key[0]]}
        for key in vanished.keys() - self._again.keys():
            self._defer(key, "the row vanished as soon as it was inserted")
        for key, uuid in transaction.deleted:
            if uuid not in rows[key[0]]:
                self._still_there.discard(uuid)
            elif uuid not in self._still_there:  # a row other than its known parent refers to it
                self._still_there.add(uuid)
                self._again.setdefault(key, False)
            else:
                self._defer(key, "the row cannot be deleted: unknown rows refer to it")
        self._release(transaction.keys)

    def _forget(self, transaction: Transaction, since: float | None = None) -> None:
        """Drop the transaction's pending inserts. With `since`, its rows are marked as still outdated."""
        if since is not None:
            self._touched.update(dict.fromkeys(transaction.keys, since))
        for target, uuid in transaction.inserted.items():
            if self._replica.pending.get(target) == uuid:
                del self._replica.pending[target]

    def _rejected(self, transaction: Transaction, error: TransactionError) -> None:
        index = error.index
        if index is not None and index < transaction.waits:
            assert self._fence is not None
            self._fence.check(self._fence_rows)
            self._postpone(transaction)  # not deposed: the global row changed during the claim
        elif error.error in _SERVER_ERRORS:
            log.warning("transaction failed", keys=len(transaction.keys), reason=str(error))
            self._postpone(transaction)
        elif len(transaction.keys) == 1:
            (key,) = transaction.keys
            unsure = {uuid for _, uuid in transaction.deleted} - self._still_there
            if unsure:  # the old row may survive through an unknown reference
                self._still_there |= unsure
                self._again.setdefault(key, False)
            else:
                self._defer(key, str(error))
            self._release([key])
        else:
            self._bisect(transaction, index)

    def _lost(self, transaction: Transaction, reason: str) -> None:
        """Handle a disconnect before the reply, which is either unrelated or caused by one of the rows."""
        if not self._losses.count(transaction.keys):
            self._postpone(transaction)
        elif len(transaction.keys) > 1:
            self._bisect(transaction, None)
        else:
            (key,) = transaction.keys
            self._losses.isolate(key)
            self._defer(key, f"the connection ends whenever this row is sent: {reason}")
            self._release([key])

    def _bisect(self, transaction: Transaction, index: int | None) -> None:
        """Bisect a transaction: the keys of the failing operation and the rest, or else two halves."""
        self.stats.bisects += 1
        keys = transaction.keys
        suspects = set(transaction.owners[index]) if index is not None else set()
        if not 0 < len(suspects) < len(keys):
            suspects = set(keys[len(keys) // 2 :])
        self._groups.appendleft([key for key in keys if key in suspects])
        self._groups.appendleft([key for key in keys if key not in suspects])
        self._wake.set()

    def _contain(self, keys: list[RowKey], error: Exception) -> None:
        """Treat an exception like a rejection by the server: bisect the keys, and defer a single one."""
        if len(keys) > 1:
            middle = len(keys) // 2
            self._groups.extendleft((keys[middle:], keys[:middle]))
            self._wake.set()
            return
        (key,) = keys
        if not self._deferred.has_failed(key):
            log_contained(*key, "writing", error)
        self._defer(key, f"internal error: {type(error).__name__}")
        self._release(keys)

    def _defer(self, key: RowKey, reason: str) -> None:
        """Defer a row that the database rejected, and report the reason."""
        self.stats.bad_rows += 1
        delay = self._deferred.defer(key, reason)
        fields = {"table": key[0], "key": key[1], "reason": reason, "retry_seconds": delay}
        log.warning("database rejected a row", **fields)
        if self._on_error is not None:
            self._on_error(*key, reason)

    def _postpone(self, transaction: Transaction) -> None:
        """Requeue all keys after a pause that grows until a transaction succeeds."""
        self.stats.retries += 1
        if transaction.together:
            self.touch(transaction.keys, together=True)
        self._release(transaction.keys, dirty=True)
        if self._pause_ends is None:
            self._pause = min(max(self._pause * 2, 0.05), 5.0)
            self._pause_ends = asyncio.get_running_loop().call_later(self._pause, self._resume)

    def _resume(self) -> None:
        self._pause_ends = None
        self._wake.set()

    def _ended(self, task: asyncio.Task[None]) -> None:
        """Free a transaction's place in the window. If its task raised, no further transaction starts."""
        del self._in_flight[task]
        if not task.cancelled() and (failure := task.exception()) is not None:
            self._failure = failure
        self._wake.set()

    def _replica_changed(self, touched: set[RowKey]) -> None:
        self._deferred.appeared(touched)
        if self._fence is not None and self._fence.begun and (self._fence.table, ()) in touched:
            try:
                self._fence.check(self._fence_rows)
            except Deposed as error:
                self._failure = error
                self._wake.set()
