"""Recognises the changes of objects for which ovn-northd recomputes, and names the tenant that pays for each."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple

import msgspec

from ovnbridge.compile.options import options
from ovnbridge.compile.policies.network_policy import log_meter, requested_log_rate
from ovnbridge.compile.subnets.foreign import EXTERNAL_VPC
from ovnbridge.engine.diff import Change, Insert
from ovnbridge.engine.engine import Engine
from ovnbridge.engine.reader import Reader
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.crd.tenant import NO_EGRESS, TenantNetwork
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import NetworkPolicy
from ovnbridge.model.tenant_objects import owner_of


class CostlyChange(NamedTuple):
    """A change of one object. `tenant` is a namespace, or `vpc/NAME` for a VPC that no TenantNetwork has."""

    tenant: str
    may_wait: bool = True
    revokes: bool = False


def _of_network(_: Engine, old: TenantNetwork | None, new: TenantNetwork) -> CostlyChange | None:
    tenant = new.metadata.namespace
    if new.spec.join is not None:
        return None
    if old is None:
        return CostlyChange(tenant)
    changes_egress = new.spec.egress != old.spec.egress
    ends_egress = changes_egress and new.spec.egress == NO_EGRESS
    changes_subnets = new.spec.subnets != old.spec.subnets or new.spec.class_name != old.spec.class_name
    return CostlyChange(tenant, may_wait=changes_subnets or (changes_egress and not ends_egress), revokes=ends_egress)


def _of_datapath(engine: Engine, old: Vpc | Subnet | None, new: Vpc | Subnet) -> CostlyChange | None:
    """The creation of a generated object has waited already, as a change of its TenantNetwork."""
    if old is not None and old.metadata.deleting == new.metadata.deleting:
        return None
    if owner := owner_of(new):
        return CostlyChange(owner.namespace) if new.metadata.deleting else None
    vpc = new.metadata.name if isinstance(new, Vpc) else new.spec.vpc
    if vpc in ("", options(Reader(engine)).cluster_router) or new.metadata.label(EXTERNAL_VPC) == "true":
        return None
    return CostlyChange(f"vpc/{vpc}")


def _of_policy(engine: Engine, _: NetworkPolicy | None, new: NetworkPolicy) -> CostlyChange | None:
    """Only a new Meter is costly, so only the policy's log waits."""
    rate = requested_log_rate(Reader(engine), new)
    if rate is None or engine.desired.row("Meter", log_meter(rate)) is not None:
        return None
    return CostlyChange(new.metadata.namespace)


BY_KIND: Final[Mapping[str, Callable[[Engine, Any, Any], CostlyChange | None]]] = {
    "TenantNetwork": _of_network,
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
    "Meter",
    "Copp",
)
"""The NB tables in which those changes write their costly rows."""


def with_port_status(change: Change) -> Change:
    """Give a new switch port the `up` that ovn-northd would write. It recomputes after that, unless for a pod's."""
    if not isinstance(change, Insert) or not change.columns.get("type"):
        return change
    return msgspec.structs.replace(change, columns={**change.columns, "up": change.columns["type"] == "router"})
