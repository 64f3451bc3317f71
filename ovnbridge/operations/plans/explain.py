"""`ovnbridge explain`: finds the units and objects that produce a row, and the rows that an object produces."""

from __future__ import annotations

import difflib
from collections.abc import Collection, Iterable
from typing import Any, Final

from ovnbridge.compile.nodes.chassis import CHASSIS
from ovnbridge.compile.nodes.chassis import FEATURE as OF_CHASSIS
from ovnbridge.compile.options import ours
from ovnbridge.controller import ControllerState
from ovnbridge.engine.desired import RowKey, UnitKey
from ovnbridge.engine.diff import Delete
from ovnbridge.engine.items import Claim, Event, Hold, Pool
from ovnbridge.engine.world import Cell
from ovnbridge.features import FEATURES
from ovnbridge.model.crd.kinds import ALL_KINDS as CRDS
from ovnbridge.model.ovn import NORTHBOUND, Key, Ref
from ovnbridge.operations.formatting import key_text, named, plain, unit_text
from ovnbridge.operations.plans.summary import answer
from ovnbridge.operations.sources.files import InputError

_SHORT: Final = {
    **{short: info.resource.kind for info in CRDS.values() for short in info.short_names},
    "po": "Pod",
    "no": "Node",
    "ns": "Namespace",
    "sts": "StatefulSet",
    "net-attach-def": "NetworkAttachmentDefinition",
    "vm": "VirtualMachine",
    "vmi": "VirtualMachineInstance",
}
_INNER: Final = frozenset({"Options", "Schema", "SubnetUsage", "Refusal"})
"""World tables that do not have Kubernetes objects."""
_TABLES: Final = (*NORTHBOUND, CHASSIS)
"""The tables whose rows can be explained. In SB, the controller manages only chassis."""


def find_table(name: str) -> str | None:
    """Return the NB table, or SB's `Chassis`, that has this name, ignoring case. Returns None if there is none."""
    return next((table for table in _TABLES if table.lower() == name.lower()), None)


def find_kind(name: str) -> str | None:
    """Return the kind for a name such as `pod`, `pods`, `po` or `Pod`, or None if the controller does not read it."""
    wanted = name.lower()
    named = _SHORT.get(wanted, wanted).lower()
    resources = (kind.resource for kind in FEATURES.kinds)
    return next((resource.kind for resource in resources if named in {resource.kind.lower(), resource.plural}), None)


def of_southbound(table: str | None, kind: str | None) -> bool:
    """Return whether the explanation of a table or kind is incomplete without SB."""
    return table == CHASSIS or (table is None and kind in {unit.table for unit in OF_CHASSIS.units})


def unknown(state: ControllerState, name: str) -> InputError:
    """Return the error for a name that is neither a table nor a kind, with suggestions."""
    if (unread := state.unread_table(name)) is not None:
        return InputError(f"the controller does not manage the table {unread}: its rows are foreign, and never touched")
    tables = sorted(_TABLES)
    kinds = [kind.resource.kind for kind in FEATURES.kinds]
    return InputError(
        f"{name} is neither a table nor a kind{_did_you_mean(name, [*tables, *kinds])}\n"
        f"tables: {', '.join(tables)}\nkinds: {', '.join(kinds)}"
    )


def rows_named(state: ControllerState, table: str, name: str) -> list[RowKey]:
    """Return the desired or existing rows of a table that match `name` (see `matching`)."""
    keys = {key for row_table, key in state.engine.desired.row_keys() if row_table == table}
    keys.update(key for row_table, key in state.engine.desired.member_keys() if row_table == table)
    keys.update(state.replica_of(table).keys(table))
    return [(table, key) for key in matching(table, keys, name)]


def matching(table: str, keys: Collection[Key], name: str) -> list[Key]:
    """Return the natural keys that match `name`. Raises InputError with suggestions if none does.

    `name` may be a key as printed (`ovn-cluster | 30000 | ip4.dst == 192.0.2.1`). Otherwise each part between bars must
    equal a part of the key or, failing that, occur in one: `31000`, `ovn-cluster | 10.16.0.0/16`.
    """
    wanted = [part.strip() for part in name.split("|") if part.strip()]
    tests = (
        lambda key: key_text(key) == name or not key,
        lambda key: all(part in _parts(key) for part in wanted),
        lambda key: all(any(part in key_part for key_part in _parts(key)) for part in wanted),
    )
    for test in tests:
        matches = sorted(filter(test, keys), key=str)
        if matches:
            return matches
    raise InputError(f"no {table} {name!r} exists or is desired{_did_you_mean(name, map(key_text, keys))}")


def object_key(state: ControllerState, kind: str, name: str) -> str:
    """Return the World key of an object. The namespace may be omitted if the name is unique.

    Raises InputError with suggestions if the object neither exists nor would be created.
    """
    keys = {
        *state.world.keys(kind),
        *(key for object_kind, key in state.engine.desired.object_keys() if object_kind == kind),
    }
    if name in keys:
        return name
    same = sorted(key for key in keys if key.rpartition("/")[2] == name)
    if len(same) == 1:
        return same[0]
    if same:
        raise InputError(f"{kind} {name} is ambiguous: {', '.join(same)}")
    raise InputError(f"no {kind} {name!r}{_did_you_mean(name, keys)}")


def _parts(key: Key) -> tuple[str, ...]:
    return (key,) if isinstance(key, str) else tuple(map(str, key))


def _did_you_mean(name: str, known: Iterable[str]) -> str:
    by_text = {text.lower(): text for text in known}
    close = difflib.get_close_matches(name.lower(), by_text, n=5, cutoff=0.5)
    if not close:
        close = sorted(text for text in by_text if name.lower() in text)[:5]
    return f"; did you mean {', '.join(repr(by_text[text]) for text in close)}?" if close else ""


def explain_row(state: ControllerState, row: RowKey) -> dict[str, Any]:
    """Explain a row: its desired and actual columns, the units that produce it, and its pending changes."""
    desired = state.engine.desired.row(*row)
    actual = state.replica_of(row[0]).find(*row)
    members = state.engine.desired.members(*row)
    units = state.engine.desired.units_of_row(*row)
    owner = state.engine.desired.row_owner(*row)
    return {
        "table": row[0],
        "key": plain(row[1]),
        "verdict": _verdict(state, row),
        "desired": plain(desired.columns) if desired is not None else None,
        "members": {
            column: {
                str(plain(value)): [unit_text(unit) for unit in values.all(value)] for value in sorted(values, key=str)
            }
            for column, values in members.items()
        },
        "actual": plain(named(state, actual.columns)) if actual is not None else None,
        "owner": unit_text(owner) if owner is not None else None,
        "members_from": [unit_text(unit) for unit in units if unit != owner],
        "because": _reads(state, [owner] if owner is not None else units),
        "ours": desired is not None or (actual is not None and state.owns(row[0], actual)),
        "changes": [type(change).__name__.lower() for change in state.diff(*row)],
    }


def _verdict(state: ControllerState, row: RowKey) -> str:
    """Describe the state of a row in one sentence."""
    desired = state.engine.desired.row(*row)
    changes = state.diff(*row)
    actual = state.replica_of(row[0]).find(*row)
    members = bool(state.engine.desired.members(*row))
    if actual is None and desired is not None and not changes:
        return "is missing, and must be added by another program"
    if actual is None:
        return "is missing, and will be added" if desired is not None else "is missing, and its members wait for it"
    if any(isinstance(change, Delete) for change in changes):
        if desired is not None:
            return "differs from the desired row, and will be recreated"
        return "no object needs it: it will be deleted"
    if changes:
        return "differs from the desired row, and will be changed"
    if desired is not None:
        return "is up to date"
    if members:
        return "is owned by another program; the entries of ovnbridge are up to date"
    verdict = "is foreign: no object needs it, and it is never touched"
    if ours(actual):
        verdict += ", though it has Kube-OVN's mark (it is held, or belongs to an unsupported feature)"
    return verdict


def explain_object(state: ControllerState, kind: str, key: str) -> dict[str, Any]:
    """Explain an object: its summary, the units that write to it, and the output of each unit that reads it.

    The object's own units come first.
    """
    own_units = {UnitKey(unit.unit, unit.key) for unit in state.engine.units_for(kind, key)}
    units = sorted(
        {*state.engine.dependants(Cell(kind, key)), *own_units}, key=lambda unit: (unit not in own_units, unit)
    )
    return {
        "kind": kind,
        "key": key,
        **answer(state, kind, key),
        "exists": state.world.get(kind, key) is not None,
        "written_by": [unit_text(unit) for unit in state.engine.desired.units_of_object(kind, key)],
        "units": [_explain_unit(state, unit) for unit in units],
    }


def _explain_unit(state: ControllerState, unit: UnitKey) -> dict[str, Any]:
    """Describe what one unit compiles: its rows, claim, holds, events and objects."""
    explanation: dict[str, Any] = {
        "unit": unit_text(unit),
        "rows": [f"{table} {key_text(key)}" for table, key in state.engine.desired.rows_of(unit)],
    }
    objects: dict[str, None] = {}
    for item in state.engine.desired.snapshot_of(unit):
        match item:
            case Claim():
                explanation["claim"] = item.owner
            case Hold(scope=Ref() as row):
                explanation.setdefault("holds", []).append(f"{row.table} {key_text(row.key)}")
            case Hold():
                explanation.setdefault("holds", []).append(item.scope)
            case Event():
                explanation.setdefault("events", []).append(f"{item.type} {item.reason}: {item.message}")
            case Pool():
                explanation["addresses_of"] = item.name
            case _ if hasattr(item, "kind"):
                objects[f"{type(item).__name__} of {item.kind} {item.key}"] = None
    if objects:
        explanation["objects"] = list(objects)
    return explanation


def _reads(state: ControllerState, units: Iterable[UnitKey]) -> list[str]:
    """Return the objects that units read, directly or through queries."""
    objects: dict[str, None] = {}
    for unit in units:
        for cell in state.engine.causes(unit):
            if cell.space in _INNER or cell.space.startswith(("keys:", "index:")):
                continue
            if state.world.get(cell.space, cell.key) is not None:
                objects[f"{cell.space} {cell.key}"] = None
    return list(objects)
