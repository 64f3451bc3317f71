"""The overview: what `status` and `doctor` report, and the address use of each subnet. Pure."""

from __future__ import annotations

from datetime import datetime

import msgspec

from ovnbridge.console.graph import visible
from ovnbridge.console.snapshot import Snapshot
from ovnbridge.console.viewer import Viewer
from ovnbridge.operations.findings import Finding
from ovnbridge.operations.status import Status


class SubnetUse(msgspec.Struct, frozen=True):
    """The addresses of a subnet that pods of the viewer use. `free` is that of the family with fewer free addresses.

    It is text, because an IPv6 subnet's number exceeds what JavaScript can represent. It is None for a tenant.
    """

    name: str
    cidr: str
    network: str
    used: int
    free: str | None = None


class Overview(msgspec.Struct, frozen=True, kw_only=True):
    """The answer of `/api/overview`. `status` is the result of `ovnbridge status`, and None for a tenant."""

    taken: datetime
    status: Status | None
    findings: tuple[Finding, ...]
    subnets: tuple[SubnetUse, ...]
    pods: int
    limits: tuple[str, ...] = ()


def overview(snapshot: Snapshot, viewer: Viewer) -> Overview:
    """Return what a viewer may see of the cluster's health."""
    seen = visible(snapshot.graph, viewer)
    subnets = []
    used: dict[str, int] = {}
    for item in seen.items:
        used[item.parent] = used.get(item.parent, 0) + len(item.pods)
    for item in seen.items:
        if item.kind != "Subnet":
            continue
        usage = None if viewer.is_tenant else snapshot.status.subnets.get(item.name)
        if usage is None:
            subnets.append(SubnetUse(item.name, item.summary, item.parent, used.get(item.id, 0), None))
            continue
        counts = [count for count in (usage.free_v4, usage.free_v6) if count is not None]
        free = str(min(counts)) if counts else None
        subnets.append(SubnetUse(item.name, item.summary, item.parent, usage.used, free))
    pods = {(item.namespace, pod.name) for item in seen.items for pod in item.pods}
    status = None
    if not viewer.is_tenant:
        status = msgspec.structs.replace(snapshot.status, subnets={}, findings=())
    return Overview(
        taken=snapshot.taken,
        status=status,
        findings=seen.findings,
        subnets=tuple(subnets),
        pods=len(pods),
        limits=() if viewer.is_tenant else snapshot.limits,
    )
