"""Reports the connections that a live migration ends."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.compile.limits import events
from ovnbridge.compile.options import options
from ovnbridge.compile.pods import guest
from ovnbridge.compile.subnets.view import CENTRALIZED, SubnetView, has_gateways, subnet_view
from ovnbridge.compile.vpcs import cluster_access
from ovnbridge.engine.items import Event
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.model.kube import VirtualMachineInstance


def _instance(reader: Reader, key: str) -> Iterator[Event]:
    instance = reader.get(VirtualMachineInstance, key)
    if instance is None or instance.status.migration_state is None:
        return
    for subnet in sorted({lease.spec.subnet for _, lease in guest.leases(reader, instance)}):
        if view := reader.query(subnet_view, subnet):
            yield from _of_subnet(reader, key, view)


def _of_subnet(reader: Reader, instance: str, view: SubnetView) -> Iterator[Event]:
    """Yield an event for a migrating machine, if some of its connections use an address of its node."""
    if has_gateways(view, options(reader)) and view.nat_outgoing and view.gateway_type != CENTRALIZED:
        destinations = "hosts outside the cluster"
        advice = "give the Subnet a centralized gateway"
    elif reader.query(cluster_access.has_access, view.vpc):
        outside = ", hosts outside the cluster" if view.nat_outgoing else ""
        destinations = f"DNS, the API server{outside} and imported Services"
        advice = "let the guest connect again"
    else:
        return
    message = (
        f"a migration resets the TCP connections that leave subnet {view.name} through the node, which are the guest's"
        f" to {destinations}. It also resets those of outside clients to the old node's port of a Service with"
        f" externalTrafficPolicy Local: {advice}, and give those clients a LoadBalancer"
    )
    yield events.remark("VirtualMachineInstance", instance, message)


UNIT: Final = Unit("machine-limits", "VirtualMachineInstance", _instance)
