"""The parts of a database schema that determine the types of values.

`client.py` reads the schema on each connection. It is used to detect server features (`has_table`, `has_column`), and
by `encode.py` to convert values.
"""

from __future__ import annotations

import enum
from collections.abc import Mapping
from typing import Any, Final

import msgspec

EMPTY_SET: Final[frozenset[Any]] = frozenset()
_DEFAULTS: Final[Mapping[str, Any]] = {
    "string": "",
    "integer": 0,
    "real": 0.0,
    "boolean": False,
    "uuid": "00000000-0000-0000-0000-000000000000",
}


class Kind(enum.Enum):
    """The Python representation of a column's values."""

    SCALAR = enum.auto()
    OPTIONAL = enum.auto()
    SET = enum.auto()
    MAP = enum.auto()


class Column(msgspec.Struct, frozen=True):
    """The type of a column. `key` and `value` are base types. A `composite` column is updated by differences."""

    name: str
    kind: Kind
    key: str
    value: str | None
    composite: bool
    ref_table: str | None
    ref_strong: bool
    allowed: frozenset[Any] | None = None
    """The enumerated values that the column's keys may have, or None for any."""

    @property
    def default(self) -> Any:
        """The default value, which the server omits (RFC 7047, 5.2.1). It is shared, so never modify it."""
        if self.kind is Kind.SCALAR:
            return _DEFAULTS[self.key]
        if self.kind is Kind.OPTIONAL:
            return None
        return {} if self.kind is Kind.MAP else EMPTY_SET


class Table(msgspec.Struct, frozen=True):
    """A table. Rows of a non-`root` table are deleted with the last strong reference to them."""

    name: str
    columns: Mapping[str, Column]
    root: bool


class DatabaseSchema(msgspec.Struct, frozen=True):
    """The tables and columns of a server's database."""

    name: str
    version: str
    tables: Mapping[str, Table]

    def has_table(self, table: str) -> bool:
        return table in self.tables

    def has_column(self, table: str, column: str) -> bool:
        known = self.tables.get(table)
        return known is not None and column in known.columns

    def allows(self, table: str, column: str, value: Any) -> bool:
        """Return whether the column exists and its enumeration, if any, includes the value."""
        if not self.has_column(table, column):
            return False
        allowed = self.tables[table].columns[column].allowed
        return allowed is None or value in allowed

    def column(self, table: str, column: str) -> Column:
        return self.tables[table].columns[column]

    @classmethod
    def from_json(cls, document: Mapping[str, Any]) -> DatabaseSchema:
        tables = document["tables"]
        # RFC 7047, 3.2: when no table is declared a root, all are.
        rooted = any(table.get("isRoot") for table in tables.values())
        return cls(
            name=document["name"],
            version=document.get("version", ""),
            tables={
                name: Table(
                    name=name,
                    columns={c: _column(c, spec["type"]) for c, spec in table["columns"].items()},
                    root=not rooted or bool(table.get("isRoot")),
                )
                for name, table in tables.items()
            },
        )


def _column(name: str, spec: Any) -> Column:
    """Parse a column's type, as section 3.2 of RFC 7047 defines it."""
    if isinstance(spec, str):
        spec = {"key": spec}
    key = spec["key"] if isinstance(spec["key"], dict) else {"type": spec["key"]}
    value = spec.get("value")
    if isinstance(value, dict):
        value = value["type"]
    least, most = spec.get("min", 1), spec.get("max", 1)
    if value is not None:
        kind = Kind.MAP
    elif most != 1:
        kind = Kind.SET
    else:
        kind = Kind.SCALAR if least == 1 else Kind.OPTIONAL
    return Column(
        name=name,
        kind=kind,
        key=key["type"],
        value=value,
        composite=most != 1,
        ref_table=key.get("refTable"),
        ref_strong="refTable" in key and key.get("refType", "strong") == "strong",
        allowed=_allowed(key.get("enum")),
    )


def _allowed(enumeration: Any) -> frozenset[Any] | None:
    """Parse an `enum`, which is a set or a single atom (RFC 7047, 3.2)."""
    if enumeration is None:
        return None
    return frozenset(enumeration[1]) if isinstance(enumeration, list) else frozenset((enumeration,))
