"""Namespaces and Subnets whose pods share one rate: each node's part of it, as an annotation of the Node.

Ours: Kube-OVN limits single pods only. Agents say what their pods need (`model/shared_rate`). Nodes are concerned only
where pods of a limited object have addresses, and nothing is asked where nothing is limited.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from ovnbridge.compile.subnets.view import node_ready
from ovnbridge.engine.engine import Reader, Unit
from ovnbridge.engine.feature import Feature, Kind, Write
from ovnbridge.engine.items import Annotations, Item, annotation_fault, warning
from ovnbridge.engine.world import Catalogue
from ovnbridge.model import shared_rate
from ovnbridge.model.crd.address import IP
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.kube import Namespace, Node
from ovnbridge.model.resource import IP as IPS
from ovnbridge.model.resource import NAMESPACE, NODE, SUBNET
from ovnbridge.model.shared_rate import DEMANDS, DIRECTIONS, SHARES, Share, from_text, to_text, total_rate

INVALID: Final = "TotalRateInvalid"
_LIMITED: Final = "shared-rate"
_PLACES: Final = "shared-rate-nodes"
_MOST: Final = 1_000_000
"""Mbit/s."""


def _limited(kind: str) -> Catalogue:
    """Objects of a kind that have such annotations."""

    def mentions(value: Namespace | Subnet) -> tuple[tuple[str, str], ...]:
        notes = value.metadata.all_annotations()
        return (("", f"{kind}/{value.metadata.name}"),) if any(total_rate(way) in notes for way in DIRECTIONS) else ()

    return Catalogue(_LIMITED, kind, mentions)


def _places(ip: IP) -> tuple[tuple[str, str], ...]:
    """Where pods of its namespace and of its subnet are."""
    spec = ip.spec
    if not spec.namespace or not spec.node_name:
        return ()
    return (f"Namespace/{spec.namespace}", spec.node_name), (f"Subnet/{spec.subnet}", spec.node_name)


def _rates(reader: Reader, group: str) -> dict[str, int | None]:
    """Rate of each direction that a Namespace or Subnet limits, None where it cannot be read (memoised question)."""
    kind, _, name = group.partition("/")
    value = reader.get(kind, name)
    found: dict[str, int | None] = {}
    for way in DIRECTIONS:
        text = value.metadata.annotation(total_rate(way)).strip() if value is not None else ""
        readable = text.isascii() and text.isdigit() and len(text) < 10 and int(text) <= _MOST
        if text and (not readable or int(text)):
            found[way] = int(text) * shared_rate.MEGABIT if readable else None
    return found


def _places_of(reader: Reader) -> Mapping[str, tuple[str, ...]]:
    """Limited objects by node (memoised question)."""
    found: dict[str, tuple[str, ...]] = {}
    for group in reader.by(_LIMITED, ""):
        for node in reader.by(_PLACES, group):
            found[node] = (*found.get(node, ()), group)
    return found


def _limited_on(reader: Reader, node: str) -> tuple[str, ...]:
    """Limited objects with pods on a node (memoised question)."""
    return reader.query(_places_of).get(node, ())


def _demands(reader: Reader, name: str) -> Mapping[str, int]:
    """What a node's pods need (memoised question)."""
    node = reader.get(Node, name)
    return from_text(node.metadata.annotation(DEMANDS), int) if node is not None else {}


def _divided(reader: Reader, group: str, way: str, total: int) -> Mapping[str, int]:
    """Shares of a rate by node; a lost one keeps nothing from the others (memoised question)."""
    pool, nodes = f"{group}/{way}", [node for node in reader.by(_PLACES, group) if reader.query(node_ready, node)]
    return shared_rate.divide(total, {node: reader.query(_demands, node).get(pool, 0) for node in nodes})


def _node(reader: Reader, name: str) -> Iterator[Item]:
    node = reader.get(Node, name)
    if node is None or (not reader.any(_LIMITED, "") and SHARES not in node.metadata.all_annotations()):
        return
    if not reader.query(node_ready, name):
        return  # its pods may well run: what they have stands
    before = node.metadata.annotation(SHARES)
    shares = {}
    for group in reader.query(_limited_on, name):
        for way, total in reader.query(_rates, group).items():
            pool = f"{group}/{way}"
            if total is not None:
                shares[pool] = Share(reader.query(_divided, group, way, total)[name], total)
            elif stands := from_text(before, Share).get(pool):
                shares[pool] = stands
    if shares or before:
        yield Annotations("Node", name, {SHARES: to_text(shares) if shares else None})


def _faults(reader: Reader, _: str) -> Iterator[Item]:
    for group in reader.by(_LIMITED, ""):
        kind, _, name = group.partition("/")
        faults = [
            annotation_fault(
                total_rate(way),
                f"annotation {total_rate(way)} must be a whole number of Mbit/s, at most {_MOST}; "
                "until then the limit of before stays",
            )
            for way, total in reader.query(_rates, group).items()
            if total is None
        ]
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
        _limited("Namespace"),
        _limited("Subnet"),
        Catalogue(_PLACES, "IP", _places),
    ),
    writes=(Write(NODE, ("patch",)),),
)
