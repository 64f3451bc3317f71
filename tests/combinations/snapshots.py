"""Reads NB and the objects' statuses in a form that is equal for equal states."""

from __future__ import annotations

import json
from collections import Counter

from ovnbridge_lab.ovn import file_stem

from ovnbridge.model import resource as kinds
from tests.combinations import convergence

_TABLES_WITH_COUNTERS = ("NB_Global", "Connection")
_WRITTEN_BY_OVN = ("_uuid", "up", "status")
_WITH_COUNTS = (kinds.SUBNET, kinds.VPC, kinds.NODE, kinds.NAMESPACE)
"""The status of these lists or counts other objects, so only its conditions are compared."""


async def northbound_rows(lab):
    """Return a Counter of NB's rows as text. A reference has the name of its row, because UUIDs may change."""
    database = f"unix:{lab.remote.paths.central}/run/{file_stem('nb')}.sock"
    dump = await lab.central_exec("ovsdb-client", "dump", "--format=json", database, "OVN_Northbound", timeout=60)
    rows = []
    for table in map(json.loads, dump.stdout.splitlines()):
        name = table["caption"].removesuffix(" table")
        if name not in _TABLES_WITH_COUNTERS:
            rows += [(name, dict(zip(table["headings"], values))) for values in table["data"]]
    names = {row["_uuid"][1]: row.get("name") for _, row in rows}
    texts = Counter()
    for table, row in rows:
        values = {column: _plain(value, names) for column, value in row.items() if column not in _WRITTEN_BY_OVN}
        texts.update(_texts(table, {column: value for column, value in values.items() if value}))
    return texts


def _texts(table, values):
    """Yield a row as one text, or as one for each value if it has a name. A switch has many values."""
    if table == "Chassis_Template_Var" and "variables" not in values:
        return  # It has no effect, and must stay: ovn-controller fails an assertion if such a row returns.
    if not values.get("name") or table == "ACL":
        yield f"{table} {json.dumps(values)}"
        return
    for column, value in values.items():
        for member in value if isinstance(value, list) else [value]:
            yield f"{table} {values['name']} {column}: {member}"


def _plain(value, names):
    match value:
        case ["uuid", uuid]:
            return _plain(names.get(uuid), names) or ""
        case ["set" | "map", members]:
            return sorted(filter(None, (_plain(member, names) for member in members)), key=str)
        case [key, member]:
            return [key, _plain(member, names)]
    return value


async def statuses(lab, keys):
    """Return what a user sees of each object's state."""
    found = {}
    for key, stored in (await convergence.stored_objects(lab, keys)).items():
        status = dict(stored.get("status") or {})
        conditions = {entry["type"]: entry["status"] for entry in status.pop("conditions", None) or ()}
        found[key] = conditions if key.resource in _WITH_COUNTS else conditions | status
        if key.resource == kinds.POD:
            found[key] |= stored["metadata"].get("annotations", {})
    return found
