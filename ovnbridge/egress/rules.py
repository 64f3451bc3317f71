"""Renders a plan as an nftables table, routes and sysctls. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from ovnbridge.egress import vpn
from ovnbridge.model.address import family
from ovnbridge.model.egress_plan import Plan
from ovnbridge.node.provider.bfd import PORT

TABLE: Final = "inet ovnbridge_egress"
_INWARD, _OUTWARD = 1000, 1001
"""The routing tables whose default route leads to the VPC's router, and to the external gateway."""
VPN_RULES: Final = (996, 997, 998, 999)
"""The priorities of the rules for EVPN. They precede the kernel's own rule for VRFs."""
_FROM_VPC, _FROM_VPN = 1, 2
"""Packet marks for EVPN. The kernel's ICMP errors get the mark of their cause, which leads them back to its sender.

Without it, Linux routes an IPv6 "packet too big" in the VRF of the outgoing link.
"""


class Links(NamedTuple):
    """The names of the pod's two interfaces."""

    internal: str
    external: str


def of_family(texts: Iterable[str], version: int) -> list[str]:
    """Return the addresses or CIDRs of one family."""
    return [text for text in texts if family(text) == version]


def table(plan: Plan, links: Links) -> str:
    """Return an `nft` script that replaces the table in one transaction. Open connections keep their translation."""
    leaves = vpn.BRIDGE if plan.evpn else links.external
    enters = f"meta mark {_FROM_VPN}" if plan.evpn else f'iifname "{links.external}"'
    outward = f'iifname "{links.internal}" oifname "{leaves}"'
    inward = f'{enters} oifname "{links.internal}"'
    sets, forward, translate = [], [], []
    if plan.router_mac:
        forward.append(f"{outward} ether saddr != {plan.router_mac} drop")
    for version, header in ((4, "ip"), (6, "ip6")):
        if cidrs := ", ".join(of_family(plan.routed, version)):
            name = f"routed{version}"
            sets.append(
                f"set {name} {{ type ipv{version}_addr; flags interval; auto-merge; elements = {{ {cidrs} }}; }}"
            )
            # The two directions of a routed connection can use different replicas, so its state does not count.
            forward += [f"{outward} {header} saddr @{name} accept", f"{inward} {header} daddr @{name} accept"]
            translate.append(f"{header} saddr @{name} return")
    forward += [
        # Linux does not translate these packets, so they would leave with the client's address.
        "ct state invalid drop",
        f"{outward} accept",
        f"{inward} ct state established,related accept",
    ]
    refuse = [f'iifname != "{links.internal}" udp dport {PORT} drop']
    if plan.evpn:
        for host in plan.internal.addresses:  # The VPN has no route to the external address.
            translate.append(f"{outward} snat {'ip6' if ':' in host else 'ip'} to {host} fully-random")
        # Only the external network may send VXLAN, and the VPN reaches no socket of the pod.
        refuse += [f'iifname != "{links.external}" udp dport {vpn.PORT} drop', f"{enters} drop"]
    else:
        translate.append(f"{outward} masquerade fully-random")
    chains = {
        "forward { type filter hook forward priority filter; policy drop": forward,
        "postrouting { type nat hook postrouting priority srcnat": translate,
        "input { type filter hook input priority filter": refuse,
    }
    if plan.evpn:
        marks = ((links.internal, _FROM_VPC), (vpn.BRIDGE, _FROM_VPN))
        chains["mark_origin { type filter hook prerouting priority filter"] = [
            f'iifname "{link}" meta mark set {mark}' for link, mark in marks
        ]
        # The VXLAN packet would inherit the mark.
        chains["clear_mark { type filter hook postrouting priority filter"] = ["meta mark set 0"]
    body = [*sets, *(line for head, lines in chains.items() for line in (f"chain {head};", *lines, "}"))]
    return "\n".join((f"add table {TABLE}", f"delete table {TABLE}", f"table {TABLE} {{", *body, "}", ""))


def routes(plan: Plan, links: Links, version: int) -> Iterator[str]:
    """Yield the `ip` commands for one family's routing tables. They are idempotent."""
    if plan.evpn and of_family(plan.internal.addresses, version):
        yield vpn.last_route()
    for side, link, number in ((plan.internal, links.internal, _INWARD), (plan.external, links.external, _OUTWARD)):
        if not of_family(side.addresses, version):
            continue
        if number == _OUTWARD:
            yield from (f"route replace {cidr} dev {link} table {number}" for cidr in of_family(side.cidrs, version))
        for gateway in of_family(side.gateways, version):
            yield f"route replace default via {gateway} dev {link} onlink table {number}"


def routing_rules(plan: Plan, links: Links, version: int) -> dict[int, str]:
    """Return the routing rules of one family by priority."""
    inside, outside = (of_family(side.addresses, version) for side in (plan.internal, plan.external))
    found: dict[int, str] = {}
    if inside and plan.evpn:
        errors = (f"iif lo fwmark {_FROM_VPC} lookup {_INWARD}", f"iif lo fwmark {_FROM_VPN} lookup {vpn.TABLE}")
        forwarded = (f"fwmark {_FROM_VPC} lookup {vpn.TABLE}", f"fwmark {_FROM_VPN} lookup {_INWARD}")
        found |= zip(VPN_RULES, (*errors, *forwarded), strict=True)
    if inside and outside:
        found |= {1001: f"iif {links.internal} lookup {_OUTWARD}", 1002: f"iif {links.external} lookup {_INWARD}"}
    if outside:
        found[1003] = f"iif lo from {outside[0]} lookup {_OUTWARD}"
        neighbours = of_family(plan.bgp.neighbours, version) if plan.bgp else ()
        found |= {1010 + at: f"iif lo to {peer} lookup {_OUTWARD}" for at, peer in enumerate(neighbours)}
    return found


def sysctls(plan: Plan, links: Links) -> dict[str, str]:
    """Return the values of files below /proc/sys/net. Forwarding comes last."""
    scopes = ("all", "default", *links, *((vpn.VRF, vpn.BRIDGE) if plan.evpn else ()))
    found = {f"ipv4/conf/{link}/{name}": "0" for link in scopes for name in ("rp_filter", "send_redirects")}
    found["ipv4/fwmark_reflect"] = found["ipv4/ip_forward"] = "1"
    if of_family(plan.internal.addresses, 6):
        found["ipv6/fwmark_reflect"] = found["ipv6/conf/all/forwarding"] = "1"
    return found
