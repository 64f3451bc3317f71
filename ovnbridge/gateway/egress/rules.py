"""Renders a plan as an nftables table, routes and sysctls. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from ovnbridge.gateway.egress import vpn
from ovnbridge.model.address import family
from ovnbridge.model.egress_plan import METRICS_PORT, VRF, Plan
from ovnbridge.node.linux import bfd

TABLE: Final = "inet ovnbridge_egress"
VPN_RULES: Final = (996, 997, 998, 999)
"""The priorities of the routing rules for EVPN. They precede the kernel's own rule for VRFs."""
NEIGHBOUR_RULES: Final = range(1010, 32766)
_INWARD = 1000
_OUTWARD = 1001
"""The routing tables whose default route leads to the VPC's router, and to the external gateway."""
_FROM_VPC = 1
_FROM_VPN = 2
_FROM_OUTSIDE = 3
"""Packet marks. The kernel's ICMP errors get the mark of their cause, which leads them back to its sender."""
_HEADERS: Final = {4: "ip", 6: "ip6"}


class Links(NamedTuple):
    """The names of the pod's two interfaces."""

    internal: str
    external: str


def of_family(texts: Iterable[str], version: int) -> list[str]:
    """Return the addresses or CIDRs of one family."""
    return [text for text in texts if family(text) == version]


def table(plan: Plan, links: Links) -> str:
    """Return an `nft` script that replaces the table in one transaction. Open connections keep their translation."""
    lines = [f"add table {TABLE}", f"delete table {TABLE}", f"table {TABLE} {{"]
    for version in (4, 6):
        cidrs = ", ".join(of_family(plan.routed, version))
        elements = f"elements = {{ {cidrs} }};" if cidrs else ""
        lines.append(f"set routed{version} {{ type ipv{version}_addr; flags interval; auto-merge; {elements} }}")
    marks = {links.internal: _FROM_VPC, links.external: _FROM_OUTSIDE, vpn.BRIDGE: _FROM_VPN}
    marking = [f'iifname "{link}" meta mark set {mark}' for link, mark in marks.items()]
    for name, hook, rules in (
        ("mark_origin", "type filter hook prerouting priority filter", marking),
        ("input", "type filter hook input priority filter", _input(plan, links)),
        ("forward", "type filter hook forward priority filter; policy drop", _forward(plan, links)),
        # A VXLAN packet would inherit the mark.
        ("clear_mark", "type filter hook postrouting priority filter", ["meta mark set 0"]),
        ("postrouting", "type nat hook postrouting priority srcnat", _source_nat(plan, links)),
    ):
        lines += [f"chain {name} {{ {hook};", *rules, "}"]
    return "\n".join((*lines, "}", ""))


def _outward(plan: Plan, links: Links) -> str:
    return f'iifname "{links.internal}" oifname "{vpn.BRIDGE if plan.evpn else links.external}"'


def _input(plan: Plan, links: Links) -> Iterator[str]:
    yield f'iifname != "{links.internal}" udp dport {bfd.PORT} drop'
    yield f'iifname "{links.external}" tcp dport {METRICS_PORT} drop'
    if plan.evpn:  # Only the external network may send VXLAN, and the VPN reaches no socket of the pod.
        yield f'iifname != "{links.external}" udp dport {vpn.PORT} drop'
        yield f"meta mark {_FROM_VPN} drop"


def _forward(plan: Plan, links: Links) -> Iterator[str]:
    outward = _outward(plan, links)
    inward = f'meta mark {_FROM_VPN if plan.evpn else _FROM_OUTSIDE} oifname "{links.internal}"'
    if plan.router_mac:
        yield f"{outward} ether saddr != {plan.router_mac} drop"
    # The two directions of a routed connection can use different replicas, so its state does not count.
    for version, header in _HEADERS.items():
        yield f"{outward} {header} saddr @routed{version} accept"
        yield f"{inward} {header} daddr @routed{version} accept"
    # Linux does not translate invalid packets, so they would leave with the client's address.
    yield "ct state invalid drop"
    yield f"{outward} accept"
    yield f"{inward} ct state established,related accept"


def _source_nat(plan: Plan, links: Links) -> Iterator[str]:
    for version, header in _HEADERS.items():
        yield f"{header} saddr @routed{version} return"
    if not plan.evpn:
        yield f"{_outward(plan, links)} masquerade fully-random"
        return
    for version, header in _HEADERS.items():  # The VPN has no route to the external address.
        for host in of_family(plan.internal.addresses, version):
            yield f"{_outward(plan, links)} snat {header} to {host} fully-random"


def routes(plan: Plan, links: Links, version: int) -> Iterator[str]:
    """Yield the `ip` commands for one family's routing tables. They are idempotent."""
    if of_family(plan.internal.addresses, version):
        if plan.evpn:
            yield vpn.last_route()
        for gateway in of_family(plan.internal.gateways, version):
            yield f"route replace default via {gateway} dev {links.internal} onlink table {_INWARD}"
    if of_family(plan.external.addresses, version):
        for cidr in of_family(plan.external.cidrs, version):
            yield f"route replace {cidr} dev {links.external} table {_OUTWARD}"
        for gateway in of_family(plan.external.gateways, version):
            yield f"route replace default via {gateway} dev {links.external} onlink table {_OUTWARD}"


def routing_rules(plan: Plan, links: Links, version: int) -> dict[int, str]:
    """Return the routing rules of one family by priority. `iif lo` selects the pod's own packets."""
    inside = of_family(plan.internal.addresses, version)
    outside = of_family(plan.external.addresses, version)
    rules = {}
    if inside and plan.evpn:
        rules[996] = f"iif lo fwmark {_FROM_VPC} lookup {_INWARD}"
        rules[997] = f"iif lo fwmark {_FROM_VPN} lookup {vpn.TABLE}"
        rules[998] = f"fwmark {_FROM_VPC} lookup {vpn.TABLE}"
        rules[999] = f"fwmark {_FROM_VPN} lookup {_INWARD}"
    if inside and outside:
        rules[1001] = f"iif {links.internal} lookup {_OUTWARD}"
        rules[1002] = f"iif {links.external} lookup {_INWARD}"
        rules[1004] = f"iif lo fwmark {_FROM_OUTSIDE} lookup {_OUTWARD}"
        rules[1005] = f"iif lo fwmark {_FROM_VPC} lookup {_INWARD}"
    if outside:
        rules[1003] = f"iif lo from {outside[0]} lookup {_OUTWARD}"
    if outside and plan.bgp:
        for priority, neighbour in zip(NEIGHBOUR_RULES, of_family(plan.bgp.neighbours, version)):
            rules[priority] = f"iif lo to {neighbour} lookup {_OUTWARD}"
    return rules


def sysctls(plan: Plan, links: Links) -> dict[str, str]:
    """Return the values of files below /proc/sys/net. Only a privileged container may write them."""
    values = {"ipv4/fwmark_reflect": "1", "ipv6/fwmark_reflect": "1"}
    for scope in ("all", "default", *links, VRF, vpn.BRIDGE):
        values[f"ipv4/conf/{scope}/rp_filter"] = "0"
        values[f"ipv4/conf/{scope}/send_redirects"] = "0"
    if plan.observer is not None:
        values["netfilter/nf_conntrack_acct"] = "1"
        values["netfilter/nf_conntrack_events"] = "1"
    values["ipv4/ip_forward"] = "1"
    if of_family(plan.internal.addresses, 6):
        values["ipv6/conf/all/forwarding"] = "1"
    return values
