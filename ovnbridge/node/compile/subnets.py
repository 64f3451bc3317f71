"""Queries for the subnets of the default VPC, whose egress traffic passes through nodes."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

import msgspec

from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import Index, filtered_index
from ovnbridge.former import former_names
from ovnbridge.model.address import prefixes
from ovnbridge.model.cluster_access import counts_only_in_vpc
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.names import is_ovn
from ovnbridge.model.resource import SUBNET
from ovnbridge.node.compile.options import OPTIONS, options
from ovnbridge.node.compile.rows import disjoint, member, nft_set
from ovnbridge.node.plan import validated

FAMILIES = (("4", "ip"), ("6", "ip6"))
"""For each IP family, the suffix of set names and the nft protocol keyword."""
_KEYWORDS = dict(FAMILIES)
_BY_VPC = Index("subnets-by-vpc", "Subnet", lambda subnet: (subnet.spec.vpc,))


class Range(msgspec.Struct, frozen=True):
    """One CIDR of a subnet."""

    subnet: str
    cidr: str
    translated: bool
    """Whether egress traffic is SNATed to a node's address (`natOutgoing`)."""
    balanced: bool
    """Whether OVN's load balancers implement Services for the subnet (`enableLb`)."""

    @property
    def family(self) -> str:
        """The IP family, `4` or `6`."""
        return family(self.cidr)


def family(address: str) -> str:
    """Return the IP family of an address or CIDR, `4` or `6`."""
    return "6" if ":" in address else "4"


def keyword(version: int | str) -> str:
    """Return the nft protocol keyword of an IP family."""
    return _KEYWORDS[str(version)]


@memoised
def is_in_private_vpc(reader: Reader, name: str) -> bool:
    """Return whether a subnet's addresses mean nothing outside its custom VPC."""
    subnet = reader.get(Subnet, name)
    return subnet is not None and counts_only_in_vpc(subnet, options(reader).cluster_router)


def of_default_vpc(reader: Reader) -> list[str]:
    """Return the sorted names of the default VPC's Subnets. The reader does not depend on those of other VPCs."""
    return sorted([*reader.by(_BY_VPC.name, ""), *reader.by(_BY_VPC.name, options(reader).cluster_router)])


@memoised
def ranges(reader: Reader) -> tuple[Range, ...]:
    """Return the CIDRs whose egress passes through nodes, including the join subnet."""
    all_ranges: list[Range] = []
    for name in of_default_vpc(reader):
        all_ranges += reader.query(ranges_of, name)
    return tuple(all_ranges)


@memoised
def ranges_of(reader: Reader, name: str) -> tuple[Range, ...]:
    """Return a subnet's CIDRs if its egress passes through nodes."""
    subnet = reader.get(Subnet, name)
    if subnet is None or not validated(subnet):
        return ()
    spec = subnet.spec
    if spec.vpc not in ("", options(reader).cluster_router) or not is_ovn(spec.provider):
        return ()
    if spec.vlan and not spec.logical_gateway:
        return ()
    cidrs = prefixes(spec.cidr_block)
    return tuple(Range(name, cidr, spec.nat_outgoing, bool(spec.enable_lb)) for cidr in cidrs)


def interval_sets(name: str, cidrs: Iterable[str], more: str = "") -> Iterator[Item]:
    """Yield an interval set for each IP family, named `name4` and `name6`."""
    given = disjoint(cidrs)
    for ending, word in FAMILIES:
        yield nft_set(f"{name}{ending}", f"typeof {word} saddr; flags interval;{more}")
        for cidr in given:
            if family(cidr) == ending:
                yield member(f"{name}{ending}", cidr)


def _sets(reader: Reader, _: str) -> Iterator[Item]:
    yield from interval_sets("subnets", [subnet_range.cidr for subnet_range in reader.query(ranges)])


WITH_U2O: Final = filtered_index("subnets-with-u2o", "Subnet", lambda subnet: subnet.spec.u2o_interconnection)
FEATURE = Feature(
    name="subnets", kinds=(Kind(SUBNET, Subnet),), units=(Unit("subnets", OPTIONS, _sets),), indexes=(_BY_VPC,)
)


former_names(__name__, prefixes="ovnbridge.model.address:prefixes")
