"""Renders a plan as an nftables table, routes and sysctls. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from ovnbridge.model.address import family
from ovnbridge.model.egress_plan import Plan, Side
from ovnbridge.node.provider.bfd import PORT

TABLE: Final = "inet ovnbridge_egress"
_INWARD, _OUTWARD = 1000, 1001
"""The routing tables whose default route leads to the VPC's router, and to the external gateway."""


class Links(NamedTuple):
    """The names of the pod's two interfaces."""

    internal: str
    external: str


def of_family(texts: Iterable[str], version: int) -> list[str]:
    """Return the addresses or CIDRs of one family."""
    return [text for text in texts if family(text) == version]


def table(plan: Plan, links: Links) -> str:
    """Return an `nft` script that replaces the table in one transaction. Open connections keep their translation."""
    outward = f'iifname "{links.internal}" oifname "{links.external}"'
    inward = f'iifname "{links.external}" oifname "{links.internal}"'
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
    translate.append(f"{outward} masquerade fully-random")
    chains = {
        "forward { type filter hook forward priority filter; policy drop": forward,
        "postrouting { type nat hook postrouting priority srcnat": translate,
        "input { type filter hook input priority filter": [f'iifname != "{links.internal}" udp dport {PORT} drop'],
    }
    body = [*sets, *(line for head, lines in chains.items() for line in (f"chain {head};", *lines, "}"))]
    return "\n".join((f"add table {TABLE}", f"delete table {TABLE}", f"table {TABLE} {{", *body, "}", ""))


def routes(plan: Plan, links: Links, version: int) -> Iterator[str]:
    """Yield the `ip` commands for one family's routing tables. They are idempotent."""
    for side, link, number in ((plan.internal, links.internal, _INWARD), (plan.external, links.external, _OUTWARD)):
        if not of_family(side.addresses, version):
            continue
        if number == _OUTWARD:
            yield from (f"route replace {cidr} dev {link} table {number}" for cidr in of_family(side.cidrs, version))
        for gateway in of_family(side.gateways, version):
            yield f"route replace default via {gateway} dev {link} onlink table {number}"


def routing_rules(plan: Plan, links: Links, version: int) -> dict[int, str]:
    """Return the routing rules of one family by priority."""
    if not (of_family(plan.internal.addresses, version) and of_family(plan.external.addresses, version)):
        return {}
    found = {
        1001: f"iif {links.internal} lookup {_OUTWARD}",
        1002: f"iif {links.external} lookup {_INWARD}",
        1003: f"iif lo from {_own(plan.external, version)} lookup {_OUTWARD}",
    }
    neighbours = of_family(plan.bgp.neighbours, version) if plan.bgp else ()
    return found | {1010 + at: f"iif lo to {peer} lookup {_OUTWARD}" for at, peer in enumerate(neighbours)}


def _own(side: Side, version: int) -> str:
    return of_family(side.addresses, version)[0]


def sysctls(plan: Plan, links: Links) -> dict[str, str]:
    """Return the values of files below /proc/sys/net. Forwarding comes last."""
    found = {f"ipv4/conf/{link}/{name}": "0" for link in ("all", *links) for name in ("rp_filter", "send_redirects")}
    found["ipv4/ip_forward"] = "1"
    if of_family(plan.internal.addresses, 6):
        found["ipv6/conf/all/forwarding"] = "1"
    return found
