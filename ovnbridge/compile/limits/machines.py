"""Reports the connections that a live migration ends: those that use an address of the machine's node."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.compile.limits import events
from ovnbridge.compile.options import options
from ovnbridge.compile.pods import guest
from ovnbridge.compile.subnets.view import CENTRALIZED, SubnetView, has_gateways, subnet_view
from ovnbridge.compile.vpcs import cluster_access
from ovnbridge.compile.workloads.moving import SERVICES
from ovnbridge.engine.items import Event
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.model.kube import Service
from ovnbridge.model.kubevirt import VirtualMachineInstance
from ovnbridge.model.service import keeps_client_address


def _instance(reader: Reader, key: str) -> Iterator[Event]:
    instance = reader.get(VirtualMachineInstance, key)
    if instance is None or instance.status.migration_state is None:
        return
    for subnet in sorted({lease.spec.subnet for _, lease in guest.leases(reader, instance)}):
        if view := reader.query(subnet_view, subnet):
            for message in (*_of_the_guest(reader, view), *_of_clients(reader, instance, view)):
                yield events.remark("VirtualMachineInstance", key, f"a migration resets {message}")


def _of_the_guest(reader: Reader, view: SubnetView) -> Iterator[str]:
    leaving = f"the guest's TCP connections that leave subnet {view.name} through the node"
    if has_gateways(view, options(reader)) and view.nat_outgoing and view.gateway_type != CENTRALIZED:
        yield f"{leaving}, to hosts outside the cluster: give the Subnet a centralized gateway"
    elif reader.query(cluster_access.has_access, view.vpc):
        outside = ", hosts outside the cluster" if view.nat_outgoing else ""
        yield f"{leaving}, to DNS, the API server{outside} and imported Services: let the guest connect again"


def _of_clients(reader: Reader, instance: VirtualMachineInstance, view: SubnetView) -> Iterator[str]:
    uses_gateways = has_gateways(view, options(reader))
    if not (uses_gateways or reader.query(cluster_access.has_access, view.vpc)):
        return
    for name in _local_services(reader, instance):
        clients = f"the connections of outside clients to Service {name}"
        if uses_gateways and view.gateway_type == CENTRALIZED:
            yield f"{clients}, unless the old node is the gateway: set its externalTrafficPolicy to Cluster"
        else:
            yield f"{clients} at the old node's port: let them use a LoadBalancer's address"


def _local_services(reader: Reader, instance: VirtualMachineInstance) -> Iterator[str]:
    """Yield the machine's Services with `externalTrafficPolicy: Local`. Its launchers have the instance's labels."""
    labels = instance.metadata.all_labels()
    for key in reader.by(SERVICES.name, instance.metadata.namespace):
        service = reader.get(Service, key)
        selector = service.spec.selector if service is not None and keeps_client_address(service) else None
        if selector and selector.items() <= labels.items():
            yield key.partition("/")[2]


UNIT: Final = Unit("machine-limits", "VirtualMachineInstance", _instance)
