"""Keeps the hosts of a physical network from routing into a VPC, and a VPC's own addresses off that network.

Two kinds of router port are on such a network: the external port of a VPC, and the port of a `u2oInterconnection`
subnet. A host that names one as its next hop would reach every pod of the VPC. ACLs on the switch drop those packets.
They see a packet with its external addresses, and need no connection tracking.

OVN sends a packet that no rule matches, or that its connection tracker finds invalid, with its internal source. The
same ACLs drop those packets too.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator
from typing import Final

from ovnbridge.compile import rows
from ovnbridge.compile.indexes import IPS_BY_SUBNET, VLANS_BY_NETWORK
from ovnbridge.compile.lease import ip_object
from ovnbridge.compile.options import has_column, options, router_mac
from ovnbridge.compile.ownership import marked_with
from ovnbridge.compile.subnets import records
from ovnbridge.compile.subnets.spec import described
from ovnbridge.compile.subnets.view import SubnetView, subnet_view, subnets_of_vpc
from ovnbridge.compile.vpcs import attachments, routed_by_upgrade
from ovnbridge.compile.vpcs.routed_by_upgrade import UPGRADED
from ovnbridge.engine.feature import Feature
from ovnbridge.engine.items import Item, Member, Row, annotation_fault, warning
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.stored import with_id
from ovnbridge.engine.world import Index, filtered_index
from ovnbridge.model import address
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.names import (
    DEFAULT_ISOLATION,
    DEFAULT_ROUTE,
    FOREIGN_EIPS,
    ISOLATION,
    ROUTER_NODES,
    localnet_port_name,
    router_port_name,
    switch_router_port_name,
)
from ovnbridge.model.ovn import Ref

VPC_UNIT: Final = "vpc-isolation"
_MARK: Final = "isolates"
_EXTERNAL_VPCS: Final = filtered_index("vpcs-with-external", "Vpc", lambda vpc: vpc.spec.enable_external)
_VPCS_BY_EXTRA_SUBNET: Final = Index("vpcs-by-extra-subnet", "Vpc", lambda vpc: vpc.spec.extra_external_subnets)
_U2O_SUBNETS: Final = filtered_index("u2o-subnets", "Subnet", lambda subnet: subnet.spec.u2o_interconnection)
_UNDERLAYS: Final = filtered_index(
    "underlay-subnets", "Subnet", lambda subnet: subnet.spec.vlan or subnet.metadata.annotation(FOREIGN_EIPS)
)
_ADMIT: Final = 32767
_DROP: Final = 32766
"""The priorities in tier 0, which comes before the ACLs of every object."""
_UNTIERED_ADMIT: Final = 2
_UNTIERED_DROP: Final = 1
"""An OVN without tiers has no `pass`, and an `allow` must not override the drops of other ACLs."""


# -- The setting


@memoised
def _setting(reader: Reader, vpc: str, name: str) -> str:
    """Return an annotation of a Vpc."""
    owner = reader.get(Vpc, vpc)
    return owner.metadata.annotation(name) if owner is not None else ""


@memoised
def is_isolated(reader: Reader, vpc: str) -> bool:
    """Return whether a VPC asks for isolation, or the cluster does. An invalid value isolates."""
    default = reader.query(_setting, options(reader).cluster_router, DEFAULT_ISOLATION)
    return (reader.query(_setting, vpc, ISOLATION) or default or "false") != "false"


@memoised
def exposing_subnets(reader: Reader, vpc: str) -> tuple[str, ...]:
    """Return the subnets from which hosts could route into a VPC, although it neither asks for that nor is isolated."""
    if reader.query(_setting, vpc, ISOLATION) or _closes_external_ports(reader, vpc):
        return ()
    attached = reader.query(attachments.attached_subnets, vpc)
    if reader.query(is_isolated, vpc):
        return attached
    return (*attached, *(view.name for view in _views(reader, vpc) if _is_u2o(view)))


def _closes_external_ports(reader: Reader, vpc: str) -> bool:
    return reader.query(is_isolated, vpc) and vpc not in reader.query(routed_by_upgrade.routed_vpcs)


def _views(reader: Reader, vpc: str) -> Iterator[SubnetView]:
    return filter(None, (reader.query(subnet_view, name) for name in reader.query(subnets_of_vpc, vpc)))


def _is_u2o(view: SubnetView) -> bool:
    return view.is_ovn and bool(view.vlan and view.u2o_ip) and not view.logical


def _vpc(reader: Reader, name: str) -> Iterator[Item]:
    if reader.get(Vpc, name) is None:
        return
    for setting in (ISOLATION, DEFAULT_ISOLATION, DEFAULT_ROUTE):
        value = reader.query(_setting, name, setting)
        if value not in ("", "true", "false"):
            message = f"annotation {setting} is {value!r}, which counts as true: write true or false"
        elif value and setting == DEFAULT_ISOLATION and name != options(reader).cluster_router:
            message = f"annotation {setting} has an effect only on the default Vpc: use {ISOLATION}"
        else:
            continue
        yield warning("Vpc", name, "InvalidIsolation", annotation_fault(setting, message))
    if _closes_external_ports(reader, name):
        for subnet in reader.query(attachments.attached_subnets, name):
            yield from _external_port(reader, name, subnet)


# -- External ports


def _group_name(subnet: str) -> str:
    """Return a name without the subnet's, in which OVN could not tell a dash from a dot."""
    return f"isolated.h{hashlib.blake2s(subnet.encode(), digest_size=8).hexdigest()}"


def _destination_set(subnet: str, version: int) -> str:
    return f"{_group_name(subnet)}.destinations{version}"


def routed_address(subnet: str, eip: str) -> Member:
    """Return the item that admits the packets of an EIP which is not in the external subnet's own CIDR."""
    return Member("Address_Set", _destination_set(subnet, address.family(eip) or 4), "addresses", eip)


def _external_port(reader: Reader, vpc: str, subnet: str) -> Iterator[Item]:
    """Yield the rows that limit a port to external addresses. All isolated ports of a switch share them."""
    networks = reader.query(attachments.port_networks, vpc, subnet)
    if not networks:
        return
    group = Ref("Port_Group", _group_name(subnet))
    port = Ref("Logical_Switch_Port", switch_router_port_name(subnet, vpc))
    yield rows.port_group(_group_name(subnet), {_MARK: subnet})
    yield Member(group.table, group.key, "ports", port)
    for network in networks:
        yield routed_address(subnet, address.normalise(network))
    to_router = f"outport == @{group.key}"
    from_router = f"inport == @{group.key}"
    for version in (4, 6):
        externals = _destination_set(subnet, version)
        yield rows.address_set(externals, {_MARK: subnet})
        yield _admit(reader, group, "to-lport", f"{to_router} && ip{version}.dst == ${externals}")
        yield _admit(reader, group, "from-lport", f"{from_router} && ip{version}.src == ${externals}")
    yield _drop(reader, group, "to-lport", f"{to_router} && ip && !eth.mcast")
    yield _drop(reader, group, "from-lport", f"{from_router} && ip && !eth.mcast")


def _admit(reader: Reader, parent: Ref, direction: str, match: str) -> Row:
    if has_column(reader, "ACL", "tier"):
        priority = _ADMIT
        action = "pass"
    else:
        priority = _UNTIERED_ADMIT
        action = "allow"
    return rows.acl(parent, direction, priority, match, action, ids={"parent": str(parent.key)})


def _drop(reader: Reader, parent: Ref, direction: str, match: str) -> Row:
    priority = _DROP if has_column(reader, "ACL", "tier") else _UNTIERED_DROP
    return rows.acl(parent, direction, priority, match, "drop", ids={"parent": str(parent.key)})


# -- U2O


def _subnet(reader: Reader, name: str) -> Iterator[Item]:
    """Yield the ACLs that hide a U2O address from the physical network. Each node routes for its own pods."""
    view = reader.query(subnet_view, name)
    if view is None or not _is_u2o(view) or not reader.query(is_isolated, view.vpc):
        return
    switch = Ref("Logical_Switch", name)
    from_wire = f'inport == "{localnet_port_name(name)}"'
    mac = view.u2o_mac or router_mac(reader, router_port_name(view.vpc, name))
    to_router = f"{from_wire} && eth.dst == {mac}"
    yield _drop(reader, switch, "from-lport", f"{to_router} && ip")
    subnet = reader.query(described, name)
    if subnet is not None and subnet.metadata.annotation(ROUTER_NODES):
        yield from _admit_subnet_pods(reader, switch, to_router)
        return
    router_address, _ = address.split(view.u2o_ip)
    if router_address:
        yield _drop(reader, switch, "from-lport", f"{from_wire} && arp.op == 1 && arp.tpa == {router_address}")


def _admit_subnet_pods(reader: Reader, switch: Ref, to_router: str) -> Iterator[Item]:
    """Admit the subnet's pods. They reach a router port that is bound to one node through the physical network."""
    subnet = str(switch.key)
    ips = (ip_object(reader, name) for name in reader.by(IPS_BY_SUBNET, subnet))
    leases = [ip for ip in ips if ip is not None]
    for version in (4, 6):
        sources = f"{_group_name(subnet)}.sources{version}"
        hosts = (lease.spec.v4_ip_address if version == 4 else lease.spec.v6_ip_address for lease in leases)
        yield rows.address_set(sources, {_MARK: subnet}, filter(address.host_family, hosts))
        yield _admit(reader, switch, "from-lport", f"{to_router} && ip{version}.src == ${sources}")


# -- Several router ports on one VLAN


def _shared_vlan(reader: Reader, name: str) -> Iterator[Item]:
    """Keep a subnet's router ports from answering for the EIPs of another subnet on its VLAN.

    OVN answers for a NAT address on every port of the router, and translates it only on the external subnet's. An ACL
    drops the ARP requests. No ACL applies to neighbour discovery, so the nodes drop the advertisements in their
    provider bridges (`node/compile/shared_vlan.py`). That also hides the IPv6 address of an isolated U2O router.
    """
    view = reader.query(subnet_view, name)
    if view is None:
        return
    v6_cidrs = set()
    for outer in _external_neighbours(reader, view):
        v4_cidr, v6_cidr = address.split(outer.cidr_block)
        if v4_cidr:
            match = f'inport == "{localnet_port_name(name)}" && arp.op == 1 && arp.tpa == {v4_cidr}'
            yield _drop(reader, Ref("Logical_Switch", name), "from-lport", match)
        if v6_cidr:
            v6_cidrs.add(v6_cidr)
    if hidden := _hidden_u2o_address(reader, view):
        v6_cidrs.add(f"{hidden}/128")
    yield from records.record(reader, name, FOREIGN_EIPS, ",".join(sorted(v6_cidrs)))


def _hidden_u2o_address(reader: Reader, view: SubnetView) -> str:
    """Return the IPv6 address of a U2O router port that must not answer the physical network, or ""."""
    if not _is_u2o(view) or not reader.query(is_isolated, view.vpc):
        return ""
    subnet = reader.query(described, view.name)
    return "" if subnet is None or subnet.metadata.annotation(ROUTER_NODES) else address.split(view.u2o_ip)[1]


def _external_neighbours(reader: Reader, view: SubnetView) -> Iterator[SubnetView]:
    """Yield the other subnets of a subnet's VLAN that are external subnets of a router with a port on both."""
    others = [other for other in same_vlan(reader, view) if not address.overlaps(other.cidr_block, view.cidr_block)]
    if not others or not view.is_ovn:
        return
    external_subnets: set[str] = set()
    # A router with two external ports has at least one of them by `extraExternalSubnets`.
    for vpc in {options(reader).cluster_router, view.vpc, *_vpcs_that_list(reader, (view, *others))}:
        attached = reader.query(attachments.attached_subnets, vpc)
        if view.name in attached or (view.vpc == vpc and view.needs_router):
            external_subnets.update(attached)
    yield from (other for other in others if other.name in external_subnets)


# -- Tenancy


@memoised
def has_foreign_vpc(reader: Reader, name: str) -> bool:
    """Return whether another VPC has a router port on a subnet, or on another subnet of its VLAN."""
    view = reader.query(subnet_view, name)
    if view is None:
        return False
    opts = options(reader)
    segment = {other.name: other for other in same_vlan(reader, view)}
    if any(other.needs_router and other.vpc != view.vpc for other in segment.values()):
        return True
    if opts.external_gateway_switch in segment:
        candidates = reader.by(_EXTERNAL_VPCS.name, "")
    else:
        candidates = _vpcs_that_list(reader, segment.values())
    others = (vpc for vpc in (opts.cluster_router, *candidates) if vpc != view.vpc)
    return any(not segment.keys().isdisjoint(reader.query(attachments.attached_subnets, vpc)) for vpc in others)


def _vpcs_that_list(reader: Reader, subnets: Iterable[SubnetView]) -> list[str]:
    """Return the VPCs that have one of the subnets in `extraExternalSubnets`."""
    return [vpc for subnet in subnets for vpc in reader.by(_VPCS_BY_EXTRA_SUBNET.name, subnet.name)]


def same_vlan(reader: Reader, view: SubnetView) -> Iterator[SubnetView]:
    """Yield a subnet, and the subnets that have its provider network and VLAN ID."""
    yield view
    if not view.vlan:
        return
    for vlan in reader.by(VLANS_BY_NETWORK, view.network):
        for name in reader.by("subnet-vlan", vlan):
            other = reader.query(subnet_view, name)
            if other is not None and other.tag == view.tag:
                yield other


FEATURE: Final = Feature(
    name="isolation",
    units=(
        Unit(VPC_UNIT, "Vpc", _vpc),
        Unit("shared-vlan", "Subnet", _shared_vlan, needed=lambda reader: reader.any(_UNDERLAYS.name, "")),
        Unit("routed-vpcs", "Options", routed_by_upgrade.record),
        Unit("u2o-isolation", "Subnet", _subnet, needed=lambda reader: reader.any(_U2O_SUBNETS.name, "")),
    ),
    indexes=(_EXTERNAL_VPCS, _VPCS_BY_EXTRA_SUBNET, _U2O_SUBNETS, _UNDERLAYS),
    owns=dict.fromkeys(("Port_Group", "Address_Set"), marked_with(_MARK)),
    not_in_kube_ovn=(with_id(_MARK),),
    tables=(UPGRADED,),
)
