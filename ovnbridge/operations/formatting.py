"""Formats keys, values and changes for the text and JSON output of `plan`, `explain` and `doctor`."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence, Set
from typing import Any, Final

import msgspec

from ovnbridge.controller import ControllerState
from ovnbridge.engine.desired import UnitKey
from ovnbridge.engine.diff import Change, Mutate, Update
from ovnbridge.kube.plan import Write
from ovnbridge.model.ovn import NORTHBOUND, Key, Ref
from ovnbridge.model.text import printable

_UUID: Final = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_FAILS: Final = {"Ready": "False", "Validated": "False", "Error": "True", "NetworkUnavailable": "True", "Evpn": "False"}
"""For each condition type, the status that indicates a failure."""
_MAX_LENGTH: Final = 160
"""Maximum length of a value in text output. JSON is not truncated."""


def as_json(value: Any) -> bytes:
    """Encode a value for `--output json`. Address counts of IPv6 subnets may exceed 64 bits."""
    return msgspec.json.format(msgspec.json.encode(value), indent=2) + b"\n"


def as_text(lines: Iterable[str]) -> str:
    """Join lines of output. Control characters are escaped, so that a tenant's text cannot add a line."""
    return "\n".join(map(printable, lines))


def key_text(key: Key | Sequence[Any]) -> str:
    """Format a natural key as one line."""
    return key if isinstance(key, str) else " | ".join(str(part) for part in key)


def not_examined(why: str) -> str:
    """Return the line that reports why OVN SB was not examined."""
    return f"not examined: OVN SB ({why})"


def complaints(value: Any) -> dict[str, list[str]]:
    """Return an object's failing conditions, grouped by `Reason: message`."""
    by_reason: dict[str, list[str]] = {}
    for condition in getattr(getattr(value, "status", None), "conditions", None) or ():
        if condition.status == _FAILS.get(condition.type):
            parts = (getattr(condition, "reason", ""), getattr(condition, "message", ""))
            listed = by_reason.setdefault(": ".join(filter(None, parts)), [])
            state = f"{condition.type} is {condition.status}"
            if state not in listed:  # A ProviderNetwork has the condition once for each node.
                listed.append(state)
    return by_reason


def failing(value: Any) -> Iterator[str]:
    """Yield one line for each reason among an object's failing conditions."""
    for words, conditions in complaints(value).items():
        yield ", ".join([*conditions, words] if words else conditions)


def unit_text(unit: UnitKey) -> str:
    """Format a unit's name and key as one line."""
    return f"{unit.unit} {unit.key}".rstrip()


def plain(value: Any) -> Any:
    """Convert a column value or a part of an item to JSON types, in a stable order."""
    if isinstance(value, Ref):
        return f"{value.table}:{key_text(value.key)}"
    if isinstance(value, frozenset | set):
        return sorted((plain(entry) for entry in value), key=str)
    if isinstance(value, Mapping):
        return {str(name): plain(entry) for name, entry in sorted(value.items())}
    if isinstance(value, list | tuple):
        return [plain(entry) for entry in value]
    return msgspec.to_builtins(value) if isinstance(value, msgspec.Struct) else value


def named(state: ControllerState, value: Any) -> Any:
    """Replace the row UUIDs in a column value with references by natural key."""
    if isinstance(value, Mapping):
        return {name: named(state, entry) for name, entry in value.items()}
    if isinstance(value, Set):
        return frozenset(named(state, entry) for entry in value)
    if not isinstance(value, str) or not _UUID.fullmatch(value):
        return value
    keys = ((table, state.replica.key_of(table, value)) for table in NORTHBOUND)
    return next((Ref(table, key) for table, key in keys if key is not None), value)


def change_text(state: ControllerState, change: Change) -> str:
    """Describe the change to an existing row. Returns "" for an insert or a delete."""
    if isinstance(change, Update):
        before = named(state, change.before)
        return "; ".join(
            f"{name}: {_short(before.get(name))} → {_short(value)}" for name, value in change.columns.items()
        )
    if isinstance(change, Mutate):
        sides = (("add", change.add), ("remove", named(state, change.remove)))
        return f"{change.column}: {', '.join(f'{verb} {_short(values)}' for verb, values in sides if values)}"
    return ""


def write_text(state: ControllerState, kind: str, key: str, write: Write) -> str:
    """Describe a write to an object: each changed field or annotation, with its old and new value."""
    if write.verb == "delete":
        return ""
    body = {name: value for name, value in write.body.items() if name not in ("apiVersion", "kind")}
    if write.verb == "create":
        leaves = _leaves(body.get("spec") or {})
        return _shortened("; ".join(f"{path}: {_short(value)}" for path, value in leaves))
    actual = state.world.get(kind, key)
    before = dict(_leaves(msgspec.to_builtins(actual))) if actual is not None else {}
    changes = []
    for path, value in _leaves(body):
        if path != "metadata.uid" and before.get(path) != value and "Time" not in path:
            changes.append(f"{path}: {_short(before.get(path))} → {_short(value)}")
    return "; ".join(changes)


def _leaves(value: Any, path: str = "") -> Iterator[tuple[str, Any]]:
    """Yield the path and value of each leaf of a JSON object. Names with dots or slashes are in brackets."""
    if not isinstance(value, Mapping) or not value:
        yield path, value
        return
    for name, entry in value.items():
        if "." in name or "/" in name:
            step = f"[{name}]"
        elif path:
            step = f".{name}"
        else:
            step = name
        yield from _leaves(entry, path + step)


def _short(value: Any) -> str:
    """Format a value as one line of limited length."""
    converted = plain(value)
    if isinstance(converted, list):
        return _shortened(f"[{', '.join(map(str, converted))}]")
    if isinstance(converted, dict):
        entries = ", ".join(f"{name}={entry}" for name, entry in converted.items())
        return _shortened("{" + entries + "}")
    if converted is None or converted == "":
        return "nothing"
    return _shortened(str(converted))


def _shortened(text: str) -> str:
    return text if len(text) <= _MAX_LENGTH else f"{text[:_MAX_LENGTH]}…"
