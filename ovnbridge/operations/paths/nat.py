"""Applies the NAT rows of routers to a packet, and finds where packets for an EIP enter OVN."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any

from msgspec.structs import replace

from ovnbridge.compile.nat import uplinks
from ovnbridge.compile.nat.translations import DNAT_MARK
from ovnbridge.compile.options import ROUTER_MAC
from ovnbridge.compile.vpcs.attachments import attached_subnets
from ovnbridge.model import address
from ovnbridge.model.crd.ovn_nat import OvnEip
from ovnbridge.model.crd.tenant_access import PublicAddress
from ovnbridge.model.ovn import Key
from ovnbridge.model.service import Backend
from ovnbridge.operations.paths.path import Flow
from ovnbridge.operations.paths.topology import Port, RouterPort, Topology, parse_backends
from ovnbridge.operations.translations import origin_of


class Translations:
    """NAT rows, by their keys, and the load balancers of OvnDnatRules, by their names."""

    def __init__(self, topology: Topology, rows: Iterable[Key], balancers: Mapping[Key, Mapping[str, Any]]) -> None:
        self._topology = topology
        self._state = topology.state
        self._rows = [tuple(map(str, key)) for key in rows]
        self._forwarded: dict[tuple[str, str], tuple[str, str]] = {}
        """The VPC and the load balancer, by protocol and VIP."""
        for name, columns in balancers.items():
            if vpc := (columns.get("external_ids") or {}).get(DNAT_MARK):
                protocol = columns.get("protocol") or "tcp"
                self._forwarded |= {(protocol, vip): (vpc, str(name)) for vip in columns.get("vips") or ()}

    def translate_destination(self, vpc: str, flow: Flow, backends_text: str = "") -> tuple[Flow, str]:
        """Apply the VPC's forwarded port or floating IP that has the packet's destination."""
        owner, name = self._forwarded.get((flow.protocol, str(Backend(flow.target, flow.port))), ("", ""))
        backends = parse_backends(backends_text) if owner == vpc else ()
        if backends:
            origin = origin_of(self._state, "Load_Balancer", name)
            return flow.to(backends[0]), f"DNAT by {origin}: the destination becomes {backends[0]}"
        for key in self._floating_ip_keys(flow.target):
            if key[0] == vpc:
                origin = origin_of(self._state, "NAT", key)
                return replace(flow, target=key[3]), f"DNAT by {origin}: the destination becomes {key[3]}"
        return flow, ""

    def leave(self, vpc: str, switch: str, flow: Flow) -> tuple[Flow, str]:
        """Return a packet that leaves through an external switch, and a description if a row translates it.

        ovn-trace does not reach the SNAT stage while the router does not know the MAC address of its next hop.
        """
        attached = self._topology.reader.query(attached_subnets, vpc)
        if switch not in attached:
            return flow, ""

        def on_this_port(external: str) -> bool:
            on_link = (subnet for subnet in attached if self._topology.on_link(subnet, external))
            return switch == next(on_link, attached[0])

        return self._translate_source(vpc, flow, on_this_port)

    def _translate_source(self, vpc: str, flow: Flow, accepts: Callable[[str], bool]) -> tuple[Flow, str]:
        """Apply the row with the longest prefix, and a floating IP before SNAT, among those that `accepts` selects."""
        rows = (key for key in self._rows if key[0] == vpc and _covers(key[3], flow.source) and accepts(key[2]))
        key = max(rows, key=lambda key: (int(key[3].partition("/")[2] or 128), key[1] != "snat"), default=None)
        if key is None:
            return flow, ""
        note = f"SNAT by {origin_of(self._state, 'NAT', key)}: the source becomes {key[2]}"
        return replace(flow, source=key[2]), note

    def router_port(self, flow: Flow) -> RouterPort | None:
        """Return the external port of the router whose rule translates the packet's destination."""
        forwarded = self._forwarded.get((flow.protocol, str(Backend(flow.target, flow.port))))
        floating_vpcs = (key[0] for key in self._floating_ip_keys(flow.target))
        vpc = forwarded[0] if forwarded else next(floating_vpcs, "")
        if not vpc:
            return None
        topology = self._topology
        subnets = topology.reader.query(attached_subnets, vpc)
        for subnet in sorted(subnets, key=lambda name: not topology.on_link(name, flow.target)):
            link = topology.reader.query(uplinks.uplink, vpc, subnet)
            if link is not None and link.port in topology.router_ports and subnet in topology.localnets:
                return topology.router_ports[link.port]
        return None

    def entry(self, flow: Flow) -> tuple[Port, str] | None:
        """Return the localnet port and the router's MAC address if a rule translates the packet's destination."""
        port = self.router_port(flow)
        if port is None or port.uplink is None:
            return None
        return self._topology.localnets[port.uplink.switch], self._topology.reader.get(
            ROUTER_MAC, port.name
        ) or port.mac

    def _floating_ip_keys(self, host: str) -> list[tuple[str, ...]]:
        return [key for key in self._rows if key[1:3] == ("dnat_and_snat", host)]


def closed_port(topology: Topology, flow: Flow) -> str:
    """Say that an untranslated packet is for an EIP, which no other host has. Otherwise return ""."""
    what = f"{flow.protocol} {flow.port}" if flow.port else flow.protocol
    for public in topology.reader.all(PublicAddress):
        if flow.target in public.status.addresses:
            return f"PublicAddress {public.metadata.key} leads {what} nowhere: see its ports and its conditions"
    for eip in topology.reader.all(OvnEip):
        is_answered = eip.spec.type == "lsp" or (eip.spec.type == "lrp" and flow.protocol == "icmp")
        if flow.target in (eip.status.v4_ip, eip.status.v6_ip) and not is_answered:
            return f"no rule of OvnEip {eip.metadata.name} translates {what}"
    return ""


def _covers(logical: str, host: str) -> bool:
    return address.contains(logical, host) if "/" in logical else logical == host
