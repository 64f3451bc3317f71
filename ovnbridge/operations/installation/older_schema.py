"""Makes the rows of NB fit an older schema.

A conversion drops the tables and columns that the schema lacks, but it fails at a value that the schema rejects. This
module reads the allowed values from that schema, so it needs no list of what OVN has added.

For example, OVN 24.03 rejects `ipv6_src` in a load balancer's `selection_fields`, which loses that element. OVN 23.03
rejects the action `pass`. An ACL needs an action, so it is deleted. Another program's row is never changed.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from typing import Any

from ovnbridge.model.ovn import NORTHBOUND
from ovnbridge.operations.installation.cluster import Json
from ovnbridge.operations.installation.wire_rows import detach, elements, marked, operation, removal
from ovnbridge.ovsdb.log import WireTables


def fitted(tables: WireTables, schema: Json) -> Iterator[list[Json]]:
    """Yield the changes after which the schema accepts each row with the vendor mark."""
    for table in sorted(NORTHBOUND.keys() & schema["tables"].keys()):
        for column, definition in schema["tables"][table]["columns"].items():
            kind = definition["type"]
            if isinstance(kind, dict) and isinstance(kind["key"], dict) and "value" not in kind:
                yield from _fitted_column(tables, table, column, kind)


def _fitted_column(tables: WireTables, table: str, column: str, kind: Json) -> Iterator[list[Json]]:
    for uuid, row in marked(tables, table):
        values = elements(row.get(column))
        rejected = [value for value in values if not _accepts(kind["key"], value)]
        if not rejected:
            continue
        is_required = len(values) - len(rejected) < kind.get("min", 1)
        yield list(_deletion(tables, table, uuid)) if is_required else [removal(table, uuid, column, rejected)]


def _accepts(kind: Json, value: Any) -> bool:
    if "enum" in kind:
        return value in elements(kind["enum"])
    if kind["type"] == "integer":
        return bool(kind.get("minInteger", -math.inf) <= value <= kind.get("maxInteger", math.inf))
    return "maxLength" not in kind or len(value) <= int(kind["maxLength"])


def _deletion(tables: WireTables, table: str, uuid: str) -> Iterator[Json]:
    for parent_table, column in NORTHBOUND[table].parents:
        for parent_uuid, parent in tables.get(parent_table, {}).items():
            if ["uuid", uuid] in elements(parent.get(column)):
                yield detach(parent_table, parent_uuid, column, uuid)
    yield operation("delete", table, uuid)
