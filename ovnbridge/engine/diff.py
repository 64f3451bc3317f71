"""Computes the changes that bring one database row to its desired state.

**The problem.** OVSDB identifies rows by UUID, but a unit must name a row before it exists. So each table has a natural
key, such as a port's name, and the committer (`ovsdb/commit/committer.py`) asks for the changes of one such key. The
database is also shared: OVN's daemons, Neutron or an administrator write other rows, and other columns of these rows.

**The invariant.** The differ changes only what ovnbridge owns:

- It compares the columns that the desired `Row` names, and leaves the others alone.
- It adds the desired `Member` values to a set or map. It removes other values only if `Row.members` lists the column.
- It deletes an undesired row only if `owns` says so. That is false for a foreign row, and for one under a `Hold`.
- It leaves out what must wait for a failed object (`engine/retention.py`).

**Example.** The desired state has the port group `web` with `members=("ports",)`, and members for the ports a and b.
The database has the group with the ports b and c. The result is one `Mutate` that adds a and removes c. Without
`members`, it would only add a.

A call reads one row, so its cost does not depend on the size of the database. A group with thousands of ports would
still be costly for each new pod, so the caller can limit the comparison to the members that changed.

A `Change` is a plain value. `plan` prints it, tests apply it to a database in memory, and the committer encodes it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Set
from typing import Any, Final, Protocol, TypeAlias

import msgspec

from ovnbridge.engine.desired import DesiredStore, MemberOwners
from ovnbridge.engine.items import KEEP_ONLY, Row
from ovnbridge.engine.retention import WHOLE_ROW, Part
from ovnbridge.model.ovn import Atom, Columns, Key, Ref, TableFacts, Value, same_named


class ActualRow(msgspec.Struct, frozen=True, gc=False):
    """A row in the replica. References are UUID strings, sets are Python sets, and maps are dicts."""

    uuid: str
    columns: Mapping[str, Any]
    parent: tuple[str, str] | None = None
    """The parent's table and UUID, if known."""


class Actual(Protocol):
    """The view of a database that the differ needs."""

    def find(self, table: str, key: Key) -> ActualRow | None:
        """Return the row with this natural key, or None. `extra` returns any duplicates."""

    def extra(self, table: str, key: Key) -> Iterable[ActualRow]:
        """Return the duplicate rows that have the same natural key."""

    def uuid_of(self, ref: Ref) -> str:
        """Return the UUID of the referenced row, or if it does not exist, the UUID that its insert will use."""

    def has_column(self, table: str, column: str) -> bool:
        """Return whether the server's schema has a column."""

    def known_columns(self, table: str) -> Set[str]:
        """Return the table's columns that the server's schema has."""


class Insert(msgspec.Struct, frozen=True, gc=False):
    """Inserts a row. If the table has parents, `parent` refers to the row through `parent_column`."""

    table: str
    key: Key
    uuid: str
    columns: Columns
    parent: Ref | None
    parent_column: str


class Update(msgspec.Struct, frozen=True, gc=False):
    """Sets some columns of an existing row."""

    table: str
    key: Key
    uuid: str
    columns: Columns
    before: Mapping[str, Any]


class Mutate(msgspec.Struct, frozen=True, gc=False):
    """Adds and removes values of a set column, or entries of a map column."""

    table: str
    key: Key
    uuid: str
    column: str
    add: frozenset[Atom] | Mapping[str, str]
    remove: frozenset[Any]


class Delete(msgspec.Struct, frozen=True, gc=False):
    """Deletes a row. `parent` is the (table, UUID, column) that refers to it, if known."""

    table: str
    key: Key
    uuid: str
    parent: tuple[str, str, str] | None


Change: TypeAlias = Insert | Update | Mutate | Delete
_NO_OWNERS: Final = MemberOwners()
_MEMBERS: Final = {"Address_Set": "addresses", "Port_Group": "ports"}
_PORTS: Final = ("Logical_Switch_Port", "Logical_Router_Port")


Owns: TypeAlias = Callable[[str, ActualRow], bool]
"""Returns whether a row of this table may be deleted when no unit desires it."""


class Differ:
    """Compares desired and actual rows, one natural key at a time."""

    def __init__(self, *, desired: DesiredStore, actual: Actual, facts: Mapping[str, TableFacts], owns: Owns) -> None:
        self._desired = desired
        self._actual = actual
        self._facts = facts
        self._owns = owns
        self._parent_columns = {
            (table.name, parent): column for table in facts.values() for parent, column in reversed(table.parents)
        }

    def diff(self, table: str, key: Key, members: Set[tuple[str, Atom]] | None = None) -> list[Change]:
        """Return the changes that bring a row to its desired state.

        If only some members can have changed, pass them as (column, value) in `members` to skip the rest of the row.
        """
        changes = self._changes(table, key, members)
        retention = self._desired.retention
        if retention.causes:
            changes = self._without_retained(table, key, members, changes)
        if retention.failures.by_object and _creates_port(table, changes):
            owner = self._desired.row_owner(table, key)
            assert owner is not None
            origin = self._desired.origin(owner)
            if retention.delays(origin.kind, origin.key, (table, key)):
                return []
        return changes

    def _without_retained(
        self, table: str, key: Key, members: Set[tuple[str, Atom]] | None, changes: list[Change]
    ) -> list[Change]:
        retention = self._desired.retention
        is_desired = self._desired.row(table, key) is not None
        actual = self._actual.find(table, key)
        if not is_desired and actual is None:
            retention.forget((table, key))
            return changes
        is_replaced = is_desired or any(self._desired.row(*twin) for twin in same_named(table, str(key)))
        if not is_replaced and table in _MEMBERS and actual is not None and self._owns(table, actual):
            # Other units still fill a set that stays. The address of a deleted pod must leave it.
            changes = self._members(table, key, Row(table, key, {}, members=(_MEMBERS[table],)), actual)
            kept = retention.kept((table, key), {WHOLE_ROW}.union(*map(_removed_parts, changes)))
            if WHOLE_ROW not in kept:
                return self._changes(table, key, members)
        else:
            undesired = {part for change in changes for part in _removed_parts(change)}
            if is_replaced:
                undesired.discard(WHOLE_ROW)
            compared = None if members is None else [(column, self._atom(value)) for column, value in members]
            kept = retention.kept((table, key), undesired, compared)
        return [rest for change in changes if (rest := _sparing(change, kept))] if kept else changes

    def _changes(self, table: str, key: Key, members: Set[tuple[str, Atom]] | None) -> list[Change]:
        row = self._desired.row(table, key)
        actual = self._actual.find(table, key)
        if members is not None and actual is not None:
            return self._some_members(table, key, row, actual, members)
        changes: list[Change] = []
        if row is None:
            if actual is not None and self._owns(table, actual):
                changes.append(self._delete(table, key, actual))
            elif actual is not None:
                changes.extend(self._members(table, key, row, actual))
        elif actual is None:
            changes += [self._insert(row)] if self._facts[table].inserted else []
        elif self._moved(row, actual) or (self._facts[table].replaced and self._update(row, actual)):
            changes += [self._delete(table, key, actual), self._insert(row)]
        else:
            changes += self._update(row, actual)
            changes += self._members(table, key, row, actual)
        for extra in self._actual.extra(table, key):
            if self._owns(table, extra):
                changes.append(self._delete(table, key, extra))
        return changes

    def is_written(self, row: Row) -> bool:
        """Return whether the existing row is this version of it: one with the same parent and `external_ids`."""
        actual = self._actual.find(row.table, row.key) if row.table in self._facts else None
        if actual is None or self._moved(row, actual):
            return False
        return same(row.columns.get("external_ids"), actual.columns.get("external_ids"))

    # -- one row -------------------------------------------------------------------------------------------------

    def _insert(self, row: Row) -> Insert:
        table, key, columns, parent = row.table, row.key, row.columns, row.parent
        known = self._actual.known_columns(table)
        members = self._desired.members(table, key)
        if members or None in columns.values() or not columns.keys() <= known:  # Otherwise reuse the row's dict.
            columns = {name: value for name, value in columns.items() if value is not None and name in known}
            for column, values in members.items():
                if any(values.first(value) not in (None, KEEP_ONLY) for value in values):
                    base = columns.get(column)
                    merged = _entries(values, values)
                    columns[column] = {**base, **merged} if isinstance(base, dict) else merged
                else:
                    columns[column] = frozenset(value for value in values if values.first(value) is None)
        parent_column = "" if parent is None else self._parent_columns[table, parent.table]
        return Insert(table, key, self._actual.uuid_of(Ref(table, key)), columns, parent, parent_column)

    def _update(self, row: Row, actual: ActualRow) -> list[Change]:
        schema = self._facts[row.table]
        changed: dict[str, Value] = {}
        entries: list[Change] = []
        for name, value in row.columns.items():
            if actual.columns.get(name) == value or name in row.initial:  # Fast path for an unchanged column.
                continue
            if not self._actual.has_column(row.table, name):
                continue
            value = _without_new(value, actual.columns.get(name), name, row)
            if name in schema.own_entries and isinstance(value, dict):  # Other clients may be writing other keys.
                change = self._map_members(row.table, row.key, name, value, actual, schema.own_entries[name])
                entries += [change] if change.add or change.remove else []
            elif not same(self._resolved(value), actual.columns.get(name)):
                changed[name] = value
        if not changed:
            return entries
        before = {name: actual.columns.get(name) for name in changed}
        return [Update(row.table, row.key, actual.uuid, changed, before), *entries]

    def _delete(self, table: str, key: Key, actual: ActualRow) -> Delete:
        parent: tuple[str, str, str] | None = None
        parents = self._facts[table].parents
        if parents and actual.parent is not None:
            column = next((c for t, c in parents if t == actual.parent[0]), "")
            parent = (actual.parent[0], actual.parent[1], column)
        return Delete(table, key, actual.uuid, parent)

    def _moved(self, row: Row, actual: ActualRow) -> bool:
        if row.parent is None or actual.parent is None:
            return False
        return self._actual.uuid_of(row.parent) != actual.parent[1]

    # -- members -------------------------------------------------------------------------------------------------

    def _members(self, table: str, key: Key, row: Row | None, actual: ActualRow) -> list[Change]:
        """Compare all members of a row. Unwanted ones are removed only from the columns that the row owns."""
        wanted = self._desired.members(table, key)
        owned = row.members if row is not None else ()
        if not (owned or wanted):
            return []
        changes: list[Change] = []
        for column in dict.fromkeys((*owned, *wanted)):
            if not self._actual.has_column(table, column):
                continue
            values = wanted.get(column, _NO_OWNERS)
            present = actual.columns.get(column)
            if isinstance(present, dict):
                own = present if column in owned else ()
                change = self._map_members(table, key, column, _entries(values, values), actual, own)
            else:
                # A set can contain every pod, so use the built-in set operations.
                referring = isinstance(next(iter(values), None), Ref)
                resolved = {self._atom(value): value for value in values} if referring else dict(zip(values, values))
                existing = _as_set(present)
                lacking = (resolved[atom] for atom in resolved.keys() - existing)
                add = frozenset(value for value in lacking if values.first(value) is None)
                remove = frozenset(existing - resolved.keys()) if column in owned else frozenset()
                change = Mutate(table, key, actual.uuid, column, add, remove)
            if change.add or change.remove:
                changes.append(change)
        return changes

    def _map_members(
        self, table: str, key: Key, column: str, wanted: Mapping[str, str], actual: ActualRow, own: Iterable[str]
    ) -> Mutate:
        """Return the mutation of a map column. The keys in `own` are removed unless they are in `wanted`."""
        present: Mapping[str, str] = actual.columns.get(column) or {}
        add = {name: entry for name, entry in wanted.items() if present.get(name) != entry}
        remove = {name for name in own if name in present and name not in wanted}
        overwritten = add.keys() & present.keys()
        return Mutate(table, key, actual.uuid, column, add, frozenset(remove | overwritten))

    def _some_members(
        self, table: str, key: Key, row: Row | None, actual: ActualRow, members: Set[tuple[str, Atom]]
    ) -> list[Change]:
        """Compare only the given members, so that the cost does not depend on the size of the set."""
        changes: list[Change] = []
        owned = row.members if row is not None else ()
        for column in sorted({column for column, _ in members}):
            present = actual.columns.get(column)
            if not self._actual.has_column(table, column):
                continue
            values = {value for name, value in members if name == column}
            wanted = self._desired.members(table, key).get(column, _NO_OWNERS)
            if isinstance(present, dict):
                entries = _entries(wanted, values & wanted.keys())
                change = self._map_members(table, key, column, entries, actual, ())
                gone = {str(v) for v in values - wanted.keys()} & present.keys() if column in owned else set()
                change = msgspec.structs.replace(change, remove=change.remove | gone)
            else:
                existing = _as_set(present)
                lacking = (v for v in values if v in wanted and self._atom(v) not in existing)
                add = frozenset(v for v in lacking if wanted.first(v) is None)
                remove = frozenset(atom for v in values if v not in wanted and (atom := self._atom(v)) in existing)
                change = Mutate(table, key, actual.uuid, column, add, remove if column in owned else frozenset())
            if change.add or change.remove:
                changes.append(change)
        return changes

    def _atom(self, value: Atom) -> Any:
        return self._actual.uuid_of(value) if isinstance(value, Ref) else value

    def _resolved(self, value: Value) -> Any:
        if isinstance(value, Ref):
            return self._actual.uuid_of(value)
        if isinstance(value, frozenset):
            return frozenset(self._atom(v) for v in value)
        return value


def _creates_port(table: str, changes: list[Change]) -> bool:
    return table in _PORTS and any(isinstance(change, Insert) for change in changes)


def _removed_parts(change: Change) -> set[Part]:
    if isinstance(change, Delete):
        return {WHOLE_ROW}
    if isinstance(change, Mutate):
        return {(change.column, value) for value in change.remove if value not in change.add}
    if isinstance(change, Update) and change.table == "Address_Set" and "addresses" in change.columns:
        gone = _as_set(change.before["addresses"]) - _as_set(change.columns["addresses"])
        return {("addresses", value) for value in gone}
    return set()


def _sparing(change: Change, kept: Set[Part]) -> Change | None:
    """Return what remains of a change that must not remove these parts."""
    values = frozenset(value for _, value in _removed_parts(change) & kept)
    if not values:
        return change
    if isinstance(change, Mutate) and (change.add or change.remove != values):
        return msgspec.structs.replace(change, remove=change.remove - values)
    if isinstance(change, Update):
        columns = {**change.columns, "addresses": values | _as_set(change.columns["addresses"])}
        if not all(same(value, change.before[name]) for name, value in columns.items()):
            return msgspec.structs.replace(change, columns=columns)
    return None


def _entries(values: MemberOwners, of: Iterable[Atom]) -> dict[str, str]:
    """Return the desired entries of a map column for these keys."""
    return {str(value): values.first(value) or "" for value in of}


def _without_new(value: Value, present: Any, column: str, row: Row) -> Value:
    """Return a map value without the `Row.initial` entries that the existing row lacks."""
    if not row.initial or not isinstance(value, dict) or not isinstance(present, dict):
        return value
    return {name: entry for name, entry in value.items() if name in present or f"{column}:{name}" not in row.initial}


def same(desired: Any, actual: Any) -> bool:
    """Return whether a desired column value equals the replica's, regardless of container type.

    OVSDB does not distinguish an empty set, an empty map and an unset optional value.
    """
    if isinstance(desired, frozenset) or isinstance(actual, frozenset | set):
        return _as_set(desired) == _as_set(actual)
    if isinstance(desired, dict) or isinstance(actual, dict):
        return dict(desired or {}) == dict(actual or {})
    return bool(desired == actual)


def _as_set(value: Any) -> Set[Any]:
    """View an optional, scalar or set value as a set. A set is returned without a copy."""
    if value is None:
        return frozenset()
    if isinstance(value, frozenset | set):
        return value
    return frozenset((value,))
