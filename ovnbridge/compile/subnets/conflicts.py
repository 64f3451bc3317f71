"""Finds a subnet's conflicts with other objects: port names, CIDRs, node addresses, namespaces and route tables.

If two subnets conflict, the newer one is rejected. Two prefixes overlap only if one contains the other. Overlaps are
therefore found in two indexes, by looking up a prefix's supernets and the prefixes inside it.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Iterator
from functools import lru_cache
from typing import Final

from ovnbridge.compile import balancer_names, group_names
from ovnbridge.compile.indexes import ADDRESSED_IPS_BY_SUBNET, VIPS_BY_SUBNET, VPCS_BY_NAMESPACE
from ovnbridge.compile.options import Options, options
from ovnbridge.compile.row_names import refused
from ovnbridge.compile.subnets import foreign
from ovnbridge.compile.subnets.spec import INVALID, SubnetProblem, accepted_spec, described
from ovnbridge.engine.items import Fault
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import Index, IndexName
from ovnbridge.model import address
from ovnbridge.model.crd.subnet import Subnet, SubnetSpec
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import Node
from ovnbridge.model.tenant_objects import owner_of

_ADMINISTRATORS: Final = "any administrator"
_TENANTS: Final = "any tenant"
"""Stands for the VPC in a second index entry of each tenant network's Subnet."""
_SUBNETS_BY_CIDR: Final = "subnet-cidr-of-any-vpc"
_PREFIX_LENGTHS: Final[IndexName[int]] = IndexName("subnet-prefix-lengths")
"""The prefix lengths that Subnets have, by IP version."""


def conflict(reader: Reader, name: str, spec: SubnetSpec) -> SubnetProblem | None:
    """Return a subnet's first conflict with another object, or None. `spec` has its defaults applied."""
    fault = next(_conflicts(reader, name, spec, options(reader)), None)
    return SubnetProblem(INVALID, fault) if fault is not None else None


def _conflicts(reader: Reader, name: str, spec: SubnetSpec, opts: Options) -> Iterator[Fault]:
    if not spec.cidr_block:
        users = reader.by(ADDRESSED_IPS_BY_SUBNET, name) + reader.by(VIPS_BY_SUBNET, name)
        if users:
            message = f"cidrBlock cannot be removed while its addresses are in use by {', '.join(users[:3])}"
            yield Fault("spec.cidrBlock", message)
    yield from foreign.conflicts(reader, name, spec)
    yield from reader.query(refused, "Subnet", name).faults
    yield from group_names.faults(reader, name)
    if reader.query(balancer_names.fault, spec.vpc):
        yield Fault("spec.vpc", f"vpc {spec.vpc} is rejected for its name: see its events", waits=True)
    for other in _overlapping(reader, spec, opts):
        if other != name and _takes_precedence(reader, other, name, opts):
            message = f"cidrBlock {spec.cidr_block} overlaps that of subnet {other} in vpc {spec.vpc}"
            yield Fault("spec.cidrBlock", message)
    if tenants_under(reader, spec) and (tenants := reader.query(tenant_overlap, name)):
        yield Fault("spec.cidrBlock", over_tenant(spec, tenants))
    if spec.vpc == opts.cluster_router and not spec.vlan:
        yield from _node_conflicts(reader, name, spec)
    if spec.external_egress_gateway:
        yield from _route_table_conflicts(reader, name, spec, opts)
    for namespace in spec.namespaces:
        yield from _namespace_conflicts(reader, namespace, spec, opts)


@memoised
def tenant_overlap(reader: Reader, name: str) -> str:
    """Return a tenant's Subnet for whose sake a new subnet of the cluster is rejected, or ""."""
    subnet = reader.query(described, name)
    tenants = tenants_under(reader, subnet.spec) if subnet is not None else []
    stored = reader.get(Subnet, name) if tenants else None
    if stored is None or reader.any(ADDRESSED_IPS_BY_SUBNET, name):
        return ""
    conditions = {condition.type: condition.status for condition in stored.status.conditions}
    return "" if conditions.get("Validated") == "True" else tenants[0]


def tenants_under(reader: Reader, spec: SubnetSpec) -> list[str]:
    """Return the Subnets of tenant networks that a subnet of the default VPC, or an underlay, overlaps."""
    if not (spec.vlan or spec.vpc in ("", options(reader).cluster_router)):
        return []
    return _overlapping_in(reader, (_TENANTS,), "", ",".join(address.prefixes(spec.cidr_block)))


def private_subnets_under(reader: Reader, cidr_block: str) -> list[str]:
    """Return the Subnets of all custom VPCs, other than underlays, that overlap an address or CIDRs."""
    names = _overlapping_in(reader, (_TENANTS, _ADMINISTRATORS), "", ",".join(address.prefixes(cidr_block)))
    subnets = filter(None, (reader.query(described, name) for name in names))
    return [subnet.metadata.name for subnet in subnets if subnet.spec.vpc not in ("", options(reader).cluster_router)]


def over_tenant(spec: SubnetSpec, tenants_subnet: str) -> str:
    """Return the error for such an overlap."""
    return (
        f"cidrBlock {spec.cidr_block} overlaps subnet {tenants_subnet} of a tenant network,"
        " whose pods would fail their probes: use another CIDR"
    )


def _node_conflicts(reader: Reader, name: str, spec: SubnetSpec) -> Iterator[Fault]:
    created = reader.query(_created, name)
    for node_created, node in reader.query(_nodes_in, spec.cidr_block):
        if node_created < created:  # A newer node is no conflict: dynamic allocation skips its address.
            yield Fault("spec.cidrBlock", f"cidrBlock {spec.cidr_block} contains the address {node}")


def _route_table_conflicts(reader: Reader, name: str, spec: SubnetSpec, opts: Options) -> Iterator[Fault]:
    for other in reader.by("subnet-egress-table", str(spec.policy_routing_table_id)):
        if other != name and _takes_precedence(reader, other, name, opts):
            message = f"policyRoutingTableID {spec.policy_routing_table_id} is already used by subnet {other}"
            yield Fault("spec.policyRoutingTableID", message)


def _namespace_conflicts(reader: Reader, namespace: str, spec: SubnetSpec, opts: Options) -> Iterator[Fault]:
    if spec.vpc == opts.cluster_router:
        for vpc in reader.by(VPCS_BY_NAMESPACE, namespace):
            if vpc != opts.cluster_router:
                yield Fault("spec.namespaces", f"namespace {namespace} is bound to vpc {vpc}")
        return
    subnet_vpc = reader.get(Vpc, spec.vpc)
    if subnet_vpc is not None and namespace not in subnet_vpc.spec.namespaces:
        yield Fault("spec.namespaces", f"namespace {namespace} is not bound to vpc {spec.vpc}")


def _overlapping(reader: Reader, spec: SubnetSpec, opts: Options) -> list[str]:
    """Return the subnets in the same VPC and Vlan that overlap with `spec`, including the subnet itself."""
    vpcs = {spec.vpc, ""} if spec.vpc == opts.cluster_router else {spec.vpc}
    return _overlapping_in(reader, vpcs, spec.vlan, spec.cidr_block)


def _overlapping_in(reader: Reader, vpcs: Iterable[str], vlan: str, cidr_block: str) -> list[str]:
    names: set[str] = set()
    for vpc in vpcs:
        for net in address.networks(cidr_block):
            *supernets, itself = _prefixes(vpc, vlan, net)
            names.update(reader.by("subnet-within", itself))
            for prefix in supernets:
                names.update(reader.by("subnet-cidr", prefix))
    return sorted(names)


def _takes_precedence(reader: Reader, other: str, name: str, opts: Options) -> bool:
    """Return whether `other` is valid and takes precedence over `name`: join, default, then by age and name."""
    other_spec = reader.query(accepted_spec, other)
    spec = reader.query(accepted_spec, name)
    if not isinstance(other_spec, SubnetSpec) or not isinstance(spec, SubnetSpec) or other_spec.vpc != spec.vpc:
        return False
    return _rank(reader, other, opts) < _rank(reader, name, opts)


def _rank(reader: Reader, name: str, opts: Options) -> tuple[int, str, str]:
    built_in = (opts.node_switch, opts.default_ls)
    position = built_in.index(name) if name in built_in else len(built_in)
    return position, reader.query(_created, name), name


@memoised
def _created(reader: Reader, name: str) -> str:
    """Return a subnet's creation timestamp."""
    subnet = reader.query(described, name)
    return subnet.metadata.creation_timestamp if subnet is not None else ""


@memoised
def _nodes_in(reader: Reader, cidr_block: str) -> tuple[tuple[str, str], ...]:
    """Return the creation time and a description of each node with an InternalIP in a CIDR."""
    known = reader.query(_node_addresses)
    nodes = []
    for net in address.networks(cidr_block):
        position = bisect_left(known, (net.version, int(net.network_address)))
        while position < len(known) and known[position][:2] <= (net.version, int(net.broadcast_address)):
            version, value, created, node = known[position]
            nodes.append((created, f"{address.text_of(value, version)} of node {node}"))
            position += 1
    return tuple(nodes)


@memoised
def _node_addresses(reader: Reader) -> tuple[tuple[int, int, str, str], ...]:
    """Return (IP version, address, creation timestamp, node) for every InternalIP, sorted."""
    addresses = []
    for name in reader.keys("Node"):
        node = reader.get(Node, name)
        if node is None:
            continue
        for entry in node.status.addresses or ():
            version = address.host_family(entry.address)
            if entry.type == "InternalIP" and version is not None:
                value = address.number_of(entry.address)
                addresses.append((version, value, node.metadata.creation_timestamp, name))
    return tuple(sorted(addresses))


@lru_cache(maxsize=64)
def _prefixes(vpc: str, vlan: str, net: address.Network) -> tuple[str, ...]:
    """Return the index keys of a network's supernets, from /0 to the network itself.

    Each change of a Subnet, even of its status, needs them for two indexes, and for the old and the new value.
    """
    value = int(net.network_address)
    bits = net.max_prefixlen
    where = f"{vpc}|{vlan}|{net.version}"
    return tuple(f"{where}|{value >> (bits - length):x}/{length}" for length in range(net.prefixlen + 1))


def _all_prefixes(subnet: Subnet) -> list[tuple[str, ...]]:
    spec = subnet.spec
    vpcs = (spec.vpc, _TENANTS if owner_of(subnet) is not None else _ADMINISTRATORS)
    return [_prefixes(vpc, spec.vlan, net) for vpc in vpcs for net in _networks(subnet)]


def _by_cidr(subnet: Subnet) -> Iterable[str]:
    return [prefixes[-1] for prefixes in _all_prefixes(subnet)]


def _by_supernet(subnet: Subnet) -> Iterable[str]:
    return [prefix for prefixes in _all_prefixes(subnet) for prefix in prefixes]


def candidates_around(reader: Reader, host: str) -> list[str]:
    """Return the Subnets of all VPCs whose `cidrBlock` contains an address. They may be invalid."""
    version = address.host_family(host)
    if version is None:
        return []
    lengths = reader.by(_PREFIX_LENGTHS, str(version))
    cidrs = (address.normalise(f"{host}/{length}") for length in lengths)
    return sorted(name for cidr in cidrs for name in reader.by(_SUBNETS_BY_CIDR, cidr))


def _networks(subnet: Subnet) -> tuple[address.Network, ...]:
    try:
        return address.networks(subnet.spec.cidr_block)
    except ValueError:
        return ()


def _by_egress_table(subnet: Subnet) -> Iterable[str]:
    if not subnet.spec.external_egress_gateway:
        return ()
    return (str(subnet.spec.policy_routing_table_id),)


INDEXES = (
    Index("subnet-cidr", "Subnet", _by_cidr),
    Index("subnet-within", "Subnet", _by_supernet),
    Index("subnet-egress-table", "Subnet", _by_egress_table),
    Index(_SUBNETS_BY_CIDR, "Subnet", lambda subnet: [str(net) for net in _networks(subnet)]),
    _PREFIX_LENGTHS.catalogue("Subnet", lambda subnet: [(str(n.version), n.prefixlen) for n in _networks(subnet)]),
)
