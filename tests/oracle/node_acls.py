"""The ACLs that exempt a pod's own node belong to policies, which the oracle does not describe."""

from __future__ import annotations

import copy
from typing import Any

from tests.oracle.world import Json


def without(tables: Any) -> Any:
    """Return a database without the ACLs of the nodes' port groups."""
    tables = copy.deepcopy(tables)
    for group in tables["Port_Group"].values():
        if group["name"].startswith("node."):
            for uuid in group["acls"]:
                del tables["ACL"][uuid]
            group["acls"] = frozenset()
    return tables


def other_operations(operations: list[Json]) -> list[Json]:
    """Return a plan's operations without those that insert these ACLs."""

    def inserts(one: Json) -> bool:
        return (one.get("table"), one["operation"]) == ("ACL", "insert") and one["key"][0].startswith("node.")

    return [one for one in operations if not inserts(one)]
