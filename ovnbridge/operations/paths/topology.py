"""Looks up ports, routers, nodes and Services by name and by address, for `trace` and `policy`.

An address is unique only within a switch or a VPC, so a lookup of its holder takes one of those as its scope.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final, Literal

import msgspec

from ovnbridge.compile.gateways import egress_replicas, egress_rows, nat_progress, nat_routes
from ovnbridge.compile.nodes.chassis import chassis_of
from ovnbridge.compile.options import options, service_cidrs
from ovnbridge.compile.ovn_defects import is_placeholder
from ovnbridge.compile.services.permissions import permitted_service
from ovnbridge.compile.services.topology import template_key
from ovnbridge.compile.subnets.view import SubnetView, subnet_view
from ovnbridge.compile.vpcs.evpn.owners import VNI_OPTION
from ovnbridge.compile.workloads import vpn_pods
from ovnbridge.controller import ControllerState
from ovnbridge.engine.endpoints import merged
from ovnbridge.engine.reader import Reader
from ovnbridge.model import address
from ovnbridge.model.cluster_access import vpc_of_link
from ovnbridge.model.evpn import is_segment_router, vpc_of_fabric
from ovnbridge.model.kube import EndpointSlice, Node, Pod, Service, ServicePort
from ovnbridge.model.names import node_port_name
from ovnbridge.model.numbers import is_whole
from ovnbridge.model.ovn import Key, Ref
from ovnbridge.model.service import (
    OTHER_PROXY,
    Backend,
    chosen,
    cluster_addresses,
    outer_addresses,
    service_of,
    slice_ports,
)
from ovnbridge.operations.paths.reachability import End, Reach

_NODE_ADDRESSES: Final = ("InternalIP", "ExternalIP")


class Port(msgspec.Struct, frozen=True):
    """A switch port. `owner` names its pod, node, VPC or VNI; `node` is where it is bound, or "" if unknown."""

    name: str
    switch: str
    kind: Literal["pod", "node", "localnet", "router", "link", "fabric", "port"]
    owner: str = ""
    node: str = ""
    mac: str = ""
    addresses: tuple[str, ...] = ()

    def __str__(self) -> str:
        if self.kind == "link":
            return f"the nodes' link to vpc {self.owner}"
        if self.kind == "fabric":
            return f"VNI {self.owner} of the EVPN fabric"
        return "the physical network" if self.kind == "localnet" else f"{self.kind} {self.owner or self.name}"


class RouterPort(msgspec.Struct, frozen=True):
    """A router port, connected to either the switch port `uplink` or the router port `peer`."""

    name: str
    router: str
    mac: str
    networks: tuple[str, ...]
    table: str = ""
    peer: str = ""
    uplink: Port | None = None

    def has(self, host: str) -> bool:
        """Return whether the port has an address."""
        return any(network.partition("/")[0] == host for network in self.networks)

    def reaches(self, host: str) -> bool:
        """Return whether an address is in one of the port's networks."""
        return any(address.contains(network, host) for network in self.networks)


class Topology:
    """Indexes over one controller state. The state must not change while this object is in use."""

    def __init__(self, state: ControllerState) -> None:
        self.state = state
        self.reach = Reach(state.engine)
        self.reader = Reader(state.engine)
        self.default_vpc = options(self.reader).cluster_router
        self.pods = {end.name: end for end in self.reach.pods()}
        self.nodes = {name: self._node(name) for name in sorted(state.world.keys("Node"))}
        self.ports: dict[str, Port] = {}
        self.router_ports: dict[str, RouterPort] = {}
        self.localnets: dict[str, Port] = {}
        """The localnet port of each switch."""
        self.fabrics = {
            str(name): Port("", str(name), "fabric", vni)
            for name, columns, _ in self.rows("Logical_Switch")
            if (vni := (columns.get("other_config") or {}).get(VNI_OPTION))
        }
        """For each switch with a VNI, a port that stands for the fabric's VTEPs. They have no row in NB."""
        self.node_rows: dict[str, Any] = {}
        """The `node_rows.NodeRows` of the nodes that a path has passed."""
        self._gateways: dict[str, list[RouterPort]] = {}
        self._by_address: dict[str, list[Port]] = {}
        self._slices: dict[str, list[EndpointSlice]] = {}
        self._index_router_ports(self._index_ports())
        for endpoint_slice in self.reader.all(EndpointSlice):
            for key in service_of(endpoint_slice):
                self._slices.setdefault(key, []).append(merged(self.reader, endpoint_slice) or endpoint_slice)

    def rows(self, table: str) -> Iterator[tuple[Key, Mapping[str, Any], str]]:
        """Yield the key, columns and parent of each desired row, and of each other row that the controller
        preserves.
        """
        desired = self.state.engine.desired
        replica = self.state.replica
        for key in [key for name, key in desired.row_keys() if name == table]:
            if (row := desired.row(table, key)) is not None:
                yield key, row.columns, str(row.parent.key) if row.parent else ""
        for key in replica.keys(table):
            actual = replica.find(table, key)
            if actual is not None and desired.row(table, key) is None and self.stays(table, key):
                parent_key = replica.key_of(*actual.parent) if actual.parent else None
                yield key, actual.columns, str(parent_key or "")

    def stays(self, table: str, key: Key) -> bool:
        """Return whether the controller leaves an NB row unchanged."""
        return not self.state.compare(table, key, None)

    def _index_ports(self) -> dict[str, Port]:
        """Index the switch ports. Returns those of type `router`, by the name of their router port."""
        owners = {end.port: end for end in self.pods.values()}
        nodes = {node_port_name(name): name for name in self.nodes}
        uplinks = {}
        virtual = {}
        for key, columns, switch in self.rows("Logical_Switch_Port"):
            name = str(key)
            mac, hosts = _mac_and_hosts(columns.get("addresses") or ())
            recorded_pod = (columns.get("external_ids") or {}).get("pod", "")
            pod = owners[name].name if name in owners else recorded_pod
            if columns.get("type") == "localnet":
                port = self.localnets[switch] = Port(name, switch, "localnet")
            elif columns.get("type") == "router":
                router_port = (columns.get("options") or {}).get("router-port", "")
                port = Port(name, switch, "router")
                uplinks[router_port] = port
            elif vpc := vpc_of_link(name):
                port = Port(name, switch, "link", vpc, "", mac, hosts)
            elif name in nodes:
                port = Port(name, switch, "node", nodes[name], nodes[name], mac, hosts)
            else:
                node = self.pods[pod].node if pod in self.pods else ""
                port = Port(name, switch, "pod" if pod else "port", pod, node, mac, hosts)
            self.ports[name] = port
            for host in port.addresses:
                self._by_address.setdefault(host, []).append(port)
            if columns.get("type") == "virtual":
                virtual[name] = columns
        for name, columns in virtual.items():
            if (holder := self._gateway_pod(name, columns)) is not None:
                self._by_address.setdefault(columns["options"]["virtual-ip"], []).append(holder)
        return uplinks

    def _gateway_pod(self, name: str, columns: Mapping[str, Any]) -> Port | None:
        """Return the port of the gateway pod that has the address of a virtual port, if that is a gateway's."""
        ids = columns.get("external_ids") or {}
        keys = []
        if nat_routes.MARK in ids:
            keys = [pod.key for pod in self.reader.query(nat_progress.placed, ids[nat_routes.MARK])[:1]]
        elif egress_rows.MARK in ids:
            replicas = self.reader.query(egress_replicas.replicas, ids[egress_rows.MARK])
            keys = [pod.key for pod in replicas if pod.next_hop_owner == name.partition(":")[0]]
        else:
            keys = self.reader.by(vpn_pods.PODS.name, f"{options(self.reader).namespace}/{name.partition(':')[0]}")
        parents = (columns.get("options") or {}).get("virtual-parents", "").split(",")
        return next((port for port in map(self.ports.get, parents) if port and port.owner in keys), None)

    def _index_router_ports(self, uplinks: Mapping[str, Port]) -> None:
        for key, columns, router in self.rows("Logical_Router_Port"):
            if is_placeholder(router) or is_segment_router(router):
                continue
            name = str(key)
            table = (columns.get("options") or {}).get("route_table", "")
            networks = tuple(sorted(columns.get("networks") or ()))
            peer = columns.get("peer") or ""
            port = RouterPort(name, router, columns["mac"], networks, table, peer, uplinks.get(name))
            self.router_ports[name] = port
            if port.uplink is not None:
                self._gateways.setdefault(port.uplink.switch, []).append(port)

    # -- subnets

    def subnet(self, switch: str) -> SubnetView | None:
        """Return the subnet of a switch."""
        return self.reader.query(subnet_view, switch)

    def vpc(self, switch: str) -> str:
        """Return the VPC of a switch, or the default VPC for ""."""
        subnet = self.subnet(switch) if switch else None
        return subnet.vpc if subnet is not None else vpc_of_link(switch) or vpc_of_fabric(switch) or self.default_vpc

    def on_link(self, switch: str, host: str) -> bool:
        """Return whether an address is in the CIDR of a switch's subnet."""
        subnet = self.subnet(switch)
        return subnet is not None and address.contains(subnet.cidr_block, host)

    def gateway(self, switch: str) -> RouterPort | None:
        """Return the port that connects a switch to its own VPC's router."""
        vpc = self.vpc(switch)
        return next((port for port in self._gateways.get(switch, ()) if port.router == vpc), None)

    def default_hop(self, entry: Port) -> RouterPort | None:
        """Return the router port to which a sender's default route leads, or None for a physical gateway."""
        subnet = self.subnet(entry.switch)
        if entry.kind == "pod" and subnet is not None and not subnet.needs_router:
            return None  # The VPC's router may have an external port on this switch.
        return self.gateway(entry.switch)

    def neighbour(self, switch: str, host: str) -> Port | RouterPort | None:
        """Return the switch port or router port that has an address on a switch."""
        for port in self.holders(host):
            if port.switch == switch:
                return port
        return next((gateway for gateway in self._gateways.get(switch, ()) if gateway.has(host)), None)

    def holders(self, host: str) -> list[Port]:
        """Return the switch ports that have an address, in all VPCs."""
        return self._by_address.get(host, [])

    def holder(self, host: str, vpc: str) -> Port | None:
        """Return the switch port that has an address in one VPC."""
        return next((port for port in self.holders(host) if self.vpc(port.switch) == vpc), None)

    # -- nodes

    def _node(self, name: str) -> End:
        node = self.reader.get(Node, name)
        reported = (node.status.addresses or ()) if node is not None else ()
        hosts = []
        for kind in _NODE_ADDRESSES:
            hosts += [entry.address for entry in reported if entry.type == kind]
        hosts += self.reach.addresses_of(node_port_name(name))
        return End(name, tuple(filter(address.host_family, dict.fromkeys(hosts))), node=name)

    def node_at(self, host: str) -> str:
        """Return the node that has an address, or ""."""
        return next((name for name, end in self.nodes.items() if host in end.addresses), "")

    def node_of(self, port: Port) -> str:
        """Return a pod's node. Any node stands in for a missing one, and "" if there are no nodes."""
        return port.node if port.node in self.nodes else next(iter(self.nodes), "")

    def host_pod(self, key: str) -> End | None:
        """Return the endpoint of a host-network pod, with its node's addresses."""
        pod = self.reader.get(Pod, key)
        if pod is None or not pod.spec.host_network or pod.spec.node_name not in self.nodes:
            return None
        return msgspec.structs.replace(self.nodes[pod.spec.node_name], name=key)

    # -- Services

    def services(self) -> Iterator[Service]:
        """Yield the Services that OVN and the nodes implement."""
        permitted = (permitted_service(self.reader, key) for key in self.reader.keys("Service"))
        return (service for service in permitted if service is not None and not service.metadata.label(OTHER_PROXY))

    def services_at(self, host: str) -> list[Service]:
        """Return the Services that have an address. Several may share an external address."""
        return [
            service for service in self.services() if host in (*cluster_addresses(service), *outer_addresses(service))
        ]

    def service_named(self, key: str, protocol: str, port: int | str) -> Service | None:
        """Return the Service that a name refers to. A pod of that name takes precedence, unless only the Service has
        the port.
        """
        service = permitted_service(self.reader, key)
        pod = self.reader.get(Pod, key)
        if service is None or pod is None:
            return service
        for container in pod.spec.containers or ():
            for declared in container.ports or ():
                if declared.protocol.lower() == protocol and port in (declared.container_port, declared.name):
                    return None
        for served in service.spec.ports or ():
            if served.protocol.lower() == protocol and port in (served.port, served.name):
                return service
        return None

    def in_service_range(self, host: str) -> bool:
        """Return whether an address is in a Service CIDR."""
        return any(address.contains(cidr, host) for cidr in self.reader.query(service_cidrs))

    def has_slices(self, service: Service) -> bool:
        """Return whether a Service has EndpointSlices. A Service read from manifests has none."""
        return service.metadata.key in self._slices

    def backends(self, service: Service, port: ServicePort, version: int, node: str = "") -> list[Backend]:
        """Return the endpoints that receive new connections: all of them, or those on `node`."""
        ports = [
            slice_port
            for endpoint_slice in self._slices.get(service.metadata.key, ())
            for slice_port in slice_ports(endpoint_slice, node)
        ]
        return sorted(chosen(ports, version, port.name, port.protocol))

    def balanced(self, table: str, name: str, node: str, protocol: str, vip: Backend) -> list[Backend] | None:
        """Return the backends of a VIP on a switch or router, as seen from one node.

        Returns None if it lacks the VIP.
        """
        for balancer in self.balancers(table, name):
            row = self.state.engine.desired.row("Load_Balancer", balancer)
            entries = (self._entry("Load_Balancer", balancer, "vips", key) for key in (str(vip), template_key(vip)))
            entry = next((found for found in entries if found is not None), None)
            if row is None or entry is None or row.columns.get("protocol") != protocol:
                continue
            if entry.startswith("^"):
                chassis = self.reader.query(chassis_of, node) if node else ""
                entry = self._entry("Chassis_Template_Var", chassis, "variables", entry[1:]) or ""
            if "distributed" in dict(row.columns["options"]):  # type: ignore[arg-type]
                return [backend for backend in parse_backends(entry) if self._is_local(balancer, backend, node)]
            # A node without endpoints has a loopback address as its backend.
            return [backend for backend in parse_backends(entry) if backend.address not in ("127.0.0.1", "::1")]
        return None

    def _is_local(self, balancer: str, backend: Backend, node: str) -> bool:
        key = f"[{backend.address}]" if ":" in backend.address else backend.address
        return self._entry("Load_Balancer", balancer, "ip_port_mappings", key) == node_port_name(node)

    def balancers(self, table: str, name: str) -> list[str]:
        """Return the load balancers of a switch or router that have VIPs."""
        desired = self.state.engine.desired
        row = desired.row(table, name)
        given = row.columns.get("load_balancer") if row is not None else None
        refs = list(desired.members(table, name).get("load_balancer", ()))
        if isinstance(given, frozenset):
            refs += given
        names = sorted(str(ref.key) for ref in refs if isinstance(ref, Ref))
        return [
            balancer
            for balancer in names
            if desired.members("Load_Balancer", balancer).get("vips") or self._listed("Load_Balancer", balancer, "vips")
        ]

    def _listed(self, table: str, key: str, column: str) -> Mapping[str, str]:
        """Return the entries that a desired row has itself, and not as members."""
        row = self.state.engine.desired.row(table, key)
        entries = row.columns.get(column) if row is not None else None
        return entries if isinstance(entries, dict) else {}

    def _entry(self, table: str, key: str, column: str, name: str) -> str | None:
        entries = self.state.engine.desired.members(table, key).get(column)
        return entries.first(name) if entries is not None else self._listed(table, key, column).get(name)


def _mac_and_hosts(entries: Iterable[str]) -> tuple[str, tuple[str, ...]]:
    """Return the first MAC address and all IP addresses of a port's column `addresses`."""
    macs = []
    hosts = []
    for entry in sorted(entries):
        words = entry.split()
        if len(words) > 1:  # not `router` or `unknown`, nor a MAC address alone
            macs.append(words[0])
            hosts += words[1:]
    return macs[0] if macs else "", tuple(hosts)


def parse_backends(text: str) -> list[Backend]:
    """Parse a list of backends such as `10.0.0.1:80,[fd00::1]:80`."""
    parts = (part.strip().rpartition(":") for part in text.split(","))
    return [Backend(host.strip("[]"), int(port)) for host, _, port in parts if is_whole(port)]
