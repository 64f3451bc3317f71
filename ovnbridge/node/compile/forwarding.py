"""Lets the node forward pod traffic: host firewall exceptions, counters, MSS clamping and sysctls.

An accept in ovnbridge's table does not override a drop in another table. An accept rule is therefore added to each
existing chain of the firewalls that drop by default: Docker and ufw (iptables FORWARD and INPUT), and firewalld.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

from ovnbridge.engine.feature import Fact, Feature, Kind
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.kube import Node
from ovnbridge.model.ovn import Key
from ovnbridge.model.resource import NODE, SUBNET
from ovnbridge.node.compile.access import marks, records
from ovnbridge.node.compile.options import OPTIONS, options, this_node
from ovnbridge.node.compile.rows import chain, host_chain, sysctl
from ovnbridge.node.compile.subnets import FAMILIES, WITH_U2O, interval_sets, ranges
from ovnbridge.node.names import NODE_INTERFACE
from ovnbridge.node.plan import internal_ips

LEAVING = "leaving"
ARRIVING = "arriving"
"""The sets that count the packets from and to each subnet."""

CLAMP_MSS: Final = "tcp flags & (syn | rst) == syn tcp option maxseg size set rt mtu"
_FIREWALLS: Final = (
    ("ip", "filter", "INPUT", "FORWARD"),
    ("ip6", "filter", "INPUT", "FORWARD"),
    ("legacy ip", "filter", "INPUT", "FORWARD"),
    ("legacy ip6", "filter", "INPUT", "FORWARD"),
    ("inet", "firewalld", "filter_INPUT", "filter_FORWARD"),
)
_REVERSE_PATH: Final = "filter_PREROUTING"
_ROUTED_BY_MARK: Final = f"meta mark & {marks.EITHER_KIND_BITS:#x} == {marks.NODE:#x}"
_TAILSCALE: Final = "ts-input"
HOST_CHAINS: Final = frozenset({_REVERSE_PATH, _TAILSCALE, *(name for entry in _FIREWALLS for name in entry[2:])})
_SYSCTLS: Final = {4: "net.ipv4.ip_forward", 6: "net.ipv6.conf.all.forwarding"}
_NODE_LINK: Final = "NodeLink"
"""The World table with the ifindex of ovn0, present after ovs-vswitchd has created it."""
_FROM = f'iifname "{NODE_INTERFACE}"'
_TO = f'oifname "{NODE_INTERFACE}"'


def _forwarding(reader: Reader, _: str) -> Iterator[Item]:
    if not options(reader).primary:
        return
    sources = [_FROM]
    destinations = [_TO]
    if records.is_in_use(reader):
        sources.append(marks.FROM_LINK)
        destinations.append(marks.TO_LINK)
        # firewalld checks the reverse path of IPv6, and the host routes a VPC's packets only by their mark.
        yield host_chain("inet", "firewalld", _REVERSE_PATH, [marks.FROM_LINK, _ROUTED_BY_MARK])
    for family, table, arriving, passing in _FIREWALLS:
        yield host_chain(family, table, arriving, sources)
        yield host_chain(family, table, passing, [*sources, *destinations])
    for family in ("ip", "legacy ip"):  # Tailscale drops 100.64.0.0/10, which has the join subnet and the links.
        yield host_chain(family, "filter", _TAILSCALE, sources)
    cidrs = [subnet_range.cidr for subnet_range in reader.query(ranges)]
    yield from interval_sets(LEAVING, cidrs, " counter;")
    yield from interval_sets(ARRIVING, cidrs, " counter;")
    yield chain("passing", _rules(), hook="filter forward -150")


def _sysctls(reader: Reader, _: str) -> Iterator[Item]:
    """Keep forwarding enabled for the IP families of the node's addresses.

    On a hardened host, each `sysctl --system` disables it, which would break all pod egress.
    """
    node = this_node(reader)
    if node is not None and options(reader).primary:
        yield from (sysctl(_SYSCTLS[version], "1") for version in internal_ips(node))
        if reader.get(_NODE_LINK, ""):
            # Replies from other nodes also arrive on ovn0, and strict mode drops them. The kernel uses the larger of
            # this value and that of `all`, so only loose mode (2) works with every distribution's setting.
            yield sysctl(f"net.ipv4.conf.{NODE_INTERFACE}.rp_filter", "2")


def _asymmetric(reader: Reader, name: str) -> Iterator[Item]:
    """Set loose rp_filter for `u2oInterconnection`: pod packets arrive on any NIC, but the return route is ovn0."""
    subnet = reader.get(Subnet, name)
    if subnet is not None and subnet.spec.u2o_interconnection and options(reader).primary:
        yield sysctl("net.ipv4.conf.all.rp_filter", "2")


def _node_link(_uuid: str, _key: Key, row: Mapping[str, Any]) -> tuple[str, Any]:
    if row["name"] == NODE_INTERFACE:
        return "", row["ifindex"] or None
    return row["name"], None


def _rules() -> Iterator[str]:
    for way in (_FROM, _TO):
        yield f"{way} {CLAMP_MSS}"
    for ending, word in FAMILIES:
        yield f"{_FROM} {word} saddr @{LEAVING}{ending}"
        yield f"{_TO} {word} daddr @{ARRIVING}{ending}"


FEATURE = Feature(
    name="forwarding",
    kinds=(Kind(SUBNET, Subnet), Kind(NODE, Node)),
    indexes=(WITH_U2O,),
    units=(
        Unit("forwarding", OPTIONS, _forwarding),
        Unit("sysctls", OPTIONS, _sysctls),
        Unit("asymmetric-routes", "Subnet", _asymmetric, lambda reader: reader.any(WITH_U2O.name, "")),
    ),
    facts=(Fact("Interface", _NODE_LINK, _node_link),),
)
