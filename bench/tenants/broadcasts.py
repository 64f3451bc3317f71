"""Traces each kind of broadcast from the physical network through a gateway node, against the limit of resubmits."""

from __future__ import annotations

from typing import Final

from ovnbridge_lab import Lab

_ARP: Final = "arp,dl_dst=ff:ff:ff:ff:ff:ff,arp_spa=172.31.0.1"
_ICMP6: Final = "icmp6,ipv6_src=fe80::1,nw_ttl=255"
_TO_ALL_NODES: Final = "dl_dst=33:33:00:00:00:01,ipv6_dst=ff02::1"
_SOLICITED: Final = "dl_dst=33:33:ff:ff:00:09,ipv6_dst=ff02::1:ffff:9"
KINDS: Final = {
    "ARP request": f"{_ARP},arp_op=1,arp_tpa=172.31.0.9",
    "gratuitous ARP request": f"{_ARP},arp_op=1,arp_tpa=172.31.0.1",
    "gratuitous ARP reply": f"{_ARP},arp_op=2,arp_tpa=172.31.0.1",
    "IPv4 broadcast": "udp,dl_dst=ff:ff:ff:ff:ff:ff,nw_src=172.31.0.1,nw_dst=255.255.255.255,nw_ttl=64",
    "IPv6 multicast": f"{_ICMP6},{_TO_ALL_NODES},icmpv6_type=128",
    "neighbour solicitation": f"{_ICMP6},{_SOLICITED},icmpv6_type=135,nd_target=fd00:172:31::ff:9",
    "neighbour advertisement": f"{_ICMP6},{_TO_ALL_NODES},icmpv6_type=136,nd_target=fd00:172:31::1",
    "router advertisement": f"{_ICMP6},{_TO_ALL_NODES},icmpv6_type=134",
    "router solicitation": f"{_ICMP6},dl_dst=33:33:00:00:00:02,ipv6_dst=ff02::2,icmpv6_type=133",
    "other protocol": "dl_type=0x88b5,dl_dst=ff:ff:ff:ff:ff:ff",
}
"""Flows in the notation of `ofproto/trace`."""


async def trace(lab: Lab, node: str, bridge: str, kind: str) -> str:
    """Return what Open vSwitch does with a broadcast that arrives on a node's `eth1`."""
    flow = f"in_port=eth1,dl_src=02:00:00:00:00:01,{KINDS[kind]}"
    return await lab.appctl(node, "ovs-vswitchd", "ofproto/trace", bridge, flow)


async def dropped(lab: Lab, node: str, bridge: str) -> list[str]:
    """Return the kinds that exceed a limit of Open vSwitch, which then drops them for all receivers."""
    return [kind for kind in KINDS if "Translation failed" in await trace(lab, node, bridge, kind)]
