"""Connects a custom VPC to the cluster: its link, the routes that lead there, and its condition.

`model/cluster_access.py` explains the link. OVN only carries packets to and from the node. The node decides which of
them pass (`node/compile/access`), from the records that `compile/access/records.py` writes.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from msgspec.structs import replace

from ovnbridge.compile import priorities
from ovnbridge.compile.options import options, options_of, ours, router_mac, service_cidrs
from ovnbridge.compile.ownership import marked_with, name_of
from ovnbridge.compile.rows import marked, router_policy, router_port, switch_port, uplink_port
from ovnbridge.compile.subnets.foreign import is_external
from ovnbridge.compile.subnets.spec import described
from ovnbridge.compile.subnets.view import SubnetView, subnet_view, subnets_of_vpc
from ovnbridge.compile.vpcs import attachments, cluster_dns
from ovnbridge.compile.vpcs.access_options import AccessOptions, flag_problems, is_service_key
from ovnbridge.compile.vpcs.cluster_ranges import Use, overlapping
from ovnbridge.compile.vpcs.default_hops import uses_ports_for_egress
from ovnbridge.compile.vpcs.mtu import link_limit
from ovnbridge.engine.diff import ActualRow
from ovnbridge.engine.feature import Feature
from ovnbridge.engine.items import Event, Fault, Item, Row, annotation_fault, presentable, warning
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.stored import policies_at, with_id
from ovnbridge.engine.world import filtered_index
from ovnbridge.model import address
from ovnbridge.model.cluster_access import (
    CLUSTER_ACCESS,
    CONDITION,
    IMPORTS,
    LINK_MAC,
    LinkAddresses,
    entries,
    link_addresses,
    link_router_port,
    link_switch,
    link_uplink,
    vpc_of_link,
)
from ovnbridge.model.crd.base import Condition
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.tenant_objects import owner_of

FAILED: Final = "ClusterAccessFailed"
"""Reason of the events, and of the condition while it is False."""
ASKING: Final = filtered_index("vpcs-with-access", "Vpc", lambda vpc: vpc.metadata.annotation(CLUSTER_ACCESS))
_MARK: Final = "cluster-access"


# -- Which VPCs have it


@memoised
def any_asks(reader: Reader) -> bool:
    """Return whether any Vpc has the annotation."""
    return reader.any(ASKING.name, "")


@memoised
def _annotation(reader: Reader, name: str, key: str) -> str:
    vpc = reader.get(Vpc, name)
    return vpc.metadata.annotation(key) if vpc is not None else ""


def _refusal(reader: Reader, name: str) -> str:
    """Return why a Vpc's annotation has no effect at all, or ""."""
    value = reader.query(_annotation, name, CLUSTER_ACCESS)
    opts = options(reader)
    if value in ("", "false"):
        return ""
    if value != "true":
        return f"annotation {CLUSTER_ACCESS} is {value!r}, which counts as false: write true or false"
    if name == opts.cluster_router:
        return f"the default VPC is a part of the cluster already: remove annotation {CLUSTER_ACCESS}"
    if reader.query(is_external, name):
        return f"another program owns the router, so annotation {CLUSTER_ACCESS} has no effect: remove it"
    if opts.non_primary_cni_mode:
        return f"annotation {CLUSTER_ACCESS} has no effect with --non-primary-cni-mode: use the primary network"
    return next(flag_problems(options_of(reader, AccessOptions)), "")


@memoised
def has_access(reader: Reader, name: str) -> bool:
    """Return whether a VPC has cluster access."""
    return reader.query(_annotation, name, CLUSTER_ACCESS) == "true" and not _refusal(reader, name)


@memoised
def imports(reader: Reader, name: str) -> tuple[str, ...]:
    """Return the well-formed keys of the Services that a VPC imports."""
    return tuple(filter(is_service_key, entries(reader.query(_annotation, name, IMPORTS))))


def foreign_services(reader: Reader, name: str) -> tuple[str, ...]:
    """Return the Services that all VPCs share, and those that this one imports."""
    if not reader.query(has_access, name):
        return ()
    return tuple(dict.fromkeys((*reader.query(cluster_dns.shared_services), *reader.query(imports, name))))


def is_served(view: SubnetView) -> bool:
    """Return whether cluster access covers a subnet of such a VPC. An underlay subnet has its physical network."""
    return view.is_ovn and view.logical and not view.vlan


def served_subnets(reader: Reader, name: str) -> Iterator[SubnetView]:
    """Return the subnets of a VPC that `is_served` covers."""
    views = (reader.query(subnet_view, subnet) for subnet in reader.query(subnets_of_vpc, name))
    return (view for view in views if view is not None and is_served(view))


@memoised
def links(reader: Reader, name: str) -> tuple[LinkAddresses, ...]:
    """Return the addresses of a VPC's link in each family, or none without cluster access."""
    if not reader.query(has_access, name):
        return ()
    return tuple(map(link_addresses, options_of(reader, AccessOptions).vpc_link_cidr))


@memoised
def routed_links(reader: Reader, name: str) -> tuple[LinkAddresses, ...]:
    """Return the `links` in the families of the join subnet, which are those that nodes forward."""
    all_links = reader.query(links, name)
    return tuple(link for link in all_links if link.version in reader.query(node_families))


@memoised
def node_families(reader: Reader) -> frozenset[int]:
    """Return the IP versions of the join subnet."""
    opts = options(reader)
    join = reader.query(subnet_view, opts.node_switch)
    cidr_block = join.cidr_block if join is not None else opts.node_switch_cidr
    return frozenset(filter(None, map(address.family, cidr_block.split(","))))


# -- Rows


def service_routes(reader: Reader, name: str) -> Iterator[tuple[str, str]]:
    """Yield each Service CIDR and DNS cache with its next hop: the link, also in a VPC with its own default route."""
    for link in reader.query(routed_links, name):
        for cidr in (*reader.query(service_cidrs), *reader.query(cluster_dns.cache_addresses)):
            if address.family(cidr) == link.version:
                yield address.normalise(cidr), link.node


def link_rows(reader: Reader, name: str) -> Iterator[Item]:
    """Yield a VPC's link, and the policies that keep its packets from gateways and NAT rules."""
    routed = reader.query(routed_links, name)
    if not routed:
        return
    switch = link_switch(name)
    port = link_router_port(name)
    mtu = link_limit(reader, name)
    networks = frozenset(link.with_length(link.router) for link in routed)
    port_options = {"gateway_mtu": str(mtu)} if mtu else {}
    of_nodes = " ".join([LINK_MAC, *(host for link in routed for host in (link.node, link.forwarded))])
    yield Row("Logical_Switch", switch, {"name": switch, "external_ids": marked({_MARK: name})})
    yield router_port(port, name, router_mac(reader, port), {"networks": networks, "options": port_options})
    yield uplink_port(link_uplink(name), switch, port)
    yield switch_port(switch, switch, {"type": "localport", "addresses": frozenset({of_nodes})})
    for link in routed:
        services = [cidr for cidr, hop in service_routes(reader, name) if hop == link.node]
        match = f"ip{link.version}.dst == {{{', '.join([link.cidr, *services])}}}"
        yield router_policy(name, priorities.CLUSTER_ACCESS, match, "allow", ids={_MARK: name})
    if not uses_ports_for_egress(reader, name):
        yield from _past_external_ports(reader, name, routed)


def _past_external_ports(reader: Reader, name: str, routed: Iterable[LinkAddresses]) -> Iterator[Item]:
    """Send the packets for an external subnet to the node, as all egress. The port would drop them without NAT."""
    subnets = reader.query(attachments.attached_subnets, name)
    networks = [network for subnet in subnets for network in reader.query(attachments.port_networks, name, subnet)]
    for link in routed:
        for network in (one for one in networks if address.family(one) == link.version):
            match = f"ip{link.version}.dst == {address.normalise(network)}"
            yield router_policy(name, priorities.PAST_EXTERNAL_PORT, match, "reroute", (link.node,), {_MARK: name})


# -- Errors


@memoised
def subnet_problem(reader: Reader, name: str) -> str:
    """Return why a subnet of a VPC with cluster access cannot use all of it, or ""."""
    view = reader.query(subnet_view, name)
    if view is None or not is_served(view) or not reader.query(has_access, view.vpc):
        return ""
    advice = "give the subnet another CIDR"
    for used in reader.query(overlapping, view.cidr_block):
        if used.use is Use.LINK:
            return f"subnet {name} overlaps {used.network}, which connects its VPC to the nodes: {advice}"
        if used.use is Use.NODE:
            return f"subnet {name} contains {used.network[0]}, the address of a node: {advice}"
        # An administrator may repeat the cluster's subnets in a VPC, and go without network probes there.
        if used.use in (Use.SERVICES, Use.REMOTE) or owner_of(reader.query(described, name)) is not None:
            return f"subnet {name} overlaps {used}: {advice}"
    routed = {link.version for link in reader.query(routed_links, view.vpc)}
    if routed.isdisjoint(address.family(cidr) for cidr, _ in view.pairs()):
        return f"subnet {name} has no IP family in common with the join subnet: add a CIDR of that family"
    return ""


@memoised
def _cluster_problem(reader: Reader) -> str:
    """Return what keeps cluster access from working in every VPC, or ""."""
    for cidr in options_of(reader, AccessOptions).vpc_link_cidr:
        for used in reader.query(overlapping, cidr):
            if used.use in (Use.SERVICES, Use.SUBNET, Use.NODE):
                advice = "set the flag to unused addresses"
                return f"--vpc-link-cidr {cidr} overlaps {used.network}, which the cluster uses: {advice}"
    return ""


def _faults(reader: Reader, name: str) -> Iterator[Fault]:
    if refusal := _refusal(reader, name):
        yield annotation_fault(CLUSTER_ACCESS, refusal)
    elif reader.query(has_access, name):
        field = f"metadata.annotations[{CLUSTER_ACCESS}]"
        problems = [reader.query(subnet_problem, view.name) for view in served_subnets(reader, name)]
        if not problems and any(reader.query(subnet_view, subnet) for subnet in reader.query(subnets_of_vpc, name)):
            problems.append("cluster access covers only overlay subnets, and the VPC has none: add one")
        problems.append(reader.query(cluster_dns.cache_problem))
        for problem in filter(None, (reader.query(_cluster_problem), *problems)):
            yield Fault(field, problem, yields=True)


def conditions(reader: Reader, name: str, present: Iterable[Condition]) -> tuple[Condition, ...]:
    """Return a Vpc's conditions, with `ClusterAccess` and `DNS` if it asks for that."""
    others = tuple(condition for condition in present if condition.type not in (CONDITION, cluster_dns.CONDITION))
    if reader.query(_annotation, name, CLUSTER_ACCESS) in ("", "false"):
        return others
    message = presentable("; ".join(fault.message for fault in _faults(reader, name)))
    status, reason = ("False", FAILED) if message else ("True", "Connected")
    access = Condition(type=CONDITION, status=status, reason=reason, message=message)
    networks = (network for view in served_subnets(reader, name) for network in address.networks(view.cidr_block))
    versions = frozenset(network.version for network in networks)
    dns = replace(access, type=cluster_dns.CONDITION) if message else reader.query(cluster_dns.condition, versions)
    return (*others, access, dns)


def _vpc(reader: Reader, name: str) -> Iterator[Item]:
    if faults := list(_faults(reader, name)):
        yield warning("Vpc", name, FAILED, *faults)
    # The VPC works, and its first pod on a gateway node breaks the other cluster's connections.
    for link in reader.query(links, name):
        for used in reader.query(overlapping, link.cidr):
            if used.use is Use.REMOTE:
                message = f"the VPC's link {link.cidr} overlaps {used}: set --vpc-link-cidr to unused addresses"
                yield Event("Vpc", name, "Warning", "OverlapsVpcLink", message)


def _subnet(reader: Reader, name: str) -> Iterator[Item]:
    if problem := reader.query(subnet_problem, name):
        yield warning("Subnet", name, FAILED, Fault("spec.cidrBlock", problem))


def _is_localport(row: ActualRow) -> bool:
    return ours(row) and row.columns.get("type") == "localport" and bool(vpc_of_link(name_of(row)))


FEATURE: Final = Feature(
    name="cluster-access",
    units=(Unit("vpc-access", "Vpc", _vpc, any_asks), Unit("subnet-access", "Subnet", _subnet, any_asks)),
    indexes=(ASKING,),
    owns={"Logical_Switch_Port": _is_localport, "Logical_Router_Policy": marked_with(_MARK)},
    options=AccessOptions,
    not_in_kube_ovn=(policies_at(priorities.CLUSTER_ACCESS), with_id(_MARK), lambda row: bool(vpc_of_link(row.name))),
)
