"""Finds the Services and EIPs that have an address, and those that forward to a pod."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from ovnbridge.engine.world import Index, World
from ovnbridge.model.address import shortest
from ovnbridge.model.flows.flow import Endpoint, port_label
from ovnbridge.model.flows.naming import Frontends
from ovnbridge.model.kube import Pod, Service, ServicePort
from ovnbridge.model.service import cluster_addresses, outer_addresses

_OVN_RULES: Final = ("OvnFip", "OvnDnatRule")
_GATEWAY_RULES: Final = ("IptablesFIPRule", "IptablesDnatRule")


def _service_addresses(service: Service) -> set[str]:
    return set(map(shortest, (*cluster_addresses(service), *outer_addresses(service))))


def _ovn_addresses(resource: Any) -> Iterator[str]:
    return filter(None, (resource.status.v4_ip, shortest(resource.status.v6_ip)))


_SERVICES: Final = Index("flow-services", "Service", _service_addresses)
_SERVICES_OF_NAMESPACE: Final = Index("flow-namespace-services", "Service", lambda it: (it.metadata.namespace,))
INDEXES: Final = (
    _SERVICES,
    _SERVICES_OF_NAMESPACE,
    Index("flow-IptablesEIP", "IptablesEIP", lambda eip: (eip.status.ip,)),
    *(Index(f"flow-{kind}", kind, _ovn_addresses) for kind in ("OvnEip", *_OVN_RULES)),
    *(Index(f"flow-{kind}", kind, lambda rule: (rule.spec.internal_ip,)) for kind in _GATEWAY_RULES),
)


def services_at(world: World, address: str) -> tuple[str, ...]:
    """Return the Services that have a cluster IP, an external IP or a load balancer's address."""
    return tuple(sorted(world.lookup(_SERVICES.name, address)))


def eip_at(world: World, address: str, subnet: str) -> str:
    """Return the EIP that has an address, or "". `subnet` contains the address in the observer's VPC, if any does."""
    eips = (*_indexed(world, "OvnEip", address), *_indexed(world, "IptablesEIP", address))
    return min((eip.metadata.name for eip in eips if subnet in ("", eip.spec.external_subnet)), default="")


def of_end(world: World, end: Endpoint, vpc: str) -> Frontends:
    """Return what forwards to an end. `vpc` is the VPC of its subnet."""
    services: dict[str, tuple[str, ...]] = {}
    for service, _, port in service_ports(world, end):
        services[port] = (*services.get(port, ()), service.metadata.key)
    return Frontends(services, dict(_eips(world, end.address, vpc)))


def service_ports(world: World, end: Endpoint) -> Iterator[tuple[Service, ServicePort, str]]:
    """Yield each port of the Services that select a pod, with its target in the form `tcp/80`."""
    if not end.pod:
        return
    pod = world.get("Pod", f"{end.namespace}/{end.pod}")
    labels = pod.metadata.all_labels() if pod is not None else end.labels
    for key in sorted(world.lookup(_SERVICES_OF_NAMESPACE.name, end.namespace)):
        service = world.get("Service", key)
        assert isinstance(service, Service)
        if not service.spec.selector or not service.spec.selector.items() <= labels.items():
            continue
        for port in service.spec.ports or ():
            if number := target_number(port, pod):
                yield service, port, port_label(port.protocol.lower(), number)


def target_number(port: ServicePort, pod: Pod | None) -> int:
    """Return the pod's port to which a Service's port forwards, or 0 if the pod has no port of that name."""
    target = port.target_port or port.port
    if isinstance(target, int):
        return target
    containers = pod.spec.containers or () if pod is not None else ()
    declared = (entry for container in containers for entry in container.ports or ())
    return next((entry.container_port for entry in declared if entry.name == target), 0)


def _eips(world: World, address: str, vpc: str) -> Iterator[tuple[str, str]]:
    """Yield the port and the EIP of each NAT rule that forwards to an address."""
    for kind in _OVN_RULES:
        for rule in _indexed(world, kind, address):
            if rule.status.vpc == vpc:
                yield _internal_port(rule.spec), rule.spec.ovn_eip
    for kind in _GATEWAY_RULES:
        for rule in _indexed(world, kind, address):
            eip = world.get("IptablesEIP", rule.spec.eip)
            gateway = world.get("VpcNatGateway", eip.spec.nat_gw_dp) if eip is not None else None
            if gateway is not None and gateway.spec.vpc == vpc:
                yield _internal_port(rule.spec), rule.spec.eip


def _internal_port(spec: Any) -> str:
    """Return the port of a DNAT rule, or "" for a floating IP."""
    port = getattr(spec, "internal_port", "")
    return f"{spec.protocol.lower() or 'tcp'}/{port}" if port else ""


def _indexed(world: World, kind: str, address: str) -> Iterator[Any]:
    return (world.get(kind, key) for key in sorted(world.lookup(f"flow-{kind}", address)))
