"""Services whose backends depend on where the client is: `internalTrafficPolicy: Local`, and `trafficDistribution`.

A switch is on all nodes, and a VIP has the same backends on each. Those of a template load balancer are a variable, and
`Chassis_Template_Var` gives it a value for each node. `compile/services/service.py` asks here for such VIPs,
`compile/switches/switch.py` for the load balancers that its switch needs besides the VPC's usual ones.

With `externalTrafficPolicy: Local` the backends depend on the node that is asked: `node_ports`.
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
from ovnbridge.compile.services.permissions import permitted_slice
from ovnbridge.compile.vpcs.load_balancers import NearBalancer
from ovnbridge.engine.feature import Fact, Feature, Kind
from ovnbridge.engine.items import Item, Member, Row
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.engine.world import Index
from ovnbridge.model.address import host_family
from ovnbridge.model.kube import Endpoint, EndpointHints, Node, Service, ServicePort
from ovnbridge.model.names import annotation
from ovnbridge.model.ovn import VENDOR, Key
from ovnbridge.model.resource import NODE, SERVICE
from ovnbridge.model.service import FAMILIES, Backend, by_asked_node, cluster_addresses, serves

VARIABLES: Final = "Chassis_Template_Var"
_PRESENT: Final = "TemplateVariables"
"""World table: True for each row of ours in that table. Key: chassis."""
ZONE: Final = "topology.kubernetes.io/zone"
_MODE: Final = "service.kubernetes.io/topology-mode"
"""Annotation by which Services asked for endpoints of their zone before `trafficDistribution`."""
_NOWHERE: Final = {4: "127.0.0.1:9", 6: "[::1]:9"}
"""What no router forwards: without an endpoint on the node the packet is dropped, as by kube-proxy."""


class Near(NamedTuple):
    """Backends by the client's node and zone; who has neither gets `others`."""

    nodes: Mapping[str, set[Backend]]
    zones: Mapping[str, set[Backend]]
    others: set[Backend]

    def of(self, node: str, zone: str) -> set[Backend]:
        """The backends of a client."""
        return self.nodes.get(node) or self.zones.get(zone) or self.others


def vips(reader: Reader, service: Service, addresses: Iterable[str]) -> dict[str, bool]:
    """Those of a Service's addresses that have backends by node; True: endpoints of the client's node alone.

    The policy Local is about cluster IPs, not about addresses that clients outside use as well.
    """
    if not _asks(service) or not has_column(reader, VARIABLES, "variables"):
        return {}
    mode = options(reader).service_topology
    if mode == TOPOLOGY_OFF:
        return {}
    spreads = mode == TOPOLOGY_ALL and _spreads(service)
    local = {*cluster_addresses(service)} if service.spec.internal_traffic_policy == "Local" else set()
    return {vip: vip in local for vip in addresses if vip in local or spreads}


def _asks(service: Service) -> bool:
    return service.spec.internal_traffic_policy == "Local" or _spreads(service)


def _spreads(service: Service) -> bool:
    return bool(service.spec.traffic_distribution) or service.metadata.annotation(_MODE).lower() == "auto"


def entries(
    reader: Reader, service: Service, port: ServicePort, vpc: str, found: Mapping[str, bool]
) -> Iterator[Member]:
    """The entries of a port's VIPs, as `vips` says them, and the values of their variables on each node."""
    session, used = service.spec.session_affinity == "ClientIP", dict[tuple[int, bool], None]()
    for vip, local in found.items():
        version = 6 if ":" in vip else 4
        balancer = NearBalancer(vpc, port.protocol.lower(), version, session).name
        variable = _variable(service, port, version, local=local)
        yield Member("Load_Balancer", balancer, "vips", str(Backend(vip, port.port)), entry=f"^{variable}")
        used[version, local] = None
    for version, local in used:
        variable = _variable(service, port, version, local=local)
        backends = _near(reader, service, port, version, local=local)
        for node in reader.query(node_names):
            if chassis := reader.query(chassis_of, node):
                mine = ",".join(sorted(map(str, backends.of(node, reader.query(_zone, node)))))
                yield Member(VARIABLES, chassis, "variables", variable, entry=mine or _NOWHERE[version])


def node_ports(reader: Reader, service: Service, port: ServicePort, balancer: str) -> Iterator[Member]:
    """Entries by which a pod or node that asks another node's port keeps its address, as the policy Local promises.

    The other node would have to hide it: the backend answers through OVN, past the node that translated.
    """
    if not port.node_port:
        return
    for version in sorted({host_family(vip) or 4 for vip in cluster_addresses(service)}):
        for node, backends in _near(reader, service, port, version, local=True).nodes.items():
            view = reader.query(node_view, node)
            for vip in view.internal.split(",") if view is not None else ():
                if host_family(vip) == version:
                    value = ",".join(sorted(map(str, backends)))
                    yield Member("Load_Balancer", balancer, "vips", str(Backend(vip, port.node_port)), entry=value)


def _variable(service: Service, port: ServicePort, version: int, *, local: bool) -> str:
    """Its name, which OVN wants to be a word."""
    about = f"{service.metadata.key} {port.name} {port.protocol} {version} {local}"
    return f"SERVICE_{hashlib.blake2s(about.encode(), digest_size=8).hexdigest()}"


def _near(reader: Reader, service: Service, port: ServicePort, version: int, *, local: bool) -> Near:
    """Endpoints by where they are or whom they are for, as kube-proxy chooses them."""
    ready, last = _endpoints(reader, service, port, version)
    if local:
        nodes = _places((backend, (endpoint.node_name or "",)) for backend, endpoint in ready)
        ending = _places((backend, (endpoint.node_name or "",)) for backend, endpoint in last)
        return Near({**ending, **nodes}, {}, set())
    hints = [(backend, endpoint.hints or EndpointHints()) for backend, endpoint in ready]
    return Near(
        _places((backend, [node.name for node in hint.for_nodes or ()]) for backend, hint in hints),
        _places((backend, [zone.name for zone in hint.for_zones or ()]) for backend, hint in hints),
        {backend for backend, _ in ready or last},
    )


def _places(found: Iterable[tuple[Backend, Iterable[str]]]) -> Mapping[str, set[Backend]]:
    """Backends by place; nothing when one of them has none."""
    places: dict[str, set[Backend]] = {}
    for backend, names in found:
        if not names:
            return {}
        for name in names:
            places.setdefault(name, set()).add(backend)
    return places


_Found = list[tuple[Backend, Endpoint]]


def _endpoints(reader: Reader, service: Service, port: ServicePort, version: int) -> tuple[_Found, _Found]:
    """Those that are ready, and those that end and still answer."""
    ready: _Found = []
    last: _Found = []
    for key in reader.by(SLICES_BY_SERVICE, service.metadata.key):
        found = permitted_slice(reader, key)
        if found is None or FAMILIES.get(found.address_type) != version:
            continue
        wanted = (port.name, port.protocol)
        mine = [one for one in found.ports or () if (one.name or "", one.protocol or "TCP") == wanted]
        for endpoint in found.endpoints or ():
            answers = serves(endpoint) if endpoint.addresses else None
            if answers is not None:
                backends = [(Backend(endpoint.addresses[0], one.port), endpoint) for one in mine if one.port]
                (ready if answers else last).extend(backends)
    return ready, last


def _zone(reader: Reader, node: str) -> str:
    """A node's zone (memoised question)."""
    found = reader.get(Node, node)
    return found.metadata.label(ZONE) if found is not None else ""


def _variables(reader: Reader, name: str) -> Iterator[Item]:
    """A node gets its row with the first Service that has backends by node."""
    chassis = reader.query(chassis_of, name) if reader.any(TOPOLOGY_SERVICES, "") else ""
    if chassis and has_column(reader, VARIABLES, "variables") and options(reader).service_topology != TOPOLOGY_OFF:
        yield _row(chassis)


def _kept(reader: Reader, chassis: str) -> Iterator[Item]:
    """A row stays, empty if need be, for as long as its ovn-controller may run.

    ovn-controller remembers the variables of a deleted row, and aborts on an assertion when the row is inserted again.
    """
    if reader.get(_PRESENT, chassis) is None:
        return
    registered = not has_column(reader, CHASSIS, "name") or reader.get(CHASSIS, chassis) is not None
    if registered or reader.any("node-chassis", chassis):
        yield _row(chassis)


def _row(chassis: str) -> Row:
    return Row(VARIABLES, chassis, {"chassis": chassis, "external_ids": marked()}, members=("variables",))


def _present(_uuid: str, key: Key, row: Mapping[str, Any]) -> tuple[str, bool | None]:
    return str(key), (row.get("external_ids") or {}).get("vendor") == VENDOR or None


FEATURE = Feature(
    name="service-topology",
    kinds=(Kind(SERVICE, Service), Kind(NODE, Node)),
    units=(Unit("service-topology", "Node", _variables), Unit("service-topology-row", _PRESENT, _kept)),
    facts=(Fact(VARIABLES, _PRESENT, _present),),
    indexes=(
        Index("node-chassis", "Node", lambda node: (node.metadata.annotation(annotation("chassis")),)),
        Index(TOPOLOGY_SERVICES, "Service", lambda service: ("",) if _asks(service) else ()),
        Index(LOCAL_NODE_PORT_SERVICES, "Service", lambda service: ("",) if by_asked_node(service) else ()),
    ),
    owns={VARIABLES: ours},
)
