"""The OVN part of `ovnbridge trace`: runs `ovn-trace`, and names the Kubernetes object behind each hop."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final

from msgspec.structs import replace

from ovnbridge.compile.policies import flow_records
from ovnbridge.compile.vpcs import isolation
from ovnbridge.controller import ControllerState
from ovnbridge.engine.desired import UnitKey
from ovnbridge.model import address
from ovnbridge.model.evpn import vpc_of_fabric
from ovnbridge.model.names import abridged, switch_router_port_name
from ovnbridge.model.ovn import Key
from ovnbridge.model.service import Backend
from ovnbridge.operations.formatting import unit_text
from ovnbridge.operations.paths.node import backend_names
from ovnbridge.operations.paths.path import ITSELF, Flow, Leg, Path, Place, path_lines
from ovnbridge.operations.paths.topology import Port, Topology, parse_backends
from ovnbridge.operations.paths.walk import service_name
from ovnbridge.operations.policy.network import WantedNetwork, no_backend, no_port
from ovnbridge.operations.sources.files import InputError
from ovnbridge.operations.tracing.endpoints import first_flow, first_port, receiver, sender
from ovnbridge.operations.tracing.nat import Nat
from ovnbridge.operations.tracing.ovn_trace import BROADCAST, Hop, Packet, Step, ask, read

__all__ = ["Hop", "Packet", "Step", "Tracer", "ask", "read"]

_BACKENDS: Final = re.compile(r"ct_lb(?:_mark)?\(backends=([^;)]+)")
_NEXT_HOP: Final = re.compile(r"\b(?:xx)?reg0 = ([0-9a-f]*[.:][0-9a-f.:]+|ip[46]\.dst);")
_RESOLVES: Final = re.compile(r"\b(arp|nd_ns) ?\{")
_REJECTS: Final = re.compile(r"\b(reject|tcp_reset|icmp4|icmp6|icmp4_error|icmp6_error|sctp_abort) ?\{")
_BEFORE_BALANCING: Final = ("ls_in_acl", "ls_in_acl_eval", "ls_in_acl_action")
_ACL_PRIORITY: Final = 1000
"""The offset that ovn-northd adds to the priority of an ACL."""
_EXTERNAL_MAC: Final = "02:00:00:00:00:01"
"""A placeholder for a MAC address on the physical network, which OVN does not know."""
_MAX_BACKENDS: Final = 8
"""Each backend costs two runs of ovn-trace, and each run reads all of SB."""


def _not_connected(packet: Packet) -> str:
    raise InputError("this tracer has no way to run ovn-trace")


class Tracer:
    """A `path.Network` that uses ovn-trace.

    `run` returns the output of ovn-trace. `mac` replaces the destination MAC of the first packet.
    """

    def __init__(self, state: ControllerState, run: Callable[[Packet], str] = _not_connected, mac: str = "") -> None:
        self.topology = Topology(state)
        self.packets: list[Packet] = []
        self.texts: list[str] = []
        """The output of ovn-trace for each of `packets`."""
        self.limits: list[str] = []
        self._state = state
        self._run = run
        self._mac = mac
        self._nat = Nat(self.topology)

    def packet(self, source: str, target: str, protocol: str, port: int) -> Packet:
        """Return the packet that `[namespace/]pod` or `node//name` sends into OVN. Raises InputError."""
        start = sender(self.topology, source)
        flow = first_flow(start, receiver(self.topology, target, protocol, port), protocol, port)
        return self._packet(first_port(self.topology, start), flow)

    def lines(self, packet: Packet, hops: Sequence[Hop]) -> tuple[list[str], bool]:
        """Format one run of ovn-trace. Returns the verdict and hops as lines, and whether the packet is delivered."""
        packet_flow = Flow(packet.source, packet.target, packet.protocol, packet.target_port)
        leg = self._leg(packet_flow, hops)
        path = Path(flow=leg.flow, verdict=leg.verdict, text=leg.text or f"to {leg.port}", places=leg.places)
        origin = str(self.topology.ports.get(packet.port, packet.port))
        return list(path_lines(origin, path)), path.arrives

    def _packet(self, entry: Port, flow: Flow) -> Packet:
        return Packet(
            switch=entry.switch,
            port=entry.name,
            source_mac=entry.mac or _EXTERNAL_MAC,
            source=flow.source,
            target_mac=self._target_mac(entry, flow),
            target=flow.target,
            protocol=flow.protocol,
            target_port=flow.port,
            ttl=flow.ttl,
            source_port=flow.source_port,
            reply=flow.reply,
        )

    def _target_mac(self, entry: Port, flow: Flow) -> str:
        if self._mac and not self.packets:  # The user's MAC address applies only to the first packet.
            return self._mac
        translated = self._nat.entry(flow)
        if translated is not None and translated[0] == entry:
            return translated[1]
        if flow.protocol == "arp":
            return BROADCAST
        topology = self.topology
        hop = topology.neighbour(entry.switch, flow.target)
        has_outside_hosts = entry.switch in topology.localnets or entry.switch in topology.fabrics
        if hop is None and not (has_outside_hosts and topology.on_link(entry.switch, flow.target)):
            hop = topology.default_hop(entry)
        return hop.mac if hop is not None else _EXTERNAL_MAC

    def _hops(self, packet: Packet) -> list[Hop]:
        self.packets.append(packet)
        self.texts.append(self._run(packet))
        return read(self.texts[-1])

    def carry(self, entry: Port, flow: Flow) -> list[Leg]:
        """Forward a packet that enters at a port. Raises InputError."""
        packet = self._packet(entry, flow)
        hops = self._hops(packet)
        leg = self._leg(flow, hops)
        if hops and hops[-1].steps and self._has_ignored_prefix(hops[-1].steps[-1], leg.flow):
            self.limits.append("ovn-trace ignores CIDRs in port security, so this path follows from the objects alone")
            return WantedNetwork(self.topology).carry(entry, flow)
        if flow.reply:
            return [self._untracked(packet, hops, leg)]
        is_translated_to_sender = leg.flow.target != flow.target and leg.flow.target in entry.addresses
        if is_translated_to_sender and entry.kind == "pod" and _picked_backends(hops[:1]):
            # The switch's load balancer for an EIP. ovn-trace does not simulate hairpins.
            return [Leg(flow=leg.flow, port=entry, places=leg.places[:1], because=(ITSELF,))]
        if _stopped_before_balancing(hops) or leg.flow.target != flow.target:
            return [leg]
        picked = _picked_backends(hops)
        vip = Backend(flow.target, flow.port)
        # ovn-trace knows no chassis. It skips template load balancers, and takes any backend of a distributed one.
        backends = picked or self.topology.balanced("Logical_Switch", entry.switch, entry.node, flow.protocol, vip)
        if backends is None:
            return [leg]
        if not backends:
            text = no_backend(vip, entry)
            return [Leg(flow=flow, verdict="unanswered", text=text, places=leg.places[:1], because=(text,))]
        if len(backends) > _MAX_BACKENDS:
            self.limits.append(f"{_MAX_BACKENDS} of the {len(backends)} backends of {vip} were traced")
        name = service_name(self.topology, flow)
        names = backend_names(self.topology, backends, self.topology.vpc(entry.switch))
        balancer = f"Service {name}" if name else f"load balancer of {vip}"
        note = f"{balancer}: one of {names}"
        first = leg if picked else None
        legs = self._to_backends(entry, packet, flow, backends[:_MAX_BACKENDS], first, only=len(backends) == 1)
        return [_with_note(backend_leg, entry.switch, note) for backend_leg in legs]

    def _has_ignored_prefix(self, last: Step, flow: Flow) -> bool:
        """Return whether ovn-trace has dropped a packet that a CIDR in port security allows, as at a VPN's gateway."""
        row = self._state.replica.find("Logical_Switch_Port", last.port) if "port_sec" in last.stage else None
        if row is None:
            return False
        host = flow.source if last.stage.startswith("ls_in") else flow.target
        allowed = (word for element in row.columns["port_security"] for word in element.split())
        return any("/" in word and address.contains(word, host) for word in allowed)

    def eip_entry(self, flow: Flow) -> Port | None:
        """Return the port at which a packet from the physical network enters OVN, if a NAT rule has its destination."""
        entry = self._nat.entry(flow)
        return entry[0] if entry is not None else None

    def _untracked(self, packet: Packet, hops: Sequence[Hop], leg: Leg) -> Leg:
        """Trace a routed reply through the ACLs of its last switch again, without connection state.

        OVN clears that state when a packet comes from a router, but ovn-trace keeps it.
        """
        if leg.port is None or len(hops) <= 1:
            return leg
        gateway = self.topology.gateway(leg.port.switch)
        if gateway is None or gateway.uplink is None:
            return leg
        if not any(key[:2] == (leg.port.switch, "from-lport") for key in self._state.replica.keys("ACL")):
            return leg
        routed = replace(packet, switch=leg.port.switch, port=gateway.uplink.name)
        from_gateway = replace(routed, source_mac=gateway.mac, target_mac=leg.port.mac)
        return self._leg(leg.flow, self._hops(from_gateway))

    def _to_backends(
        self, entry: Port, packet: Packet, flow: Flow, backends: Iterable[Backend], first: Leg | None, *, only: bool
    ) -> Iterator[Leg]:
        """Yield a leg for each backend.

        ovn-trace picks one at random, so each is traced with its own address instead.
        """
        for backend in backends:
            if entry.kind == "pod" and backend.address in entry.addresses:  # ovn-trace does not simulate hairpins
                yield Leg(flow=flow.to(backend), port=entry, because=(ITSELF,))
            elif first is not None and only:
                yield replace(first, flow=flow.to(backend))
            else:
                hops = self._hops(replace(packet, target=backend.address, target_port=backend.port))
                if not _stopped_before_balancing(hops):
                    yield self._leg(flow.to(backend), hops)
                    continue
                # Real packets reach that ACL with the Service's address, which it has already allowed.
                self.limits.append(
                    f"an ACL of subnet {entry.switch} keeps ovn-trace from tracing the path to {backend}"
                )
                traced = self._leg(flow.to(backend), hops) if first is None else first
                host = backend.address
                if traced.port is not None and traced.port.kind == "pod" and traced.port.addresses:
                    host = traced.port.addresses[0]
                yield replace(traced, flow=flow.to(Backend(host, backend.port)))

    # -- hops

    def _leg(self, flow: Flow, hops: Sequence[Hop]) -> Leg:
        """Convert hops into a leg.

        Hops of packets that OVN generates in response, such as ARP or a reset, are omitted.
        """
        if not hops:
            text = "before it enters OVN, which does not know the sender's port: `ovnbridge doctor` shows why"
            return Leg(flow=flow, verdict="dropped", text=text)
        leg = Leg(flow=flow)
        host = flow.target
        for number, hop in enumerate(hops):
            leg = self._entered(leg, hop, translate=not flow.reply)
            for at, step in enumerate(hop.steps):
                if next_hop := _NEXT_HOP.search(step.actions):
                    host = leg.flow.target if next_hop[1].endswith("dst") else next_hop[1]
                if step.stage == "lr_in_arp_request" and _RESOLVES.search(step.actions):
                    return self._unresolved(leg, hops[number + 1 :], host)
                if _REJECTS.search(step.actions):
                    return self._dropped(leg, hop, hop.steps[: at + 1])
                if step.stage == "lr_in_ip_input" and "<->" in step.actions:
                    return replace(leg, text=f"to the router of vpc {hop.datapath}")
            if hop.dropped:
                return self._without_output(leg, hop)
            if port := self._output_port(hop, host):
                return replace(leg, port=port)
        return self._dropped(leg, hops[-1], hops[-1].steps)

    def _without_output(self, leg: Leg, hop: Hop) -> Leg:
        """Finish a leg at a hop without an output. Only the nodes know the MAC addresses of an EVPN segment."""
        fabric = self.topology.fabrics.get(hop.datapath)
        if fabric is not None and hop.steps and hop.steps[-1].stage == "ls_in_l2_unknown":
            return replace(leg, port=fabric)
        return self._dropped(leg, hop, hop.steps)

    def _entered(self, leg: Leg, hop: Hop, *, translate: bool) -> Leg:
        """Return the leg with a hop's place added, and with the packet after the hop's NAT."""
        place = self._place(hop)
        flow = leg.flow
        if translate:
            for step in hop.steps:
                translated, note = self._nat.apply(hop.datapath, step, flow)
                if translated != flow:
                    flow = translated
                    place = replace(place, notes=(*place.notes, note))
        return replace(leg, flow=flow, places=(*leg.places, place))

    def _output_port(self, hop: Hop, host: str) -> Port | None:
        """Return the port at which a hop's packet leaves OVN: that of `host`, else a localnet port, else the first."""
        ports = [self._port(name, hop.datapath) for name, kind in hop.outputs if kind not in ("patch", "l3gateway")]
        for port in ports:
            if host in port.addresses:
                return port
        return min(ports, key=lambda port: port.kind != "localnet", default=None)

    def _unresolved(self, leg: Leg, rest: Sequence[Hop], host: str) -> Leg:
        """Finish a leg whose router must resolve its next hop's MAC.

        Only the physical network or an EVPN fabric can answer that request.
        """
        switch = rest[0].datapath if rest else ""
        if switch in self.topology.localnets:
            *before, last = leg.places
            if not leg.flow.reply:
                flow, note = self._nat.leave(last.name, switch, leg.flow)
                if note:
                    leg = replace(leg, flow=flow, places=(*before, replace(last, notes=(*last.notes, note))))
            place = Place("subnet", switch, (f"the router asks the physical network for the MAC address of {host}",))
            return replace(leg, port=self.topology.localnets[switch], places=(*leg.places, place))
        router = leg.places[-1].name
        if any(port.router == router and port.has(host) for port in self.topology.router_ports.values()):
            # A custom VPC's last resort is a route to its own address.
            return replace(leg, verdict="unanswered", text=f"vpc {router} has no route to {leg.flow.target}")
        if switch in self.topology.fabrics:
            *before, last = leg.places
            note = f"a learnt route leads to VTEP {host}" if vpc_of_fabric(switch) else f"{host} is in subnet {switch}"
            places = (*before, replace(last, notes=(*last.notes, note)))
            return replace(leg, port=self.topology.fabrics[switch], places=places)
        text = no_port(host, switch) if switch else f"no port has the address {host}"
        return replace(leg, verdict="unanswered", text=text)

    def _dropped(self, leg: Leg, hop: Hop, steps: Sequence[Step]) -> Leg:
        # OVN with ACL tiers matches an ACL in one stage, and drops the packet in a later one.
        ending = steps[-1].stage.removesuffix("_action") if steps else ""
        stage = [step for step in steps if step.stage.removesuffix("_eval") in (ending, steps[-1].stage)]
        rule = next(filter(None, (self._rule_text(hop, step) for step in reversed(stage))), "")
        if rule.startswith("stopped"):
            return replace(leg, verdict="dropped", text=f"in {hop.datapath}, {rule}", because=(rule,))
        return replace(leg, verdict="dropped", text=f"in {hop.datapath}: {_built_in_reason(steps, leg.flow)}")

    def _port(self, name: str, switch: str) -> Port:
        return self.topology.ports.get(name) or Port(name, switch, "port")

    def _place(self, hop: Hop) -> Place:
        rule_texts = filter(None, (self._rule_text(hop, step) for step in hop.steps))
        rules = tuple(dict.fromkeys(rule_texts))
        is_router = hop.steps and hop.steps[0].stage.startswith("lr_")
        return Place("vpc" if is_router else "subnet", hop.datapath, rules)

    def _rule_text(self, hop: Hop, step: Step) -> str | None:
        """Describe the ACL or router policy behind a logical flow, and its unit. Returns None for a built-in flow."""
        if "_acl" in step.stage:
            table = "ACL"
        elif step.stage == "lr_in_policy":
            table = "Logical_Router_Policy"
        else:
            return None
        key = max(self._rows(table, hop.datapath, step), key=lambda key: len(str(key)), default=None)
        if key is None:
            return None
        row = self._state.replica.find(table, key)
        if row is None:
            return None
        owner = self._state.engine.desired.row_owner(table, key)
        if owner is not None and owner.unit == flow_records.UNIT:  # its ACLs decide nothing
            return None
        owner = self._isolated_vpc(hop, step, key) or owner
        origin = unit_text(owner) if owner is not None else "a rule that no object defines"
        return f"{_effect(table, row.columns['action'])} by {origin}: {row.columns['match']}"

    def _isolated_vpc(self, hop: Hop, step: Step, acl: Key) -> UnitKey | None:
        """Return the unit of the VPC whose port a packet crosses. All isolated ports of a switch share their ACLs."""
        for unit in self._state.engine.desired.units_of_row("ACL", acl):
            if unit.unit == isolation.VPC_UNIT and switch_router_port_name(hop.datapath, unit.key) == step.port:
                return unit
        return None

    def _rows(self, table: str, datapath: str, step: Step) -> Iterator[Key]:
        """Yield the rows that may have produced a logical flow. Other datapaths may have rows with the same match."""
        direction = "from-lport" if step.stage.startswith("ls_in") else "to-lport"
        replica = self._state.replica
        if table != "ACL":
            yield (datapath, step.priority, step.match)
            return
        for key in replica.keys(table):
            same = (key[1], key[2]) == (direction, step.priority - _ACL_PRIORITY) and f"({key[3]})" in f"({step.match})"
            if same and (key[0] == datapath or replica.find("Logical_Switch", str(key[0])) is None):
                yield key

    # -- ARP

    def arp(self, entry: Port, flow: Flow) -> Path:
        """Trace an ARP request or reply. Raises InputError."""
        hops = self._hops(self._packet(entry, flow))
        if not hops or hops[0].dropped:
            leg = self._leg(flow, hops[:1])
            return Path(flow=flow, verdict="dropped", text=leg.text, places=leg.places)
        path = Path(flow=flow, places=(self._place(hops[0]),))
        topology = self.topology
        steps = (step for hop in hops for step in hop.steps)
        if any("arp.op = 2" in step.actions for step in steps):
            owner = topology.neighbour(entry.switch, flow.target)
            if isinstance(owner, Port):
                return replace(path, text=f"to OVN, which answers for {owner}")
            return replace(path, text=f"to OVN, which answers for the router of vpc {topology.vpc(entry.switch)}")
        ports = [self._port(name, entry.switch) for name, _ in hops[0].outputs]
        owners = [port for port in ports if flow.target in port.addresses or port.kind == "localnet"]
        if not owners and entry.switch in topology.fabrics:
            owners = [topology.fabrics[entry.switch]]
        if not owners and not flow.reply:
            return path.stopped("unanswered", no_port(flow.target, entry.switch))
        return replace(path, text=f"to {abridged([str(port) for port in owners or ports])}")


def _picked_backends(hops: Sequence[Hop]) -> list[Backend] | None:
    """Return the backends of the first load balancer that ovn-trace passed."""
    for hop in hops:
        for step in hop.steps:
            if balanced := _BACKENDS.search(step.actions):
                return parse_backends(balanced[1])
    return None


def _effect(table: str, action: str) -> str:
    if action == "pass":
        return "passed on"
    if action in ("drop", "reject"):
        return "stopped"
    return "allowed" if table == "ACL" else "forwarded"


def _stopped_before_balancing(hops: Sequence[Hop]) -> bool:
    return not hops or (hops[0].dropped and (not hops[0].steps or hops[0].steps[-1].stage in _BEFORE_BALANCING))


def _with_note(leg: Leg, switch: str, note: str) -> Leg:
    first, *rest = leg.places or (Place("subnet", switch),)
    return replace(leg, places=(replace(first, notes=(note, *first.notes)), *rest))


def _built_in_reason(steps: Sequence[Step], flow: Flow) -> str:
    """Return the reason why a built-in flow of OVN drops a packet."""
    if not steps:
        return "no logical flow matches"
    stage = steps[-1].stage
    if "port_sec" in stage:
        return "port security does not allow these addresses at the port"
    if stage in ("ls_in_l2_lkup", "ls_in_l2_unknown"):
        return "no port has the destination MAC address"
    if stage.startswith("lr_in_ip_routing"):
        return f"no route to {flow.target}"
    if stage == "lr_in_ip_input":
        return f"the router does not forward packets for {flow.target}"
    return f"by OVN's stage {stage}: {steps[-1].match}"
