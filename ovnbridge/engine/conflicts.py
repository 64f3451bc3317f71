"""Finds the rows and objects for which two units desire different values.

For a row or map entry, only one value is written, so the other unit's object does not work as specified. For a
Kubernetes object, the writer can end up reverting its own writes. The cause is two objects that request the same
resource, or a bug in `compile/`. The search runs on demand and keeps no state.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from ovnbridge.engine.desired import DesiredStore, MemberOwners, UnitKey
from ovnbridge.engine.items import STANDS, Absent, Annotations, Finalizer, Labels, Object, ObjectItem, Spec, Status
from ovnbridge.model.ovn import Key


class Conflict(NamedTuple):
    """One conflict. `where` is an OVN table or a Kubernetes kind, and `part` is what the units disagree on."""

    where: str
    key: Key
    part: str
    units: tuple[UnitKey, ...]


def search(desired: DesiredStore) -> Iterator[Conflict | None]:
    """Yield each conflict, and None after each step. The store may change between two steps."""
    for (table, key), rows in desired.shared_rows():
        yield _conflict(table, key, "the row", rows)
    for table, key in list(desired.member_keys()):
        found = [
            _conflict(table, key, f"{column}[{value}]", entries.all(value))
            for column, entries in desired.members(table, key).items()
            if _is_map(entries)
            for value in entries.shared()
        ]
        yield from found or (None,)
    for (kind, name), items in desired.shared_objects():
        parts: dict[str, dict[UnitKey, Any]] = {}
        for unit, wanted in items.items():
            for part, value in (pair for item in wanted for pair in _parts(item)):
                parts.setdefault(part, {})[unit] = value
        yield from [_conflict(kind, name, part, values) for part, values in parts.items()]


def conflicts(desired: DesiredStore) -> list[Conflict]:
    """Return all conflicts."""
    return [found for found in search(desired) if found is not None]


def _is_map(entries: MemberOwners) -> bool:
    """Return whether a member column is a map. Units cannot disagree about a value of a set column."""
    return entries.first(next(iter(entries))) not in (None, STANDS)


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
