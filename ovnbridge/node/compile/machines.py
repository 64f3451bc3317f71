"""Tells `node/handover` how this node reaches virtual machines, and yields the rules that their migrations need."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

from ovnbridge.engine import endpoints
from ovnbridge.engine.feature import Feature
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import filtered_index
from ovnbridge.model import address
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.kube import Service
from ovnbridge.model.service import Backend, Destination, keeps_client_address, outer_addresses
from ovnbridge.node import plan
from ovnbridge.node.compile import service_senders
from ovnbridge.node.compile.access import aliases, links, open_endpoints, records, sets
from ovnbridge.node.compile.access.marks import Way
from ovnbridge.node.compile.access.records import Attachment
from ovnbridge.node.compile.cluster_ranges import cluster_ranges
from ovnbridge.node.compile.connection_marks import Bit
from ovnbridge.node.compile.families import family_of
from ovnbridge.node.compile.host_port_rights import own_addresses
from ovnbridge.node.compile.options import OPTIONS, options, this_node
from ovnbridge.node.compile.rows import chain
from ovnbridge.node.compile.subnets import ranges
from ovnbridge.node.compile.vpc_services import access_vpc
from ovnbridge.node.names import NODE_INTERFACE, machines_of

ENDED: Final = Bit.ENDED_BY_MIGRATION.value
"""Bit of a connection mark: the connection cannot go on, so its next packet gets a reset."""
_LAUNCHERS: Final = filtered_index("launchers", "Pod", machines_of)


class Alias(NamedTuple):
    """The address and port with which a node hands a connection to an endpoint's node."""

    protocol: str
    address: str
    port: int


class Target(NamedTuple):
    """The endpoint of an alias, and this node's way to it."""

    vpc: str
    endpoint: Backend
    way: Way


class Guest(NamedTuple):
    """One address of a local machine, and what this node knows about the other ends of its connections."""

    address: str
    link: Way | None
    """None in the default VPC."""
    has_gateway_here: bool
    """Whether its packets for other networks leave OVN on the machine's own node."""
    join: str
    """This node's join address in the same family."""
    aliases: Mapping[tuple[str, int], Alias]
    """By the protocol and number of the machine's port."""
    following: frozenset[str]
    """The outer addresses of Services with `externalTrafficPolicy: Local`, which outside clients find on its node."""
    this_node: frozenset[str]
    nodes: frozenset[str]
    default_vpc: tuple[str, ...]
    """The CIDRs of its subnets."""
    udp_aliases: Mapping[tuple[str, int], Alias] = {}
    """By the address and port of a UDP Service. A flow is deleted if it has the alias of another Service."""


@memoised
def targets(reader: Reader) -> Mapping[Alias, Target]:
    """Return the aliases in the Services that have a machine."""
    if not records.is_in_use(reader):
        return {}
    services = reader.query(endpoints.services_that_may_repeat)
    return {alias: target for key in services for alias, target in reader.query(_targets_of, key)}


@memoised
def _targets_of(reader: Reader, key: str) -> tuple[tuple[Alias, Target], ...]:
    found = []
    for vpc, endpoint, alias in _aliased_endpoints(reader, key):
        if endpoint.node == options(reader).node_name:
            way = reader.query(links.way_into, vpc)
        else:
            way = peer.way if (peer := reader.query(aliases.peer, endpoint.node)) else None
        if way is not None:
            found.append((Alias(endpoint.protocol, *alias), Target(vpc, Backend(endpoint.address, endpoint.port), way)))
    return tuple(found)


def _aliased_endpoints(reader: Reader, key: str) -> Iterator[tuple[str, Destination, Backend]]:
    yield from open_endpoints.aliased(reader, key)
    service = reader.get(Service, key)
    if service is not None and (vpc := access_vpc(reader, service)):
        yield from ((vpc, endpoint, alias) for endpoint, alias in reader.query(aliases.of_service, key).items())


@memoised
def guest(reader: Reader, attachment: Attachment) -> Guest | None:
    """Return an address of a local launcher, or None if its packets do not pass this node's kernel."""
    link = reader.query(links.way_into, attachment.vpc) if attachment.vpc else None
    subnet = None if attachment.vpc else _subnet_around(reader, attachment.address)
    joins = [join for join in _joins(reader) if family_of(join) == family_of(attachment.address)]
    if not joins or (link is None and subnet is None):
        return None
    services = filter(None, (reader.get(Service, key) for key in reader.query(endpoints.services_that_may_repeat)))
    following = (host for found in services if keeps_client_address(found) for host in outer_addresses(found))
    own = frozenset(reader.query(own_addresses))
    known = reader.query(cluster_ranges)
    ports = _ports_by_alias(reader, attachment)
    return Guest(
        address=attachment.address,
        link=link,
        has_gateway_here=subnet is None or subnet.spec.gateway_type != "centralized",
        join=joins[0],
        aliases=_aliases_of(reader, ports),
        following=frozenset(map(address.shortest, following)) - own,
        this_node=own,
        nodes=frozenset(host.partition("/")[0] for host in known.nodes),
        default_vpc=known.default_vpc,
        udp_aliases=_udp_aliases_of(reader, ports),
    )


def _subnet_around(reader: Reader, host: str) -> Subnet | None:
    """Return the subnet of the default VPC that contains an address."""
    for subnet_range in reader.query(ranges):
        if address.contains(subnet_range.cidr, host):
            return reader.get(Subnet, subnet_range.subnet)
    return None


def _aliases_of(reader: Reader, ports: Mapping[Alias, int]) -> dict[tuple[str, int], Alias]:
    """Any alias of a port will do. That of a cluster IP wins, because a platform may use only that."""
    service_aliases = [aliases.alias_range(cidr) for cidr in reader.query(cluster_ranges).services]
    ordered = sorted(ports, key=lambda one: (address.is_among(one.address, service_aliases), one))
    return {(alias.protocol, ports[alias]): alias for alias in ordered}


def _udp_aliases_of(reader: Reader, ports: Mapping[Alias, int]) -> dict[tuple[str, int], Alias]:
    own = (alias for alias in ports if alias.protocol == "udp")
    by_text = {str(Backend(alias.address, alias.port)): alias for alias in own}
    serving = reader.query(service_senders.serving_aliases) if by_text else ()
    return {dialled: by_text[text] for dialled, text in serving if text in by_text}


def _ports_by_alias(reader: Reader, attachment: Attachment) -> dict[Alias, int]:
    """Return the port of the machine's address that each of its aliases stands for."""
    return {
        alias: target.endpoint.port
        for alias, target in reader.query(targets).items()
        if (target.vpc, target.endpoint.address) == (attachment.vpc, attachment.address)
    }


def local_clients(reader: Reader) -> frozenset[str]:
    """Return the sources with which this node itself hands connections over: its join addresses, and its pods'."""
    clients = set(_joins(reader))
    for key in reader.keys("Pod"):
        clients.update(one.address for one in reader.query(records.attachments, key) if not one.vpc)
    return frozenset(clients)


def _joins(reader: Reader) -> tuple[str, ...]:
    """Return this node's join addresses, without their prefix lengths."""
    node = this_node(reader)
    port = plan.node_port(node) if node is not None and options(reader).primary else None
    return tuple(text.partition("/")[0] for text in port.addresses) if port is not None else ()


def _rules(reader: Reader, _: str) -> Iterator[Item]:
    rules = [f"ct mark & {ENDED:#x} != 0 meta l4proto tcp ct state established reject with tcp reset"]
    # The target can answer before the source has its entry for that. The answer must not create another one.
    early = f'iifname "{NODE_INTERFACE}" ct state invalid,new'
    if records.is_in_use(reader):
        for join in _joins(reader):
            family = family_of(join)
            rules.append(f"{early} {family.saddr} {sets.ALIAS_RANGES.of(family)} drop")
            rules.append(f"{early} {family.saddr} {aliases.RANGES[family.version]} {family.daddr} {join} drop")
    yield chain("migrated", rules, hook="filter prerouting -160")


@memoised
def _is_needed(reader: Reader) -> bool:
    return options(reader).primary and (endpoints.any_may_repeat(reader) or reader.any(_LAUNCHERS.name, ""))


FEATURE: Final = Feature(
    name="machines",
    units=(Unit("migrated-connections", OPTIONS, _rules, _is_needed),),
    indexes=(endpoints.INDEX, _LAUNCHERS),
)
