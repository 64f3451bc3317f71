"""Keeps the scheduler from placing pods on the nodes that wait for their turn in a migration."""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial
from typing import Final

from ovnbridge.model.resource import NODE
from ovnbridge.operations.installation.cluster import Cluster, Json, name_of

_TAINT: Final = {"key": "ovnbridge.io/migration", "effect": "NoSchedule"}


async def add(cluster: Cluster, nodes: Iterable[str]) -> None:
    """Taint nodes."""
    for node in nodes:
        await cluster.wait(f"{node} has the taint", partial(_write, cluster, node, [_TAINT]))


async def remove(cluster: Cluster, node: str) -> None:
    """Remove the taint from one node."""
    await cluster.wait(f"{node} has lost the taint", partial(_write, cluster, node, []))


async def remove_all(cluster: Cluster) -> None:
    """Remove the taint from each node that has it."""
    for node in await cluster.items(NODE):
        if _TAINT in _taints_of(node):
            await remove(cluster, name_of(node))


def _taints_of(node: Json) -> list[Json]:
    return (node.get("spec") or {}).get("taints") or []


async def _write(cluster: Cluster, name: str, own: list[Json]) -> tuple[()]:
    """A patch replaces the whole list, so it must fail if another writer was faster."""
    node = await cluster.find(NODE, name)
    if node is not None:
        wanted = [taint for taint in _taints_of(node) if taint["key"] != _TAINT["key"]] + own
        version = {"resourceVersion": node["metadata"]["resourceVersion"]}
        if wanted != _taints_of(node):
            await cluster.patch(node, {"metadata": version, "spec": {"taints": wanted or None}})
    return ()
