"""Chooses the nodes and pods of a traffic test, so that a large cluster takes no longer than a small one. Pure."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Collection, Hashable, Iterable, Sequence
from typing import Final

from ovnbridge.operations.installation.cluster import Json, identity, is_ready, labels_of, name_of

_SYSTEM: Final = ("architecture", "kernelVersion", "osImage", "containerRuntimeVersion")
_LABELS: Final = (
    "node-role.kubernetes.io/control-plane",
    "node.kubernetes.io/instance-type",
    "topology.kubernetes.io/zone",
    "ovn.kubernetes.io/external-gw",
    "ovn.kubernetes.io/ovs_dp_type",
)


def spread(objects: Iterable[Json], limit: int, group_of: Callable[[Json], Hashable]) -> list[Json]:
    """Choose objects from as many groups as possible. Groups keep the order of their first objects."""
    groups: dict[Hashable, list[Json]] = {}
    for manifest in objects:
        groups.setdefault(group_of(manifest), []).append(manifest)
    rounds = itertools.zip_longest(*groups.values())
    return list(itertools.islice(filter(None, itertools.chain.from_iterable(rounds)), limit))


def of_namespaces(objects: Iterable[Json], limit: int) -> list[Json]:
    """Choose objects from as many namespaces as possible."""
    return spread(sorted(objects, key=identity), limit, lambda manifest: identity(manifest)[1])


def of_nodes(nodes: Sequence[Json], limit: int, with_agent: Collection[str]) -> list[Json]:
    """Choose nodes of as many kinds as possible. One that is not ready, or has no ready agent, comes first."""

    def is_healthy(node: Json) -> bool:
        return is_ready(node) and name_of(node) in with_agent

    def kind(node: Json) -> Hashable:
        system = node.get("status", {}).get("nodeInfo", {})
        return is_healthy(node) and (*map(system.get, _SYSTEM), *map(labels_of(node).get, _LABELS))

    chosen = spread(sorted(nodes, key=lambda node: (is_healthy(node), name_of(node))), limit, kind)
    return sorted(chosen, key=name_of)
