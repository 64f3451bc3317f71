"""ovnbridge writes one policy for each next hop where Kube-OVN writes one policy with all (differences.md)."""

from __future__ import annotations

import copy
import re
from typing import Any

from tests.oracle.world import Json

_PART = re.compile(r"\((?P<match>.*)\) && ip[46]\.src\[0\.\.(?P<high>\d)\] == \{(?P<values>[\d,]+)\}")
_POLICY = "Logical_Router_Policy"
_GATEWAYS, _ABOVE_GATEWAYS = 29000, 29001
_FEW_ADDRESSES_BITS = 3


def folded(tables: Any) -> Any:
    """Return a database with Kube-OVN's form of these policies. Each source address must match exactly one part."""
    tables = copy.deepcopy(tables)
    policies = tables[_POLICY]
    for router in tables["Logical_Router"].values():
        groups: dict[tuple[int, str, int], dict[str, list[int]]] = {}
        for uuid in router["policies"]:
            if part := _PART.fullmatch(policies[uuid]["match"]):
                group = groups.setdefault((policies[uuid]["priority"], part["match"], int(part["high"])), {})
                group[uuid] = [int(value) for value in part["values"].split(",")]
        for (priority, match, high), group in groups.items():
            assert sorted(value for values in group.values() for value in values) == list(range(2 << high))
            parts = [policies.pop(uuid) for uuid in group]
            hops = frozenset(hop for part in parts for hop in part["nexthops"])
            assert len(hops) == len(parts)
            router["policies"] = frozenset(router["policies"]) - group.keys()
            if priority == _ABOVE_GATEWAYS:
                rows = (policies[uuid] for uuid in router["policies"])
                (all_hops,) = (r["nexthops"] for r in rows if (r["priority"], r["match"]) == (_GATEWAYS, match))
                # The hash may give a next hop none of a very small subnet's addresses.
                assert hops == all_hops or (high < _FEW_ADDRESSES_BITS and hops < all_hops)
            else:
                first = next(iter(group))
                policies[first] = {**parts[0], "match": match, "nexthops": hops}
                router["policies"] |= {first}
    return tables


def other_operations(operations: list[Json]) -> list[Json]:
    """Return a plan's operations without those that insert the parts and delete the policies that they replace."""
    parts = [(o, _PART.fullmatch(o["key"][2])) for o in operations if o.get("table") == _POLICY]
    inserted = [o for o, part in parts if part and o["operation"] == "insert"]
    replaced = [[*o["key"][:2], part["match"]] for o, part in parts if part]
    return [o for o in operations if o not in inserted and not (o["operation"] == "delete" and o["key"] in replaced)]
