"""Maps nodes to OVN chassis by the agent's annotation, marks these chassis in SB, and deletes stale ones.

Each ovn-controller creates its own Chassis row. A stale row keeps its tunnel address, which would prevent a reinstalled
host from registering.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterator, Mapping
from typing import Any, Final

import msgspec

from ovnbridge.compile.nodes.gateway_config import enabled_config
from ovnbridge.compile.nodes.node import node_names
from ovnbridge.compile.options import has_column
from ovnbridge.engine.feature import Fact, Feature, Kind
from ovnbridge.engine.items import Item, Member, Row
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import Index, filtered_index
from ovnbridge.model.kube import Node
from ovnbridge.model.names import annotation
from ovnbridge.model.ovn import VENDOR
from ovnbridge.model.resource import NODE

CHASSIS: Final = "Chassis"
"""The SB table, and the World table of `Registered` values by chassis name."""

EXTERNAL_GATEWAY: Final = "ovn.kubernetes.io/external-gw"
"""Label of the nodes that can be gateway chassis for external subnets."""


@memoised
def chassis_of(reader: Reader, node: str) -> str:
    """Return the name of a node's chassis, or "" if its agent has not reported one."""
    resource = reader.get(Node, node)
    return resource.metadata.annotation(annotation("chassis")) if resource is not None else ""


@memoised
def external_chassis(reader: Reader) -> tuple[str, ...]:
    """Return the chassis of the external gateway nodes, sorted by node name."""
    names = (name for name in reader.query(node_names) if reader.query(is_gateway, name))
    reported = (reader.query(chassis_of, name) for name in names)
    return tuple(dict.fromkeys(filter(None, reported)))


@memoised
def is_gateway(reader: Reader, name: str) -> bool:
    """Return whether a node has the external gateway label, or the ConfigMap lists it.

    With `type: distributed`, the list counts only while no node has the label. Kube-OVN labels the listed nodes while
    the type is centralized, so they stay gateways when the type changes.
    """
    node = reader.get(Node, name)
    config = enabled_config(reader)
    if node is None:
        return False
    if _has_label(node):
        return True
    if config is None or name not in config.nodes:
        return False
    return not (config.distributed and reader.any(_LABELLED.name, ""))


def _has_label(node: Node) -> bool:
    return node.metadata.label(EXTERNAL_GATEWAY) == "true"


_LABELLED: Final = filtered_index("labelled-gateway-nodes", "Node", _has_label)


def spread(vpc: str, chassis: tuple[str, ...]) -> list[str]:
    """Return the chassis in a stable order that differs per VPC, to spread the active gateways over the nodes."""
    return sorted(chassis, key=lambda name: hashlib.sha256(f"{vpc}{name}".encode()).hexdigest())


class Registered(msgspec.Struct, frozen=True):
    """A Chassis row of SB: the node that it belongs to, and whether it has the vendor mark."""

    node: str
    ours: bool
    remote: bool
    """Whether the chassis belongs to another cluster (OVN-IC)."""


def registered(row: Mapping[str, Any]) -> Registered:
    """Return the `Registered` value of a Chassis row."""
    ids = row.get("external_ids") or {}
    remote = "true" in ((row.get("other_config") or {}).get("is-remote"), ids.get("is-remote"))
    return Registered(ids.get("node") or row.get("hostname") or "", ids.get("vendor") == VENDOR, remote)


def left_over(get: Callable[[str, str], Any], name: str, found: Registered) -> bool:
    """Return whether a chassis is stale. `get` reads World values.

    A chassis with the vendor mark is stale if its node is gone or reports another chassis. An unmarked one is stale
    only if its node reports another chassis that has not been able to register. Other unmarked chassis may belong to
    hosts outside the cluster, or to nodes whose agents have not reported yet.
    """
    if found.remote:
        return False
    node = get("Node", found.node)
    if not isinstance(node, Node):
        return found.ours
    named = node.metadata.annotation(annotation("chassis"))
    return named not in ("", name) and (found.ours or get(CHASSIS, named) is None)


def _chassis(reader: Reader, name: str) -> Iterator[Item]:
    if reader.get(Node, name) is None or not has_column(reader, CHASSIS, "external_ids"):
        return
    named = reader.query(chassis_of, name)
    if named:
        yield Row(CHASSIS, named, {})
        for key, value in (("vendor", VENDOR), ("node", name)):
            yield Member(CHASSIS, named, "external_ids", key, entry=value)
    # Yield the chassis that are not stale. When one becomes stale, its row is no longer desired and is compared again.
    for other in reader.by("chassis-node", name):
        registration: Registered | None = reader.get(CHASSIS, other)
        if other != named and registration is not None and not left_over(reader.get, other, registration):
            yield Row(CHASSIS, other, {})


def _by_node(registration: Registered) -> tuple[str, ...]:
    return (registration.node,)


INDEXES = (Index("chassis-node", CHASSIS, _by_node), _LABELLED)


FEATURE = Feature(
    name="chassis",
    kinds=(Kind(NODE, Node),),
    units=(Unit("chassis", "Node", _chassis),),
    indexes=INDEXES,
    # Whether a chassis is stale depends on which others have registered.
    facts=(Fact(CHASSIS, CHASSIS, lambda uuid, key, row: (str(key), registered(row))),),
)
