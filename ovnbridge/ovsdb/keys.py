"""Computes the natural keys (`model.ovn.TableFacts.key`) of rows, and derives UUIDs from them.

`replica.py` needs the key of every incoming row, so one specialized function is built for each table.
"""

from __future__ import annotations

import hashlib
import uuid
from collections.abc import Callable, Mapping
from typing import Any, Final, TypeAlias

from ovnbridge.model.ovn import Key, TableFacts

KeyFunction: TypeAlias = Callable[[Mapping[str, Any], Key], Key]
"""Computes a row's natural key from the row and its parent's natural key."""

NAMESPACE: Final = uuid.UUID("6f766e62-7269-5467-8565-000000000000").bytes
_NUMBERS: Final = frozenset({"tier", "priority", "tag"})
"""The key columns that default to 0, not "", if the server's schema lacks them."""
_AS_TEXT: Final = frozenset({"id", "metadata", "tunnel_key"})
"""The integer columns that are a table's whole key. Such a key is a str, like a name."""
_VARIANT: Final = {digit: "89ab"[int(digit, 16) & 3] for digit in "0123456789abcdef"}
"""Maps a hex digit to one whose upper two bits are 10, the UUID variant (RFC 4122, 4.1.1)."""

_prefixes: dict[tuple[str, str], bytes] = {}


def key_function(facts: TableFacts) -> KeyFunction:
    """Build the key function of a table. An empty or missing part is "", or 0 for a number."""
    parts = [_part(entry) for entry in facts.key]
    if not parts:
        return lambda row, parent: ()
    if len(parts) == 1:
        (only,) = parts
        return only
    return lambda row, parent: tuple([part(row, parent) for part in parts])


def _part(entry: str) -> Callable[[Mapping[str, Any], Key], Any]:
    if entry == "@parent":
        return lambda row, parent: parent
    column, _, subkey = entry.partition(":")
    if subkey:
        return lambda row, parent: row[column].get(subkey, "") if column in row else ""
    if column in _AS_TEXT:
        return lambda row, parent: str(row[column])
    default: Any = 0 if column in _NUMBERS else ""

    def value(row: Mapping[str, Any], parent: Key) -> Any:
        found = row.get(column)
        return default if found is None else found

    return value


def key_columns(facts: TableFacts) -> frozenset[str]:
    """Return the columns that a row's key depends on."""
    return frozenset(entry.partition(":")[0] for entry in facts.key if entry != "@parent")


def derive(database: str, table: str, key: Key, salt: str = "") -> str:
    """Derive a new row's version 5 UUID from its key, so that the same row cannot be inserted twice."""
    if (prefix := _prefixes.get((database, table))) is None:
        prefix = _prefixes[database, table] = NAMESPACE + f"{database}/{table}/".encode()
    text = hashlib.sha1(prefix + f"{key!r}/{salt}".encode("utf-8", "surrogatepass")).hexdigest()
    return f"{text[:8]}-{text[8:12]}-5{text[13:16]}-{_VARIANT[text[16]]}{text[17:20]}-{text[20:32]}"
