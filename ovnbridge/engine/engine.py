"""The incremental engine: keeps the desired state equal to what all units would yield for the current World.

**The problem.** A unit is a pure function that compiles one object, such as a Pod, into desired rows. Running all units
after each change would be correct, but too slow for thousands of pods. Event handlers would be fast, but each of them
would have to know which rows an event affects. So the engine finds that out itself. It runs a unit through a `Reader`,
which records what the unit reads, and runs the unit again when one of those values changes.

A unit reads cells and queries. A cell is one value of the World, or one key of an index. A query is a memoised function
that reads cells and other queries. If a query returns the same result as before, its readers do not run again.

**The invariant.** When `settle` returns False, `desired` equals the result of `recompute`, whatever the order of the
changes was. The tests and the self-check (`engine/check.py`) compare the two. While a function raises,
`engine/boundary.py` adds the items that would otherwise be lost.

**Example.** A thousand pods read their Subnet through the query `subnet_view`:

    cell Subnet/blue  <-  query subnet_view("blue")  <-  units pod a/web, pod a/db, ...

The Subnet's address counts change. The query runs again and returns an equal view, so no pod is compiled. Then the
Subnet's gateway changes. Now the view differs, and all thousand pods are compiled.

**The order of work.** `settle` takes one step at a time from the first of four queues that is not empty:

1. `_urgent`: units whose own object changed. A new pod thus does not wait for the thousand pods of the example.
2. `_suspects`: queries that may be stale. Refreshing them finds all stale units, so none of those runs twice.
3. `_crowds`: large sets of stale units that are not queued yet. Queueing them at once would block the event loop.
4. `_normal`: units that read a changed value.

In the first and the last queue, namespaces take turns (`fair_queue.py`).

All units of one object run in the same step, so that no consumer sees a Subnet's status without its rows.
"""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

from ovnbridge.engine.boundary import Boundary, Incomplete
from ovnbridge.engine.desired import DesiredStore, UnitKey
from ovnbridge.engine.disputes import Origin
from ovnbridge.engine.fair_queue import FairQueue, namespace_of
from ovnbridge.engine.items import Item
from ovnbridge.engine.multimap import Links
from ovnbridge.engine.reader import Node, Query, Reader, Source, Unit
from ovnbridge.engine.world import Cell, World
from ovnbridge.former import former_names

_IDLE: Final = 100
"""Number of results kept for queries without readers. The next pod usually makes the same queries as the last."""

_CROWD: Final = 200
"""Number of units that one step queues. A value with more readers is spread over several steps."""

_UNKNOWN: Final = object()
_NEEDED: Final = "query needed"


class Engine:
    """Evaluates units over a World and keeps their desired items up to date."""

    def __init__(self, world: World, units: Sequence[Unit]) -> None:
        self.world = world
        self.desired = DesiredStore(self._origin, world.failures)
        self.evaluations = 0
        self._units = {unit.name: unit for unit in units}
        self._by_table: dict[str, list[Unit]] = {}
        for unit in units:
            self._by_table.setdefault(unit.table, []).append(unit)
        self._beside = {u.name: tuple(o.name for o in self._by_table[u.table] if o is not u) for u in units}
        """For each unit, the other units of the same table."""
        self._needs = [(unit, Query(unit.needed, ())) for unit in units if unit.needed is not None]
        self._asleep = {unit.name for unit, _ in self._needs}
        """Units whose `needed` function is currently false."""
        self._are_needs_current = False
        """Whether `_asleep` follows from the changes that were taken from the World."""
        self._reader = Reader(self)
        self._reads: dict[Node, tuple[Source, ...]] = {}
        self._readers: Links[Source, Node] = Links()
        self._answers: dict[Query, Any] = {}
        self._idle: OrderedDict[Query, None] = OrderedDict()
        """Queries that have a result but no reader, oldest first."""
        self._suspects: OrderedDict[Query, None] = OrderedDict()
        """Queries that may be stale because a direct or indirect input changed. They are refreshed before use."""
        self._changed: set[Source] = set()
        """The cells and query results that changed, kept while there are possibly stale queries."""
        self._urgent: FairQueue[UnitKey] = FairQueue(namespace_of)
        self._normal: FairQueue[UnitKey] = FairQueue(namespace_of)
        self._crowds: deque[dict[Node, None]] = deque()
        """Large sets of invalidated readers, which are marked over several steps."""
        self._boundary = Boundary(self, self.desired, self._answers, self._dependencies)
        self._failed = world.failures.by_object

    # -- reading -------------------------------------------------------------------------------------------------

    def ask(self, query: Query) -> Any:
        """Return a query's current result, and evaluate it if it is missing or stale."""
        if self._suspects and query in self._suspects:
            self._refresh(query)
        answer = self._answers.get(query, _UNKNOWN)
        if answer is _UNKNOWN:
            self._evaluate_query(query)
            answer = self._answers[query]
        return answer.unwrap() if type(answer) is Incomplete else answer

    # -- propagation ---------------------------------------------------------------------------------------------

    def settle(self, limit: int = 0) -> bool:
        """Update the desired items, and return whether work is left.

        `limit` is the maximum number of steps, or 0 for no limit. A step typically takes under a millisecond.
        """
        self._spread_changes()
        done = 0
        while self._urgent or self._suspects or self._crowds or self._normal:
            if limit and done >= limit:
                return True
            done += 1
            if self._urgent:
                node = self._urgent.take()
                self._freshen(node)
                self._normal.pop(node, None)  # A refreshed query may have queued it there.
                self._evaluate_value(node)
            elif self._suspects:
                self._refresh(next(reversed(self._suspects)))
            elif self._crowds:
                self._mark_batch()
            else:
                self._evaluate_value(self._normal.take())
        self._urgent.clear()  # Release the memory that the emptied dicts retain.
        self._normal.clear()
        self.world.replaced.clear()
        self.desired.report_disputes()
        return False

    def refresh(self, table: str, key: str) -> bool:
        """Update the units of one World value ahead of all others. Return whether any was stale."""
        stale = False
        if self.world.has_changes():
            self._spread_changes()
        if not (self._urgent or self._suspects or self._crowds or self._normal):
            return False
        for node in self.units_for(table, key):
            self._freshen(node)
            if node in self._urgent or node in self._normal or any(node in crowd for crowd in self._crowds):
                self._urgent.pop(node, None)
                self._normal.pop(node, None)
                self._evaluate_unit(node)
                stale = True
        return stale

    def units_for(self, table: str, key: str) -> list[UnitKey]:
        """Return the active units of one World value."""
        return [UnitKey(unit.name, key) for unit in self._by_table.get(table, ()) if unit.name not in self._asleep]

    def beside(self, unit: UnitKey) -> list[UnitKey]:
        """Return a unit and the other units of the same World value."""
        return [unit, *(UnitKey(name, unit.key) for name in self._beside[unit.unit])]

    def reads_of(self, unit: UnitKey) -> tuple[Source, ...]:
        """Return the cells and queries that a unit read in its last run."""
        return self._reads.get(unit, ())

    def causes(self, unit: UnitKey) -> list[Cell]:
        """Return the World cells that a unit depends on, directly or through queries."""
        return [node for node in self._dependencies([unit]) if isinstance(node, Cell)]

    def _dependencies(self, nodes: Iterable[Node | Source]) -> Iterable[Any]:
        return self._reachable(list(nodes), lambda reader: self._reads.get(reader, ()))

    def dependants(self, cell: Cell) -> list[UnitKey]:
        """Return the units that depend on a cell, directly or through queries."""
        return sorted(node for node in self._reachable([cell], self._readers.of) if isinstance(node, UnitKey))

    @staticmethod
    def _reachable(todo: list[Any], links: Callable[[Any], Iterable[Any]]) -> Iterable[Any]:
        found: dict[Any, None] = {}
        while todo:
            node = todo.pop()
            if node not in found:
                found[node] = None
                todo.extend(reversed(tuple(links(node))))
        return found

    def unaffected(self, cells: Iterable[Cell]) -> Callable[[Callable[..., Any], tuple[Any, ...]], bool]:
        """Return a predicate for whether a query has a cached result that does not depend on these cells."""
        seen: set[Source] = set()
        todo: list[Source] = list(cells)
        while todo:
            source = todo.pop()
            if source not in seen:
                seen.add(source)
                todo.extend(node for node in self._readers.of(source) if isinstance(node, Query))

        def is_unaffected(function: Callable[..., Any], arguments: tuple[Any, ...]) -> bool:
            query = Query(function, arguments)
            return query in self._answers and query not in seen

        return is_unaffected

    def recompute(self) -> DesiredStore:
        """Return the desired state computed from scratch, as a reference for the incremental result."""
        fresh = Engine(self.world.fork(), list(self._units.values()))
        fresh.settle()
        return fresh.desired

    # -- Support for the self-check (`engine/check.py`)

    def run(self, reader: Reader, unit: UnitKey) -> tuple[Item, ...]:
        """Run a unit with this reader and return its items."""
        return tuple(self._units[unit.unit].run(reader, unit.key))

    def run_if_needed(self, reader: Reader, unit: UnitKey) -> tuple[Item, ...]:
        """Run a unit as `run` does, unless its `needed` function is false for this reader."""
        needed = self._units[unit.unit].needed
        if needed is not None and not reader.query(needed):
            return ()
        return self.run(reader, unit)

    def is_incomplete(self, node: Node) -> bool:
        """Return whether a failure affects a cached result, so that a recomputation need not equal it."""
        if isinstance(node, Query):
            return isinstance(self._answers.get(node), Incomplete)
        return node in self._boundary.kept

    def retry(self, unit: UnitKey) -> None:
        """Evaluate a unit again."""
        self._evaluate_unit(unit)

    def queries(self) -> list[Query]:
        """Return all queries that have a cached result."""
        return list(self._answers)

    def answer(self, query: Query) -> tuple[bool, Any]:
        """Return whether a query has a cached result, and that result."""
        return query in self._answers, self._answers.get(query)

    def unit_keys(self) -> Iterator[UnitKey]:
        """Yield every unit of every World value, then units that still have items for a deleted value."""
        for unit in self._units.values():
            for key in list(self.world.keys(unit.table)):
                yield UnitKey(unit.name, key)
        for node in list(self.desired.units()):
            if not self._exists(node):
                yield node

    def mend_queries(self, answers: Mapping[Query, Any]) -> None:
        """Replace wrong query results and rebuild their dependencies. Their readers are verified separately."""
        self._answers.update(answers)
        self._are_needs_current = False
        for query in answers:
            for source in self._reads.pop(query, ()):
                self._unlink(source, query)
            self._link(query, self._run(query)[1])

    def mend_unit(self, unit: UnitKey) -> None:
        """Discard a unit's items and dependencies, and evaluate it again."""
        self._link(unit, ())
        self.desired.set(unit, ())
        self._evaluate_unit(unit)

    def _spread_changes(self) -> None:
        """Mark the units and queries that the World's changes invalidate."""
        fresh: dict[Source, None] = {}
        changes = self.world.take_changes()
        if not self._suspects:
            self._changed.clear()
        if self._are_needs_current and not changes and not self._failed:
            return  # `settle` comes here after every few steps.
        for cell in changes:
            has_failed = self._failed and (cell.space, cell.key) in self._failed
            for unit in self._by_table.get(cell.space, ()):
                if unit.name in self._asleep:
                    continue
                node = UnitKey(unit.name, cell.key)
                # A unit that reads its object only through queries runs again only if a result changes.
                if node not in self._reads or self._readers.has(cell, node) or not self._exists(node) or has_failed:
                    self._mark(node, urgent=True)
            if cell in self._readers:
                fresh[cell] = None
        self._changed.update(fresh)
        current = self._reevaluate_leaves(fresh)
        fresh.update(dict.fromkeys(query for query in current if query in self._changed))
        for changed in fresh:
            self._suspect(changed, current)
        self._wake_units()

    def _wake_units(self) -> None:
        """Schedule the units whose `needed` result changed, to produce or to withdraw their items."""
        self._are_needs_current = True
        for unit, needed in self._needs:
            is_asleep = unit.name in self._asleep
            try:
                is_needed = self.ask(needed)
            except Exception as error:  # noqa: BLE001 - recorded
                self.world.failures.record("Unit", unit.name, _NEEDED, error)
                is_needed = True
            else:
                if self._failed:
                    self.world.failures.clear("Unit", unit.name, _NEEDED)
                    is_needed = is_needed or self.is_incomplete(needed)
            if is_needed is is_asleep:  # needed but asleep, or awake but not needed
                self._asleep ^= {unit.name}
                self._crowds.append({UnitKey(unit.name, key): None for key in self.world.keys(unit.table)})

    def _reevaluate_leaves(self, fresh: Iterable[Source]) -> dict[Query, None]:
        """Evaluate the queries that read changed cells and no other queries. Return those that are now current.

        They depend only on the World, so their order does not matter. If a result is unchanged, its readers need not be
        marked at all.
        """
        current: dict[Query, None] = {}
        for query in {n: None for cell in fresh for n in self._readers.of(cell) if isinstance(n, Query)}:
            if query in self._suspects or query not in self._readers or self._asks(self._reads[query]):
                continue
            answer, reads = self._run(query)
            if self._asks(reads):
                continue  # It now reads other queries, which may be stale.
            current[query] = None
            self._link(query, reads)
            if answer != self._answers[query]:
                self._answers[query] = answer
                self._changed.add(query)
        return current

    @staticmethod
    def _asks(reads: Iterable[Source]) -> bool:
        return any(isinstance(source, Query) for source in reads)

    def _suspect(self, changed: Source, current: Mapping[Query, None]) -> None:
        """Mark the units that read a changed source, and mark every dependent query as possibly stale."""
        self._mark_readers(changed)
        todo = [changed]
        while todo:
            for node in self._readers.of(todo.pop()):
                if isinstance(node, Query) and node not in self._suspects and node not in current:
                    self._suspects[node] = None
                    todo.append(node)

    def _refresh(self, query: Query) -> None:
        """Bring a possibly stale query up to date. It runs again only if one of its inputs changed."""
        del self._suspects[query]
        if query not in self._readers:
            self._forget_query(query)
            return
        # Stop at the first changed input. The query may no longer read the later ones, and their arguments may name
        # objects that are gone.
        for source in self._reads.get(query, ()):
            if isinstance(source, Query) and source in self._suspects:
                self._refresh(source)
            if source in self._changed:
                break
        else:
            return
        before = self._answers[query]
        self._evaluate_query(query)
        if self._answers[query] != before:
            self._changed.add(query)
            self._mark_readers(query)

    def _freshen(self, node: UnitKey) -> None:
        """Refresh the queries that a unit read, so that they cannot invalidate the unit again while it runs."""
        if not self._suspects:
            return
        for source in self._reads.get(node, ()):
            if isinstance(source, Query) and source in self._suspects:
                self._refresh(source)

    def _mark_readers(self, source: Source) -> None:
        """Mark the units that read a changed source. A large number is marked over several steps."""
        readers = self._readers.of(source)
        if self._readers.count(source) > _CROWD:
            self._crowds.append(dict.fromkeys(readers))
            return
        for node in readers:
            if not isinstance(node, Query):
                self._mark(node, urgent=False)

    def _mark_batch(self) -> None:
        """Mark the next batch of a large set of readers."""
        crowd = self._crowds[0]
        for _ in range(min(_CROWD, len(crowd))):
            node, _ = crowd.popitem()
            if not isinstance(node, Query):
                self._mark(node, urgent=False)
        if not crowd:
            self._crowds.popleft()

    def _mark(self, node: UnitKey, *, urgent: bool) -> None:
        if urgent:
            self._normal.pop(node, None)
            self._urgent.add(node)
        elif node not in self._urgent:
            self._normal.add(node)

    # -- evaluation ----------------------------------------------------------------------------------------------

    def _evaluate_value(self, node: UnitKey) -> None:
        """Evaluate a unit, and the other invalidated units of the same World value."""
        self._evaluate_unit(node)
        for name in self._beside[node.unit]:
            if not (self._urgent or self._normal or self._suspects):
                return
            if name in self._asleep:
                continue
            other = UnitKey(name, node.key)
            self._freshen(other)
            if other in self._normal or other in self._urgent:
                self._normal.pop(other, None)
                self._urgent.pop(other, None)
                self._evaluate_unit(other)

    def _evaluate_unit(self, node: UnitKey) -> None:
        self.evaluations += 1
        try:
            items, reads = self._reader.call_and_record(self.run, node) if node.unit not in self._asleep else ((), ())
        except Exception as error:  # noqa: BLE001 - the boundary records it
            items, reads = self._boundary.unit_raised(self._units[node.unit], node.key, error)
        else:
            if self._failed or self._boundary.kept:
                items, reads = self._boundary.unit_returned(self._units[node.unit], node.key, items, reads)
        self._link(node, reads if items or self._exists(node) else ())
        self.desired.set(node, items)
        while len(self._idle) > _IDLE:
            self._forget_query(next(iter(self._idle)))

    def _exists(self, node: UnitKey) -> bool:
        """Return whether the World has the value that a unit runs for."""
        return self.world.get(self._units[node.unit].table, node.key) is not None

    def _origin(self, node: UnitKey) -> Origin:
        table = self._units[node.unit].table
        metadata = getattr(self.world.get(table, node.key), "metadata", None)
        return Origin(metadata.creation_timestamp if metadata is not None else "", table, node.key)

    def _evaluate_query(self, query: Query) -> None:
        self._answers[query], reads = self._run(query)
        self._link(query, reads)

    def _run(self, query: Query) -> tuple[Any, tuple[Source, ...]]:
        """Evaluate a query and return its result and its dependencies."""
        try:
            answer, reads = self._reader.call_and_record(query.function, *query.arguments)
        except Exception as error:  # noqa: BLE001 - the boundary passes it on to the readers
            return self._boundary.query_raised(query, error)
        if self._failed:
            answer = self._boundary.query_returned(query, answer, reads)
        return answer, reads

    def _link(self, node: Node, reads: tuple[Source, ...]) -> None:
        old = self._reads.get(node, ())
        if old == reads:
            return
        known, kept = (set(old), set(reads)) if old else ((), ())
        for source in old:
            if source not in kept:
                self._unlink(source, node)
        for source in reads:
            if source not in known and self._readers.add(source, node) and isinstance(source, Query):
                self._idle.pop(source, None)
        if reads:
            self._reads[node] = reads
        else:
            self._reads.pop(node, None)

    def _unlink(self, source: Source, node: Node) -> None:
        if self._readers.discard(source, node) and isinstance(source, Query) and source in self._answers:
            self._idle[source] = None

    def _forget_query(self, query: Query) -> None:
        self._idle.pop(query, None)
        self._suspects.pop(query, None)
        self._answers.pop(query, None)
        self._boundary.forget(query)
        for source in self._reads.pop(query, ()):
            self._unlink(source, query)


former_names(
    __name__,
    Reader="ovnbridge.engine.reader:Reader",
    Unit="ovnbridge.engine.reader:Unit",
    Query="ovnbridge.engine.reader:Query",
    Source="ovnbridge.engine.reader:Source",
)
