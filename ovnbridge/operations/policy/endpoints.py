"""Resolves the endpoints given to `ovnbridge policy check`: pods, workloads, Services, nodes and addresses.

Policies apply after load balancing, so a connection to a Service is checked for each backend pod.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

import msgspec

from ovnbridge.controller import ControllerState
from ovnbridge.model import typed_ports
from ovnbridge.model.address import canonical, host_family
from ovnbridge.model.kube import Pod, Service, ServicePort
from ovnbridge.model.numbers import is_whole, port_in
from ovnbridge.model.service import cluster_addresses, outer_addresses
from ovnbridge.operations.paths.reachability import End, Reach
from ovnbridge.operations.paths.topology import Topology
from ovnbridge.operations.sources.files import InputError

_PROTOCOLS: Final = ("tcp", "udp", "sctp", "icmp")


class Target(msgspec.Struct, frozen=True):
    """The destination of a connection. `service` is the Service through which it is reached, or ""."""

    end: End
    protocol: str
    port: int
    service: str = ""


class Ends:
    """Resolves endpoints in one controller state. Unqualified names are looked up in `namespace`."""

    def __init__(self, state: ControllerState, reach: Reach, namespace: str, topology: Topology | None = None) -> None:
        self._world = state.world
        self._reach = reach
        self._namespace = namespace or "default"
        self._topology = topology or Topology(state)

    def end(self, text: str) -> End:
        """Resolve a pod, a workload (to one of its pods), a node or an address. Raises InputError."""
        topology = self._topology
        if _is_address(text):
            return self._at(canonical(text))
        node = topology.nodes.get(text.removeprefix("node//"))
        end = topology.pods.get(self._key(text)) or node or self._pod(text)
        if end is None:
            raise InputError(
                f"{text} is not a pod with a port in OVN, workload or Service ([namespace/]name), node or address"
            )
        return end

    def _at(self, host: str) -> End:
        """Resolve a source address. A pod in the default VPC takes precedence."""
        topology = self._topology
        pods = [port for port in topology.holders(host) if port.kind == "pod"]
        pods = [port for port in pods if topology.vpc(port.switch) == topology.default_vpc] or pods
        if len(pods) > 1:
            raise InputError(f"{host} is the address of {' and of '.join(map(str, pods))}: name one of them")
        if pods:
            return End(pods[0].owner, (host,), pods[0].name, pods[0].switch, node=pods[0].node)
        return End(host, (host,), node=topology.node_at(host))

    def targets(self, text: str, port: str, source: End | None = None) -> list[Target]:
        """Resolve a destination and port. An address is looked up in the VPC of `source`. Raises InputError.

        A Service from manifests lacks an address or EndpointSlices, so it resolves to the pods that it selects.
        """
        protocol, number = _port(port)
        wanted = number if number is not None else _port_name(port)
        if service := self._service_targets(text, protocol, wanted, source):
            return service
        end = self._end_in_vpc_of(canonical(text), source) if _is_address(text) else self.end(text)
        ports = self.ports(end, port)
        if not ports:
            raise InputError(f"{port}: no container of {end.name} has a {protocol} port of this name")
        return [Target(end, *ports[0])]

    def _end_in_vpc_of(self, host: str, source: End | None) -> End:
        source_vpc = self._topology.vpc(source.switch if source is not None else "")
        port = self._topology.holder(host, source_vpc)
        if port is None or port.kind != "pod":
            return End(host, (host,))
        return End(port.owner, (host,), port.name, port.switch, node=port.node)

    def ports(self, end: End, text: str) -> list[tuple[str, int]]:
        """Resolve a port number or name to its protocol and number. Raises InputError.

        The list is empty if no container has a port of that name.
        """
        protocol, number = _port(text)
        if number is None:
            number = self._reach.port_number(end, protocol, _port_name(text))
        return [(protocol, number)] if number is not None else []

    def _key(self, text: str) -> str:
        return text if "/" in text else f"{self._namespace}/{text}"

    def _pod(self, text: str) -> End | None:
        wanted = self._key(text)
        topology = self._topology
        pod_keys = sorted(self._world.keys("Pod"))
        keys = (key for key in pod_keys if key == wanted or wanted in _workloads(key))
        pod_ports = (topology.pods.get(key) or topology.host_pod(key) for key in keys)
        return next(filter(None, pod_ports), None)

    # -- Services

    def _service_targets(self, text: str, protocol: str, port: int | str, source: End | None) -> list[Target]:
        """Return the targets for a port of a Service; none if `text` is no Service, or a pod of that name has
        the port.
        """
        host = canonical(text) if _is_address(text) else ""
        topology = self._topology
        named = topology.service_named(self._key(text), protocol, port)
        services = []
        if host:
            services = topology.services_at(host)
        elif named is not None:
            services = [named]
        for service in services:
            key = service.metadata.key
            ports = service.spec.ports or ()
            wanted = [
                candidate
                for candidate in ports
                if candidate.protocol.lower() == protocol and port in (candidate.port, candidate.name)
            ]
            if not wanted:
                continue
            outside = source is not None and not source.port and not source.node
            if host:
                addresses: tuple[str, ...] = (host,)
            elif outside:
                addresses = (*outer_addresses(service), *cluster_addresses(service))
            else:
                addresses = tuple(cluster_addresses(service))
            if addresses and topology.has_slices(service):
                return [Target(End(f"Service {key}", addresses), protocol, wanted[0].port, key)]
            if targets := list(self._backends(service, wanted[0], source)):
                return targets
            raise InputError(f"Service {key} has no backend for port {protocol}/{wanted[0].port}")
        if services and host in cluster_addresses(services[0]):
            raise InputError(f"{text} is Service {services[0].metadata.key}, which has no port {protocol}/{port}")
        return []

    def _backends(self, service: Service, port: ServicePort, source: End | None) -> Iterator[Target]:
        key = service.metadata.key
        protocol = port.protocol.lower()
        selector = service.spec.selector
        if not selector:
            for family in (4, 6):
                for address, number in self._topology.backends(service, port, family):
                    yield Target(self._end_in_vpc_of(address, source), protocol, number, key)
            return
        for end in self._topology.pods.values():
            pod = self._world.get("Pod", end.name)
            assert isinstance(pod, Pod)
            in_namespace = pod.metadata.namespace == service.metadata.namespace
            if in_namespace and selector.items() <= pod.metadata.all_labels().items():
                given = port.target_port or port.port
                target_port = given if isinstance(given, int) else self._reach.port_number(end, protocol, given)
                if target_port is not None:
                    yield Target(end, protocol, target_port, key)


def _is_address(text: str) -> bool:
    return host_family(text) is not None


def _workloads(pod: str) -> tuple[str, ...]:
    """Return the possible workload names of a pod: web-5d5f-x7x9x belongs to Deployment web, db-0 to StatefulSet db."""
    return pod.rpartition("-")[0], pod.rpartition("-")[0].rpartition("-")[0]


def _port_name(port: str) -> str:
    return typed_ports.split(port)[1]


def _port(text: str) -> tuple[str, int | None]:
    """Parse a port into its protocol and number. The number is None for a named port. Raises InputError."""
    protocol, port = typed_ports.split(text)
    if port == "icmp" and not protocol:
        return "icmp", 0
    protocol = protocol or "tcp"
    if protocol not in _PROTOCOLS or not port or (is_whole(port) and not port_in(port)):
        raise InputError(f"{text}: a port is a number from 1 to 65535 or a name, as 80, http, udp/53, or icmp")
    return protocol, port_in(port)
