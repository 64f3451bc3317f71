"""Renders the links of a gateway pod with EVPN: a VRF, its bridge and a VXLAN link. Pure.

The names are those of Kube-OVN's pods. The internal interface stays outside the VRF, so that BFD and the floating next
hops work as without EVPN. Routing rules lead packets into the VRF's table and out of it.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator, Mapping
from typing import Any, Final

from ovnbridge.model.egress_plan import VRF, Plan

BRIDGE: Final = "br-vpn"
VXLAN: Final = "vxlan-vpn"
TABLE: Final = 2000
PORT: Final = 4789
_OVERHEAD: Final = 50
"""The bytes of the outer IPv4, UDP and VXLAN headers, and of the inner Ethernet header."""
_LAST_METRIC: Final = 255 << 24 | 8192
"""zebra reads the first byte as the route's distance, so it prefers a default route from BGP."""


def link_commands(plan: Plan, present: Mapping[str, Any], external_mtu: int) -> Iterator[str]:
    """Yield the `ip` commands that give the pod the plan's links. `present` has `ip -details link` by name."""
    evpn = plan.evpn
    if evpn is None:
        yield from (f"link del {name}" for name in (VXLAN, BRIDGE, VRF) if name in present)
        return
    if VRF not in present:
        yield f"link add name {VRF} up type vrf table {TABLE}"
    if BRIDGE not in present:  # Its MAC address is in the routes, and must be unique among the VTEPs.
        mac = f"02:00:{ipaddress.IPv4Address(evpn.endpoint).packed.hex(':')}"
        yield f"link add name {BRIDGE} address {mac} master {VRF} type bridge"
    vni = present[VXLAN]["linkinfo"]["info_data"]["id"] if VXLAN in present else None
    if vni not in (None, evpn.vni):
        yield f"link del {VXLAN}"
    if vni != evpn.vni:
        tunnel = f"id {evpn.vni} local {evpn.endpoint} dstport {PORT} nolearning"
        yield f"link add name {VXLAN} master {BRIDGE} type vxlan {tunnel}"
    yield f"link set dev {VXLAN} type bridge_slave learning off"
    yield from (f"link set dev {name} mtu {external_mtu - _OVERHEAD} up" for name in (VXLAN, BRIDGE))
    # Linux takes the source address of its ICMP errors from the links of the VRF.
    yield from (f"address replace {host} dev {VRF}" for host in plan.internal.addresses)


def last_route() -> str:
    """Return the `ip` command that rejects the packets for which the VPN has no route."""
    return f"route replace unreachable default metric {_LAST_METRIC} table {TABLE}"
