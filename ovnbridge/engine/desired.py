"""Stores the items of every unit, and the merged view that is compared with OVN and Kubernetes.

`Engine` calls `set` for each unit that it evaluates. The differ, the object writer and the allocator read the merged
view, and `take_touched` reports what changed. Each item keeps its unit, for `explain`.

Several units may yield the same row. If their versions differ, `engine/disputes.py` chooses the owner of a row that has
a name. For another row, the smallest unit key wins. `engine/conflicts.py` reports both kinds of conflict.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence, Set
from itertools import chain
from typing import Any, Final, NamedTuple, TypeAlias

import msgspec

from ovnbridge.engine.disputes import Disputes, Origin
from ovnbridge.engine.failures import Failures
from ovnbridge.engine.items import OBJECT_ITEMS, Claim, Event, Hold, Item, Member, ObjectItem, Pool, Row
from ovnbridge.engine.multimap import Owners
from ovnbridge.engine.retention import Retention
from ovnbridge.model.ovn import TRAFFIC_RULES, Atom, Key, Ref

RowKey: TypeAlias = tuple[str, Key]
ObjectKey: TypeAlias = tuple[str, str]
_PORT: Final = "Logical_Switch_Port"
_PORT_GROUP: Final = "Port_Group"


class UnitKey(NamedTuple):
    """Identifies one evaluation: a unit's name and the World key that it runs for."""

    unit: str
    key: str


MemberOwners: TypeAlias = Owners[Atom, UnitKey, str | None]
"""The values of one column, each with the units that yield it and their map entries (None for a set)."""
_NO_MEMBERS: Mapping[str, MemberOwners] = {}


class Touched(msgspec.Struct):
    """The keys whose desired state changed since the last `take_touched`.

    `rows` maps a row to the (column, value) members that were added or removed, or to None if anything may differ.
    """

    rows: dict[RowKey, set[tuple[str, Atom]] | None] = {}
    objects: dict[ObjectKey, None] = {}
    claims: dict[str, None] = {}
    pools: dict[str, None] = {}
    released: set[str] = set()
    """Scopes that are no longer held. Their undesired rows can now be deleted."""

    def __bool__(self) -> bool:
        return bool(self.rows or self.objects or self.claims or self.pools or self.released)


class Contested(msgspec.Struct):
    """The rows and objects for which a unit has yielded an item that may differ from another unit's."""

    rows: set[RowKey] = set()
    objects: set[ObjectKey] = set()


class DesiredStore:
    """The desired items, by unit and merged by target."""

    def __init__(
        self, origin: Callable[[UnitKey], Origin] = lambda unit: Origin("", *unit), failures: Failures | None = None
    ) -> None:
        self.origin = origin
        self.retention = Retention(failures or Failures())
        self.disputes = Disputes(origin)
        self.contested: Contested | None = None
        """Collects the places of possible conflicts while a reader has set it."""
        self._items: dict[UnitKey, tuple[Item, ...]] = {}
        self._rows_of: dict[UnitKey, Set[RowKey]] = {}
        """Cache of `rows_of` for the few units with many rows."""
        self._rows: Owners[RowKey, UnitKey, Row] = Owners()
        self._members: dict[RowKey, dict[str, MemberOwners]] = {}
        self._groups_of: dict[Ref, tuple[Key, ...]] = {}
        """For each port, the port groups that have it among their desired members."""
        self._objects: Owners[ObjectKey, UnitKey, tuple[ObjectItem, ...]] = Owners()
        self._claims: Owners[str, UnitKey, Claim] = Owners()
        self._pools: dict[str, Pool] = {}
        self._holds: Owners[str | Ref, UnitKey, None] = Owners()
        self._touched = Touched(rows={}, objects={}, claims={}, pools={}, released=set())
        self._early: dict[RowKey, None] = {}
        """Ports that were added to a port group that is not compiled yet."""

    # -- writing -------------------------------------------------------------------------------------------------

    def set(self, unit: UnitKey, items: tuple[Item, ...]) -> None:
        """Replace the items of one unit."""
        old = self._items.get(unit, ())
        if old == items:
            return
        self._rows_of.pop(unit, None)
        if items:
            self._items[unit] = items
        else:
            self._items.pop(unit, None)
        objects: dict[ObjectKey, list[ObjectItem]] = {}
        if old:
            objects = self._replace(unit, old, items)
        else:
            for item in items:
                if isinstance(item, OBJECT_ITEMS):
                    objects.setdefault(_about(item), []).append(item)
                else:
                    self._add(unit, item)
        for key, object_items in objects.items():
            self._put_objects(key, unit, tuple(object_items))

    def _replace(
        self, unit: UnitKey, old: tuple[Item, ...], items: tuple[Item, ...]
    ) -> dict[ObjectKey, list[ObjectItem]]:
        """Apply the difference of a unit's items. Return all its items for each object that has a changed one."""
        before, old_objects = _partition(old)
        after, objects = _partition(items)
        for about, item in before.items():
            if after.get(about) != item:
                self._remove(unit, item, replaced=about in after)
        for about, item in after.items():
            if before.get(about) != item:
                self._add(unit, item)
        keys = {**old_objects, **objects}
        return {key: objects.get(key, []) for key in keys if objects.get(key) != old_objects.get(key)}

    def _put_objects(self, key: ObjectKey, unit: UnitKey, items: tuple[ObjectItem, ...]) -> None:
        if items:
            self._objects.put(key, unit, items)
            if self.contested is not None and len(self._objects.all(key)) > 1:
                self.contested.objects.add(key)
        else:
            self._objects.discard(key, unit)
        self._touched.objects[key] = None

    def _add(self, unit: UnitKey, item: Item) -> None:
        """Record one item of a unit, and mark what it touches. `_put_objects` records those for Kubernetes."""
        if isinstance(item, Row):
            self._add_row(unit, item)
        elif isinstance(item, Member):
            self._add_member(unit, item)
        elif isinstance(item, Claim):
            self._claims.put(item.owner, unit, item)
            self._touched.claims[item.owner] = None
        elif isinstance(item, Hold):
            self._holds.put(item.scope, unit, None)
        elif isinstance(item, Pool):
            self._pools[item.name] = item
            self._touched.pools[item.name] = None

    def _remove(self, unit: UnitKey, item: Item, *, replaced: bool) -> None:
        if isinstance(item, Row):
            if not replaced:  # Otherwise `_add` detects the change.
                self._remove_row(unit, item)
        elif isinstance(item, Member):
            self._remove_member(unit, item)
        elif isinstance(item, Claim):
            if not replaced:
                self._claims.discard(item.owner, unit)
            self._touched.claims[item.owner] = None
        elif isinstance(item, Pool):
            self._pools.pop(item.name, None)
            self._touched.pools[item.name] = None
        elif isinstance(item, Hold):
            self._remove_hold(unit, item)

    def _add_row(self, unit: UnitKey, row: Row) -> None:
        key = (row.table, row.key)
        wanted = self.row(*key)
        self._rows.put(key, unit, row)
        if self.contested is not None and wanted is not None and row != wanted:
            self.contested.rows.add(key)
        if wanted is not None and isinstance(row.key, str) and (row != wanted or key in self.disputes.owners):
            self.disputes.decide(key, self._rows.all(key))
        if wanted is None or self.row(*key) != wanted:
            self._touched.rows[key] = None

    def _remove_row(self, unit: UnitKey, row: Row) -> None:
        """Withdraw one unit's row. The key is touched only if the winning row changes."""
        key = (row.table, row.key)
        wanted = self.row(*key)
        self._rows.discard(key, unit)
        if key in self.disputes.owners:
            self.disputes.decide(key, self._rows.all(key))
        if self.row(*key) != wanted:
            self._touched.rows[key] = None

    def _add_member(self, unit: UnitKey, member: Member) -> None:
        key = (member.table, member.key)
        columns = self._members.get(key)
        if columns is None:
            columns = self._members[key] = {}
        owners = columns.get(member.column)
        if owners is None:
            owners = columns[member.column] = Owners()
        is_new = member.value not in owners
        if self.contested is not None and not is_new and owners.first(member.value) != member.entry:
            self.contested.rows.add(key)
        owners.put(member.value, unit, member.entry)
        self._touch_member(key, member)
        if member.table == _PORT_GROUP and isinstance(port := member.value, Ref):
            if is_new:
                self._groups_of[port] = (*self._groups_of.get(port, ()), member.key)
            if self._rows.first(key) is None:
                self._early[port.table, port.key] = None

    def _remove_member(self, unit: UnitKey, member: Member) -> None:
        key = (member.table, member.key)
        columns = self._members.get(key, {})
        if member.column in columns:
            columns[member.column].discard(member.value, unit)
            is_last = member.value not in columns[member.column]
            if is_last and member.table == _PORT_GROUP and isinstance(member.value, Ref):
                self._leave_group(member.value, member.key)
            if not columns[member.column]:
                del columns[member.column]
                if not columns:
                    del self._members[key]
        self._touch_member(key, member)

    def _leave_group(self, port: Ref, group: Key) -> None:
        others = tuple(other for other in self._groups_of.pop(port, ()) if other != group)
        if others:
            self._groups_of[port] = others

    def _remove_hold(self, unit: UnitKey, hold: Hold) -> None:
        """Withdraw one unit's hold. A named scope is released only with its last hold."""
        self._holds.discard(hold.scope, unit)
        if isinstance(hold.scope, Ref):
            self._touched.rows[hold.scope.table, hold.scope.key] = None
        elif hold.scope not in self._holds:
            self._touched.released.add(hold.scope)

    def _touch_member(self, key: RowKey, item: Member) -> None:
        partial = self._touched.rows.setdefault(key, set())
        if partial is not None:
            partial.add((item.column, item.value))

    def drop(self, unit: UnitKey, item: Item) -> None:
        """Remove a stray item from the merged view. The self-check uses this for repairs."""
        if isinstance(item, OBJECT_ITEMS):
            key = _about(item)
            self._put_objects(key, unit, tuple(i for i in self._objects.all(key)[unit] if i != item))
        else:
            self._remove(unit, item, replaced=False)

    def report_disputes(self) -> None:
        """Give an event to each object that did not get a row. Call this once everything is compiled."""
        self._touched.objects.update(dict.fromkeys(self.disputes.report()))

    def rules_touched(self) -> bool:
        """Return whether an ACL, port group or address set changed in more than its members."""
        touched_rows = self._touched.rows.items()
        return any(members is None and key[0] in TRAFFIC_RULES for key, members in touched_rows)

    def port_withdrawn(self) -> bool:
        """Return whether `withdrawn` is true for any switch port."""
        return any(table == _PORT and self.row(table, key) is None for table, key in self._touched.rows)

    def withdrawn(self, table: str, key: Key) -> bool:
        """Return whether the last unit that yielded a row has stopped to do so since the last `take_touched`."""
        return (table, key) in self._touched.rows and self.row(table, key) is None

    def early(self, table: str, key: Key) -> bool:
        """Return whether a port's insertion must wait, because its policies are not compiled for its VPC yet."""
        return (table, key) in self._early

    def take_early(self) -> Iterable[RowKey]:
        """Return and clear the ports that wait for their policies. Call this once everything is compiled."""
        early, self._early = self._early, {}
        return early

    def take_touched(self) -> Touched:
        """Return and clear the keys that changed since the last call."""
        touched, self._touched = self._touched, Touched(rows={}, objects={}, claims={}, pools={}, released=set())
        return touched

    # -- reading -------------------------------------------------------------------------------------------------

    def row(self, table: str, key: Key) -> Row | None:
        """Return the desired row, or None. If several units yield it, this is the version of `row_owner`."""
        if self.disputes.owners and (owner := self.disputes.owners.get((table, key))):
            return self._rows.all((table, key))[owner]
        return self._rows.first((table, key))

    def members(self, table: str, key: Key) -> Mapping[str, MemberOwners]:
        """Return a row's desired members, by column."""
        return self._members.get((table, key), _NO_MEMBERS)

    def memberships(self, port: Ref) -> Iterator[Member]:
        """Yield a port's desired memberships in port groups, whichever units yield them."""
        for group in self._groups_of.get(port, ()):
            entries = self._members[_PORT_GROUP, group]["ports"].all(port).values()
            if None in entries:  # Any other entry only keeps an existing membership.
                yield Member(_PORT_GROUP, group, "ports", port)

    def items(self, kind: str, key: str) -> Sequence[ObjectItem]:
        """Return all items for one Kubernetes object, ordered by unit."""
        wanted = self._objects.all((kind, key))
        items = [item for unit in sorted(wanted) for item in wanted[unit]]
        items += self.disputes.events.get((kind, key), ())
        return items

    def claim(self, owner: str) -> Claim | None:
        """Return the claim of an owner, or None."""
        return self._claims.first(owner)

    def claimant(self, owner: str) -> UnitKey | None:
        """Return the unit that yields the claim of an owner, or None."""
        return self._claims.owner(owner)

    def claims(self) -> Iterator[str]:
        """Iterate over the owners of all claims."""
        return iter(self._claims)

    def row_keys(self) -> Iterator[RowKey]:
        """Iterate over the keys of all desired rows."""
        return iter(self._rows)

    def member_keys(self) -> Iterator[RowKey]:
        """Iterate over the keys of all rows that have desired members."""
        return iter(self._members)

    def object_keys(self) -> Iterator[ObjectKey]:
        """Iterate over the keys of all objects that have items."""
        return chain(self._objects, (key for key in self.disputes.events if key not in self._objects))

    def units_of_row(self, table: str, key: Key) -> list[UnitKey]:
        """Return the units that yield a row or one of its members."""
        units = set(self._rows.all((table, key)))
        for values in self.members(table, key).values():
            for value in values:
                units.update(values.all(value))
        return sorted(units)

    def row_owner(self, table: str, key: Key) -> UnitKey | None:
        """Return the unit whose version of a row wins, or None."""
        return self.disputes.owners.get((table, key)) or self._rows.owner((table, key))

    def owner_text(self, table: str, key: Key) -> str:
        """Return `row_owner` for a log, or "" if no unit yields the row."""
        return " ".join(self.row_owner(table, key) or ()).strip()

    def rows_of(self, unit: UnitKey) -> Set[RowKey]:
        """Return the keys of the rows that a unit yields or adds members to, in order."""
        found = self._rows_of.get(unit)
        if found is None:
            items = self._items.get(unit, ())
            found = {(i.table, i.key): None for i in items if isinstance(i, Row | Member)}.keys()
            if len(items) > 50:
                self._rows_of[unit] = found
        return found

    def units_of_object(self, kind: str, key: str) -> list[UnitKey]:
        """Return the units that have items for an object."""
        return sorted(self._objects.all((kind, key)))

    def pool(self, name: str) -> Pool | None:
        """Return the address range of a subnet or IPPool, or None."""
        return self._pools.get(name)

    def held(self, scope: str | Ref) -> bool:
        """Return whether a `Hold` protects the undesired rows of a scope."""
        return scope in self._holds

    def versions(self, table: str, key: Key) -> Mapping[UnitKey, Row]:
        """Return each unit's version of a row."""
        return self._rows.all((table, key))

    def items_by_unit(self, kind: str, key: str) -> Mapping[UnitKey, tuple[ObjectItem, ...]]:
        """Return each unit's items for an object."""
        return self._objects.all((kind, key))

    def shared_rows(self) -> Iterator[tuple[RowKey, Mapping[UnitKey, Row]]]:
        """Iterate over the rows that several units yield, with each version. The store may change meanwhile."""
        return ((key, self._rows.all(key)) for key in self._rows.shared())

    def shared_objects(self) -> Iterator[tuple[ObjectKey, Mapping[UnitKey, tuple[ObjectItem, ...]]]]:
        """Iterate over the objects that several units have items for. The store may change meanwhile."""
        return ((key, self._objects.all(key)) for key in self._objects.shared())

    def clashes(self) -> list[tuple[RowKey, list[UnitKey]]]:
        """Return the rows for which units yield different versions, with those units."""
        return [
            (key, sorted(owners))
            for key in self._rows
            if len(owners := self._rows.all(key)) > 1 and any(row != self._rows.first(key) for row in owners.values())
        ]

    def merged(self, unit: UnitKey, item: Item) -> bool:
        """Return whether the merged view contains a unit's item."""
        if isinstance(item, Row):
            return self._rows.all((item.table, item.key)).get(unit) == item
        if isinstance(item, Member):
            values = self.members(item.table, item.key).get(item.column)
            owners = values.all(item.value) if values is not None else {}
            return unit in owners and owners[unit] == item.entry
        if isinstance(item, Claim):
            return self._claims.all(item.owner).get(unit) == item
        if isinstance(item, Hold):
            return unit in self._holds.all(item.scope)
        if isinstance(item, Pool):
            return self._pools.get(item.name) == item
        return item in self._objects.all(_about(item)).get(unit, ())

    def merged_items(self) -> Iterator[tuple[UnitKey, Item]]:
        """Yield every item of the merged view, except pools, with its unit. The store may change meanwhile."""
        for row_key in list(self._rows):
            yield from list(self._rows.all(row_key).items())
        for table, key in list(self._members):
            for column, values in list(self.members(table, key).items()):
                for value in list(values):
                    for unit, entry in list(values.all(value).items()):
                        yield unit, Member(table, key, column, value, entry)
        for owner in list(self._claims):
            yield from list(self._claims.all(owner).items())
        for scope in list(self._holds):
            yield from [(unit, Hold(scope)) for unit in list(self._holds.all(scope))]
        for object_key in list(self._objects):
            for unit, items in list(self._objects.all(object_key).items()):
                yield from [(unit, item) for item in items]

    def units(self) -> Iterator[UnitKey]:
        """Iterate over the units that have items."""
        return iter(self._items)

    def snapshot_of(self, unit: UnitKey) -> tuple[Item, ...]:
        """Return the items of one unit."""
        return self._items.get(unit, ())

    def snapshot(self) -> dict[UnitKey, tuple[Item, ...]]:
        """Return all items by unit, for comparison with another store."""
        return dict(self._items)


def identity(item: Item) -> tuple[Any, ...]:
    """Return the key that identifies an item's target. A newer item with the same key replaces it."""
    if isinstance(item, Row):
        return ("row", item.table, item.key)
    if isinstance(item, Member):
        return ("member", item.table, item.key, item.column, item.value)
    if isinstance(item, Claim):
        return ("claim", item.owner)
    if isinstance(item, Hold):
        return ("hold", item.scope)
    if isinstance(item, Pool):
        return ("pool", item.name)
    if isinstance(item, Event):
        return ("Event", item.kind, item.key, item.type, item.reason, item.message)
    return (type(item).__name__, item.kind, item.key, getattr(item, "name", ""))


def identified(items: Iterable[Item]) -> dict[tuple[Any, ...], Item]:
    """Return the items by `identity`. Of several with the same identity, the last one wins."""
    return {identity(item): item for item in items}


def _partition(items: Iterable[Item]) -> tuple[dict[tuple[Any, ...], Item], dict[ObjectKey, list[ObjectItem]]]:
    """Return the items that are not for Kubernetes by `identity`, and the others by their object.

    `identity` does not suffice for the latter: a unit may yield several Annotations for one object, and all apply.
    """
    by_identity: dict[tuple[Any, ...], Item] = {}
    by_object: dict[ObjectKey, list[ObjectItem]] = {}
    for item in items:
        if isinstance(item, OBJECT_ITEMS):
            by_object.setdefault(_about(item), []).append(item)
        else:
            by_identity[identity(item)] = item
    return by_identity, by_object


def _about(item: ObjectItem) -> ObjectKey:
    return item.kind, item.key
