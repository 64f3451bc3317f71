"""Recognises the changes of objects for which ovn-northd recomputes, and names the tenant that pays for each."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple

import msgspec

from ovnbridge.compile.options import options
from ovnbridge.compile.policies.network_policy import log_meter, requested_log_rate
from ovnbridge.compile.subnets.foreign import EXTERNAL_VPC
from ovnbridge.compile.workloads.tenant_namespaces import deleted_network
from ovnbridge.engine.diff import Change, Insert
from ovnbridge.engine.engine import Engine
from ovnbridge.engine.reader import Reader
from ovnbridge.model.crd.ovn_nat import OvnDnatRule, OvnFip
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.crd.tenant import DEDICATED_EGRESS, NO_EGRESS, TenantNetwork
from ovnbridge.model.crd.tenant_access import PublicAddress, TenantVPN
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import NetworkPolicy
from ovnbridge.model.public_objects import holder_of
from ovnbridge.model.tenant_objects import EGRESS, Owner, owner_of


class CostlyChange(NamedTuple):
    """A change of one object. `tenant` is a namespace, or `vpc/NAME` for a VPC that no TenantNetwork has.

    One that `revokes` changes its rows at once, and is only charged.
    """

    tenant: str
    may_wait: bool = True
    revokes: bool = False


class Deletion(CostlyChange):
    """A deletion for which a user waits. It starts a batch whatever the budget says."""

    __slots__ = ()


def _of_network(_: Engine, old: TenantNetwork | None, new: TenantNetwork) -> CostlyChange | None:
    """The mode `Node` has no rows, and neither the end of egress nor that of a peering waits."""
    if new.spec.join is not None:
        return None
    if old is None or (new.spec.subnets, new.spec.class_name) != (old.spec.subnets, old.spec.class_name):
        return CostlyChange(new.metadata.namespace)
    modes = {old.spec.egress, new.spec.egress}
    changes_rows = len(modes) > 1 and DEDICATED_EGRESS in modes and new.spec.egress != NO_EGRESS
    if changes_rows or not set(new.spec.peers) <= set(old.spec.peers):
        return CostlyChange(new.metadata.namespace)
    has_fewer_peers = len(new.spec.peers) < len(old.spec.peers)
    return CostlyChange(new.metadata.namespace, may_wait=False, revokes=True) if has_fewer_peers else None


def _of_holder(_: Engine, old: PublicAddress | TenantVPN | None, new: PublicAddress | TenantVPN) -> CostlyChange | None:
    """A new one may need a router port, and a VPN's new range a route. A further laptop needs neither."""
    return CostlyChange(new.metadata.namespace) if old is None or _ranges(new) - _ranges(old) else None


def _ranges(holder: PublicAddress | TenantVPN) -> set[str]:
    if not isinstance(holder, TenantVPN):
        return set()
    return {holder.spec.client_cidr, *(cidr for peer in holder.spec.peers for cidr in peer.cidrs)}


def _of_rule(_: Engine, old: OvnFip | OvnDnatRule | None, new: OvnFip | OvnDnatRule) -> CostlyChange | None:
    """A tenant changes the rule of a PublicAddress also by replacing its pod."""
    holder = holder_of(new)
    return CostlyChange(holder.namespace) if holder is not None and (old is None or old.spec != new.spec) else None


def _of_generated(engine: Engine, owner: Owner, old: Vpc | Subnet | None, new: Vpc | Subnet) -> CostlyChange | None:
    """The creation of a generated object has waited already, as a change of its TenantNetwork."""
    if new.metadata.deleting and not (old is not None and old.metadata.deleting):
        is_removed_subnet = isinstance(new, Subnet) and not deleted_network(Reader(engine), new.metadata.name)
        return CostlyChange(owner.namespace) if is_removed_subnet else Deletion(owner.namespace)
    had_port = isinstance(old, Vpc) and old.spec.enable_external
    has_lost_port = had_port and isinstance(new, Vpc) and not new.spec.enable_external
    if has_lost_port and new.metadata.annotation(EGRESS) == NO_EGRESS:
        return CostlyChange(owner.namespace, may_wait=False, revokes=True)
    return None


def _of_datapath(engine: Engine, old: Vpc | Subnet | None, new: Vpc | Subnet) -> CostlyChange | None:
    if owner := owner_of(new):
        return _of_generated(engine, owner, old, new)
    if old is not None and old.metadata.deleting == new.metadata.deleting:
        return None
    vpc = new.metadata.name if isinstance(new, Vpc) else new.spec.vpc
    if vpc in ("", options(Reader(engine)).cluster_router) or new.metadata.label(EXTERNAL_VPC) == "true":
        return None
    return Deletion(f"vpc/{vpc}") if new.metadata.deleting else CostlyChange(f"vpc/{vpc}")


def _of_policy(engine: Engine, _: NetworkPolicy | None, new: NetworkPolicy) -> CostlyChange | None:
    """Only a new Meter is costly, so only the policy's log waits."""
    rate = requested_log_rate(Reader(engine), new)
    if rate is None or engine.desired.row("Meter", log_meter(rate)) is not None:
        return None
    return CostlyChange(new.metadata.namespace)


BY_KIND: Final[Mapping[str, Callable[[Engine, Any, Any], CostlyChange | None]]] = {
    "TenantNetwork": _of_network,
    "PublicAddress": _of_holder,
    "TenantVPN": _of_holder,
    "OvnFip": _of_rule,
    "OvnDnatRule": _of_rule,
    "Vpc": _of_datapath,
    "Subnet": _of_datapath,
    "NetworkPolicy": _of_policy,
}
"""Each function takes the object before the change, or None, and the object after it."""

TABLES: Final = (
    "Logical_Switch",
    "Logical_Router",
    "Logical_Router_Port",
    "Logical_Router_Policy",
    "Logical_Router_Static_Route",
    "NAT",
    "Meter",
    "Copp",
)
"""The NB tables in which those changes write their costly rows."""


def with_port_status(change: Change) -> Change:
    """Give a new switch port the `up` that ovn-northd would write. It recomputes after that, unless for a pod's."""
    if not isinstance(change, Insert) or not change.columns.get("type"):
        return change
    return msgspec.structs.replace(change, columns={**change.columns, "up": change.columns["type"] == "router"})
