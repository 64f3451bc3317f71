"""Simulates the pods of NAT gateways and egress gateways, from the objects that configure them."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Literal, NamedTuple

from msgspec.structs import replace

from ovnbridge.compile.gateways import egress_sources, nat_progress, nat_workload
from ovnbridge.compile.gateways.egress_replicas import Replica, replicas
from ovnbridge.compile.gateways.egress_rows import address_of
from ovnbridge.gateway.nat.wanted import Wanted
from ovnbridge.model import address
from ovnbridge.model.crd.egress_gateway import VpcEgressGateway
from ovnbridge.model.crd.nat_gateway import VpcNatGateway
from ovnbridge.model.nat_gateway import DNAT, FIP, GATEWAY, SNAT, Binding, Plan, Translation, entries
from ovnbridge.operations.paths.path import Flow, Path, Place
from ovnbridge.operations.paths.topology import Port, Topology


class Passed(NamedTuple):
    """A path after a gateway pod. It goes on through `port` into the VPC, or on the external network, or it ends."""

    path: Path
    to: Literal["vpc", "outside", "end"] = "end"
    port: Port | None = None


class _NatGateway:
    """Follows the order of the table in `gateway/nat/ruleset.py`."""

    def __init__(self, topology: Topology, name: str, plan: Plan) -> None:
        self.name = name
        self._plan = plan
        reader = topology.reader
        self._outage = reader.query(nat_progress.outage, name)
        self._pod = next(iter(reader.query(nat_progress.placed, name)), nat_progress.Placed(""))
        replica_hosts = {host for replica in plan.replicas for host in replica.lan}
        keys = {pod.key for pod in reader.query(nat_progress.placed, name)}
        self.ports: list[Port] = []
        for host in replica_hosts:
            self.ports += [port for port in topology.holders(host) if port.owner in keys]
        self._port = next((port for port in self.ports if port.owner == self._pod.key), None)
        self._rules: dict[Translation, str] = {}
        self.eips: dict[str, str] = {}
        bindings = []
        for kind in nat_progress.KINDS:
            for key in sorted(reader.keys(kind)):
                obj = reader.get(kind, key)
                if obj is None or obj.metadata.label(GATEWAY) != name:
                    continue
                for entry in entries(obj):
                    if isinstance(entry, Binding):
                        bindings.append(entry)
                        self.eips |= dict.fromkeys(entry.hosts, f"{kind} {obj.metadata.name}")
                    else:
                        self._rules.setdefault(entry, f"{kind} {obj.metadata.name}")
        routes = Wanted(plan, tuple(bindings), tuple(self._rules)).routes()
        self._inside = {cidr: route.inner for cidr, route in routes.items()} | dict.fromkeys(plan.connected, True)
        for binding in bindings:
            self._inside |= {str(address.network(text)): False for text in binding.addresses}

    def is_own(self, host: str) -> bool:
        """Return whether the gateway has an address in the VPC."""
        return host in self._plan.lan

    def forward(self, before: Path, *, from_vpc: bool) -> Iterator[Passed]:
        """Yield one result for each target of a shared port."""
        flow = before.flow
        if self._outage is not None or self._port is None:
            why = self._outage.message if self._outage else "its pod has no port"
            yield Passed(self._through_gateway(before).stopped("dropped", f"in VpcNatGateway {self.name}: {why}"))
            return
        rules = self._destinations(flow)
        for rule in rules:
            after = replace(flow, target=rule.internal, port=rule.internal_port or flow.port)
            shown = f"{rule.internal} port {after.port}" if rule.kind == DNAT else rule.internal
            notes = [f"DNAT by {self._rules[rule]}: the destination becomes {shown}"]
            is_direct = any(address.contains(cidr, flow.source) for cidr in self._plan.direct)
            if (from_vpc or is_direct) and self._leads_inside(after.target):
                after = replace(after, source=flow.target)
                notes.append(f"the source becomes {flow.target}, so that the reply returns through the gateway")
            yield Passed(self._through_gateway(before, after, *notes), self._side(after.target), self._port)
        if rules:
            return
        if flow.target in self.eips and flow.protocol == "icmp":
            yield Passed(
                replace(self._through_gateway(before), text=f"to VpcNatGateway {self.name}, which has the EIP")
            )
        elif flow.target in self.eips:
            text = f"no rule of {self.eips[flow.target]} has {flow.protocol} port {flow.port}"
            yield Passed(self._through_gateway(before).stopped("unanswered", text))
        elif self._leads_inside(flow.target):
            yield Passed(
                self._through_gateway(before, flow, "a route of the gateway leads back into the VPC"), "vpc", self._port
            )
        else:
            yield self._to_outside(before)

    def _destinations(self, flow: Flow) -> list[Translation]:
        """Return the floating IP of the packet's destination, or else the DNAT rules of its port."""
        rules = [rule for rule in self._rules if rule.external == flow.target]
        for rule in rules:
            if rule.kind == FIP:
                return [rule]
        wanted = (DNAT, flow.protocol, flow.port)
        return [rule for rule in rules if (rule.kind, rule.protocol, rule.external_port) == wanted]

    def _sources(self, source: str) -> list[Translation]:
        """Return the floating IP of a source address, or else the SNAT rules with the longest prefix."""
        for rule in self._rules:
            if rule.kind == FIP and rule.internal == source:
                return [rule]
        covering = [rule for rule in self._rules if rule.kind == SNAT and address.contains(rule.internal, source)]
        longest = max((address.network(rule.internal).prefixlen for rule in covering), default=0)
        return [rule for rule in covering if address.network(rule.internal).prefixlen == longest]

    def _to_outside(self, before: Path) -> Passed:
        source = before.flow.source
        rules = self._sources(source)
        if not rules:
            text = f"in VpcNatGateway {self.name}: no IptablesSnatRule or IptablesFIPRule has the source {source}"
            return Passed(self._through_gateway(before).stopped("dropped", text))
        owners = " or ".join(self._rules[rule] for rule in rules)
        hosts = " or ".join(rule.external for rule in rules)
        note = f"SNAT by {owners}: the source becomes {hosts}"
        return Passed(self._through_gateway(before, replace(before.flow, source=rules[0].external), note), "outside")

    def _leads_inside(self, host: str) -> bool:
        cidrs = (cidr for cidr in self._inside if address.contains(cidr, host))
        longest_prefix = max(cidrs, key=lambda cidr: address.network(cidr).prefixlen, default="")
        return self._inside.get(longest_prefix, False)

    def _side(self, host: str) -> Literal["vpc", "outside"]:
        return "vpc" if self._leads_inside(host) else "outside"

    def _through_gateway(self, before: Path, flow: Flow | None = None, *notes: str) -> Path:
        pod = (f"pod {self._pod.key} on node {self._pod.node}",) if self._pod.node else ()
        gateway_place = Place("VpcNatGateway", self.name, (*pod, *notes))
        return before.via(gateway_place, flow=flow or before.flow)


class Gateways:
    """The gateways of one topology."""

    def __init__(self, topology: Topology) -> None:
        self._reader = reader = topology.reader
        plans = ((gateway.metadata.name, nat_workload.previous_plan(gateway)) for gateway in reader.all(VpcNatGateway))
        self._nat = [_NatGateway(topology, name, plan) for name, plan in plans if plan is not None]
        self._egress: dict[str, tuple[VpcEgressGateway, Replica]] = {}
        for gateway in reader.all(VpcEgressGateway):
            for replica in reader.query(replicas, gateway.metadata.key):
                self._egress[replica.port] = (gateway, replica)

    def from_vpc(self, path: Path, port: Port) -> list[Passed] | None:
        """Forward a packet that a port receives. Return None unless it is a gateway's, and the packet passes it."""
        if path.flow.target in port.addresses:
            return None
        for nat in self._nat:
            if port in nat.ports:
                return None if nat.is_own(path.flow.target) else list(nat.forward(path, from_vpc=True))
        if port.name in self._egress:
            return [self._to_outside(path, *self._egress[port.name])]
        return None

    def from_outside(self, path: Path) -> list[Passed] | None:
        """Forward a packet on the physical network. Return None unless its destination is an IptablesEIP."""
        nat = next((gateway for gateway in self._nat if path.flow.target in gateway.eips), None)
        return list(nat.forward(path, from_vpc=False)) if nat is not None else None

    def _to_outside(self, before: Path, gateway: VpcEgressGateway, replica: Replica) -> Passed:
        flow = before.flow
        key = gateway.metadata.key
        sources = self._reader.query(egress_sources.sources, key)
        external = address_of(replica.external, flow.version)
        routed = sources.routed if isinstance(sources, egress_sources.Sources) else ()
        if not external:
            path = before.via(Place("VpcEgressGateway", key))
            return Passed(path.stopped("dropped", f"in VpcEgressGateway {key}: it has no external IPv{flow.version}"))
        if gateway.spec.bgp_conf or any(address.contains(cidr, flow.source) for cidr in routed):
            way = f"the VPN of EvpnConf {gateway.spec.evpn_conf}" if gateway.spec.evpn_conf else "the physical network"
            note = "the source stays"
            before = before.limited(f"{way} must route {flow.source} to {external}")
        else:
            note = f"SNAT: the source becomes {external}"
            flow = replace(flow, source=external)
        place = Place("VpcEgressGateway", key, (f"pod {replica.key} on node {replica.node}", note))
        return Passed(before.via(place, flow=flow), "outside")
