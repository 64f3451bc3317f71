"""The base chains of cluster access. They admit by list, and drop the rest.

A connection from a VPC is checked twice, because a tenant can give its own Service any endpoint:

1. Before DNAT, `_from_vpc` checks the address that the client dialled.
2. After DNAT, by whichever proxy, `_destination` and `_to_this_node` check where the connection really goes.

The chains in the order in which a packet meets them:

| hook and priority | chain | job |
|---|---|---|
| prerouting -300 | `access-zones` | checks the source of a packet from a link, and chooses its conntrack zone |
| prerouting -150 | `access-incoming` | the first check, and that of the clients of a VPC's cluster IP |
| prerouting, output -110 | `access-refused-…` | reject the ports without endpoints |
| prerouting, output -106 | `access-services-…` | DNAT into a VPC, ahead of kube-proxy and the portmap plug-in |
| prerouting, output -95 | `access-route-…` | give each packet the mark of the side to which it goes |
| postrouting 80, input 110 | `access-leaving`, `access-arriving` | the second check. IPVS has translated by then |
| postrouting, input 90 | `access-snat…` | SNAT, which makes the replies of equal clients differ |
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from ovnbridge.engine.items import Item, Row
from ovnbridge.engine.reader import Reader
from ovnbridge.engine.world import Catalogue
from ovnbridge.model.address import prefixes
from ovnbridge.model.cluster_access import LinkAddresses
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.kube import EndpointSlice
from ovnbridge.model.names import is_ovn
from ovnbridge.node import plan
from ovnbridge.node.compile import service_chains
from ovnbridge.node.compile.access import aliases, marks, records
from ovnbridge.node.compile.access.marks import CLIENT_IN_VPC, FROM_LINK, TO_LINK
from ovnbridge.node.compile.forwarding import CLAMP_MSS
from ovnbridge.node.compile.node_ports import THROUGH_OVN_PRIORITY
from ovnbridge.node.compile.options import HOST_NETWORKS, host_addresses, options, this_node
from ovnbridge.node.compile.outgoing import ALL_BITS, MASQUERADE_MARK, other_nodes, remote_cidrs
from ovnbridge.node.compile.rows import EVERYTHING, PORT, chain, nft_map, nft_set, skipping_rule
from ovnbridge.node.compile.subnets import FAMILIES, family, interval_sets, keyword
from ovnbridge.node.compile.vpc_services import is_unrouted
from ovnbridge.node.names import NODE_INTERFACE

_SERVICE_CIDRS: Final = "access-service-cidrs"
_CLOSED: Final = "access-closed"
"""What `natOutgoing` does not open: the cluster's own networks, and addresses that mean something only to a node."""
_NODES: Final = "access-nodes"
_API_SERVERS: Final = "access-api-servers"
_NEVER: Final = ("0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "::/127", "fe80::/10", "fd00:ec2::/32")
"""The last has the IPv6 addresses of the metadata services on EC2, which are not link-local."""
_ZONES_HOOK: Final = "filter prerouting -300"
_PHYSICAL: Final = "physical networks"
_CIDRS: Final = "access-subnet-cidrs"
_NEIGHBOUR_DISCOVERY: Final = "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } ip6 hoplimit 255"
_IS_MARKED: Final = f"mark & {marks.EITHER_KIND_BITS:#x} == {marks.NODE:#x}"
_TO_SERVER: Final = f"ct direction original ct {_IS_MARKED} meta mark set ct mark & {marks.ROUTE_BITS:#x}"


def _cidrs_by_vpc(subnet: Subnet) -> Iterator[tuple[str, str]]:
    """List the CIDRs that a node may have routes to: by VPC, and those of any VPC on a physical network."""
    if is_ovn(subnet.spec.provider):
        key = subnet.spec.vpc if is_unrouted(subnet) else _PHYSICAL
        yield from ((key, cidr) for cidr in prefixes(subnet.spec.cidr_block))


INDEX: Final = Catalogue(_CIDRS, "Subnet", _cidrs_by_vpc)


# -- Sets


def address_sets(reader: Reader, _: str) -> Iterator[Item]:
    """Yield the sets that describe the cluster."""
    facts = reader.query(records.all_facts)
    if facts is None:
        return
    api_servers = list(_api_servers(reader))
    nodes = [*host_addresses(reader), *other_nodes(reader), *facts.external_addresses]
    subnets = [cidr for key in (options(reader).cluster_router, _PHYSICAL) for cidr in reader.by(_CIDRS, key)]
    networks = [*(reader.get(HOST_NETWORKS, "") or ()), *reader.query(remote_cidrs)]
    of_cluster = [*facts.service_cidrs, *facts.link_cidrs, *nodes, *api_servers, *subnets, *networks]
    yield from interval_sets(_SERVICE_CIDRS, facts.service_cidrs)
    yield from interval_sets(_NODES, nodes)
    yield from interval_sets(_API_SERVERS, api_servers)
    yield from interval_sets(_CLOSED, [*_NEVER, *of_cluster])


def closed_sets(_reader: Reader, _: str, last: tuple[Item, ...]) -> Iterator[Item]:
    """Yield the fallback of `address_sets`. If the kernel lacks the sets, as after a reboot, all is closed."""
    for name in (_SERVICE_CIDRS, _NODES, _API_SERVERS, _CLOSED):
        for row, everything in zip(interval_sets(name, ()), EVERYTHING.values()):
            assert isinstance(row, Row)
            elements = frozenset([everything] if name == _CLOSED else ())
            yield replace(row, columns={**row.columns, "elements": elements}, members=(), initial=("elements",))
    yield from last


def _api_servers(reader: Reader) -> Iterator[str]:
    for key in reader.by("service-slices", "default/kubernetes"):
        endpoint_slice = reader.get(EndpointSlice, key)
        if endpoint_slice is None:
            continue
        for endpoint in endpoint_slice.endpoints or ():
            yield from prefixes(",".join(endpoint.addresses))


def _filled_by_others() -> Iterator[Item]:
    yield nft_map(marks.ZONES, "typeof iifname : verdict;")
    yield nft_map(marks.SOURCES, "typeof iifname : verdict;")
    yield nft_map(marks.CLIENTS, "typeof ct zone : meta mark;")
    for name in (marks.OWN_NODE_PORTS, marks.OWN_HEALTH_PORTS):
        yield nft_set(name, f"typeof ct zone . {PORT};")
    yield from service_chains.maps(marks.MAPS)
    for ending, word in FAMILIES:
        for name in (marks.ALIASES, marks.PROBES, marks.ADDRESSED_HOST_PORTS):
            yield nft_map(f"{name}{ending}", f"typeof {word} daddr . {PORT} : verdict;")
        yield nft_map(f"{marks.HOST_PORTS}{ending}", f"typeof {PORT} : verdict;")
        for name in (marks.SHARED, marks.OPEN, marks.CLUSTER_IPS):
            yield nft_set(f"{name}{ending}", f"typeof {word} daddr;")
        yield nft_set(f"{marks.OWN}{ending}", f"typeof ct zone . {word} daddr;")
        yield nft_set(f"{marks.GRANTED}{ending}", f"typeof ct zone . {word} saddr . {word} daddr;")
        yield nft_set(f"{marks.BALANCERS}{ending}", f"typeof {word} daddr . {PORT};")


# -- Chains


def chains(reader: Reader, _: str) -> Iterator[Item]:
    """Yield the base chains, the chains that they share, and the sets and maps that other units fill."""
    links = reader.query(records.link_families)
    if not links:
        return
    node = this_node(reader)
    port = plan.node_port(node) if node is not None else None
    joins = {family(text): text for text in port.addresses} if port is not None else {}
    yield from _filled_by_others()
    zones = [f"{FROM_LINK} {_NEIGHBOUR_DISCOVERY} accept", f"iifname vmap @{marks.ZONES}", f"{FROM_LINK} drop"]
    yield chain("access-zones", zones, hook=_ZONES_HOOK)
    yield chain("access-incoming", _incoming(), hook="filter prerouting -150")
    yield chain("access-from-vpc", _from_vpc())
    yield chain("access-vpc-to-service", _vpc_to_service())
    yield chain("access-from-cluster", _from_cluster())
    yield chain("access-pod-to-service", _pod_to_service())
    yield chain("access-refused-incoming", _rejects(), hook="filter prerouting -110")
    yield chain("access-refused-own", _rejects(), hook="filter output -110")
    yield chain("access-services-incoming", [*_only_incoming(joins), *_into_vpcs()], hook="nat prerouting -106")
    yield chain("access-services-own", [*_only_own(), *_into_vpcs()], hook="nat output -106")
    yield chain("access-route-incoming", _route_marks(), hook="filter prerouting -95")
    yield chain("access-route-own", _route_marks(), hook="route output -95")
    # DNAT routes each packet of a local process again, which fails for a loopback source without the mark.
    yield chain("access-route-loopback", [f"ip saddr 127.0.0.0/8 {_TO_SERVER}"], hook="filter output -110")
    yield chain("access-passing", [f"{way} {CLAMP_MSS}" for way in (FROM_LINK, TO_LINK)], hook="filter forward -150")
    yield chain("access-leaving", _leaving(joins), hook="filter postrouting 80")
    yield chain("access-routed", _routed())
    yield chain("access-destination", _destination(joins))
    yield chain("access-arriving", _to_this_node(), hook="filter input 110")
    yield chain("access-snat", _snat(links, joins), hook="nat postrouting 90")
    here = [f"{CLIENT_IN_VPC} snat {keyword(link.version)} to {link.forwarded}" for link in links]
    yield chain("access-snat-here", here, hook="nat input 90")
    for link in links:
        # There is an ip rule for each link and each node. Other packets skip them all.
        yield skipping_rule(
            EVERYTHING[link.version],
            priority=marks.RULE_PRIORITY - 1,
            to=THROUGH_OVN_PRIORITY,
            unless_mark=marks.NODE,
            mask=marks.EITHER_KIND_BITS,
        )


def closed_links(_reader: Reader, _: str, last: tuple[Item, ...]) -> Iterator[Item]:
    """Yield the fallback of `chains`. If the kernel lacks the chains, it drops each packet from a VPC."""
    yield replace(chain("access-zones", [f"{FROM_LINK} drop"], hook=_ZONES_HOOK), initial=("rules",))
    yield from last


def _incoming() -> Iterator[str]:
    yield f"iifname vmap @{marks.SOURCES}"
    yield f"{CLIENT_IN_VPC} goto access-from-vpc"
    for ending, word in FAMILIES:
        yield f"ct original {word} daddr @{marks.CLUSTER_IPS}{ending} goto access-from-cluster"


def _from_vpc() -> Iterator[str]:
    """Yield the rules for both directions of a connection whose client is in a VPC."""
    for ending, word in FAMILIES:
        yield f"ct original {word} daddr @{_SERVICE_CIDRS}{ending} goto access-vpc-to-service"
    yield "ct state != new accept"
    for ending, word in FAMILIES:
        yield f"{word} daddr @{_NODES}{ending} ct zone . {PORT} @{marks.OWN_NODE_PORTS} accept"
        yield f"{_is_health_check(ending, word)} accept"
        yield f"ct zone . {word} daddr @{marks.OWN}{ending} accept"
    yield f'ct mark & {marks.MAY_LEAVE:#x} == 0 counter drop comment "the subnet has no natOutgoing"'
    for ending, word in FAMILIES:
        yield f"{word} daddr . {PORT} @{marks.BALANCERS}{ending} accept"
        yield f'{word} daddr @{_CLOSED}{ending} counter drop comment "the cluster is closed to VPCs"'
    yield "fib daddr type != unicast drop"


def _granted() -> Iterator[str]:
    for ending, word in FAMILIES:
        yield f"ct zone . ct original {word} saddr . ct original {word} daddr @{marks.GRANTED}{ending} accept"
    # Both ends of a connection whose grant is withdrawn get a reset for their next packet.
    yield "meta l4proto tcp ct state established reject with tcp reset"


def _vpc_to_service() -> Iterator[str]:
    for ending, word in FAMILIES:
        yield f"ct original {word} daddr @{marks.SHARED}{ending} accept"
        yield f"ct zone . ct original {word} daddr @{marks.OWN}{ending} accept"
    yield from _granted()
    yield 'counter drop comment "the Service is not shared with this pod"'


def _from_cluster() -> Iterator[str]:
    """Yield the rules for a connection from outside any custom VPC to the cluster IP of a Service in one."""
    for ending, word in FAMILIES:
        yield f"ct original {word} saddr @subnets{ending} goto access-pod-to-service"
    yield "ct state != new accept"
    for ending, word in FAMILIES:
        for name in (_NODES, _API_SERVERS):
            yield f'iifname != "{NODE_INTERFACE}" {word} saddr @{name}{ending} accept'
    yield service_chains.REJECT


def _pod_to_service() -> Iterator[str]:
    for ending, word in FAMILIES:
        yield f"ct original {word} daddr @{marks.OPEN}{ending} accept"
    yield from _granted()
    yield f"ct direction original {service_chains.REJECT}"
    yield "drop"


def _rejects() -> Iterator[str]:
    yield from service_chains.rejects(marks.MAPS)
    for ending, word in FAMILIES:
        on_any_node = f"{CLIENT_IN_VPC} {word} daddr @{_NODES}{ending}"
        yield f"{on_any_node} {PORT} @{marks.MAPS}refused-ports{ending} {service_chains.REJECT}"


def _only_incoming(joins: dict[str, str]) -> Iterator[str]:
    for ending, word in FAMILIES:
        if ending in joins:
            from_node = f'iifname "{NODE_INTERFACE}" {word} saddr {prefixes(joins[ending])[0]}'
            yield f"{from_node} {word} daddr . {PORT} vmap @{marks.ALIASES}{ending}"
        # The pod's own node serves a node port on any node, so that no other node has to trust its address.
        yield f"{CLIENT_IN_VPC} {word} daddr @{_NODES}{ending} {PORT} vmap @{marks.MAPS}node-ports{ending}"


def _only_own() -> Iterator[str]:
    for ending, word in FAMILIES:
        yield f"{word} daddr . {PORT} vmap @{marks.PROBES}{ending}"


def _into_vpcs() -> Iterator[str]:
    yield from service_chains.lookups(marks.MAPS)
    for ending, word in FAMILIES:
        yield f"{word} daddr . {PORT} vmap @{marks.ADDRESSED_HOST_PORTS}{ending}"
        yield f"meta nfproto ipv{ending} fib daddr type local {PORT} vmap @{marks.HOST_PORTS}{ending}"


def _route_marks() -> Iterator[str]:
    yield _TO_SERVER
    yield f"ct direction reply meta mark set ct zone map @{marks.CLIENTS}"


def _leaving(joins: dict[str, str]) -> Iterator[str]:
    yield f"meta {_IS_MARKED} goto access-routed"
    for ending, word in FAMILIES:
        if ending in joins:  # The default route takes a packet whose alias or conntrack entry is gone.
            to_alias = f"{word} saddr {prefixes(joins[ending])[0]} {word} daddr {aliases.RANGES[int(ending)]}"
            yield f'oifname != "{NODE_INTERFACE}" {to_alias} counter drop comment "an alias without a connection"'
    yield f"{TO_LINK} {_NEIGHBOUR_DISCOVERY} accept"
    yield f"{TO_LINK} drop"
    yield f'{CLIENT_IN_VPC} ct direction reply drop comment "the link of the client is gone"'
    yield f"{CLIENT_IN_VPC} ct state new goto access-destination"


def _routed() -> Iterator[str]:
    """Yield the rules for a marked packet. While its route is missing, the main table would lead it to a twin."""
    kind = f"meta mark & {marks.KIND_BITS:#x}"
    yield f"{kind} == {marks.LINK:#x} {TO_LINK} meta mark set 0 accept"
    # The kernel datapath copies the mark to the tunnel's packet, which the ip rule would route again.
    yield f'{kind} == {marks.NODE:#x} oifname "{NODE_INTERFACE}" meta mark set 0 accept'
    yield "drop"


def _is_shared(ending: str, word: str) -> str:
    """Return the match for a connection that a proxy has translated for a Service that the administrator shares."""
    return f"ct original {word} daddr @{marks.SHARED}{ending} {word} daddr != @{_SERVICE_CIDRS}{ending}"


def _is_health_check(ending: str, word: str) -> str:
    return f"{word} daddr @{_NODES}{ending} ct zone . {PORT} @{marks.OWN_HEALTH_PORTS}"


def _destination(joins: dict[str, str]) -> Iterator[str]:
    for ending, word in FAMILIES:
        yield f"{_is_shared(ending, word)} accept"
        yield f"{_is_health_check(ending, word)} accept"
        if ending in joins:  # Only a Service that `_from_vpc` has admitted leads to a pod.
            yield f"{word} daddr @subnets{ending} {word} daddr != {prefixes(joins[ending])[0]} accept"
        yield f'{word} daddr @{_CLOSED}{ending} counter drop comment "an endpoint in the closed networks"'
    yield f'ct mark & {marks.MAY_LEAVE:#x} != 0 oifname != "{NODE_INTERFACE}" accept'
    yield "drop"


def _to_this_node() -> Iterator[str]:
    yield f"meta {_IS_MARKED} drop"
    for ending, word in FAMILIES:
        yield f"{_is_shared(ending, word)} accept"
        yield f"{_is_health_check(ending, word)} accept"
    yield f'{CLIENT_IN_VPC} ct state new counter drop comment "the ports of a node are closed to VPCs"'


def _snat(links: tuple[LinkAddresses, ...], joins: dict[str, str]) -> Iterator[str]:
    for link in links:
        ending = str(link.version)
        word = keyword(ending)
        # An address mapped to itself ends the search for a translation. An `accept` would let other programs add one.
        yield f"{TO_LINK} ct mark & {marks.KEEPS_SOURCE:#x} != 0 snat {word} to {word} saddr"
        yield f"{TO_LINK} fib saddr type local snat {word} to {link.node}"
        yield f"{TO_LINK} snat {word} to {link.forwarded} fully-random"
        if ending in joins:
            to_node = f"ct mark & {marks.KIND_BITS:#x} == {marks.NODE:#x}"
            yield f"{to_node} snat {word} to {joins[ending].partition('/')[0]} fully-random"
    yield f"{CLIENT_IN_VPC} meta mark set meta mark & {ALL_BITS ^ MASQUERADE_MARK:#x} masquerade fully-random"
