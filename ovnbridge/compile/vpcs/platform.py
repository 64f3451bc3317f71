"""Decides which VPCs and subnets a platform reaches. `access/platform.py` explains how it does.

The platform dials a pod by its address alone. So a subnet is reached only while nothing else has its addresses, and
never if a tenant has chosen them.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from ovnbridge.compile.options import options
from ovnbridge.compile.subnets.conflicts import private_subnets_under
from ovnbridge.compile.subnets.spec import described
from ovnbridge.compile.subnets.view import subnet_view
from ovnbridge.compile.vpcs import cluster_access
from ovnbridge.compile.vpcs.cluster_ranges import Use, overlapping
from ovnbridge.engine.items import presentable
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.model import address
from ovnbridge.model.cluster_access import CLUSTER_ACCESS, PLATFORM, is_unrouted
from ovnbridge.model.crd.base import Condition
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.crd.tenant import NetworkClass, Platform
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.tenant_objects import CLASS_NAME, SUBNET_NAME, has_chosen_cidr

CONDITION: Final = "PlatformAccess"


@memoised
def platforms(reader: Reader) -> dict[str, Platform]:
    """Return the platform of each NetworkClass that has one."""
    given = {found.metadata.name: found.spec.platform for found in reader.all(NetworkClass)}
    return {name: platform for name, platform in given.items() if platform and (platform.nodes or platform.pods)}


@memoised
def any_platform(reader: Reader) -> bool:
    """Return whether any class has a platform."""
    return bool(reader.query(platforms))


def _requested_class(reader: Reader, vpc: Vpc) -> str:
    own_class = vpc.metadata.annotation(CLASS_NAME)
    return vpc.metadata.annotation(PLATFORM) or (own_class if own_class in reader.query(platforms) else "")


def refusal(reader: Reader, vpc: Vpc) -> str:
    """Return why the platform that a Vpc asks for reaches nothing of it, or ""."""
    class_name = _requested_class(reader, vpc)
    if not class_name:
        return ""
    if class_name not in reader.query(platforms):
        return f"NetworkClass {class_name!r} does not exist or has no platform: correct annotation {PLATFORM}"
    if not reader.query(cluster_access.has_access, vpc.metadata.name):
        return f"a platform reaches only a VPC with cluster access: annotate it with {CLUSTER_ACCESS}=true"
    if any(peering.remote_vpc == options(reader).cluster_router for peering in vpc.spec.vpc_peerings):
        return "the peering with the default VPC would take the replies to the platform: use only one of the two"
    for view in cluster_access.served_subnets(reader, vpc.metadata.name):
        for used in reader.query(overlapping, view.cidr_block):
            if used.use is Use.SUBNET:
                return f"subnet {view.name} overlaps {used}, and would take the replies to it: use another CIDR"
    return ""


@memoised
def class_of_vpc(reader: Reader, name: str) -> str:
    """Return the NetworkClass whose platform reaches a VPC, or ""."""
    vpc = reader.get(Vpc, name) if reader.query(any_platform) else None
    return _requested_class(reader, vpc) if vpc is not None and not refusal(reader, vpc) else ""


@memoised
def class_of_subnet(reader: Reader, name: str) -> str:
    """Return the NetworkClass whose platform reaches a subnet, or ""."""
    subnet = reader.query(described, name) if reader.query(any_platform) else None
    class_name = reader.query(class_of_vpc, subnet.spec.vpc) if subnet is not None else ""
    return class_name if class_name and not reader.query(ambiguity, name) else ""


@memoised
def ambiguity(reader: Reader, name: str) -> str:
    """Return why the addresses of a custom VPC's subnet identify no pod outside it, or ""."""
    if reason := _own_ambiguity(reader, name):
        return reason
    return "a subnet of another VPC overlaps it. Use another CIDR" if _twins(reader, name) else ""


@memoised
def identifies_endpoints(reader: Reader, name: str) -> bool:
    """Return whether the clients of a shared Service may dial a subnet's pods.

    A chosen CIDR that overlaps it does not count. A tenant could otherwise end the imports of others, and no client
    outside that tenant's VPC ever dials its pods.
    """
    return not _own_ambiguity(reader, name) and all(map(has_chosen_cidr, _twins(reader, name)))


def _own_ambiguity(reader: Reader, name: str) -> str:
    subnet = reader.query(described, name)
    view = reader.query(subnet_view, name)
    if subnet is None or view is None or not is_unrouted(subnet):
        return "it is no valid overlay subnet"
    if has_chosen_cidr(subnet):
        return "it has a chosen CIDR. Use a subnet without cidr"
    used = reader.query(overlapping, view.cidr_block)
    return f"it overlaps {used[0]}. Use another CIDR" if used else ""


def _twins(reader: Reader, name: str) -> list[Subnet]:
    """Return the other Subnets of custom VPCs that overlap a subnet."""
    view = reader.query(subnet_view, name)
    others = set(private_subnets_under(reader, view.cidr_block if view is not None else "")) - {name}
    return list(filter(None, (reader.query(described, other) for other in sorted(others))))


@memoised
def pools(reader: Reader) -> tuple[str, ...]:
    """Return the pools of the classes that have a platform."""
    classes = filter(None, (reader.get(NetworkClass, name) for name in reader.query(platforms)))
    return address.prefixes(",".join(pool.cidr for found in classes for pool in found.spec.pools))


def may_reach(reader: Reader, cidr: str) -> bool:
    """Return whether a platform reaches any of these addresses, or will when they are allocated."""
    if not reader.query(any_platform):
        return False
    if any(address.overlaps(pool, cidr) for pool in reader.query(pools)):
        return not overlapping(reader, cidr)
    return any(reader.query(class_of_subnet, name) for name in private_subnets_under(reader, cidr))


def _closed_subnets(reader: Reader, vpc: str) -> Iterator[str]:
    for view in cluster_access.served_subnets(reader, vpc):
        subnet = reader.query(described, view.name)
        if subnet is not None and (reason := reader.query(ambiguity, view.name)):
            name = subnet.metadata.annotation(SUBNET_NAME) or view.name
            yield f"subnet {name} is closed to the platform, because {reason}"


def condition(reader: Reader, vpc: Vpc) -> Condition | None:
    """Return a Vpc's condition, if it asks for a platform or its class has one."""
    if not _requested_class(reader, vpc):
        return None
    if message := refusal(reader, vpc):
        return Condition(type=CONDITION, status="False", reason="NotGranted", message=presentable(message))
    if message := "; ".join(_closed_subnets(reader, vpc.metadata.name)):
        return Condition(type=CONDITION, status="False", reason="CidrNotUnique", message=presentable(message))
    return Condition(type=CONDITION, status="True", reason="Granted")


def conditions(reader: Reader, vpc: Vpc, present: Iterable[Condition]) -> tuple[Condition, ...]:
    """Return a Vpc's conditions, with that of this module."""
    others = (other for other in present if other.type != CONDITION)
    return tuple(filter(None, (*others, condition(reader, vpc))))
