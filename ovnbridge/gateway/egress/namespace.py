"""Applies a plan to the pod's network namespace. All functions block, and raise OSError."""

from __future__ import annotations

from ovnbridge.gateway.egress import rules, vpn
from ovnbridge.gateway.egress.rules import Links
from ovnbridge.model.egress_plan import VRF, Plan, Side
from ovnbridge.node.linux import interfaces, nft
from ovnbridge.node.linux.commands import SetupError, batch, listing


def interface_on(side: Side) -> interfaces.Interface:
    """Find an interface by the pod's address on its network, because its name depends on the primary CNI."""
    for interface in interfaces.read().values():
        if interface.name != VRF and set(interface.own) & set(side.addresses):
            return interface
    raise SetupError(f"no interface has the address {side.addresses[0]}: check that Multus runs on this node")


def links_of(plan: Plan) -> Links:
    """Return the names of the pod's two interfaces."""
    return Links(interface_on(plan.internal).name, interface_on(plan.external).name)


def configure(plan: Plan, links: Links) -> None:
    """Load the nftables table, and then the routes that lead packets through it."""
    nft.load(rules.table(plan, links))
    present = {link["ifname"]: link for link in listing("ip", "-json", "-details", "link")}
    try:
        batch("ip", list(vpn.link_commands(plan, present, present[links.external]["mtu"])))
    except SetupError as error:
        raise SetupError(f"{error}. EVPN needs the kernel modules vrf, bridge and vxlan on the node") from None
    for version in (4, 6):
        if rules.of_family((*plan.internal.addresses, *plan.external.addresses), version):
            _configure_routing(plan, links, version)


def _configure_routing(plan: Plan, links: Links, version: int) -> None:
    wanted = rules.routing_rules(plan, links, version)
    present = {rule["priority"] for rule in listing("ip", f"-{version}", "-json", "rule")}
    # Only the rules for EVPN and for BGP neighbours can change. The others depend on the pod's addresses.
    stale = present.intersection(rules.VPN_RULES) - wanted.keys()
    stale |= {priority for priority in present if priority in rules.NEIGHBOUR_RULES}
    kept = present - stale
    lines = list(rules.routes(plan, links, version))
    lines += [f"rule del priority {priority}" for priority in stale]
    lines += [f"rule add priority {priority} {rule}" for priority, rule in wanted.items() if priority not in kept]
    batch("ip", lines, f"-{version}")
