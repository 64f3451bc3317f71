"""Keeps routing the VPCs that release 0.3.0 routed although the cluster's default isolated them.

That release isolated an external port only while its VPC had a NAT rule. Hosts may rely on the routes into a VPC that
had none. A controller that starts in such a cluster lists them in an annotation of the default Vpc. From then on the
list only shrinks: a VPC leaves it with its first rule, its own setting, or its last external port.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.compile.options import ROUTER_MAC, options
from ovnbridge.compile.vpcs import attachments, nat_users
from ovnbridge.engine.items import Annotations, Item
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import World
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.names import DEFAULT_ISOLATION, ISOLATION, ROUTED_VPCS, router_port_name

UPGRADED: Final = "IsolatedBeforeStart"
"""World table: the Vpcs that had a default which isolates, and no list, when this process started."""


def observe(world: World, name: str, vpc: Vpc | None) -> Vpc | None:
    """Note a Vpc that release 0.3.0 left. A default that is set while the controller runs leaves no VPC routed."""
    if vpc is None or not _sets_isolation(vpc) or ROUTED_VPCS in vpc.metadata.all_annotations():
        world.put(UPGRADED, name, None)
    elif world.get("Options", "") is None:  # The options are stored after the first list of all objects.
        world.put(UPGRADED, name, True)
    return vpc


def _sets_isolation(vpc: Vpc) -> bool:
    return vpc.metadata.annotation(DEFAULT_ISOLATION) not in ("", "false")


@memoised
def _recorded(reader: Reader) -> str | None:
    """Return the annotation, or None if no controller has written it yet."""
    default = reader.get(Vpc, options(reader).cluster_router)
    return default.metadata.all_annotations().get(ROUTED_VPCS) if default is not None else ""


@memoised
def _isolates_by_default(reader: Reader) -> bool:
    """Return whether the cluster isolates a VPC that has no setting."""
    default = reader.get(Vpc, options(reader).cluster_router)
    return default is not None and _sets_isolation(default)


@memoised
def _may_be_routed(reader: Reader, name: str) -> bool:
    """Return whether a VPC has an external subnet, and neither NAT nor a setting of its own."""
    vpc = reader.get(Vpc, name)
    if vpc is None or vpc.metadata.annotation(ISOLATION):
        return False
    return bool(reader.query(attachments.attached_subnets, name)) and not reader.query(nat_users.uses_nat, name)


def _has_external_port(reader: Reader, vpc: str) -> bool:
    subnets = reader.query(attachments.attached_subnets, vpc)
    return any(reader.get(ROUTER_MAC, router_port_name(vpc, subnet)) for subnet in subnets)


@memoised
def routed_vpcs(reader: Reader) -> tuple[str, ...]:
    """Return the VPCs whose external ports stay open."""
    recorded = reader.query(_recorded)
    if recorded is not None:
        names = [name for name in recorded.split(",") if name]
    elif reader.get(UPGRADED, options(reader).cluster_router):
        names = [name for name in reader.keys("Vpc") if _has_external_port(reader, name)]
    else:
        names = []
    return tuple(name for name in names if reader.query(_may_be_routed, name))


def record(reader: Reader, key: str) -> Iterator[Item]:
    """Yield the annotation. A cluster without a default needs none, so a takeover from Kube-OVN writes nothing."""
    if reader.get("Options", key) is None:
        return
    if reader.query(_recorded) is not None or reader.query(_isolates_by_default):
        yield Annotations("Vpc", options(reader).cluster_router, {ROUTED_VPCS: ",".join(reader.query(routed_vpcs))})
