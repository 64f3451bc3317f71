"""Computes the largest packet that passes a VPC's router port, from the Subnets and from what the nodes report."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.compile.subnets.view import SubnetView, subnet_view, subnets_of_vpc
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import IndexName
from ovnbridge.model.cluster_access import CLUSTER_ACCESS
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import Node
from ovnbridge.model.names import POD_MTU
from ovnbridge.model.numbers import is_whole

_OVERLAY: Final = ""
_PROVIDER_LABEL: Final = ".provider-network.kubernetes.io/mtu"
_POSSIBLE: Final = range(576, 65536)


def _reported(node: Node) -> Iterator[tuple[str, int]]:
    """Yield the MTU of a node's overlay pods, and that of each of its provider networks."""
    texts = {_OVERLAY: node.metadata.annotation(POD_MTU)}
    for name, text in node.metadata.all_labels().items():
        if name.endswith(_PROVIDER_LABEL):
            texts[name.removesuffix(_PROVIDER_LABEL)] = text
    for network, text in texts.items():
        if is_whole(text, _POSSIBLE[0], _POSSIBLE[-1]):
            yield network, int(text)


_MTUS: Final[IndexName[int]] = IndexName("mtus-by-network")
INDEX: Final = _MTUS.catalogue("Node", _reported)


def smallest(reader: Reader, vpc: str, external: str) -> int:
    """Return the smallest MTU of the VPC's routed subnets and an external subnet, or 0 if none is known."""
    mtus = []
    for name in (external, *reader.query(subnets_of_vpc, vpc)):
        view = reader.query(subnet_view, name)
        if view is not None and (view.needs_router or name == external):
            mtus.append(_of_subnet(reader, view))
    return min(filter(None, mtus), default=0)


@memoised
def port_limit(reader: Reader, subnet: str) -> int:
    """Return a subnet's MTU if its router can get larger packets from another subnet, otherwise 0."""
    view = reader.query(subnet_view, subnet)
    if view is None:
        return 0
    vpcs = (view.vpc, *reader.query(_peers, view.vpc))
    largest = max(reader.query(_largest, vpc) for vpc in vpcs)
    if reader.query(_has_link, view.vpc):
        largest = max(largest, min(reader.by(_MTUS, _OVERLAY), default=0))
    own = _of_pods(reader, view)
    return own if own < largest else 0


def link_limit(reader: Reader, vpc: str) -> int:
    """Return the overlay's MTU, which a VPC's link to the nodes has, if the VPC's pods send larger packets, or 0."""
    overlay = min(reader.by(_MTUS, _OVERLAY), default=0)
    return overlay if overlay < reader.query(_largest, vpc) else 0


@memoised
def _peers(reader: Reader, name: str) -> tuple[str, ...]:
    vpc = reader.get(Vpc, name)
    return tuple(peering.remote_vpc for peering in vpc.spec.vpc_peerings) if vpc is not None else ()


@memoised
def _has_link(reader: Reader, name: str) -> bool:
    vpc = reader.get(Vpc, name)
    return vpc is not None and vpc.metadata.annotation(CLUSTER_ACCESS) == "true"


@memoised
def _largest(reader: Reader, vpc: str) -> int:
    """Return the largest MTU of the pods that a VPC's router connects, or 0 if none is known."""
    views = filter(None, (reader.query(subnet_view, name) for name in reader.query(subnets_of_vpc, vpc)))
    return max((_of_pods(reader, view) for view in views if view.is_ovn and view.needs_router), default=0)


def on_every_node(reader: Reader, view: SubnetView) -> int:
    """Return the MTU that a subnet's pods have at least, or 0 if no node has reported one."""
    return _of_pods(reader, view) if view.needs_router else _of_subnet(reader, view)


def _of_pods(reader: Reader, view: SubnetView) -> int:
    """Return the MTU of a routed subnet's pods. The default is the overlay's, also on a VLAN."""
    return view.mtu or min(reader.by(_MTUS, _OVERLAY), default=0)


def _of_subnet(reader: Reader, view: SubnetView) -> int:
    network = view.network if view.vlan else _OVERLAY
    return view.mtu or min(reader.by(_MTUS, network), default=0)
