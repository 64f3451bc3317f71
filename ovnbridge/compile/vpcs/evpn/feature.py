"""Declares the units of EVPN. None runs in a cluster without the annotation."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.compile.ownership import marked_with
from ovnbridge.compile.vpcs.evpn import gateways, owners, records, rows, status
from ovnbridge.compile.vpcs.evpn.owners import Membership, Owner
from ovnbridge.engine.feature import Feature
from ovnbridge.engine.items import Fault, Item, warning
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.stored import with_id
from ovnbridge.model.evpn import is_segment_router


def _network(reader: Reader, owner: Owner) -> Iterator[Item]:
    decided = reader.query(owners.decision, owner)
    if isinstance(decided, Fault):
        yield warning(owner.kind, owner.name, status.REFUSED, decided)
    elif isinstance(decided, Membership):
        rows_of = rows.of_vrf if owner.kind == "Vpc" else rows.of_segment
        yield from rows_of(reader, owner.name, decided.vni)


def _vpc(reader: Reader, name: str) -> Iterator[Item]:
    yield from _network(reader, Owner("Vpc", name))


def _subnet(reader: Reader, name: str) -> Iterator[Item]:
    yield from _network(reader, Owner("Subnet", name))
    yield from records.of_subnet(reader, name)


@memoised
def _is_in_use(reader: Reader) -> bool:
    return any(reader.any(index.name, "") for index in (owners.ASKING_VPCS, owners.ASKING_SUBNETS, records.RECORDED))


FEATURE: Final = Feature(
    name="evpn",
    units=(Unit("vpc-evpn", "Vpc", _vpc, _is_in_use), Unit("subnet-evpn", "Subnet", _subnet, _is_in_use)),
    indexes=(*owners.INDEXES, gateways.INDEX, records.RECORDED),
    facts=(owners.FACT,),
    owns={"Logical_Router_Policy": marked_with(rows.MARK)},
    options=records.EvpnOptions,
    not_in_kube_ovn=(with_id(rows.MARK), lambda row: row.parent is None and is_segment_router(row.name)),
)
