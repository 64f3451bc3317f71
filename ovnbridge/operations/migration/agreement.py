"""Lets all nodes agree on the gateways while some still have their old flows. `compile/inherited.py` has the rule."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Final, cast

from ovnbridge.engine.desired import DesiredStore
from ovnbridge.model.ovn import NODES_WAIT
from ovnbridge.operations.installation import databases, rows
from ovnbridge.operations.installation.cluster import Cluster
from ovnbridge.operations.installation.wire_rows import children
from ovnbridge.ovsdb.log import WireTables

_GLOBAL_ROW: Final = {"op": "mutate", "table": "NB_Global", "where": []}


async def begin_wait(cluster: Cluster) -> None:
    """Make the controller hold each floating IP where it is."""
    mark = ["external_ids", "insert", ["map", [[NODES_WAIT, "true"]]]]
    await databases.transact(cluster, [[{**_GLOBAL_ROW, "mutations": [mark]}]])


async def end_wait(cluster: Cluster) -> None:
    """Let the controller move floating IPs again."""
    mark = ["external_ids", "delete", ["set", [NODES_WAIT]]]
    await databases.transact(cluster, [[{**_GLOBAL_ROW, "mutations": [mark]}]])


def blockers(tables: WireTables, desired: DesiredStore, nodes: Mapping[str, str]) -> Iterator[str]:
    """Yield the gateway ports that the plan still gives to another node. `nodes` has the names by chassis."""
    for router in tables.get("Logical_Router", {}).values():
        for _, port in children(tables, router, "ports", "Logical_Router_Port"):
            before = {name: priority for name, priority in rows.chassis_of(tables, port).items() if name in nodes}
            after = _planned(desired, port["name"], nodes) if before else {}
            if not after:
                continue
            old, new = nodes[_first(before)], nodes[_first(after)]
            if old != new:
                yield (
                    f"Vpc {router['name']}: its port {port['name']} would move from {old} to {new}, and have no "
                    f"gateway between their turns. Select {old} as a gateway node again, or first give {new} the "
                    "highest priority with kubectl ko nbctl."
                )


def _first(priorities: Mapping[str, int]) -> str:
    return max(sorted(priorities), key=priorities.__getitem__)


def _planned(desired: DesiredStore, port: str, chassis: Iterable[str]) -> dict[str, int]:
    """Return the priority that the controller gives each chassis of a port."""
    planned = {}
    for name in chassis:
        if row := desired.row("Gateway_Chassis", f"{port}-{name}") or desired.row("HA_Chassis", (port, name)):
            planned[name] = cast(int, row.columns["priority"])
    return planned
