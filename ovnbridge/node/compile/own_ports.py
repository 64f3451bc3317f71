"""Keeps a node's ports for its own processes and for others' Services, whichever came first.

**The problem.** A tenant chooses numbers in every node's port space: host ports, node ports and health check ports.
DNAT comes before any socket, and kube-proxy and the portmap plug-in translate whatever was chosen.

**The invariant.** A chosen port leads to a tenant only while nothing else on this node has that number. For a port
that `is_taken`, this node has no rule into the VPC. A chain here then maps the connection to its own address, after
which no other program translates it. `node/listeners.py` reports the ports of the processes. `before_kube_proxy.py`
serves the Services that have such a port at a local address.

**Example.** A tenant's pod has the host port 9100, and the node's exporter starts later. The pod's entry leaves the
map of host ports, and the exporter gets the next connection.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from ovnbridge.engine.feature import Feature
from ovnbridge.engine.grants import granted_service
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import Index
from ovnbridge.model.address import shortest
from ovnbridge.model.kube import ContainerPort, Pod, Service
from ovnbridge.model.service import (
    ANNOUNCED_BY,
    OTHER_PROXY,
    chosen_node_ports,
    cluster_addresses,
    outer_addresses,
    port_text,
)
from ovnbridge.node.compile import guards, host_port_rights
from ovnbridge.node.compile.access import records
from ovnbridge.node.compile.endpoints import has_custom_vpc, is_out_of_reach
from ovnbridge.node.compile.families import BOTH
from ovnbridge.node.compile.host_port_rights import LISTENERS, has_listener, is_restricted
from ovnbridge.node.compile.options import IPVS_ADDRESSES, OPTIONS, host_addresses, options
from ovnbridge.node.compile.pod_interfaces import private_subnet
from ovnbridge.node.compile.rows import PORT, chain, element, member, nft_set

_KEPT: Final = "own-ports"
_PROTOCOLS: Final = ("TCP", "UDP", "SCTP")


def _outer_ports(service: Service) -> set[str]:
    return _ports(service) if any(outer_addresses(service)) else set()


def _ports(service: Service) -> set[str]:
    return {port_text(port.protocol, port.port) for port in service.spec.ports or ()}


_BY_OUTER_PORT: Final = Index("services-by-outer-port", "Service", _outer_ports)
BY_NODE_PORT: Final = Index("services-by-node-port", "Service", chosen_node_ports)
BY_HOST_PORT: Final = Index(
    "pods-by-host-port",
    "Pod",
    lambda pod: {port_text(port.protocol, port.host_port) for port in host_port_rights.requested(pod)},
)


@memoised
def is_taken(reader: Reader, port: str) -> bool:
    """Return whether a process of this node has a port, or a Service has it at this node's address."""
    return has_listener(reader, port) or _has_service(reader, port)


def _has_service(reader: Reader, port: str) -> bool:
    services = filter(None, (granted_service(reader, key) for key in reader.by(_BY_OUTER_PORT.name, port)))
    hosts = {shortest(host) for service in services for host in outer_addresses(service)}
    return bool(hosts) and not hosts.isdisjoint(reader.query(host_port_rights.own_addresses))


def _is_node_port_taken(reader: Reader, port: str) -> bool:
    """A VPC with another exit reaches its node ports from outside. So the controller must close that way first."""
    if not reader.query(is_taken, port):
        return False
    return _has_service(reader, port) or not records.is_in_use(reader) or port in reader.query(records.taken_ports)


def with_free_node_ports(reader: Reader, service: Service) -> Service:
    """Return a VPC's Service without the node ports that it does not get on this node."""
    if not chosen_node_ports(service) or not is_restricted(reader, service.metadata.namespace):
        return service
    ports = tuple(
        replace(port, node_port=0)
        if port.node_port and _is_node_port_taken(reader, port_text(port.protocol, port.node_port))
        else port
        for port in service.spec.ports or ()
    )
    return replace(service, spec=replace(service.spec, ports=ports))


def free_host_ports(reader: Reader, pod: Pod) -> list[ContainerPort]:
    """Return the host ports that a pod of a VPC gets."""
    ports = host_port_rights.permitted(reader, pod)
    if not ports or not is_restricted(reader, pod.metadata.namespace):
        return ports
    return [port for port in ports if not reader.query(is_taken, port_text(port.protocol, port.host_port))]


@memoised
def tenants_host_ports(reader: Reader, key: str) -> frozenset[str]:
    """Return the host ports of a restricted pod in a VPC."""
    pod = reader.get(Pod, key)
    ports = host_port_rights.permitted(reader, pod) if pod is not None else []
    if not ports or not private_subnet(reader, key) or not is_restricted(reader, key.partition("/")[0]):
        return frozenset()
    return frozenset(port_text(port.protocol, port.host_port) for port in ports if port.protocol in _PROTOCOLS)


@memoised
def _lost_node_ports(reader: Reader, key: str) -> frozenset[str]:
    service = granted_service(reader, key)
    if service is None or not chosen_node_ports(service) or service.metadata.label(OTHER_PROXY):
        return frozenset()
    lost = chosen_node_ports(service) - chosen_node_ports(with_free_node_ports(reader, service))
    return frozenset(lost if lost and is_out_of_reach(reader, service) else ())


def node_ports_of_processes(reader: Reader, key: str) -> frozenset[str]:
    """Return the node ports that a Service has lost to a process of this node, and that no other Service needs."""
    return frozenset(port for port in reader.query(_lost_node_ports, key) if not _has_service(reader, port))


@memoised
def _is_kept(reader: Reader, port: str) -> bool:
    """Return whether `_rules` keep other programs from translating a port."""
    if any(port in reader.query(tenants_host_ports, key) for key in reader.by(BY_HOST_PORT.name, port)):
        return True
    return any(port in reader.query(_lost_node_ports, key) for key in reader.by(BY_NODE_PORT.name, port))


def hides_from_kube_proxy(reader: Reader, service: Service) -> bool:
    """Return whether a Service has such a port at an address that is local on this node."""
    if not reader.query(has_custom_vpc) or not any(reader.query(_is_kept, port) for port in _ports(service)):
        return False
    if service.metadata.annotation(ANNOUNCED_BY) == options(reader).node_name:
        return True
    local = {*host_addresses(reader), *(reader.get(IPVS_ADDRESSES, "") or ())}
    return not local.isdisjoint(map(shortest, (*cluster_addresses(service), *outer_addresses(service))))


def _rules(reader: Reader, _: str) -> Iterator[Item]:
    """Yield chains that come after all of ovnbridge's DNAT, and before that of other programs."""
    yield nft_set(_KEPT, f"typeof {PORT};")
    rules = [f"{PORT} @{_KEPT} fib daddr type local dnat {family.word} to {family.daddr}" for family in BOTH]
    for name, hook in (("incoming", "prerouting"), ("own", "output")):
        yield guards.guarding(chain(f"{_KEPT}-{name}", rules, hook=f"nat {hook} -104"), *guards.proxied(reader))


def _members(ports: frozenset[str]) -> Iterator[Item]:
    return (member(_KEPT, element(*port.lower().split("/"))) for port in ports)


FEATURE: Final = Feature(
    name="own-ports",
    units=(
        Unit("own-port-rules", OPTIONS, _rules, has_custom_vpc),
        Unit(
            "own-host-ports", "Pod", lambda reader, key: _members(reader.query(tenants_host_ports, key)), has_custom_vpc
        ),
        Unit(
            "own-node-ports",
            "Service",
            lambda reader, key: _members(reader.query(_lost_node_ports, key)),
            has_custom_vpc,
        ),
    ),
    indexes=(_BY_OUTER_PORT, BY_NODE_PORT, BY_HOST_PORT),
    tables=(LISTENERS,),
)
