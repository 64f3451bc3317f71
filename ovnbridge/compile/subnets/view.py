"""Provides `SubnetView`, the validated form of a Subnet, and the subnet queries that several units share.

`compile/switches` compiles a subnet's rows. `spec.py` validates a subnet by itself, and `conflicts.py` against other
objects.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import lru_cache
from typing import Any, Final, TypeAlias

import msgspec

from ovnbridge.compile import delays
from ovnbridge.compile.indexes import (
    ADDRESSED_IPS_BY_SUBNET,
    IPS_BY_SUBNET,
    NAMESPACES_BY_SUBNET,
    SUBNETS_BY_NAMESPACE,
    SUBNETS_WITH_SELECTORS,
    VIPS_BY_SUBNET,
)
from ovnbridge.compile.lease import OWNER_NAMESPACE, eip_lease, own_lease
from ovnbridge.compile.options import Options, options
from ovnbridge.compile.selector import matches
from ovnbridge.compile.subnets import conflicts
from ovnbridge.compile.subnets.spec import (
    CENTRALIZED,
    DISTRIBUTED,
    SubnetProblem,
    accepted_spec,
    described,
)
from ovnbridge.compile.subnets.vlan import Waiting, vlan_problem, vlan_view
from ovnbridge.engine.items import Fault
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import Catalogue, Index, IndexName
from ovnbridge.model import address
from ovnbridge.model.crd.address import IP
from ovnbridge.model.crd.ovn_nat import OvnEip
from ovnbridge.model.crd.subnet import Subnet, SubnetSpec
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import Node
from ovnbridge.model.names import MCAST_PREFIX, U2O_PREFIX, is_ovn, u2o_owner

__all__ = ["CENTRALIZED", "DISTRIBUTED"]


HOLDERS: Final = {"IP": IPS_BY_SUBNET, "Vip": VIPS_BY_SUBNET, "OvnEip": "eip-subnet"}
"""The index that finds each kind's objects by their subnet."""
_HOLDERS: Final[IndexName[tuple[str, str]]] = IndexName("subnet-holders")


class SubnetView(msgspec.Struct, frozen=True, kw_only=True):
    """A valid subnet with defaults applied.

    `u2o_ip` (`v4,v6`) and `u2o_mac` are the router's addresses in an underlay subnet, or "" until they are allocated.
    `network` and `tag` are the provider network and VLAN ID of an underlay subnet.
    """

    name: str
    vpc: str
    provider: str
    protocol: str
    cidr_block: str
    gateway: str
    exclude_ips: tuple[str, ...]
    gateway_type: str
    gateway_node: str
    vlan: str
    network: str
    tag: int
    default: bool
    enable_lb: bool
    nat_outgoing: bool
    logical_gateway: bool
    u2o: bool
    u2o_ip: str
    u2o_mac: str
    overlay_only: bool
    route_table: str
    enable_ecmp: bool
    enable_dhcp: bool
    mtu: int

    @property
    def is_ovn(self) -> bool:
        """Whether the subnet has an OVN switch. If not, it is IPAM-only."""
        return is_ovn(self.provider)

    @property
    def logical(self) -> bool:
        """Whether the VPC's router is the pods' gateway: overlay, or underlay with a logical gateway."""
        return bool(self.cidr_block) and (not self.vlan or self.logical_gateway)

    @property
    def needs_router(self) -> bool:
        """Whether the switch is attached to the VPC's router."""
        return self.logical or bool(self.u2o_ip)

    def pairs(self) -> tuple[tuple[str, str], ...]:
        """Return the (CIDR, gateway) pair of each address family."""
        return _pairs(self.cidr_block, self.gateway)


@lru_cache(maxsize=4096)
def _pairs(cidr_block: str, gateway: str) -> tuple[tuple[str, str], ...]:
    gateways = dict(zip((4, 6), address.split(gateway)))
    return tuple((str(net), gateways[net.version]) for net in address.networks(cidr_block))


_Checked: TypeAlias = "SubnetView | SubnetProblem | Waiting | None"
DELAYED: Final = SubnetProblem(delays.REASON, Fault("spec", delays.MESSAGE, waits=True))
"""A new subnet in this state has no rows yet, so it must not keep its VPC's rows from being deleted."""


@memoised
def checked(reader: Reader, name: str) -> _Checked:
    """Return a subnet's view, its error, what it waits for, or None if it does not exist."""
    spec = reader.query(accepted_spec, name)
    if not isinstance(spec, SubnetSpec):
        return spec
    blocker: SubnetProblem | Waiting | None = None
    if spec.vlan and is_ovn(spec.provider):
        blocker = reader.query(vlan_problem, spec.vlan)
    blocker = blocker or conflicts.conflict(reader, name, spec)
    if blocker is None and _creation_is_delayed(reader, name):
        return DELAYED
    return blocker or _view(reader, name, spec)


def _creation_is_delayed(reader: Reader, name: str) -> bool:
    return delays.is_delayed(reader, "Subnet", name) and not reader.query(closing, name)


def _view(reader: Reader, name: str, spec: SubnetSpec) -> SubnetView:
    """Combine an accepted spec with its Vlan and its U2O address."""
    vlan = reader.query(vlan_view, spec.vlan) if spec.vlan else None
    owner = u2o_owner(spec.vpc, name)
    lease = own_lease(reader, owner, OWNER_NAMESPACE, owner) if spec.u2o_interconnection else None
    u2o_ip = ""
    if lease is not None and lease.spec.subnet == name:
        hosts = (lease.spec.v4_ip_address, lease.spec.v6_ip_address)
        u2o_ip = ",".join(host for host in hosts if address.contains(spec.cidr_block, host))
    return SubnetView(
        name=name,
        vpc=spec.vpc,
        provider=spec.provider,
        protocol=spec.protocol,
        cidr_block=spec.cidr_block,
        gateway=spec.gateway,
        exclude_ips=spec.exclude_ips,
        gateway_type=spec.gateway_type,
        gateway_node=spec.gateway_node,
        vlan=spec.vlan,
        network=vlan.network if vlan is not None else "",
        tag=vlan.tag if vlan is not None else 0,
        default=spec.default,
        enable_lb=bool(spec.enable_lb),
        nat_outgoing=spec.nat_outgoing,
        logical_gateway=spec.logical_gateway,
        u2o=spec.u2o_interconnection,
        u2o_ip=u2o_ip,
        u2o_mac=lease.spec.mac_address if lease is not None and u2o_ip else "",
        overlay_only=spec.u2o_features.overlay_only_routing,
        route_table=spec.route_table,
        enable_ecmp=spec.enable_ecmp,
        enable_dhcp=spec.enable_dhcp,
        mtu=spec.mtu,
    )


@memoised
def subnet_view(reader: Reader, name: str) -> SubnetView | None:
    """Return a subnet's view, or None if it is missing or invalid."""
    result = reader.query(checked, name)
    return result if isinstance(result, SubnetView) else None


def clusters_own(name: str, opts: Options) -> bool:
    """Return whether this is the join or the default subnet. Both keep working if a user deletes them."""
    return name in (opts.node_switch, opts.default_ls)


@memoised
def closing(reader: Reader, name: str) -> bool:
    """Return whether a subnet is being deleted, and so allocates no new address."""
    subnet = reader.query(described, name)
    return subnet is not None and subnet.metadata.deleting and not clusters_own(name, options(reader))


def closing_without_ips(reader: Reader, name: str) -> bool:
    """Return whether a subnet is being deleted and has no IP object. Other objects may still block the deletion."""
    return reader.query(closing, name) and not reader.any(IPS_BY_SUBNET, name)


@memoised
def leaving(reader: Reader, name: str) -> bool:
    """Return whether a subnet is being deleted and has no address in use, so that its rows can be removed."""
    is_empty = closing_without_ips(reader, name) and not reader.any(_HOLDERS, name)
    return is_empty and not delays.is_delayed(reader, "Subnet", name)


def subnet_holder(kind: str, subnets: Callable[[Any], Iterable[str]]) -> Catalogue:
    """Return an index for `Feature.indexes` by which an object of `kind` blocks the deletion of `subnets(object)`."""
    return _HOLDERS.catalogue(kind, lambda value: [(name, (kind, value.metadata.key)) for name in subnets(value)])


def holders_of(reader: Reader, name: str) -> dict[str, list[str]]:
    """Return the keys of the objects that block the deletion of a subnet, by kind."""
    by_kind: dict[str, list[str]] = {}
    if ips := reader.by(IPS_BY_SUBNET, name):
        by_kind["IP"] = ips
    for kind, key in reader.by(_HOLDERS, name):
        by_kind.setdefault(kind, []).append(key)
    return by_kind


def _subnet_names(reader: Reader, vpc: str) -> list[str]:
    """Return the sorted subnets whose `spec.vpc` is this VPC. An empty field means the default VPC."""
    names = reader.by("subnet-vpc", vpc)
    if vpc != options(reader).cluster_router:
        return names
    return sorted({*names, *reader.by("subnet-vpc", "")})


@memoised
def subnets_of_vpc(reader: Reader, vpc: str) -> tuple[str, ...]:
    """Return the sorted names of a VPC's valid subnets."""
    valid = []
    for name in _subnet_names(reader, vpc):
        view = reader.query(subnet_view, name)
        if view is not None and view.vpc == vpc:
            valid.append(name)
    return tuple(valid)


@memoised
def broken_subnets(reader: Reader, vpc: str) -> tuple[str, ...]:
    """Return the sorted names of a VPC's subnets that cannot be compiled.

    This includes invalid subnets that now name another VPC, but are still in this Vpc's status.
    """
    names = _subnet_names(reader, vpc)
    resource = reader.get(Vpc, vpc)
    if resource is None:
        return tuple(names)
    return tuple(name for name in sorted({*names, *resource.status.subnets}) if reader.query(is_broken, name))


@memoised
def is_broken(reader: Reader, name: str) -> bool:
    """Return whether an OVN subnet is invalid, is waiting, or names a missing VPC."""
    subnet = reader.query(described, name)
    result = reader.query(checked, name)
    if subnet is None or not is_ovn(subnet.spec.provider) or result is DELAYED:
        return False
    if isinstance(result, SubnetProblem | Waiting):
        return True
    return result is not None and reader.get(Vpc, result.vpc) is None


@memoised
def connects_underlay(reader: Reader, vpc: str) -> bool:
    """Return whether a VPC has a U2O subnet. An invalid subnet counts with its last compiled state."""
    names = {*_subnet_names(reader, vpc), *reader.query(broken_subnets, vpc)}
    return any(reader.query(_u2o_vpc, name) == vpc for name in sorted(names))


@memoised
def _u2o_vpc(reader: Reader, name: str) -> str:
    """Return the VPC that U2O connects a subnet to, or "".

    A subnet that cannot be compiled keeps its rows, whichever VPC its spec names now. Its status names their VPC.
    """
    if reader.query(is_broken, name):
        subnet = reader.get(Subnet, name)
        return subnet.status.u2o_interconnection_vpc if subnet is not None else ""
    view = reader.query(subnet_view, name)
    return view.vpc if view is not None and view.u2o and view.vlan else ""


@memoised
def active_gateways(reader: Reader, name: str) -> tuple[str, ...]:
    """Return the active gateway nodes of a centralized subnet.

    With ECMP, all ready gateway nodes are active. Otherwise the current one stays active while it is listed and ready,
    and the first ready one replaces it.
    """
    view = reader.query(subnet_view, name)
    if view is None:
        return ()
    ready = tuple(node for node in reader.query(gateway_nodes, name) if reader.query(node_ready, node))
    current = reader.query(current_gateway, name)
    if view.enable_ecmp:
        return ready
    return (current,) if current in ready else ready[:1]


def has_gateways(view: SubnetView, opts: Options) -> bool:
    """Return whether a subnet uses nodes for egress: a routed OVN subnet of the default VPC, other than join."""
    return view.is_ovn and view.logical and view.vpc == opts.cluster_router and view.name != opts.node_switch


@memoised
def gateway_nodes(reader: Reader, name: str) -> tuple[str, ...]:
    """Return a centralized subnet's gateway nodes: those in `gatewayNode`, then those selected by label."""
    view = reader.query(subnet_view, name)
    subnet = reader.query(described, name)
    if view is None or subnet is None or view.gateway_type != CENTRALIZED or not has_gateways(view, options(reader)):
        return ()
    listed = (entry.partition(":")[0].strip() for entry in view.gateway_node.split(","))
    nodes = dict.fromkeys(filter(None, listed))
    if subnet.spec.gateway_node_selectors:
        for node in reader.all(Node):
            labels = node.metadata.all_labels()
            if any(matches(selector, labels) for selector in subnet.spec.gateway_node_selectors):
                nodes[node.metadata.name] = None
    return tuple(nodes)


@memoised
def current_gateway(reader: Reader, name: str) -> str:
    """Return the gateway node in a subnet's `status.activateGateway`."""
    subnet = reader.get(Subnet, name)
    return subnet.status.activate_gateway if subnet is not None else ""


@memoised
def node_ready(reader: Reader, name: str) -> bool:
    """Return whether a node is Ready and not NetworkUnavailable."""
    node = reader.get(Node, name)
    if node is None:
        return False
    states = {condition.type: condition.status for condition in node.status.conditions or ()}
    return states.get("Ready") == "True" and states.get("NetworkUnavailable") != "True"


def _by_holder(ip: IP) -> tuple[str, ...]:
    """Index an IP object by subnet, except the subnet's own addresses, which must not block its deletion."""
    return () if ip.metadata.name.startswith((U2O_PREFIX, MCAST_PREFIX)) else (ip.spec.subnet,)


def _by_address(ip: IP) -> tuple[str, ...]:
    return _by_holder(ip) if ip.spec.v4_ip_address or ip.spec.v6_ip_address else ()


def _by_external(eip: OvnEip) -> tuple[str, ...]:
    lease = eip_lease(eip)
    return (lease.subnet,) if lease is not None else ()


def _by_vpc(subnet: Subnet) -> tuple[str, ...]:
    return (subnet.spec.vpc,)


def _by_namespace(subnet: Subnet) -> tuple[str, ...]:
    return subnet.spec.namespaces


def _namespace_by_subnet(ip: IP) -> tuple[tuple[str, str], ...]:
    return ((ip.spec.subnet, ip.spec.namespace),) if ip.spec.namespace else ()


def _by_selector(subnet: Subnet) -> tuple[str, ...]:
    return ("",) if subnet.spec.namespace_selectors else ()


INDEXES = (
    Index(IPS_BY_SUBNET, "IP", _by_holder),
    Index(ADDRESSED_IPS_BY_SUBNET, "IP", _by_address),
    Catalogue(NAMESPACES_BY_SUBNET, "IP", _namespace_by_subnet),
    subnet_holder("OvnEip", _by_external),
    Index(HOLDERS["OvnEip"], "OvnEip", _by_external),
    Index("subnet-vpc", "Subnet", _by_vpc),
    Index(SUBNETS_BY_NAMESPACE, "Subnet", _by_namespace),
    Index(SUBNETS_WITH_SELECTORS, "Subnet", _by_selector),
)
