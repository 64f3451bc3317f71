"""Turns the changes of many natural keys into the operations of one OVSDB transaction.

**The problem.** The differ looks at one row, but rows refer to each other. A switch port exists only while a switch
lists it in `ports`: OVSDB deletes a row of such a non-root table when the last reference to it goes. Other clients
write the same lists, and a row may refer to one that is not written yet.

**The invariant.** A transaction never overwrites a set of references, and never refers to a row that it does not know
to exist. It adds and removes single references with `mutate`, so another client's entries survive. A change that needs
a missing row is left out and recorded in `missing`, and the committer tries it again when that row appears.

**Example.** The ports a and b are new on the switch `blue`, and its port c is deleted:

    wait    NB_Global has this leader's epoch (`fence.py`)
    insert  Logical_Switch_Port a
    insert  Logical_Switch_Port b
    mutate  Logical_Switch blue: add a and b to `ports`, and remove c

The order is always the same: waits, inserts by the table's rank, updates, one merged mutate for each row, and deletes
in reverse rank. The client chooses the UUID of an insert, so later operations can use it at once.

`owners` records which keys caused each operation. The server reports the position of a failed operation, so the
committer can tell which keys to separate from the rest.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from ovnbridge.engine.diff import Change, Delete, Insert, Mutate, Update
from ovnbridge.model.ovn import Ref, TableFacts
from ovnbridge.ovsdb.commit.fence import Fence
from ovnbridge.ovsdb.encode import Encoder, MissingReference, encode_uuids, encoder
from ovnbridge.ovsdb.replica import Replica, RowKey
from ovnbridge.ovsdb.schema import Column, DatabaseSchema, Kind
from ovnbridge.ovsdb.tables import Rows

Operation = dict[str, Any]


class Encoders:
    """The column encoders of one schema."""

    def __init__(self, schema: DatabaseSchema) -> None:
        self.schema = schema
        self._tables: dict[str, dict[str, Encoder | None]] = {
            table.name: {name: encoder(column) for name, column in table.columns.items()}
            for table in schema.tables.values()
        }
        self.mandatory: dict[str, tuple[str, ...]] = {
            table.name: tuple(c.name for c in table.columns.values() if c.kind is Kind.SCALAR and c.key == "uuid")
            for table in schema.tables.values()
        }
        """The columns of each table that must refer to a row."""

    def table(self, table: str) -> Mapping[str, Encoder | None]:
        return self._tables[table]


class _RowMutations:
    """The additions to and removals from the sets and maps of one row."""

    __slots__ = ("add", "entries", "owners", "remove")

    def __init__(self) -> None:
        self.add: dict[str, dict[Any, None]] = {}
        self.remove: dict[str, dict[Any, None]] = {}
        self.entries: dict[str, dict[Any, Any]] = {}
        self.owners: dict[RowKey, None] = {}


class Transaction:
    """A transaction that is being built or is in flight."""

    def __init__(
        self, replica: Replica, facts: Mapping[str, TableFacts], encoders: Encoders, lost: Iterable[str] = ()
    ) -> None:
        self.keys: list[RowKey] = []
        """The keys with operations in this transaction."""
        self.operations: list[Operation] = []
        self.owners: list[tuple[RowKey, ...]] = []
        """For each operation, the keys that caused it."""
        self.inserted: dict[RowKey, str] = {}
        self.deleted: list[tuple[RowKey, str]] = []
        """The rows that must be gone after the commit."""
        self.references: list[tuple[RowKey, str, str]] = []
        """(key, table, UUID) for each reference that the transaction writes."""
        self.missing: dict[RowKey, list[Ref]] = {}
        """The keys that wait, entirely or partly, for rows that do not exist."""
        self.waits = 0
        self.together = False
        """Whether the transaction contains rows that must be written atomically."""
        self._replica = replica
        self._facts = facts
        self._encoders = encoders
        self._lost = frozenset(lost)
        self._added: list[RowKey] = []
        self._changes: dict[RowKey, list[Change]] = {}
        self._mutations: dict[tuple[str, str], _RowMutations] = {}
        self._key: RowKey = ("", "")
        self._parents: dict[RowKey, str] = {}  # the parent UUID of each row to insert

    def __len__(self) -> int:
        return len(self._changes)

    @property
    def changed(self) -> Iterable[RowKey]:
        """All added keys, including those whose changes cannot be sent yet."""
        return self._added

    def add(self, key: RowKey, changes: list[Change]) -> None:
        """Add the changes of one natural key."""
        self._changes[key] = changes
        self._added.append(key)
        if len(changes) == 1:
            (only,) = changes
            if isinstance(only, Insert):
                self.inserted[key] = only.uuid
            return
        going = [change.uuid for change in changes if isinstance(change, Delete)]
        for change in changes:
            if isinstance(change, Insert):
                uuid = change.uuid
                if uuid in going:  # it replaces a row that this transaction deletes
                    uuid = self._replica.derived(change.table, change.key, salt=uuid)
                self.inserted[key] = uuid

    def build(self, fence: Fence | None, fence_rows: Mapping[str, Mapping[str, Any]]) -> None:
        """Build `operations` from the added changes."""
        self._drop_orphans()
        inserts, updates, deletes = self._by_kind()
        if fence is not None:
            for wait in fence.waits(fence_rows):
                self._append(wait)
            self.waits = len(self.operations)
        for key, insert in inserts:
            self._insert(key, insert)
        for key, update in updates:
            self._update(key, update)
        final = [made for key, delete in deletes if (made := self._delete(key, delete))]
        self._append_mutations()
        if deletes:
            self._delete_dependents({delete.uuid: key for key, delete in deletes})
        for key, deletion in final:
            self._append(deletion, key)
        if not any(self.owners):  # nothing can be sent yet
            self.operations, self.owners = [], []
        elif fence is not None:
            self._claim(fence, fence_rows)
        owning = {key for owners in self.owners for key in owners}
        whole = len(owning) == len(self._changes)
        self.keys = list(self._changes) if whole else [key for key in self._changes if key in owning]

    def _by_kind(self) -> tuple[list[tuple[RowKey, Insert]], list[tuple[RowKey, Update]], list[tuple[RowKey, Delete]]]:
        """Merge the mutations, and return the other changes. Inserts go by ascending rank, deletions by descending."""
        inserts = []
        updates = []
        deletes = []
        for key, changes in self._changes.items():
            for change in changes:
                if isinstance(change, Insert):
                    inserts.append((key, change))
                elif isinstance(change, Update):
                    updates.append((key, change))
                elif isinstance(change, Mutate):
                    self._key = key
                    self._mutate(change)
                else:
                    deletes.append((key, change))
        inserts.sort(key=self._rank)
        deletes.sort(key=self._rank, reverse=True)
        return inserts, updates, deletes

    def _rank(self, entry: tuple[RowKey, Change]) -> int:
        (table, _), _ = entry
        return self._facts[table].rank

    def stale(self, results: list[Any], rows: Rows) -> set[RowKey]:
        """Return the keys to diff again after a commit: they matched no row, or refer to a missing one.

        OVSDB silently drops weak references to missing rows, such as those of a failed insert. It also drops new rows
        whose parent is deleted in the same transaction.
        """
        keys = {key for key, table, uuid in self.references if uuid not in rows[table]}
        for result, owners in zip(results, self.owners, strict=False):
            if owners and isinstance(result, dict) and result.get("count") == 0:
                keys.update(owners)
        return keys

    # -- references

    def _resolve(self, ref: Ref) -> str | None:
        """Return a reference's UUID, preferring rows of this transaction. Record it in `missing` if it has none."""
        uuid = self.inserted.get((ref.table, ref.key)) or self._replica.existing(ref)
        if uuid is None:
            self.missing.setdefault(self._key, []).append(ref)
        else:
            self.references.append((self._key, ref.table, uuid))
        return uuid

    def _drop_orphans(self) -> None:
        """Omit inserts whose parent or mandatory reference is missing, and then the inserts that need those.

        A row that such an insert would replace is still deleted, so that the result does not depend on the earlier
        state.
        """
        while True:
            orphans = [key for key in self.inserted if not self._can_insert(key)]
            if not orphans:
                return
            for key in orphans:
                del self.inserted[key]
                self._changes[key] = [change for change in self._changes[key] if isinstance(change, Delete)]

    def _can_insert(self, key: RowKey) -> bool:
        self._key = key
        for change in self._changes[key]:
            if not isinstance(change, Insert):
                continue
            if change.parent is not None:
                parent = self._resolve(change.parent)
                if parent is None:
                    return False
                self._parents[key] = parent
            facts = self._facts[change.table]
            if facts.requires and self._resolve(Ref(facts.requires, str(change.columns[facts.key[0]]))) is None:
                return False
            for name in self._encoders.mandatory[change.table]:
                value = change.columns.get(name)
                if isinstance(value, Ref) and self._resolve(value) is None:
                    return False
        return True

    # -- operations

    def _append(self, operation: Operation, *owners: RowKey) -> None:
        self.operations.append(operation)
        self.owners.append(owners)

    def _row(self, key: RowKey, change: Insert | Update) -> dict[str, Any]:
        """Encode a change's columns. Those without an encoder entry are left out."""
        self._key = key
        encoders, resolve = self._encoders.table(change.table), self._resolve
        return {
            name: value if (encode := encoders[name]) is None else encode(value, resolve)
            for name, value in change.columns.items()
            if name in encoders
        }

    def _insert(self, key: RowKey, change: Insert) -> None:
        uuid = self.inserted[key]
        row = self._row(key, change)
        self.operations.append({"op": "insert", "table": change.table, "uuid": uuid, "row": row})
        self.owners.append((key,))
        if change.parent is not None:
            mutations = self._of_row(change.parent.table, self._parents[key], key)
            mutations.add.setdefault(change.parent_column, {})[uuid] = None

    def _update(self, key: RowKey, change: Update) -> None:
        try:
            row = self._row(key, change)
        except MissingReference:
            return  # recorded in `missing`
        if row:
            where = [["_uuid", "==", ["uuid", change.uuid]]]
            self._append({"op": "update", "table": change.table, "where": where, "row": row}, key)

    def _of_row(self, table: str, uuid: str, owner: RowKey) -> _RowMutations:
        mutations = self._mutations.get((table, uuid))
        if mutations is None:
            mutations = self._mutations[table, uuid] = _RowMutations()
        mutations.owners[owner] = None
        return mutations

    def _mutate(self, change: Mutate) -> None:
        """Merge a change into its row's mutations. References to rows that do not exist yet are left out."""
        uuid = self.inserted.get((change.table, change.key), change.uuid)
        add: dict[Any, Any] = {}
        if isinstance(change.add, Mapping):
            add = dict(change.add)
        else:
            for value in change.add:
                found = self._resolve(value) if isinstance(value, Ref) else value
                if found is not None:
                    add[found] = None
        remove = [self._replica.uuid_of(value) if isinstance(value, Ref) else value for value in change.remove]
        if not add and not remove:
            return
        mutations = self._of_row(change.table, uuid, self._key)
        if isinstance(change.add, Mapping):
            # "insert" does not replace the value of an existing map key.
            mutations.remove.setdefault(change.column, {}).update(dict.fromkeys(add))
            mutations.entries.setdefault(change.column, {}).update(add)
        elif add:
            mutations.add.setdefault(change.column, {}).update(add)
        if remove:
            mutations.remove.setdefault(change.column, {}).update(dict.fromkeys(remove))

    def _delete(self, key: RowKey, change: Delete) -> tuple[RowKey, Operation] | None:
        self.deleted.append((key, change.uuid))
        schema = self._encoders.schema
        if schema.tables[change.table].root:
            # Any strong reference blocks the delete, even one from a row that this transaction also deletes.
            for table, uuid in self._replica.parents_of(change.uuid):
                for column in (c for parent, c in self._facts[change.table].parents if parent == table):
                    self._of_row(table, uuid, key).remove.setdefault(column, {})[change.uuid] = None
            where = [["_uuid", "==", ["uuid", change.uuid]]]
            return key, {"op": "delete", "table": change.table, "where": where}
        parents = self._replica.parents_of(change.uuid)
        if change.uuid in self._lost or (change.parent is None and not parents):
            self._delete_anywhere(key, change)
            return None
        named = {(t, uuid, column) for t, uuid in parents for p, column in self._facts[change.table].parents if p == t}
        if change.parent is not None:
            named.add(change.parent)
        for table, uuid, column in named:
            self._of_row(table, uuid, key).remove.setdefault(column, {})[change.uuid] = None
        return None

    def _delete_anywhere(self, key: RowKey, change: Delete) -> None:
        """Remove the references to a row from any parent. This scans tables, so it is only for unknown parents."""
        reference = ["set", [["uuid", change.uuid]]]
        for table, column in self._facts[change.table].parents:
            operation = {
                "op": "mutate",
                "table": table,
                "where": [[column, "includes", reference]],
                "mutations": [[column, "delete", reference]],
            }
            self._append(operation, key)

    def _delete_dependents(self, deleted: Mapping[str, RowKey]) -> None:
        """Delete the rows that require a deleted row, or a child of one. `deleted` has the key of each UUID."""
        for facts in self._facts.values():
            if not facts.requires:
                continue
            tables = {facts.requires, *(table for table, _ in self._facts[facts.requires].parents)}
            if tables.isdisjoint(table for table, _ in deleted.values()):
                continue
            in_flight = (key for table, key in self._replica.pending if table == facts.name)
            for name in {key[0] for key in (*self._replica.keys(facts.name), *in_flight)}:
                required = self._replica.find(facts.requires, str(name))
                if required is None or (facts.requires, name) in self.inserted:
                    continue
                uuids = (required.uuid, *(uuid for _, uuid in self._replica.parents_of(required.uuid)))
                if owners := [deleted[uuid] for uuid in uuids if uuid in deleted]:
                    where = [[facts.key[0], "==", name]]
                    self._append({"op": "delete", "table": facts.name, "where": where}, *owners)

    def _append_mutations(self) -> None:
        for (table, uuid), row in self._mutations.items():
            columns = self._encoders.schema.tables[table].columns
            mutations: list[Any] = []
            for name, values in row.remove.items():
                keep = row.add.get(name, {})
                if gone := [value for value in values if value not in keep]:
                    mutations.append([name, "delete", _set(columns[name], gone)])
            for name, values in row.add.items():
                if values:
                    mutations.append([name, "insert", _set(columns[name], values)])
            for name, entries in row.entries.items():
                mutations.append([name, "insert", ["map", list(entries.items())]])
            if mutations:
                where = [["_uuid", "==", ["uuid", uuid]]]
                operation = {"op": "mutate", "table": table, "where": where, "mutations": mutations}
                self._append(operation, *row.owners)

    def _claim(self, fence: Fence, rows: Mapping[str, Mapping[str, Any]]) -> None:
        """Add the operations that claim the fence, after an insert of its row if the table is empty."""
        uuid = next(iter(rows), None) or self.inserted.get((fence.table, ()))
        if uuid is None:
            uuid = self._replica.derived(fence.table, ())
            self._append({"op": "insert", "table": fence.table, "uuid": uuid, "row": {}})
        for operation in fence.claims(uuid):
            self._append(operation)


def _set(column: Column, values: Iterable[Any]) -> list[Any]:
    if column.key == "uuid":
        return encode_uuids(values, lambda ref: None)
    return ["set", list(values)]
