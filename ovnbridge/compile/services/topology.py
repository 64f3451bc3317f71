"""Compiles Services whose backends depend on the client's node: `internalTrafficPolicy` and `trafficDistribution`.

A logical switch spans all nodes, so an ordinary VIP has the same backends everywhere. The backends of a template load
balancer are a variable, and `Chassis_Template_Var` sets its value per node. `service.py` gets such VIPs from this
module. An unpatched ovn-northd recomputes when a variable changes. So the large layout uses the `distributed` load
balancers of OVN 26.03 for `internalTrafficPolicy: Local`.

With `externalTrafficPolicy: Local`, the backends depend on the destination node instead (`node_ports`).
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final, NamedTuple

from ovnbridge.compile.indexes import LOCAL_NODE_PORT_SERVICES, SLICES_BY_SERVICE, TOPOLOGY_SERVICES
from ovnbridge.compile.nodes.chassis import CHASSIS, chassis_of
from ovnbridge.compile.nodes.node import node_names, node_view
from ovnbridge.compile.options import TOPOLOGY_ALL, TOPOLOGY_OFF, has_column, options, ours
from ovnbridge.compile.rows import marked
from ovnbridge.compile.services.by_vpc import service_index
from ovnbridge.compile.services.permissions import permitted_slice
from ovnbridge.compile.vpcs.load_balancers import LocalBalancer, NearBalancer
from ovnbridge.engine.feature import Fact, Feature, Kind
from ovnbridge.engine.items import Item, Member, Row
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import Index
from ovnbridge.model.address import host_family, number_of, shortest
from ovnbridge.model.kube import Endpoint, EndpointHints, Node, Service, ServicePort
from ovnbridge.model.names import annotation, node_port_name
from ovnbridge.model.ovn import VENDOR, Columns, Key
from ovnbridge.model.resource import NODE, SERVICE
from ovnbridge.model.service import FAMILIES, Backend, by_asked_node, cluster_addresses, serves

VARIABLES: Final = "Chassis_Template_Var"
DISTRIBUTED_BALANCERS: Final = "Load_Balancer.options:distributed"
"""The key in the World table `Schema` that tells whether OVN has this option."""
_PRESENT: Final = "TemplateVariables"
"""World table: True for each Chassis_Template_Var row with the vendor mark. Key: chassis."""
ZONE: Final = "topology.kubernetes.io/zone"
_MODE: Final = "service.kubernetes.io/topology-mode"
"""The annotation that requests same-zone endpoints, and that predates `trafficDistribution`."""
_NOWHERE: Final = {4: "127.0.0.1:9", 6: "[::1]:9"}
"""An unroutable backend. As with kube-proxy, traffic is dropped if the node has no endpoint."""


class Near(NamedTuple):
    """Backends by the client's node and zone. A client that matches neither gets `others`."""

    nodes: Mapping[str, set[Backend]]
    zones: Mapping[str, set[Backend]]
    others: set[Backend]

    def of(self, node: str, zone: str) -> set[Backend]:
        """Return the backends for a client on this node and in this zone."""
        return self.nodes.get(node) or self.zones.get(zone) or self.others


def vips(reader: Reader, service: Service, addresses: Iterable[str]) -> dict[str, bool]:
    """Return the Service addresses that have per-node backends. True means only endpoints on the client's node.

    `internalTrafficPolicy: Local` applies to cluster IPs, not to external addresses.
    """
    if not _wants_topology(service) or not has_column(reader, VARIABLES, "variables"):
        return {}
    mode = options(reader).service_topology
    if mode == TOPOLOGY_OFF:
        return {}
    spreads = mode == TOPOLOGY_ALL and _wants_near_backends(service)
    local: set[str] = set()
    if service.spec.internal_traffic_policy == "Local":
        local.update(cluster_addresses(service))
    return {vip: vip in local for vip in addresses if vip in local or spreads}


def _wants_topology(service: Service) -> bool:
    return service.spec.internal_traffic_policy == "Local" or _wants_near_backends(service)


def _wants_near_backends(service: Service) -> bool:
    has_auto_mode = service.metadata.annotation(_MODE).lower() == "auto"
    return bool(service.spec.traffic_distribution) or has_auto_mode


def balancer(
    reader: Reader, service: Service, vpc: str, protocol: str, vip: str, *, local: bool
) -> NearBalancer | LocalBalancer:
    """Return the load balancer for one of the addresses that `vips` returns."""
    session = service.spec.session_affinity == "ClientIP"
    if local and options(reader).large and reader.get("Schema", DISTRIBUTED_BALANCERS):
        return LocalBalancer(vpc, service.metadata.key, protocol, session)
    return NearBalancer(vpc, protocol, 6 if ":" in vip else 4, session)


def entries(
    reader: Reader, service: Service, port: ServicePort, vpc: str, found: Mapping[str, bool]
) -> Iterator[Member]:
    """Yield a port's VIP entries for `found`, the result of `vips`, and the value of their variables on each node."""
    used = dict[tuple[int, bool], None]()
    for vip, local in found.items():
        version = 6 if ":" in vip else 4
        row = balancer(reader, service, vpc, port.protocol.lower(), vip, local=local)
        if isinstance(row, LocalBalancer):
            yield from _local_entries(reader, service, port, row.name, vip)
            continue
        variable = _variable(service, port, version, local=local)
        yield Member("Load_Balancer", row.name, "vips", template_key(Backend(vip, port.port)), entry=f"^{variable}")
        if version == 6:
            for node in reader.query(node_names):
                if chassis := reader.query(chassis_of, node):
                    yield Member(VARIABLES, chassis, "variables", _address_variable(vip), entry=shortest(vip))
        used[version, local] = None
    for version, local in used:
        variable = _variable(service, port, version, local=local)
        backends = _near_backends(reader, service, port, version, local=local)
        for node in reader.query(node_names):
            if chassis := reader.query(chassis_of, node):
                on_node = ",".join(sorted(map(str, backends.of(node, reader.query(_zone, node)))))
                yield Member(VARIABLES, chassis, "variables", variable, entry=on_node or _NOWHERE[version])


def template_key(vip: Backend) -> str:
    """Return the key of a VIP in a template load balancer. OVN splits it at each colon, so IPv6 needs a variable."""
    return f"^{_address_variable(vip.address)}:{vip.port}" if ":" in vip.address else str(vip)


def _address_variable(host: str) -> str:
    return f"VIP_{number_of(host):x}"


def _local_entries(reader: Reader, service: Service, port: ServicePort, row: str, vip: str) -> Iterator[Member]:
    """Yield a VIP of a distributed load balancer, and map each backend to the join port of its node.

    ovn-controller uses the backends whose port is bound on its chassis. A pod on the host network has no port.
    """
    version = 6 if ":" in vip else 4
    nodes = _near_backends(reader, service, port, version, local=True).nodes
    backends: set[Backend] = set()
    for node, on_node in nodes.items():
        if node:
            backends |= on_node
    value = ",".join(sorted(map(str, backends))) or _NOWHERE[version]
    yield Member("Load_Balancer", row, "vips", str(Backend(vip, port.port)), entry=value)
    places = reader.query(_nodes_by_address, service.metadata.key)
    for host in sorted({backend.address for backend in backends}):
        key = f"[{host}]" if version == 6 else host
        yield Member("Load_Balancer", row, "ip_port_mappings", key, entry=node_port_name(places[host]))


@memoised
def _nodes_by_address(reader: Reader, service: str) -> Mapping[str, str]:
    """Return one node for each endpoint address, which all ports of a Service must agree on."""
    endpoints: list[Endpoint] = []
    for key in reader.by(SLICES_BY_SERVICE, service):
        endpoint_slice = permitted_slice(reader, key)
        if endpoint_slice is not None:
            endpoints += endpoint_slice.endpoints or ()
    placed = [endpoint for endpoint in endpoints if endpoint.addresses and endpoint.node_name]
    # A ready endpoint comes last, and so wins.
    placed.sort(key=lambda endpoint: bool(serves(endpoint)))
    return {endpoint.addresses[0]: endpoint.node_name or "" for endpoint in placed}


def node_ports(reader: Reader, service: Service, port: ServicePort, balancer: str) -> Iterator[Member]:
    """Yield NodePort entries that preserve the source address for `externalTrafficPolicy: Local`.

    They apply to pods and nodes that connect to another node's port. Without them, that node would have to apply SNAT,
    because the backend's replies go through OVN and bypass it.
    """
    if not port.node_port:
        return
    for version in sorted({host_family(vip) or 4 for vip in cluster_addresses(service)}):
        for node, backends in _near_backends(reader, service, port, version, local=True).nodes.items():
            view = reader.query(node_view, node)
            if view is None:
                continue
            for vip in view.internal.split(","):
                if host_family(vip) == version:
                    value = ",".join(sorted(map(str, backends)))
                    node_port_vip = str(Backend(vip, port.node_port))
                    yield Member("Load_Balancer", balancer, "vips", node_port_vip, entry=value)


def _variable(service: Service, port: ServicePort, version: int, *, local: bool) -> str:
    """Return the name of a template variable. It is a hash, because OVN requires an identifier."""
    about = f"{service.metadata.key} {port.name} {port.protocol} {version} {local}"
    return f"SERVICE_{hashlib.blake2s(about.encode(), digest_size=8).hexdigest()}"


def _near_backends(reader: Reader, service: Service, port: ServicePort, version: int, *, local: bool) -> Near:
    """Group the backends by node, or by their topology hints, as kube-proxy does."""
    ready, terminating = _endpoints(reader, service, port, version)
    if local:
        nodes = _by_place((backend, (endpoint.node_name or "",)) for backend, endpoint in ready)
        ending = _by_place((backend, (endpoint.node_name or "",)) for backend, endpoint in terminating)
        return Near({**ending, **nodes}, {}, set())
    hints = [(backend, endpoint.hints or EndpointHints()) for backend, endpoint in ready]
    return Near(
        _by_place((backend, [node.name for node in hint.for_nodes or ()]) for backend, hint in hints),
        _by_place((backend, [zone.name for zone in hint.for_zones or ()]) for backend, hint in hints),
        {backend for backend, _ in ready or terminating},
    )


def _by_place(backends: Iterable[tuple[Backend, Iterable[str]]]) -> Mapping[str, set[Backend]]:
    """Return the backends by node or zone. As soon as one backend has none, return an empty mapping."""
    places: dict[str, set[Backend]] = {}
    for backend, names in backends:
        if not names:
            return {}
        for name in names:
            places.setdefault(name, set()).add(backend)
    return places


_Endpoints = list[tuple[Backend, Endpoint]]


def _endpoints(reader: Reader, service: Service, port: ServicePort, version: int) -> tuple[_Endpoints, _Endpoints]:
    """Return the ready endpoints, and the terminating endpoints that are still serving."""
    ready: _Endpoints = []
    terminating: _Endpoints = []
    for key in reader.by(SLICES_BY_SERVICE, service.metadata.key):
        endpoint_slice = permitted_slice(reader, key)
        if endpoint_slice is None or FAMILIES.get(endpoint_slice.address_type) != version:
            continue
        wanted = (port.name, port.protocol)
        ports = [entry for entry in endpoint_slice.ports or () if (entry.name or "", entry.protocol or "TCP") == wanted]
        for endpoint in endpoint_slice.endpoints or ():
            is_ready = serves(endpoint) if endpoint.addresses else None
            if is_ready is None:
                continue
            backends = [(Backend(endpoint.addresses[0], entry.port), endpoint) for entry in ports if entry.port]
            if is_ready:
                ready += backends
            else:
                terminating += backends
    return ready, terminating


@memoised
def _zone(reader: Reader, node: str) -> str:
    """Return a node's zone."""
    resource = reader.get(Node, node)
    return resource.metadata.label(ZONE) if resource is not None else ""


def _variables(reader: Reader, name: str) -> Iterator[Item]:
    """Yield a node's Chassis_Template_Var row once any Service has per-node backends."""
    chassis = reader.query(chassis_of, name) if reader.any(TOPOLOGY_SERVICES, "") else ""
    if chassis and has_column(reader, VARIABLES, "variables") and options(reader).service_topology != TOPOLOGY_OFF:
        yield _row(chassis)


def _keep_variables(reader: Reader, chassis: str) -> Iterator[Item]:
    """Keep a Chassis_Template_Var row, even if it is empty, while its ovn-controller may be running.

    ovn-controller retains the variables of a deleted row, and fails an assertion if the row is inserted again.
    """
    if reader.get(_PRESENT, chassis) is None:
        return
    registered = not has_column(reader, CHASSIS, "name") or reader.get(CHASSIS, chassis) is not None
    if registered or reader.any("node-chassis", chassis):
        yield _row(chassis)


def _row(chassis: str) -> Row:
    columns: Columns = {"chassis": chassis, "external_ids": marked()}
    return Row(VARIABLES, chassis, columns, members=("variables",))


def _present(_uuid: str, key: Key, row: Mapping[str, Any]) -> tuple[str, bool | None]:
    return str(key), (row.get("external_ids") or {}).get("vendor") == VENDOR or None


FEATURE = Feature(
    name="service-topology",
    kinds=(Kind(SERVICE, Service), Kind(NODE, Node)),
    units=(Unit("service-topology", "Node", _variables), Unit("service-topology-row", _PRESENT, _keep_variables)),
    facts=(Fact(VARIABLES, _PRESENT, _present),),
    indexes=(
        Index("node-chassis", "Node", lambda node: (node.metadata.annotation(annotation("chassis")),)),
        service_index(TOPOLOGY_SERVICES, _wants_topology),
        service_index(LOCAL_NODE_PORT_SERVICES, by_asked_node),
    ),
    owns={VARIABLES: ours},
    not_in_kube_ovn=(),
)
