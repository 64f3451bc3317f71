"""Simulates OVN's switches and routers on the controller's desired rows, so that `ovnbridge policy` needs no OVN."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from ipaddress import ip_network
from typing import Any, Final

from msgspec.structs import replace

from ovnbridge.compile.policies import arrivals
from ovnbridge.compile.policies.network_policy import deciding_rule
from ovnbridge.compile.policies.node_access import OWN_NODE_ACL
from ovnbridge.compile.vpcs.closed_vpcs import CLOSED_ACL
from ovnbridge.engine.desired import UnitKey
from ovnbridge.engine.items import Row
from ovnbridge.model import address
from ovnbridge.model.evpn import fabric_switch
from ovnbridge.model.ovn import Key
from ovnbridge.model.service import Backend
from ovnbridge.operations.paths.evaluate import Packet, compiled
from ovnbridge.operations.paths.nat import Translations
from ovnbridge.operations.paths.path import ITSELF, Flow, Leg, Place
from ovnbridge.operations.paths.topology import Port, RouterPort, Topology

_MAX_HOPS: Final = 16
_KINDS: Final = {"switch": "Subnet", "security-group": "SecurityGroup"}
# The ranks of routes with equal prefix lengths. The highest wins.
_BY_SOURCE: Final = 0
_BY_DESTINATION: Final = 1
_CONNECTED: Final = 2


class WantedNetwork:
    """A `path.Network` that evaluates the desired rows. Its methods raise `evaluate.Unreadable`."""

    def __init__(self, topology: Topology) -> None:
        self._topology = topology
        self._reach = topology.reach
        self._reasons: dict[Key, tuple[str, ...]] = {}
        self._routes: dict[str, list[Mapping[str, Any]]] = {}
        self._policies: dict[str, list[Mapping[str, Any]]] = {}
        self._ports: dict[str, list[RouterPort]] = {}
        for _, columns, router in topology.rows("Logical_Router_Static_Route"):
            self._routes.setdefault(router, []).append(columns)
        for _, columns, router in sorted(topology.rows("Logical_Router_Policy"), key=lambda row: -row[1]["priority"]):
            self._policies.setdefault(router, []).append(columns)
        for port in topology.router_ports.values():
            self._ports.setdefault(port.router, []).append(port)
        balancers = {key: columns for key, columns, _ in topology.rows("Load_Balancer")}
        self._nat = Translations(topology, (key for key, _, _ in topology.rows("NAT")), balancers)

    def eip_entry(self, flow: Flow) -> Port | None:
        """Return the port at which a packet for an EIP enters OVN from the physical network."""
        entry = self._nat.entry(flow)
        return entry[0] if entry is not None else None

    def _neighbour(self, switch: str, host: str, flow: Flow) -> Port | RouterPort | None:
        """Return the port that answers ARP for an address. A router does that for its EIPs."""
        router = self._nat.router_port(flow) if host == flow.target else None
        if router is not None and router.uplink is not None and router.uplink.switch == switch:
            return router
        return self._topology.neighbour(switch, host)

    def carry(self, entry: Port, flow: Flow) -> list[Leg]:
        """Forward a packet that enters at a port."""
        topology = self._topology
        hop = self._neighbour(entry.switch, flow.target, flow)
        if hop is None and not topology.on_link(entry.switch, flow.target):
            hop = topology.default_hop(entry)
        return list(self._switch(Leg(flow=flow), entry, entry, hop, flow.target, _MAX_HOPS))

    # -- switches

    def _switch(
        self, leg: Leg, sender: Port, entry: Port, hop: Port | RouterPort | None, host: str, ttl: int
    ) -> Iterator[Leg]:
        """Pass a packet through a switch. `hop` has the destination MAC; it is None if no OVN port has the address
        `host`.
        """
        leg = replace(leg, places=(*leg.places, Place("subnet", entry.switch)))
        leg = self._filtered(leg, entry, entry, "from-lport", "leaving {}")
        if leg.verdict != "delivered":
            yield leg
            return
        balanced = self._load_balance(leg, "Logical_Switch", entry.switch, sender) if entry.kind != "router" else [leg]
        for backend_leg in balanced:
            if backend_leg.flow != leg.flow and backend_leg.flow.target in entry.addresses and entry.kind == "pod":
                yield replace(backend_leg, port=entry, because=(ITSELF,))
            elif backend_leg.verdict == "delivered":
                yield from self._leave_switch(backend_leg, sender, entry, hop, host, ttl)
            else:
                yield backend_leg

    def _leave_switch(
        self, leg: Leg, sender: Port, entry: Port, hop: Port | RouterPort | None, host: str, ttl: int
    ) -> Iterator[Leg]:
        leg = self._filtered(leg, entry, entry, "from-lport", "leaving {}, after load balancing", behind=True)
        outside = self._topology.localnets.get(entry.switch) or self._topology.fabrics.get(entry.switch)
        out = hop.uplink if isinstance(hop, RouterPort) else hop or outside
        if leg.verdict != "delivered":
            yield leg
        elif out is None:
            yield replace(leg, verdict="unanswered", text=no_port(host, entry.switch), because=())
        else:
            leg = self._filtered(leg, entry, out, "to-lport", "entering {}")
            if leg.verdict != "delivered":
                yield leg
            elif isinstance(hop, RouterPort):
                yield from self._router(leg, sender, hop, ttl)
            else:
                yield replace(leg, port=out)

    def _load_balance(self, leg: Leg, table: str, name: str, sender: Port) -> list[Leg]:
        flow = leg.flow
        vip = Backend(flow.target, flow.port)
        backends = None if flow.reply else self._topology.balanced(table, name, sender.node, flow.protocol, vip)
        if backends is None:
            return [leg]
        if not backends:
            text = no_backend(vip, sender)
            return [replace(leg, verdict="unanswered", text=text, because=(text,))]
        return [replace(leg, flow=flow.to(backend)) for backend in backends]

    def _filtered(self, leg: Leg, entry: Port, at: Port, direction: str, where: str, *, behind: bool = False) -> Leg:
        """Apply the ACLs of one stage to a leg."""
        if leg.flow.reply and self._tracked(entry, at):
            return leg
        packet = _packet(leg.flow, entry.name, at.name if direction == "to-lport" else "")
        row = self._reach.deciding(packet, at.switch, at.name, direction, behind=behind)
        if row is None:
            return leg
        if at.kind == "pod":
            place = where.format(at.owner)
        else:
            place = f"{'entering' if direction == 'from-lport' else 'leaving'} subnet {at.switch}"
        because = tuple(f"{place}: {reason}" for reason in self._reasons_of(row))
        *passed, here = leg.places
        leg = replace(leg, places=(*passed, replace(here, notes=(*here.notes, *because))))
        if str(row.columns["action"]).startswith("allow"):
            return replace(leg, because=because if at.kind == "pod" else leg.because or because)
        return replace(leg, verdict="dropped", text=f"in {at.switch}", because=because)

    def _tracked(self, entry: Port, at: Port) -> bool:
        """Return whether the ACLs at a port recognise a reply as part of its connection, and therefore pass it.

        OVN does not track connections at router ports. For a packet to a router, a switch with stateful ACLs keeps the
        state that the packet received at its ingress port.
        """
        if at.kind == "router":
            return entry.kind != "router" and self._reach.tracks(at.switch)
        if self._reach.tracks(at.switch):
            return True
        return bool(self._topology.balancers("Logical_Switch", at.switch))

    def _reasons_of(self, row: Row) -> tuple[str, ...]:
        if row.key not in self._reasons:
            units = self._topology.state.engine.desired.units_of_row("ACL", row.key)
            self._reasons[row.key] = tuple(self._reason(unit, row) for unit in units)
        return self._reasons[row.key]

    def _reason(self, unit: UnitKey, row: Row) -> str:
        """Name the object and the rule that produced an ACL."""
        if unit.unit == "node-access" or (unit.unit == "subnet" and row.columns.get("name") == OWN_NODE_ACL):
            return "a pod and its own node always reach each other"
        if row.columns.get("name") == CLOSED_ACL:
            return f"the cluster's addresses are closed to vpc {self._topology.vpc(unit.key)}"
        if unit.unit == arrivals.UNIT:
            verb = "deny" if row.columns["action"] == "drop" else "admit"
            return f"the ingress policies of the endpoints of Service {unit.key} {verb} the client's pod"
        if unit.unit == "network-policy":
            rule = deciding_rule(self._topology.reader, unit.key, row)
            dry_run = row.columns["log"] and str(row.columns["name"]).startswith("dry-run ")
            if dry_run:
                return f"NetworkPolicy {unit.key}, a dry run that would deny it: {rule}"
            return f"NetworkPolicy {unit.key}, {rule}"
        if unit.unit.startswith("policy-"):
            kind = unit.unit.removeprefix("policy-")
            _, way, rule = str(row.columns["name"]).split("/", 2)
            return f"{kind} {unit.key}, {way} rule {rule}"
        return f"{_KINDS.get(unit.unit, unit.unit)} {unit.key}"

    # -- routers

    def _router(self, before: Leg, sender: Port, entry: RouterPort, ttl: int) -> Iterator[Leg]:
        before = replace(before, places=(*before.places, Place("vpc", entry.router)))
        for leg in self._load_balance(before, "Logical_Router", entry.router, sender):
            leg = _translated(leg, *self._nat.translate_destination(entry.router, leg.flow))
            if leg.verdict != "delivered":
                yield leg
            elif not ttl:
                yield _dropped_by_router(leg, entry, "routing loop")
            elif not any(port.has(leg.flow.target) for port in self._ports[entry.router]):
                yield from self._route_packet(leg, sender, entry, ttl - 1)
            elif leg.flow.protocol == "icmp":
                yield replace(leg, text=f"to the router of vpc {entry.router}")
            else:
                yield _dropped_by_router(leg, entry, "the router answers only pings at its own addresses")

    def _route_packet(self, leg: Leg, sender: Port, entry: RouterPort, ttl: int) -> Iterator[Leg]:
        """Choose a router's next hop by its routes and then its policies, and follow the packet there."""
        topology = self._topology
        flow = leg.flow
        host = self._next_hop(entry, flow)
        if not host:
            yield _dropped_by_router(leg, entry, f"no route to {flow.target}")
            return
        packet = _packet(flow, entry.name, "")
        policies = self._policies.get(entry.router, ())
        policy = next((candidate for candidate in policies if compiled(candidate["match"])(packet, self._reach)), None)
        if policy is not None and policy["action"] == "drop":
            text = f"Vpc {entry.router}, policy route {policy['priority']} drops {policy['match']}"
            yield replace(leg, verdict="dropped", text=f"in {entry.router}", because=(text,))
            return
        if policy is not None and policy["action"] == "reroute":
            host = min(policy["nexthops"], default=host)
        out = next((port for port in self._ports[entry.router] if port.reaches(host)), None)
        lacks_node = entry.router == topology.default_vpc and sender.node not in topology.nodes
        fabric = topology.fabrics.get(fabric_switch(entry.router))
        if out is not None and out.has(host) and fabric is not None:
            yield replace(leg, port=fabric)  # The last-resort route. The learnt ones are not in NB.
        elif out is not None and out.has(host) and lacks_node:
            yield replace(leg, text="to its node, which forwards it")  # in manifests, pods have no nodes
        elif out is not None and out.uplink is not None and not out.has(host):
            switch = out.uplink.switch
            leg = _translated(leg, *self._nat.leave(entry.router, switch, flow))
            yield from self._switch(leg, sender, out.uplink, self._neighbour(switch, host, flow), host, ttl)
        elif out is not None and out.peer in topology.router_ports:
            yield from self._router(leg, sender, topology.router_ports[out.peer], ttl)
        else:
            yield _dropped_by_router(leg, entry, f"no port has the next hop {host}")

    def _next_hop(self, entry: RouterPort, flow: Flow) -> str | None:
        """Return the next hop by longest prefix, or None.

        On a tie a connected network wins, then a route by destination.
        """
        candidates = []
        for port in self._ports[entry.router]:
            for network in port.networks:
                if address.contains(network, flow.target):
                    candidates.append((_length(network), _CONNECTED, flow.target))
        for route in self._routes.get(entry.router, ()):
            if (route.get("route_table") or "") != entry.table:
                continue
            rank = _BY_SOURCE if route.get("policy") == "src-ip" else _BY_DESTINATION
            host = flow.source if rank == _BY_SOURCE else flow.target
            prefix = route["ip_prefix"]
            if address.contains(str(ip_network(prefix, strict=False)), host):
                candidates.append((_length(prefix), rank, route["nexthop"]))
        if not candidates:
            return None
        _, _, hop = max(candidates)
        return hop if address.host_family(hop) else None


def no_port(host: str, switch: str) -> str:
    """Return the message for an address that no port has."""
    return f"no port has the address {host} of subnet {switch}"


nobody = no_port


def no_backend(vip: Backend, sender: Port) -> str:
    """Return the message for a load balancer that has no backend for a sender."""
    return f"the Service at {vip} has no ready endpoint for clients on node {sender.node or '(unknown)'}"


def _translated(leg: Leg, flow: Flow, note: str) -> Leg:
    if not note:
        return leg
    *passed, here = leg.places
    return replace(leg, flow=flow, places=(*passed, replace(here, notes=(*here.notes, note))))


def _dropped_by_router(leg: Leg, entry: RouterPort, reason: str) -> Leg:
    return replace(leg, verdict="dropped", text=f"in {entry.router}: {reason}", because=())


def _length(prefix: str) -> int:
    return ip_network(prefix, strict=False).prefixlen


def _packet(flow: Flow, inport: str, outport: str) -> Packet:
    return Packet(
        inport=inport,
        outport=outport,
        version=flow.version,
        source=address.number_of(flow.source),
        target=address.number_of(flow.target),
        protocol=flow.protocol,
        port=flow.port,
        source_port=flow.source_port,
        reply=flow.reply,
        ttl=flow.ttl - 1,  # Only the ACLs behind a router compare it.
    )
