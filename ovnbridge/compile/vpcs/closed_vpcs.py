"""Decides which VPCs are closed, which of them have an exit other than their link, and what is open to each."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from ovnbridge.compile.indexes import GATEWAYS_BY_VPC
from ovnbridge.compile.options import options
from ovnbridge.compile.subnets.spec import described
from ovnbridge.engine.items import Item, annotation_fault, warning
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import filtered_index
from ovnbridge.model import address
from ovnbridge.model.cluster_access import CLOSE_CLUSTER, OPEN_CIDRS, entries
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.crd.vpc import Vpc, VpcSpec
from ovnbridge.model.evpn import EVPN
from ovnbridge.model.tenant_objects import CLASS_NAME
from ovnbridge.model.tenant_routes import generated_cidrs

CLOSED_ACL: Final = "cluster is closed"
"""The name of the ACLs with which `switches/boundary` drops."""


def _asks(vpc: Vpc) -> bool:
    """An invalid value closes. A tenant's Vpc stays closed when an administrator removes its owner's label."""
    given = vpc.metadata.annotation(CLOSE_CLUSTER)
    return given != "false" if given else bool(vpc.metadata.annotation(CLASS_NAME))


CLOSED: Final = filtered_index("closed-vpcs", "Vpc", _asks)
ANNOTATED: Final = filtered_index(
    "vpcs-with-boundary", "Vpc", lambda vpc: any(map(vpc.metadata.annotation, (CLOSE_CLUSTER, OPEN_CIDRS)))
)


@memoised
def is_any_closed(reader: Reader) -> bool:
    """Return whether any Vpc is closed."""
    return reader.any(CLOSED.name, "")


@memoised
def is_closed(reader: Reader, name: str) -> bool:
    """Return whether the cluster is closed to a VPC at all its exits."""
    vpc = reader.get(Vpc, name)
    return vpc is not None and name != options(reader).cluster_router and _asks(vpc)


@memoised
def needs_acls(reader: Reader, name: str) -> bool:
    """Return whether a closed VPC may have an exit other than its link.

    The ACLs cost each node rules. So a VPC goes without them while its spec has nothing but its namespaces.
    """
    vpc = reader.get(Vpc, name)
    if vpc is None or not reader.query(is_closed, name):
        return False
    if replace(vpc.spec, namespaces=(), default_subnet="") != VpcSpec():
        return True
    if vpc.metadata.annotation(EVPN) or reader.any(GATEWAYS_BY_VPC, name):
        return True
    return any(subnet.spec.vlan or subnet.metadata.annotation(EVPN) for subnet in _subnets(reader, name))


@memoised
def granted_cidrs(reader: Reader, name: str) -> tuple[str, ...]:
    """Return the CIDRs that an administrator has opened to a VPC."""
    vpc = reader.get(Vpc, name)
    return address.prefixes(vpc.metadata.annotation(OPEN_CIDRS)) if vpc is not None else ()


@memoised
def own_cidrs(reader: Reader, name: str) -> tuple[str, ...]:
    """Return the addresses inside a VPC, and of a tenant's peers and VPN. The cluster may use them."""
    vpc = reader.get(Vpc, name)
    texts = [subnet.spec.cidr_block for subnet in _subnets(reader, name)]
    if vpc is not None:
        texts += generated_cidrs(vpc)
    if vpc is not None and vpc.spec.bfd_port is not None:
        texts.append(vpc.spec.bfd_port.ip)
    return address.prefixes(",".join(texts))


def _subnets(reader: Reader, vpc: str) -> Iterator[Subnet]:
    return filter(None, (reader.query(described, name) for name in reader.by("subnet-vpc", vpc)))


def report(reader: Reader, name: str) -> Iterator[Item]:
    """Yield a warning if a Vpc's annotations do not mean what they say."""
    vpc = reader.get(Vpc, name)
    if vpc is not None and (faults := [annotation_fault(*problem) for problem in _problems(reader, vpc)]):
        yield warning("Vpc", name, "InvalidBoundary", *faults)


def _problems(reader: Reader, vpc: Vpc) -> Iterator[tuple[str, str]]:
    name = vpc.metadata.name
    value = vpc.metadata.annotation(CLOSE_CLUSTER)
    if value and name == options(reader).cluster_router:
        yield CLOSE_CLUSTER, f"the default VPC is a part of the cluster: remove annotation {CLOSE_CLUSTER}"
    elif value not in ("", "true", "false"):
        yield CLOSE_CLUSTER, f"annotation {CLOSE_CLUSTER} is {value!r}, which counts as true: write true or false"
    granted = entries(vpc.metadata.annotation(OPEN_CIDRS))
    if granted and not reader.query(is_closed, name):
        yield OPEN_CIDRS, f"annotation {OPEN_CIDRS} has no effect without {CLOSE_CLUSTER}=true: remove it"
    for entry in granted:
        if not address.prefixes(entry):
            yield OPEN_CIDRS, f"{entry!r} in annotation {OPEN_CIDRS} opens nothing: write an address or a CIDR"
