"""Finds the rows and objects for which two units desire different values.

For a row or map entry, only one value is written, so the other unit's object does not work as specified. For a
Kubernetes object, the writer can end up reverting its own writes. The cause is two objects that request the same
resource, or a bug in `compile/`. The search runs on demand and keeps no state.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from ovnbridge.engine.desired import Contested, DesiredStore, MemberOwners, UnitKey
from ovnbridge.engine.items import KEEP_ONLY, Absent, Annotations, Finalizer, Labels, Object, ObjectItem, Spec, Status
from ovnbridge.model.ovn import Key


class Conflict(NamedTuple):
    """One conflict. `where` is an OVN table or a Kubernetes kind, and `part` is what the units disagree on."""

    where: str
    key: Key
    part: str
    units: tuple[UnitKey, ...]


def search(desired: DesiredStore) -> Iterator[Conflict | None]:
    """Yield each conflict, and None after each step. The store may change between two steps."""
    places = all_places(desired)
    for row in places.rows:
        yield from of_row(desired, *row) or (None,)
    for kind, name in places.objects:
        yield from of_object(desired, kind, name) or (None,)


def all_places(desired: DesiredStore) -> Contested:
    """Return every row and object that can have a conflict."""
    rows = {key for key, _ in desired.shared_rows()}.union(desired.member_keys())
    return Contested(rows, {key for key, _ in desired.shared_objects()})


def of_row(desired: DesiredStore, table: str, key: Key) -> list[Conflict]:
    """Return the conflicts about a row and the entries of its maps."""
    found = [_conflict(table, key, "the row", desired.versions(table, key))]
    for column, entries in desired.members(table, key).items():
        if _is_map(entries):
            found += [_conflict(table, key, f"{column}[{value}]", entries.all(value)) for value in entries.shared()]
    return [conflict for conflict in found if conflict is not None]


def of_object(desired: DesiredStore, kind: str, name: str) -> list[Conflict]:
    """Return the conflicts about the parts of an object."""
    parts: dict[str, dict[UnitKey, Any]] = {}
    for unit, wanted in desired.items_by_unit(kind, name).items():
        for part, value in (pair for item in wanted for pair in _parts(item)):
            parts.setdefault(part, {})[unit] = value
    found = (_conflict(kind, name, part, values) for part, values in parts.items())
    return [conflict for conflict in found if conflict is not None]


def conflicts(desired: DesiredStore) -> list[Conflict]:
    """Return all conflicts."""
    return sorted((found for found in search(desired) if found is not None), key=str)


def _is_map(entries: MemberOwners) -> bool:
    """Return whether a member column is a map. Units cannot disagree about a value of a set column."""
    return entries.first(next(iter(entries))) not in (None, KEEP_ONLY)


def _conflict(where: str, key: Key, part: str, values: Mapping[UnitKey, Any]) -> Conflict | None:
    first = next(iter(values.values()), None)
    differ = any(value != first for value in values.values())
    return Conflict(where, key, part, tuple(sorted(values))) if differ else None


def _parts(item: ObjectItem) -> Iterator[tuple[str, Any]]:
    """Yield each part of an object that an item sets, with its value."""
    match item:
        case Annotations(values=values) | Labels(values=values):
            word = "annotation" if isinstance(item, Annotations) else "label"
            yield from ((f"{word} {name}", value) for name, value in values.items())
        case Spec(fields=fields):
            yield from ((f"spec.{name}", value) for name, value in fields.items())
        case Finalizer(name=name, present=present):
            yield f"finalizer {name}", present
        case Status(value=value):
            yield "the status", value
        case Object(body=body):
            yield "whether it exists", True
            yield "the new object", body
        case Absent():
            yield "whether it exists", False
