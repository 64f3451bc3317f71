"""Divides the total rate of a Namespace or Subnet among the nodes, and writes each share to a Node annotation.

Kube-OVN has no such limit. The agents report their pods' demand (`model/shared_rate.py`). Only nodes that run pods of a
limited object get a share.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from ovnbridge.compile.subnets.view import node_ready
from ovnbridge.engine.feature import Feature, Kind, Write
from ovnbridge.engine.items import Annotations, Item, annotation_fault, warning
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import Catalogue
from ovnbridge.model import shared_rate
from ovnbridge.model.crd.address import IP
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.kube import Namespace, Node
from ovnbridge.model.numbers import is_whole
from ovnbridge.model.resource import IP as IPS
from ovnbridge.model.resource import NAMESPACE, NODE, SUBNET
from ovnbridge.model.shared_rate import DEMANDS, DIRECTIONS, SHARES, Share, from_text, to_text, total_rate

INVALID: Final = "TotalRateInvalid"
_LIMITED: Final = "shared-rate"
_NODES: Final = "shared-rate-nodes"
_MAX_RATE: Final = 1_000_000
"""Maximum total rate in Mbit/s."""


def _limited_index(kind: str) -> Catalogue:
    """Return an index of the objects of a kind that have a total rate annotation."""

    def mentions(value: Namespace | Subnet) -> tuple[tuple[str, str], ...]:
        annotations = value.metadata.all_annotations()
        if any(total_rate(direction) in annotations for direction in DIRECTIONS):
            return (("", f"{kind}/{value.metadata.name}"),)
        return ()

    return Catalogue(_LIMITED, kind, mentions)


def _node_by_group(ip: IP) -> tuple[tuple[str, str], ...]:
    """Index an IP object's node under its namespace and its subnet."""
    spec = ip.spec
    if not spec.namespace or not spec.node_name:
        return ()
    return (f"Namespace/{spec.namespace}", spec.node_name), (f"Subnet/{spec.subnet}", spec.node_name)


@memoised
def _rates(reader: Reader, group: str) -> dict[str, int | None]:
    """Return a Namespace's or Subnet's total rate by direction, with None for a malformed value."""
    kind, _, name = group.partition("/")
    value = reader.get(kind, name)
    if value is None:
        return {}
    rates: dict[str, int | None] = {}
    for direction in DIRECTIONS:
        text = value.metadata.annotation(total_rate(direction)).strip()
        if not text:
            continue
        if not is_whole(text, 0, _MAX_RATE):
            rates[direction] = None
        elif int(text) > 0:
            rates[direction] = int(text) * shared_rate.MEGABIT
    return rates


@memoised
def _groups_by_node(reader: Reader) -> Mapping[str, tuple[str, ...]]:
    """Return the limited objects by node."""
    groups: dict[str, tuple[str, ...]] = {}
    for group in reader.by(_LIMITED, ""):
        for node in reader.by(_NODES, group):
            groups[node] = (*groups.get(node, ()), group)
    return groups


@memoised
def _limited_on(reader: Reader, node: str) -> tuple[str, ...]:
    """Return the limited objects that have pods on a node."""
    return reader.query(_groups_by_node).get(node, ())


@memoised
def _demands(reader: Reader, name: str) -> Mapping[str, int]:
    """Return the demands that a node's agent reports."""
    node = reader.get(Node, name)
    return from_text(node.metadata.annotation(DEMANDS), int) if node is not None else {}


@memoised
def _shares(reader: Reader, group: str, direction: str, total: int) -> Mapping[str, int]:
    """Return the shares of a total rate by node. Nodes that are not ready get none."""
    pool = f"{group}/{direction}"
    nodes = [node for node in reader.by(_NODES, group) if reader.query(node_ready, node)]
    demands = {node: reader.query(_demands, node).get(pool, 0) for node in nodes}
    return shared_rate.divide(total, demands)


def _node(reader: Reader, name: str) -> Iterator[Item]:
    node = reader.get(Node, name)
    if node is None or (not reader.any(_LIMITED, "") and SHARES not in node.metadata.all_annotations()):
        return
    if not reader.query(node_ready, name):
        return  # Its pods may still be running, so leave its shares unchanged.
    before = node.metadata.annotation(SHARES)
    shares = {}
    for group in reader.query(_limited_on, name):
        for direction, total in reader.query(_rates, group).items():
            pool = f"{group}/{direction}"
            if total is not None:
                shares[pool] = Share(reader.query(_shares, group, direction, total)[name], total)
            elif previous := from_text(before, Share).get(pool):
                shares[pool] = previous
    if shares or before:
        yield Annotations("Node", name, {SHARES: to_text(shares) if shares else None})


def _faults(reader: Reader, _: str) -> Iterator[Item]:
    for group in reader.by(_LIMITED, ""):
        kind, _, name = group.partition("/")
        faults = []
        for direction, total in reader.query(_rates, group).items():
            if total is None:
                key = total_rate(direction)
                message = f"annotation {key} must be a whole number of Mbit/s, at most {_MAX_RATE}"
                faults.append(annotation_fault(key, f"{message}; the previous limit remains in effect"))
        if faults:
            yield warning(kind, name, INVALID, *faults)


FEATURE = Feature(
    name="shared-rate",
    kinds=(Kind(NODE, Node), Kind(NAMESPACE, Namespace), Kind(SUBNET, Subnet), Kind(IPS, IP)),
    units=(
        Unit("shared-rate", "Node", _node),
        Unit("shared-rate-faults", "Options", _faults),
    ),
    indexes=(
        _limited_index("Namespace"),
        _limited_index("Subnet"),
        Catalogue(_NODES, "IP", _node_by_group),
    ),
    writes=(Write(NODE, ("patch",)),),
)
