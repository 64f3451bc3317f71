"""Adds to manifests what a cluster would: a node with all pods, cluster IPs and EndpointSlices.

A connection that leaves a VPC with cluster access passes a node, which knows only running pods and their Services.
Other manifests need none of this.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from msgspec.structs import replace

from ovnbridge.compile.options import service_cidrs
from ovnbridge.controller import ControllerState
from ovnbridge.engine.reader import Reader
from ovnbridge.model import address
from ovnbridge.model.cluster_access import CLUSTER_ACCESS
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import SERVICE_NAME, EndpointSlice, Node, Pod, PodStatus, Service
from ovnbridge.model.resource import ENDPOINT_SLICE, NODE, POD, SERVICE
from ovnbridge.model.service import FAMILIES, MANAGED_BY, SLICE_CONTROLLER, cluster_addresses
from ovnbridge.operations.paths.reachability import End, Reach

_NODE: Final = "any"
_NODE_ADDRESSES: Final = ("198.19.255.254", "2001:2::fffe")
"""From the ranges for benchmarks, which no network uses."""


def are_needed(state: ControllerState) -> bool:
    """Return whether the manifests have a VPC with cluster access."""
    has_access = (vpc.metadata.annotation(CLUSTER_ACCESS) for vpc in Reader(state.engine).all(Vpc))
    return bool(state.world.size("TenantNetwork")) or any(has_access)


def schedule(state: ControllerState) -> None:
    """Add the node, and put each pod on it. Call this before the pods get their addresses."""
    status = {"addresses": [{"type": "InternalIP", "address": host} for host in _NODE_ADDRESSES]}
    state.source.replace(NODE, {_NODE: convert({"metadata": {"name": _NODE}, "status": status}, Node)})
    for pod in Reader(state.engine).all(Pod):
        state.source.apply(POD, pod.metadata.key, replace(pod, spec=replace(pod.spec, node_name=_NODE)))


def start(state: ControllerState) -> None:
    """Let the pods run, and give each Service with a selector its addresses and endpoints."""
    reader = Reader(state.engine)
    reach = Reach(state.engine)
    ends = {end.name: end for end in reach.pods()}
    pods = [pod for pod in reader.all(Pod) if pod.metadata.key in ends]
    for pod in pods:
        status = {"phase": "Running", "podIPs": [{"ip": host} for host in ends[pod.metadata.key].addresses]}
        state.source.apply(POD, pod.metadata.key, replace(pod, status=convert(status, PodStatus)))
    slices = {found.metadata.key: found for found in reader.all(EndpointSlice)}
    for number, service in enumerate(reader.all(Service), 1):
        selector = service.spec.selector or {}
        in_namespace = (pod for pod in pods if pod.metadata.namespace == service.metadata.namespace)
        selected = [pod for pod in in_namespace if selector and selector.items() <= pod.metadata.all_labels().items()]
        for pod in selected:
            slices |= {found.metadata.key: found for found in _slices(reach, service, ends[pod.metadata.key])}
        if selected and service.spec.cluster_ip != "None" and not any(cluster_addresses(service)):
            hosts = tuple(str(address.network(cidr)[-1 - number]) for cidr in reader.query(service_cidrs))
            spec = replace(service.spec, cluster_ip=hosts[0], cluster_ips=hosts)
            state.source.apply(SERVICE, service.metadata.key, replace(service, spec=spec))
    state.source.replace(ENDPOINT_SLICE, slices)
    state.reactor.settle()


def _slices(reach: Reach, service: Service, pod: End) -> Iterator[EndpointSlice]:
    """Yield a slice for each address of one pod, because pods can give a named port different numbers."""
    ports = []
    for port in service.spec.ports or ():
        target = port.target_port or port.port
        number = target if isinstance(target, int) else reach.port_number(pod, port.protocol.lower(), target)
        ports.append({"name": port.name, "protocol": port.protocol, "port": number})
    namespace, _, name = pod.name.partition("/")
    labels = {SERVICE_NAME: service.metadata.name, MANAGED_BY: SLICE_CONTROLLER}
    for address_type, version in FAMILIES.items():
        if host := pod.address(version):
            target_ref = {"kind": "Pod", "namespace": namespace, "name": name}
            body: dict[str, Any] = {
                "metadata": {
                    "namespace": namespace,
                    "name": f"{service.metadata.name}.{name}.{version}",
                    "labels": labels,
                },
                "addressType": address_type,
                "ports": ports,
                "endpoints": [{"addresses": [host], "nodeName": _NODE, "targetRef": target_ref}],
            }
            yield convert(body, EndpointSlice)
