"""The base chains of cluster access. They admit by list, and drop the rest.

A connection from a VPC is checked twice, because a tenant can give its own Service any endpoint:

1. Before DNAT, `_from_vpc` checks the address that the client dialled.
2. After DNAT, by whichever proxy, `_destination` and `_to_this_node` check where the connection really goes.

The chains in the order in which a packet meets them:

| hook and priority | chain | job |
|---|---|---|
| prerouting -310 | `access-zones` | checks the source of a packet from a link, and chooses its conntrack zone |
| prerouting -150 | `access-incoming` | the first check, and that of the clients of a VPC's cluster IP |
| output -150 | `access-outgoing` | checks this node's own connections to pods |
| prerouting, output -110 | `access-refused-…` | reject the ports without endpoints |
| prerouting, output -106 | `access-services-…` | DNAT into a VPC, ahead of kube-proxy and the portmap plug-in |
| prerouting, output -95 | `access-route-…` | give each packet the mark of the side to which it goes |
| forward -150 | `access-passing` | keeps other hosts from using this node's routes to tenant networks |
| postrouting 80, input 110 | `access-leaving`, `access-arriving` | the second check. IPVS has translated by then |
| postrouting 85 | `access-checked` | tells the server's ACLs that policies were applied at the client |
| postrouting 90 and 190, input 90 | `access-snat…` | SNAT, which makes the replies of equal clients differ |

Each function below yields the rules of one chain for one IP family. `_chain` joins both families.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from functools import partial
from typing import Final

from msgspec.structs import replace

from ovnbridge.engine.items import Item, Row
from ovnbridge.engine.reader import Reader
from ovnbridge.former import former_names
from ovnbridge.model.address import normalise
from ovnbridge.model.cluster_access import CHECKED_TTL, LinkAddresses
from ovnbridge.model.kernel import Guard
from ovnbridge.model.stops import Reason
from ovnbridge.node import plan
from ovnbridge.node.compile import guards, service_chains, stops
from ovnbridge.node.compile.access import aliases, ingress, marks, records, sets
from ovnbridge.node.compile.access.marks import CLIENT_IN_VPC, FROM_LINK, TO_LINK
from ovnbridge.node.compile.access.sets import (
    ALIAS_RANGES,
    API_SERVERS,
    CLOSED,
    DEFAULT_VPC,
    NODES,
    PLATFORM_RANGES,
    SERVICE_CIDRS,
    THIS_NODE,
)
from ovnbridge.node.compile.families import BOTH, Family, family_of
from ovnbridge.node.compile.forwarding import CLAMP_MSS
from ovnbridge.node.compile.options import this_node
from ovnbridge.node.compile.outgoing import ALL_BITS, MASQUERADE_MARK
from ovnbridge.node.compile.rows import PORT, SKIP_UNTRACKED, chain
from ovnbridge.node.names import LINK_PREFIX, NODE_INTERFACE

_ZONES_HOOK: Final = "filter prerouting -310"
"""Ahead of iptables' table `raw`, in which a DNS cache turns conntrack off for packets that have no zone yet."""
_FROM_OVN: Final = f'iifname "{NODE_INTERFACE}"'
_TO_OVN: Final = f'oifname "{NODE_INTERFACE}"'
_NOT_TO_OVN: Final = f'oifname != "{NODE_INTERFACE}"'
_TO_PHYSICAL: Final = f'{_NOT_TO_OVN} oifname != "{LINK_PREFIX}*"'
_NEIGHBOUR_DISCOVERY: Final = "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } ip6 hoplimit 255"
_IS_MARKED: Final = f"mark & {marks.EITHER_KIND_BITS:#x} == {marks.NODE:#x}"
_OF_PLATFORM: Final = f"ct mark & {marks.OF_PLATFORM:#x} != 0"
_TO_ENDPOINT: Final = f"ct mark & {marks.TO_ENDPOINT:#x} != 0"
_MARK_AS_EGRESS: Final = f"ct mark set ct mark | {marks.IS_EGRESS:#x}"
_RESET: Final = "meta l4proto tcp ct state established reject with tcp reset"
_LINKS: Final = (
    Guard("vpc-links", "prerouting", guards.FIRST, FROM_LINK),
    Guard("vpc-links", "postrouting", guards.FIRST, TO_LINK),
    Guard("vpc-links", "postrouting", guards.FIRST, f"meta {_IS_MARKED}"),
)
"""All packets from a VPC and into one, also through another node."""

_Joins = Mapping[Family, str]
"""This node's join addresses, with their prefix lengths."""


def chains(reader: Reader, _: str) -> Iterator[Item]:
    """Yield the base chains, the chains that they share, and the sets and maps that other units fill."""
    links = {family_of(link.cidr): link for link in reader.query(records.link_families)}
    if not links:
        return
    node = this_node(reader)
    port = plan.node_port(node) if node is not None else None
    joins = {family_of(text): text for text in port.addresses} if port is not None else {}
    yield from sets.filled_by_others()
    boundary = (*_LINKS, *guards.proxied(reader))
    for row in _all_chains(links, joins):
        yield guards.guarding(row, *boundary) if row.columns["hook"] else row
    for family in links:
        yield from marks.surrounding_rules(family.version)


def _all_chains(links: Mapping[Family, LinkAddresses], joins: _Joins) -> Iterator[Row]:
    yield chain("access-zones", _zones(), hook=_ZONES_HOOK)
    yield _chain("access-incoming", _incoming, "filter prerouting -150")
    yield _chain("access-opening", _opening)
    yield _chain("access-outgoing", _outgoing, "filter output -150")
    yield chain(marks.ENDED, [_RESET, "drop"])
    yield _chain("access-of-platform", _of_platform)
    yield _chain("access-to-endpoint", _to_endpoint)
    yield _chain("access-from-vpc", _from_vpc)
    yield _chain("access-vpc-to-service", _vpc_to_service)
    yield _chain("access-from-cluster", _from_cluster)
    yield _chain("access-pod-to-service", _pod_to_service)
    yield _chain("access-with-grant", _with_grant)
    yield chain(ingress.UNKNOWN_PORT, stops.reject(Reason.NO_ENDPOINT))
    yield _chain("access-refused-incoming", _rejects, "filter prerouting -110")
    yield _chain("access-refused-own", _rejects, "filter output -110")
    yield _chain("access-services-incoming", partial(_incoming_dnat, joins), "nat prerouting -106")
    yield _chain("access-services-own", _own_dnat, "nat output -106")
    yield _chain("access-route-incoming", _route_marks, "filter prerouting -95")
    yield _chain("access-route-own", _route_marks, "route output -95")
    # DNAT routes each packet of a local process again, which fails for a loopback source without the mark.
    yield chain("access-route-loopback", ["ip saddr 127.0.0.0/8 jump access-to-server"], hook="filter output -110")
    yield chain("access-to-server", _to_server())
    yield _chain("access-passing", _passing, "filter forward -150")
    yield _chain("access-leaving", partial(_leaving, joins), "filter postrouting 80")
    yield chain("access-routed", _routed())
    yield _chain("access-destination", partial(_destination, joins))
    yield _chain("access-arriving", _to_this_node, "filter input 110")
    yield _chain("access-checked", partial(_checked, joins), "filter postrouting 85")
    yield _chain("access-snat", partial(_snat, links, joins), "nat postrouting 90")
    yield _chain("access-snat-last", partial(_snat_last, links), "nat postrouting 190")
    yield _chain("access-snat-here", partial(_snat_here, links), "nat input 90")


def closed_links(_reader: Reader, _: str, last: tuple[Item, ...]) -> Iterator[Item]:
    """Yield the fallback of `chains`. If the kernel lacks the chains, it drops each packet from a VPC."""
    yield replace(chain("access-zones", [f"{FROM_LINK} drop"], hook=_ZONES_HOOK), initial=("rules",))
    yield from last


def _chain(name: str, rules_of: Callable[[Family], Iterator[str]], hook: str = "") -> Row:
    """Return a chain with the rules of both families, each in its order. A rule that both have stands once."""
    ipv4, ipv6 = (list(rules_of(family)) for family in BOTH)
    rules = []
    for rule in ipv4:
        if rule in ipv6:
            position = ipv6.index(rule)
            rules += ipv6[:position]
            del ipv6[: position + 1]
        rules.append(rule)
    return chain(name, [*rules, *ipv6], hook=hook)


# -- The first check: what the client dialled


def _zones() -> Iterator[str]:
    yield f"{FROM_LINK} {_NEIGHBOUR_DISCOVERY} accept"
    yield f"iifname vmap @{marks.ZONES}"
    # A link whose rules are not written yet.
    yield f"{FROM_LINK} drop"


def _incoming(family: Family) -> Iterator[str]:
    yield f"iifname vmap @{marks.SOURCES}"
    yield SKIP_UNTRACKED
    yield "ct state new goto access-opening"
    yield f"{_OF_PLATFORM} goto access-of-platform"
    yield from _by_client(family)


def _opening(family: Family) -> Iterator[str]:
    # The platform. Its pods and nodes come only through OVN, where no pod can forge its source.
    for source in (_FROM_OVN, _is_api_server(family)):
        yield f"{source} {family.dialled} vmap {marks.PLATFORM_TARGETS.of(family)}"
    yield f"{_OF_PLATFORM} goto access-of-platform"
    # A pod that dials an endpoint of a shared Service.
    for from_pod in (CLIENT_IN_VPC, f"{_FROM_OVN} {family.saddr} {DEFAULT_VPC.of(family)}"):
        yield f"{from_pod} {family.daddr} . {PORT} vmap {marks.ENDPOINTS.of(family)}"
    yield from _by_client(family)


def _by_client(family: Family) -> Iterator[str]:
    yield f"{_TO_ENDPOINT} goto access-to-endpoint"
    yield f"{CLIENT_IN_VPC} goto access-from-vpc"
    yield f"{family.dialled} {marks.CLUSTER_IPS.of(family)} goto access-from-cluster"


def _is_api_server(family: Family) -> str:
    """Return the match for an API server on another machine, which has a route through this node."""
    return f'iifname != "{NODE_INTERFACE}" ct zone 0 {family.saddr} {API_SERVERS.of(family)}'


def _outgoing(family: Family) -> Iterator[str]:
    # The resets of `_of_platform`, and ICMP errors.
    yield "ct state related,untracked accept"
    yield f"ct state new {family.dialled} vmap {marks.PLATFORM_TARGETS.of(family)}"
    yield f"{_OF_PLATFORM} goto access-of-platform"


def _of_platform(family: Family) -> Iterator[str]:
    """Yield the rules for both directions of a platform's open connection."""
    yield f"{family.dialled} vmap {marks.PLATFORM_TARGETS.of(family)}"
    yield f"goto {marks.ENDED}"


def _to_endpoint(family: Family) -> Iterator[str]:
    """Yield the rules for an open connection to an endpoint. Only the client's packets have the dialled port."""
    yield "ct direction reply accept"
    yield "ct state related accept"
    for endpoints in (marks.ENDPOINTS, marks.FORMER_ENDPOINTS):
        yield f"{family.daddr} . {PORT} vmap {endpoints.of(family)}"
    yield f"goto {marks.ENDED}"


def _from_vpc(family: Family) -> Iterator[str]:
    """Yield the rules for both directions of a connection whose client is in a VPC."""
    yield f"ct mark & {marks.IS_EGRESS:#x} != 0 ct zone vmap @{marks.WITHOUT_EGRESS}"
    # Each packet to or from a cluster IP is checked, so that a withdrawn grant ends the connection.
    yield f"{family.dialled} {SERVICE_CIDRS.of(family)} goto access-vpc-to-service"
    yield "ct state != new accept"
    # The VPC's own Services: node ports, health checks and outer addresses.
    yield f"{_is_own_node_port(family)} accept"
    yield f"{family.daddr} {THIS_NODE.of(family)} ct zone . {PORT} @{marks.OWN_LOCAL_PORTS} accept"
    yield f"{_is_health_check(family)} accept"
    yield f"ct zone . {family.daddr} {marks.OWN.of(family)} accept"
    # All that follows is egress.
    yield stops.drop(Reason.NO_EGRESS, f"ct mark & {marks.MAY_LEAVE:#x} == 0")
    yield _MARK_AS_EGRESS
    # Another's LoadBalancer. For its source ranges, the client has this node's address.
    yield stops.drop(Reason.NODE_OUT_OF_RANGE, f"{family.daddr} . {PORT} {marks.OUT_OF_RANGE.of(family)}")
    yield f"{family.daddr} . {PORT} {marks.BALANCERS.of(family)} accept"
    yield stops.drop(Reason.CLOSED, _is_closed(family))
    # Broadcast, multicast, and an address that the node has only just got.
    yield stops.drop(Reason.NOT_UNICAST, "fib daddr type != unicast")


def _is_closed(family: Family) -> str:
    return f"{family.daddr} {CLOSED.of(family)} {family.daddr} != {sets.PUBLIC.of(family)}"


def _is_own_node_port(family: Family) -> str:
    return f"{family.daddr} {NODES.of(family)} ct zone . {PORT} @{marks.OWN_NODE_PORTS}"


def _vpc_to_service(family: Family) -> Iterator[str]:
    # DNS, the API server, and what else the administrator shares.
    yield f"{family.dialled} {marks.SHARED.of(family)} accept"
    # The VPC's own Service, which OVN has not translated.
    yield f"ct zone . {family.dialled} {marks.OWN.of(family)} accept"
    yield from _granted(family)
    yield stops.drop(Reason.NOT_SHARED)


def _from_cluster(family: Family) -> Iterator[str]:
    """Yield the rules for a connection from outside any custom VPC to the cluster IP of a Service in one."""
    yield f"{family.client} {DEFAULT_VPC.of(family)} goto access-pod-to-service"
    yield "ct state != new accept"
    # A node or an API server. Only a pod that forges its source sends such a packet through OVN.
    for hosts in (NODES, API_SERVERS):
        yield f'iifname != "{NODE_INTERFACE}" {family.saddr} {hosts.of(family)} accept'
    yield from stops.reject(Reason.NOT_GRANTED)


def _pod_to_service(family: Family) -> Iterator[str]:
    # A Service that is shared with all namespaces.
    yield f"{family.dialled} {marks.OPEN.of(family)} goto access-with-grant"
    yield from _granted(family)
    yield from stops.reject(Reason.NOT_EXPORTED, "ct direction original")
    yield "drop"


def _granted(family: Family) -> Iterator[str]:
    yield f"ct zone . {family.client} . {family.dialled} {marks.GRANTED.of(family)} goto access-with-grant"
    # Both ends of a connection whose grant is withdrawn get a reset for their next packet.
    yield _RESET


def _with_grant(family: Family) -> Iterator[str]:
    yield "ct state != new accept"
    yield f"{family.daddr} . {PORT} vmap {marks.RESTRICTED.of(family)}"
    yield "accept"


# -- DNAT and routing


def _rejects(family: Family) -> Iterator[str]:
    yield from service_chains.rejects(marks.MAPS)
    # A pod's connection to a node port on another node, which this node serves.
    to_node = f"{CLIENT_IN_VPC} {family.daddr} {NODES.of(family)}"
    yield from stops.reject(Reason.NO_ENDPOINT, f"{to_node} {PORT} {sets.REFUSED_NODE_PORTS.of(family)}")


def _incoming_dnat(joins: _Joins, family: Family) -> Iterator[str]:
    # A connection that another node hands over.
    if family in joins:
        from_node = f"{_FROM_OVN} {family.saddr} {normalise(joins[family])}"
        yield f"{from_node} {family.daddr} . {PORT} vmap {marks.ALIASES.of(family)}"
    # The same with a platform's client, which keeps its address. Then what else `_incoming` has admitted.
    yield f"{_OF_PLATFORM} {family.daddr} . {PORT} vmap {marks.ALIASES.of(family)}"
    yield f"{_TO_ENDPOINT} {family.daddr} . {PORT} vmap {marks.ENDPOINTS_IN_VPCS.of(family)}"
    yield f"{CLIENT_IN_VPC} {family.daddr} . {PORT} vmap {marks.DNS_CACHES.of(family)}"
    # The pod's own node serves its VPC's node port on any node, so that no other node has to trust its address.
    yield f"{_is_own_node_port(family)} {PORT} vmap {sets.NODE_PORTS.of(family)}"
    yield from _into_vpcs(family)


def _own_dnat(family: Family) -> Iterator[str]:
    # The kubelet's probes and hooks.
    yield f"{family.daddr} . {PORT} vmap {marks.PROBES.of(family)}"
    yield from _into_vpcs(family)


def _into_vpcs(family: Family) -> Iterator[str]:
    yield f"{_OF_PLATFORM} {family.daddr} vmap {marks.PLATFORM_PODS.of(family)}"
    yield service_chains.address_lookup(marks.MAPS, family.version)
    # Another port at a Service's address. It is no node port, whichever program has made the address local.
    for of_services in (SERVICE_CIDRS, marks.OUTER_ADDRESSES):
        yield f"{family.daddr} {of_services.of(family)} {family.daddr} != {THIS_NODE.of(family)} return"
    yield service_chains.node_port_lookup(marks.MAPS, family.version)
    # A host port. Being local is not enough: so is a LoadBalancer's address, and with IPVS each cluster IP.
    to_this_node = f"{family.daddr} {THIS_NODE.of(family)}"
    yield f"{to_this_node} {family.daddr} . {PORT} vmap {marks.ADDRESSED_HOST_PORTS.of(family)}"
    yield f"{to_this_node} {PORT} vmap {marks.HOST_PORTS.of(family)}"


def _route_marks(family: Family) -> Iterator[str]:
    yield SKIP_UNTRACKED
    yield "ct direction original goto access-to-server"
    yield f"ct zone vmap @{marks.CLIENTS}"
    # The node of a platform's pod has handed the connection over, and must get the replies.
    handed_over = f"{_OF_PLATFORM} {family.dialled} {ALIAS_RANGES.of(family)}"
    yield f"{handed_over} {family.client} vmap {marks.PLATFORM_NODES.of(family)}"


def _to_server() -> Iterator[str]:
    yield "ct direction reply return"
    yield f"ct mark & {marks.ROUTE_BITS:#x} vmap @{marks.WAYS}"
    # The way is gone. With its mark, `_routed` drops the packet.
    yield f"ct {_IS_MARKED} meta mark set ct mark & {marks.ROUTE_BITS:#x}"


def _passing(family: Family) -> Iterator[str]:
    yield from (f"{way} {CLAMP_MSS}" for way in (FROM_LINK, TO_LINK))
    yield f"meta {_IS_MARKED} accept"
    yield f"{_is_api_server(family)} accept"
    # With this node's address after SNAT, any other client would count as a node.
    yield stops.drop(Reason.PLATFORM_ONLY, f"{family.daddr} {PLATFORM_RANGES.of(family)}")


# -- The second check: where the connection really goes


def _leaving(joins: _Joins, family: Family) -> Iterator[str]:
    yield f"meta {_IS_MARKED} goto access-routed"
    yield f"{_TO_PHYSICAL} {SKIP_UNTRACKED}"
    # The default route takes a packet whose alias or conntrack entry is gone.
    if family in joins:
        to_alias = f"{family.saddr} {normalise(joins[family])} {family.daddr} {ALIAS_RANGES.of(family)}"
        yield f'{_NOT_TO_OVN} {to_alias} counter drop comment "an alias without a connection"'
    # A proxy has translated this node's own connection, to an endpoint that anyone may have written.
    to_tenant = f"{family.daddr} {PLATFORM_RANGES.of(family)} {family.dialled} != {PLATFORM_RANGES.of(family)}"
    yield stops.drop(Reason.TENANT_ENDPOINT, to_tenant)
    # Without a mark, nothing but neighbour discovery enters a VPC.
    yield f"{TO_LINK} {_NEIGHBOUR_DISCOVERY} accept"
    yield f"{TO_LINK} drop"
    yield f'{CLIENT_IN_VPC} ct direction reply drop comment "the link of the client is gone"'
    yield f"{CLIENT_IN_VPC} ct state new goto access-destination"


def _routed() -> Iterator[str]:
    """Yield the rules for a marked packet. While its route is missing, the main table would lead it to a twin."""
    kind = f"meta mark & {marks.KIND_BITS:#x}"
    unmark = f"meta mark set meta mark & {marks.OTHER_BITS:#x}"
    yield f"{kind} == {marks.LINK:#x} {TO_LINK} {unmark} accept"
    # The kernel datapath copies the mark to the tunnel's packet, which the ip rule would route again.
    yield f"{kind} == {marks.NODE:#x} {_TO_OVN} {unmark} accept"
    yield "drop"


def _destination(joins: _Joins, family: Family) -> Iterator[str]:
    yield from _to_shared(family)
    yield f"{_is_health_check(family)} accept"
    # A pod of the default VPC. Only a Service that `_from_vpc` has admitted leads there.
    if family in joins:
        yield f"{family.daddr} {DEFAULT_VPC.of(family)} {family.daddr} != {normalise(joins[family])} accept"
    yield stops.drop(Reason.CLOSED_ENDPOINT, _is_closed(family))
    # A host outside.
    yield f"ct mark & {marks.MAY_LEAVE:#x} != 0 {_NOT_TO_OVN} {_MARK_AS_EGRESS} accept"
    yield stops.drop(Reason.OUTSIDE_ENDPOINT)


def _to_this_node(family: Family) -> Iterator[str]:
    # A packet for a pod that has an address of this node.
    yield f"meta {_IS_MARKED} drop"
    yield f"ct zone != {marks.CLIENT_ZONES} return"
    yield SKIP_UNTRACKED
    yield from _to_shared(family)
    yield f"{_is_health_check(family)} accept"
    yield stops.drop(Reason.CLOSED_PORT, f"{CLIENT_IN_VPC} ct state new")


def _to_shared(family: Family) -> Iterator[str]:
    # A proxy has translated the connection, for a Service that the administrator answers for.
    for cluster_ips in (marks.SHARED, marks.TO_HOSTS):
        yield f"{family.dialled} {cluster_ips.of(family)} {family.daddr} != {SERVICE_CIDRS.of(family)} accept"
    yield f"{_TO_ENDPOINT} accept"


def _is_health_check(family: Family) -> str:
    return f"{family.daddr} {NODES.of(family)} ct zone . {PORT} @{marks.OWN_HEALTH_PORTS}"


# -- What the server sees


def _checked(joins: _Joins, family: Family) -> Iterator[str]:
    """Give `CHECKED_TTL` to a pod's packets for a Service of another VPC (`compile/access/client_policies`)."""
    set_ttl = f"{family.ttl} set {CHECKED_TTL} return"
    yield f"{_TO_PHYSICAL} return"
    yield "ct direction reply return"
    yield f"{_OF_PLATFORM} return"
    # The VPC's own Service, unless the endpoint is in the default VPC, which its namespace is leaving.
    yield f"ct {_IS_MARKED} ct zone . {family.dialled} {marks.OWN.of(family)} return"
    # A pod of a custom VPC, and any that dials an endpoint.
    for into_ovn in (_TO_OVN, TO_LINK):
        yield f"{CLIENT_IN_VPC} {into_ovn} {family.dialled} {SERVICE_CIDRS.of(family)} {set_ttl}"
        yield f"{_TO_ENDPOINT} {into_ovn} {set_ttl}"
    if family in joins:
        # A pod of the default VPC.
        from_pod = f"{family.saddr} {DEFAULT_VPC.of(family)} {family.saddr} != {normalise(joins[family])}"
        yield f"{family.dialled} {marks.CLUSTER_IPS.of(family)} {from_pod} {set_ttl}"
        # Either of them on another node. This node has decremented the TTL since.
        handed_over = f"{family.saddr} {normalise(joins[family])} {family.dialled} {aliases.RANGES[family.version]}"
        for onwards in (TO_LINK, _TO_OVN):  # The source of a migration relays them to the target.
            yield f"{onwards} {handed_over} {family.ttl} {CHECKED_TTL - 1} {set_ttl}"


def _snat(links: Mapping[Family, LinkAddresses], joins: _Joins, family: Family) -> Iterator[str]:
    snat = f"snat {family.word} to"
    # The platform keeps its address on the way into a VPC, which routes the default VPC's subnets back.
    from_cluster = f"{family.saddr} {DEFAULT_VPC.of(family)} fib saddr type != local"
    yield f"{_OF_PLATFORM} ct {_IS_MARKED} {from_cluster} {snat} {family.saddr}"
    if family in links:
        # A client that keeps its address. An `accept` would let other programs translate it.
        yield f"{TO_LINK} ct mark & {marks.KEEPS_SOURCE:#x} != 0 {snat} {family.saddr}"
        # This node's own processes, and then every other client.
        yield f"oifname @{marks.RETURNING_LINKS} fib saddr type local return"
        yield f"{TO_LINK} fib saddr type local {snat} {links[family].node}"
        yield f"{TO_LINK} {snat} {links[family].forwarded} fully-random"
    if family in joins:
        # A connection that this node hands over.
        to_node = f"ct mark & {marks.KIND_BITS:#x} == {marks.NODE:#x}"
        join = joins[family].partition("/")[0]
        yield f"{to_node} {snat} {join} fully-random"
        # This node's own connection to a tenant's pod. The VPC would route the reply to any other address outwards.
        yield f"{_TO_OVN} {family.daddr} {PLATFORM_RANGES.of(family)} {snat} {join}"
    # Egress, and the Services of the default VPC.
    yield f"{CLIENT_IN_VPC} meta mark set meta mark & {ALL_BITS ^ MASQUERADE_MARK:#x} masquerade fully-random"


def _snat_last(links: Mapping[Family, LinkAddresses], family: Family) -> Iterator[str]:
    """Yield the rule for this node's own connections, unless a service mesh has given a probe an address of its own."""
    if family in links:
        yield f"{TO_LINK} snat {family.word} to {links[family].node}"


def _snat_here(links: Mapping[Family, LinkAddresses], family: Family) -> Iterator[str]:
    if family in links:
        yield f"{CLIENT_IN_VPC} snat {family.word} to {links[family].forwarded}"


former_names(
    __name__,
    INDEX="ovnbridge.node.compile.cluster_ranges:INDEX",
    address_sets="ovnbridge.node.compile.access.sets:address_sets",
)
