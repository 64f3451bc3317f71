"""Computes the VNIs that this node serves from the controller's records on the Subnets."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from functools import lru_cache
from typing import Final

import msgspec

from ovnbridge.engine.world import Catalogue, IndexName, World
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.evpn import SUBNET_RECORD, Network, SubnetRecord, Vrf, decoded
from ovnbridge.model.kube import Pod

MAX_VNIS: Final = 32000
"""Each VNI has a number up to this one, which gives it two entries of a route map."""
_RECORDS: Final[IndexName[tuple[str, str]]] = IndexName("evpn-records")
_POD_SUBNETS: Final = "evpn-pod-subnets"


class Wanted(msgspec.Struct, frozen=True, kw_only=True):
    """One VNI of this node. `number` is unique on the node, and `cidrs` are those that a VPC announces."""

    network: Network
    origin: int
    number: int
    cidrs: tuple[str, ...] = ()
    subnet: str = ""
    """The subnet of a segment."""

    @property
    def vni(self) -> int:
        """The VXLAN network identifier."""
        return self.network.vni

    @property
    def vrf(self) -> Vrf | None:
        """The settings of a VPC, or None for a segment."""
        return self.network if isinstance(self.network, Vrf) else None


def _record_of(subnet: Subnet) -> Iterator[tuple[str, tuple[str, str]]]:
    if text := subnet.metadata.annotation(SUBNET_RECORD):
        yield "", (subnet.metadata.name, text)


def _subnets_of(pod: Pod) -> Iterator[tuple[str, str]]:
    if pod.status.phase not in ("Succeeded", "Failed"):
        for name, value in pod.metadata.all_annotations().items():
            if name.endswith(".kubernetes.io/logical_switch"):
                yield f"{pod.spec.node_name} {value}", pod.metadata.namespace


INDEXES: Final = (_RECORDS.catalogue("Subnet", _record_of), Catalogue(_POD_SUBNETS, "Pod", _subnets_of))


def has_pods(world: World, node: str, subnet: str) -> bool:
    """Return whether a node has a pod in a subnet. A pod's annotation counts if the record lists its namespace."""
    claiming = world.lookup(_POD_SUBNETS, f"{node} {subnet}")
    if not claiming:
        return False
    stored = world.get("Subnet", subnet)
    record = decoded(stored.metadata.annotation(SUBNET_RECORD), SubnetRecord) if stored is not None else None
    if record is None or record.namespaces is None:
        return True
    return any(namespace in claiming for namespace in record.namespaces)


def of_node(world: World, node: str) -> Mapping[int, Wanted]:
    """Return a node's VNIs: every segment, and the VPCs whose gateway it can be."""
    return _from_records(frozenset(world.lookup(_RECORDS, "")), node)


@lru_cache(maxsize=1)
def _from_records(texts: frozenset[tuple[str, str]], node: str) -> Mapping[int, Wanted]:
    """The records of a VPC's subnets change one by one. Meanwhile, the first one counts."""
    by_vni: dict[int, Wanted] = {}
    vpcs: dict[int, str] = {}
    for subnet, text in sorted(texts):
        record = decoded(text, SubnetRecord)
        if record is None:
            continue
        if (segment := record.segment) is not None:
            by_vni.setdefault(segment.vni, Wanted(network=segment, origin=record.origin, number=0, subnet=subnet))
        if (vrf := record.vrf) is not None and node in vrf.gateways:
            known = by_vni.setdefault(vrf.vni, Wanted(network=vrf, origin=record.origin, number=0))
            if known.vrf is not None and vpcs.setdefault(vrf.vni, record.vpc) == record.vpc:
                by_vni[vrf.vni] = msgspec.structs.replace(known, cidrs=(*known.cidrs, *record.cidrs))
    return {vni: msgspec.structs.replace(by_vni[vni], number=number) for vni, number in _numbers(by_vni)}


def _numbers(vnis: Iterable[int]) -> Iterator[tuple[int, int]]:
    """Give each VNI a number that a restart does not change. A small VNI is its own number."""
    taken: set[int] = set()
    for vni in sorted(vnis)[:MAX_VNIS]:
        number = (vni - 1) % MAX_VNIS + 1
        while number in taken:
            number = number % MAX_VNIS + 1
        taken.add(number)
        yield vni, number
