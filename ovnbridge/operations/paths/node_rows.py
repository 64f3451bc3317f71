"""Runs the agent's own units for one node, on the objects as the controller would leave them.

The units are those of a node that replaces kube-proxy, which translates Services in the same way. They know the
networks of the hosts only if the agents have reported them.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from ovnbridge.compile.options import options, service_cidrs
from ovnbridge.engine.desired import DesiredStore
from ovnbridge.engine.engine import Engine
from ovnbridge.engine.items import Annotations, Spec, Status
from ovnbridge.engine.world import World
from ovnbridge.model import address
from ovnbridge.model.cluster_access import entries, link_switch
from ovnbridge.model.crd.codec import convert
from ovnbridge.model.kernel import ROUTE, RULE
from ovnbridge.model.kube import Node, Pod, PodStatus
from ovnbridge.model.meta import ObjectMeta
from ovnbridge.model.names import LISTENING_PORTS, annotation, node_port_name
from ovnbridge.node import plan
from ovnbridge.node.compile import WITHOUT_KUBE_PROXY as FEATURES
from ovnbridge.node.compile.access import links
from ovnbridge.node.compile.host_port_rights import LISTENERS
from ovnbridge.node.compile.options import HOST_ADDRESSES, OPTIONS, TUNNEL_ENDS, NodeOptions
from ovnbridge.node.compile.rows import MAIN_TABLE
from ovnbridge.node.compile.switch import PodPort
from ovnbridge.node.dataplane.tables import wanted_rows
from ovnbridge.node.names import NODE_INTERFACE, link_number, nic_names, pod_ids
from ovnbridge.operations.paths.nft import Packet, Ruleset
from ovnbridge.operations.paths.topology import Topology

WIRE: Final = "physical"
"""Stands for the host's own interfaces."""


class Hop(msgspec.Struct, frozen=True):
    """The result of a route lookup."""

    link: str = WIRE
    gateway: str = ""
    source: str = ""


class NodeRows:
    """The rules and routes of one node. In manifests, the node "" has all pods."""

    def __init__(self, topology: Topology, node: str) -> None:
        self._topology = topology
        self.addresses = topology.nodes[node].addresses if node else ()
        self.links: dict[str, str] = {}
        """By interface, the switch port of each VPC's link."""
        engine = Engine(world_of(topology, node), FEATURES.units)
        engine.settle()
        for name, columns in wanted_rows(engine.desired, "Interface").items():
            if link_number(str(name)) is not None:  # A link gets its routes once the kernel has it.
                self.links[str(name)] = columns["external_ids"]["iface-id"]
                engine.world.put(links.FACT.kind, *links.FACT.fact("", name, {**columns, "ifindex": 1}))
        engine.settle()
        self.rules = Ruleset(engine.desired, self.addresses)
        self._routes = wanted_rows(engine.desired, ROUTE)
        self._ip_rules = sorted(wanted_rows(engine.desired, RULE).items(), key=lambda rule: rule[0])

    def link_of(self, vpc: str) -> str:
        """Return the interface of a VPC's link, or "" if the node has none."""
        return next((name for name, port in self.links.items() if port == link_switch(vpc)), "")

    def route(self, packet: Packet) -> Hop:
        """Look a packet up in the tables of the matching ip rules, and then in the main table."""
        tables = [int(key[2]) for key, rule in self._ip_rules if _selects(str(key[1]), rule, packet)]
        for table in (*tables, MAIN_TABLE):
            keys = [
                key for key in self._routes if key[0] == table and address.contains(str(key[1]), packet.flow.target)
            ]
            if keys:
                route = self._routes[max(keys, key=lambda key: address.network(str(key[1])).prefixlen)]
                return Hop(route.get("link") or self._link_to(route["gateway"]), route["gateway"], route["source"])
        return Hop()

    def _link_to(self, gateway: str) -> str:
        join = options(self._topology.reader).node_switch
        return NODE_INTERFACE if not gateway or self._topology.on_link(join, gateway) else WIRE


def _selects(source: str, rule: Mapping[str, Any], packet: Packet) -> bool:
    has_mark = packet.mark & rule.get("mask", rule["mark"]) == rule["mark"]
    return "skip_to" not in rule and has_mark and address.contains(source, packet.flow.source)


def world_of(topology: Topology, node: str) -> World:
    """Return the inputs of a node's agent."""
    cluster = topology.state.world
    desired = topology.state.engine.desired
    world = World(FEATURES.indexes, FEATURES.tables)
    cidrs = topology.reader.query(service_cidrs)
    world.put(OPTIONS, "", NodeOptions(node_name=node, cluster_router=topology.default_vpc, service_cidrs=cidrs))
    for kind in {kind.resource.kind for kind in FEATURES.kinds} - {"Pod", "Node"}:
        for key in cluster.keys(kind):
            world.put(kind, key, _as_written(desired, kind, key, cluster.get(kind, key)))
    if node:
        written = _as_written(desired, "Node", node, cluster.get("Node", node))
        world.put("Node", node, written)
        world.replace(LISTENERS, dict.fromkeys(entries(written.metadata.annotation(LISTENING_PORTS)), True))
        joins = topology.reach.addresses_of(node_port_name(node))
        world.put(HOST_ADDRESSES, "", tuple(host for host in topology.nodes[node].addresses if host not in joins))
    else:
        annotations = {annotation("logical_switch"): options(topology.reader).node_switch}
        world.put("Node", node, Node(metadata=ObjectMeta(annotations=annotations)))
    for other in topology.reader.all(Node):
        if other.metadata.name != node:
            for host in plan.internal_ips(other).values():
                world.put(TUNNEL_ENDS, host, True)
    _connect_pods(topology, node, world)
    return world


def _connect_pods(topology: Topology, node: str, world: World) -> None:
    """Add the node's pods as if they ran."""
    for port in topology.ports.values():
        pod = topology.reader.get(Pod, port.owner) if port.kind == "pod" and topology.node_of(port) == node else None
        if pod is None or port.owner not in topology.pods:
            continue
        end = topology.pods[port.owner]
        status = convert({"phase": "Running", "podIPs": [{"ip": host} for host in end.addresses]}, PodStatus)
        written = _as_written(topology.state.engine.desired, "Pod", port.owner, pod)
        world.put("Pod", port.owner, replace(written, status=status))
        meta = written.metadata
        owner = meta.annotation(annotation("virtualmachine")) or meta.name
        ids = pod_ids(port=port.name, owner=owner, namespace=meta.namespace, netns="", ips=port.addresses)
        sandbox = hashlib.sha256(port.name.encode()).hexdigest()
        interface, _ = nic_names(sandbox, "eth0" if port.name == end.port else "net1")
        world.put(PodPort.__name__, interface, PodPort(ids))


def _as_written(desired: DesiredStore, kind: str, key: str, value: Any) -> Any:
    """Return an object with the annotations, the spec and the status that the controller wants for it."""
    for item in desired.items(kind, key):
        if isinstance(item, Annotations):
            merged = {**value.metadata.all_annotations(), **item.values}
            annotations = {name: text for name, text in merged.items() if text is not None}
            value = replace(value, metadata=replace(value.metadata, annotations=annotations))
        elif isinstance(item, Spec):
            fields = msgspec.to_builtins(value.spec) | msgspec.to_builtins(dict(item.fields))
            value = replace(value, spec=convert(fields, type(value.spec)))
        elif isinstance(item, Status) and isinstance(item.value, type(value.status)):
            value = replace(value, status=item.value)
    return value
