"""Resolves the endpoints given to `ovnbridge policy check`: pods, workloads, Services, nodes, addresses.

Policies see a connection to a Service behind load balancing: what is asked about is each pod that answers for it.
"""

from __future__ import annotations

from collections.abc import Iterator
from ipaddress import ip_address
from typing import Final

import msgspec

from ovnbridge.controller import ControllerState
from ovnbridge.model.kube import EndpointSlice, Pod, Service, ServicePort
from ovnbridge.model.service import chosen, cluster_addresses, outer_addresses, service_of, slice_ports
from ovnbridge.operations.inputs import InputError
from ovnbridge.operations.policy_rows import End, Reach

_PROTOCOLS: Final = ("tcp", "udp", "sctp", "icmp")


class Target(msgspec.Struct, frozen=True):
    """Where a connection ends. `service`: by which Service it gets there."""

    end: End
    protocol: str
    port: int
    service: str = ""


class Ends:
    """Finds ends in one state; names without a namespace are looked for in `namespace`."""

    def __init__(self, state: ControllerState, reach: Reach, namespace: str) -> None:
        self._world = state.world
        self._reach = reach
        self._namespace = namespace or "default"

    def end(self, text: str) -> End:
        """A pod, any pod of a workload, a node or an address. Raises InputError."""
        if _is_address(text):
            return next((pod for pod in self._reach.pods() if text in pod.addresses), End(text, (text,)))
        found = self._pod(text) or self._reach.node(text)
        if found is None:
            raise InputError(
                f"{text} is no pod with a port in OVN, workload or Service ([namespace/]name), no node and no address"
            )
        return found

    def targets(self, text: str, port: str) -> list[Target]:
        """Where connections to a port of something end: one end, or all that answer for a Service.

        Raises InputError.
        """
        protocol, number = _port(port)
        if service := self._service(text, protocol, number if number is not None else _name(port)):
            return service
        end = self.end(text)
        ports = self.ports(end, port)
        if not ports:
            raise InputError(f"{port}: no container of {end.name} has a {protocol} port of this name")
        return [Target(end, *ports[0])]

    def ports(self, end: End, text: str) -> list[tuple[str, int]]:
        """Protocol and number of a port of this number or name; none when nothing there has the name. Raises
        InputError."""
        protocol, number = _port(text)
        if number is None:
            number = self._reach.port_number(end, protocol, _name(text))
        return [(protocol, number)] if number is not None else []

    def _key(self, text: str) -> str:
        return text if "/" in text else f"{self._namespace}/{text}"

    def _pod(self, text: str) -> End | None:
        wanted = self._key(text)
        if (found := self._reach.pod(wanted)) is not None:
            return found
        return next((pod for pod in self._reach.pods() if wanted in _workloads(pod.name)), None)

    # -- Services

    def _service(self, text: str, protocol: str, port: int | str) -> list[Target]:
        """The ends behind a port of a Service; none when it is no Service, or a pod of that name serves the port."""
        for key in sorted(self._world.keys("Service")):
            service = self._world.get("Service", key)
            assert isinstance(service, Service)
            addresses = {*cluster_addresses(service), *outer_addresses(service)}
            if text not in addresses and (key != self._key(text) or self._reach.pod(key) is not None):
                continue
            wanted = [
                p for p in service.spec.ports or () if p.protocol.lower() == protocol and port in (p.port, p.name)
            ]
            if wanted:
                found = list(self._behind(key, service, wanted[0]))
                if not found:
                    raise InputError(f"nobody answers for Service {key}, port {protocol}/{wanted[0].port}")
                return found
            if text in addresses:
                raise InputError(f"{text} is Service {key}, which has no port {protocol}/{port}")
        return []

    def _behind(self, key: str, service: Service, port: ServicePort) -> Iterator[Target]:
        protocol, wanted = port.protocol.lower(), service.spec.selector
        if not wanted:
            slices = [self._world.get("EndpointSlice", name) for name in self._world.keys("EndpointSlice")]
            ports = [p for s in slices if isinstance(s, EndpointSlice) and key in service_of(s) for p in slice_ports(s)]
            for family in (4, 6):
                for address, number in sorted(chosen(ports, family, port.name, port.protocol)):
                    yield Target(self.end(address), protocol, number, key)
            return
        for end in self._reach.pods():
            pod = self._world.get("Pod", end.name)
            assert isinstance(pod, Pod)
            mine = pod.metadata.namespace == service.metadata.namespace
            if mine and wanted.items() <= pod.metadata.all_labels().items():
                given = port.target_port or port.port
                at = given if isinstance(given, int) else self._reach.port_number(end, protocol, given)
                if at is not None:
                    yield Target(end, protocol, at, key)


def _is_address(text: str) -> bool:
    try:
        ip_address(text)
    except ValueError:
        return False
    return True


def _workloads(pod: str) -> tuple[str, ...]:
    """Names that the workload of a pod may have: web-5d5f-x7x9x is of Deployment web, db-0 of StatefulSet db."""
    return pod.rpartition("-")[0], pod.rpartition("-")[0].rpartition("-")[0]


def _name(port: str) -> str:
    return port.lower().rpartition("/")[2]


def _port(text: str) -> tuple[str, int | None]:
    """Protocol and number, which is None for a name. Raises InputError."""
    protocol, slash, port = text.lower().rpartition("/")
    if port == "icmp" and not slash:
        return "icmp", 0
    protocol = protocol or "tcp"
    if protocol not in _PROTOCOLS or not port or (port.isdecimal() and not 0 < int(port) < 65536):
        raise InputError(f"{text}: a port is a number from 1 to 65535 or a name, as 80, http, udp/53, or icmp")
    return protocol, int(port) if port.isdecimal() else None
