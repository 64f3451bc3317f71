"""Compiles a Vpc into a logical router with ports, routes and load balancers, and handles its status and deletion."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from ovnbridge.compile import balancer_names, delays, deletion, row_names
from ovnbridge.compile.indexes import VPCS_BY_NAMESPACE
from ovnbridge.compile.options import PROTOCOLS, Options, external_id, options, ours
from ovnbridge.compile.ownership import name_of, only_marked, subnet_of, vpc_scope
from ovnbridge.compile.rows import address_set, logical_router
from ovnbridge.compile.source_routes import is_source_policy
from ovnbridge.compile.subnets.foreign import ExistingRouter, foreign_ports, is_external
from ovnbridge.compile.subnets.spec import described
from ovnbridge.compile.subnets.view import SubnetView, broken_subnets, connects_underlay, subnet_view, subnets_of_vpc
from ovnbridge.compile.unsupported import with_condition
from ovnbridge.compile.vpcs import (
    attachments,
    bfd,
    cluster_access,
    external,
    load_balancers,
    network_limits,
    peering,
    platform,
    routes,
    shared_switch,
)
from ovnbridge.compile.vpcs.evpn import rows as evpn_rows
from ovnbridge.compile.vpcs.evpn import status as evpn_status
from ovnbridge.compile.vpcs.evpn.owners import Owner
from ovnbridge.compile.vpcs.failover import states
from ovnbridge.compile.vpcs.load_balancers import is_extra_balancer
from ovnbridge.compile.vpcs.peering import is_exemption
from ovnbridge.engine.admission import CONFLICT, CREATE, DELETE, FORBIDDEN, Caution, Check, Denial, Request
from ovnbridge.engine.diff import ActualRow
from ovnbridge.engine.disputes import NAME_IN_USE
from ovnbridge.engine.feature import Fact, Feature, Kind
from ovnbridge.engine.items import Event, Fault, Finalizer, Hold, Item, Member, Status, warning
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import Index
from ovnbridge.former import former_names
from ovnbridge.model.address import split
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.crd.vpc import Vpc, VpcStatus
from ovnbridge.model.kube import Namespace
from ovnbridge.model.names import FINALIZER, abridged, bfd_port_name, overlay_set, router_port_name
from ovnbridge.model.ovn import Key
from ovnbridge.model.resource import NAMESPACE, VPC


def _vpc(reader: Reader, name: str) -> Iterator[Item]:
    if fault := reader.query(balancer_names.fault, name):
        yield warning("Vpc", name, NAME_IN_USE, fault)
        return
    vpc = reader.get(Vpc, name)
    if vpc is not None and delays.is_delayed(reader, "Vpc", name):
        yield Event("Vpc", name, "Normal", delays.REASON, delays.MESSAGE)
        if not vpc.metadata.deleting:
            return
    yield from _accepted_vpc(reader, name)


def _accepted_vpc(reader: Reader, name: str) -> Iterator[Item]:
    """Compile a Vpc's router. An invalid spec or subnet holds the VPC's rows, so that none is deleted."""
    vpc = reader.get(Vpc, name)
    if vpc is None:
        return
    opts = options(reader)
    views = (reader.query(subnet_view, subnet) for subnet in reader.query(subnets_of_vpc, name))
    subnets = [view for view in views if view is not None]
    broken = reader.query(broken_subnets, name)
    users = sorted([*(subnet.name for subnet in subnets if subnet.is_ovn), *broken])
    if reader.query(is_external, name):
        yield from _external_vpc(reader, vpc, opts, users)
        return
    is_deleted = vpc.metadata.deleting and not delays.is_delayed(reader, "Vpc", name)
    if is_deleted and not users and name != opts.cluster_router:
        yield Finalizer("Vpc", name, FINALIZER, present=False)
        return
    yield Finalizer("Vpc", name, FINALIZER)
    if is_deleted:
        yield _deletion_blocked(vpc, opts, users)
    faults = [*routes.faults(vpc), *peering.faults(reader, vpc), *bfd.faults(vpc)]
    if faults:
        yield Hold(vpc_scope(name))
        yield warning("Vpc", name, "ValidateVpcFailed", *faults)
    yield from row_names.report("Vpc", reader, name)
    missing = [
        *routes.obstacles(reader, vpc),
        *peering.obstacles(reader, vpc),
        *bfd.obstacles(reader, vpc),
        *external.obstacles(reader, vpc, opts),
    ]
    if missing:  # The spec is valid. Each incomplete part holds its own rows.
        yield warning("Vpc", name, "VpcIncomplete", *missing)
    on_wire = reader.query(connects_underlay, name) or bool(reader.query(attachments.attached_subnets, name))
    among_many = shared_switch.has_many_neighbours(reader, name)
    router_options = _router_options(
        vpc, evpn_rows.router_options(reader, name), on_wire=on_wire, among_many=among_many
    )
    yield logical_router(name, router_options, network_limits.copp_column(reader, name))
    if opts.enable_lb:
        yield from load_balancers.load_balancers(reader, name, opts)
    peered = peering.peerings(reader, vpc)
    yield from routes.static_routes(reader, vpc, opts, subnets)
    yield from routes.policy_routes(vpc)
    yield from peering.peering_ports(reader, vpc, peered)
    if name == opts.cluster_router:
        yield from peering.exemptions(vpc, peered, subnets)
    yield from external.external_ports(reader, vpc)
    yield from bfd.bfd_port(reader, vpc)
    yield from cluster_access.link_rows(reader, name)
    if broken:  # The source routes of an invalid subnet cannot be distinguished from other routes.
        yield Hold(vpc_scope(name))
    yield from _overlay_cidrs(name, subnets, complete=not broken)
    yield _status(reader, vpc, opts, users, tuple(peered))


def _external_vpc(reader: Reader, vpc: Vpc, opts: Options, users: list[str]) -> Iterator[Item]:
    """Yield the status of an external VPC, and the load balancers for its subnets. Another program owns the router."""
    name = vpc.metadata.name
    yield Hold(vpc_scope(name))
    if opts.enable_lb and users:
        yield from load_balancers.load_balancers(reader, name, opts)
    if vpc.metadata.deleting:
        yield Finalizer("Vpc", name, FINALIZER, present=False)  # It may have been added before the label.
        return
    exists = reader.get(ExistingRouter, name) is not None
    if not exists:
        message = f"router {name} does not exist: create it in the program that owns it, or delete this Vpc"
        yield warning("Vpc", name, "RouterNotFound", Fault("metadata.name", message, waits=True))
    status = VpcStatus(
        conditions=with_condition(reader, vpc, ()),
        standby=exists,
        default_logical_switch=reader.query(default_switch, name),
        router=name if exists else vpc.status.router,  # `mirrored.py` deletes only a Vpc that has had a router.
        subnets=tuple(sorted({*users, *(port.switch for port in reader.query(foreign_ports, name))} - {""})),
    )
    yield Status("Vpc", name, status, after_commit=False)


def _deletion_blocked(vpc: Vpc, opts: Options, users: list[str]) -> Event:
    """Return the event that explains why a VPC's deletion is blocked."""
    name = vpc.metadata.name
    why = "it is the default VPC" if name == opts.cluster_router else f"it has subnets: {', '.join(users)}"
    return Event("Vpc", name, "Warning", "DeleteVpcFailed", f"vpc {name} cannot be deleted, {why}")


def _router_options(vpc: Vpc, more_options: Mapping[str, str], *, on_wire: bool, among_many: bool) -> dict[str, str]:
    values = {"mac_binding_age_threshold": "300", "dynamic_neigh_routers": "true", **more_options}
    learns = vpc.spec.enable_external or vpc.spec.vpc_peerings or on_wire
    if among_many or not learns:
        values["always_learn_from_arp_request"] = "false"
    return values


def _overlay_cidrs(vpc: str, subnets: list[SubnetView], *, complete: bool) -> Iterator[Item]:
    """Yield the address sets of the VPC's overlay CIDRs. `complete` means that all CIDRs are known.

    The sets are created even when empty if policies of underlay subnets refer to them. A missing set would invalidate
    those policies.
    """
    if not any(map(_needs_overlay_sets, subnets)):
        return
    for version in (4, 6):
        name = overlay_set(vpc, version)
        yield address_set(name, {"isU2OOverlayCIDRs": "true", "vpc": vpc}, complete=complete)
        for subnet in subnets:
            v4, v6 = split(subnet.cidr_block)
            cidr = v4 if version == 4 else v6
            if subnet.is_ovn and not subnet.vlan and cidr:
                yield Member("Address_Set", name, "addresses", cidr)


def _needs_overlay_sets(subnet: SubnetView) -> bool:
    return subnet.is_ovn and (not subnet.vlan or (subnet.u2o and subnet.overlay_only))


def _status(reader: Reader, vpc: Vpc, opts: Options, subnets: list[str], peered: tuple[str, ...]) -> Status:
    """Return a Vpc's status, with the load balancer names that Kube-OVN's clients read."""
    name = vpc.metadata.name
    names: dict[str, Any] = {}
    if opts.enable_lb:
        for protocol in PROTOCOLS:
            names[f"{protocol}_load_balancer"] = opts.load_balancer(name, protocol, False)
            names[f"{protocol}_session_load_balancer"] = opts.load_balancer(name, protocol, True)
    conditions = cluster_access.conditions(reader, name, external.conditions(reader, vpc, opts))
    conditions = platform.conditions(reader, vpc, conditions)
    conditions = evpn_status.conditions(reader, Owner("Vpc", name), conditions)
    value = VpcStatus(
        conditions=with_condition(reader, vpc, conditions),
        standby=True,
        default=name == opts.cluster_router,
        default_logical_switch=reader.query(default_switch, name),
        router=name,
        subnets=tuple(subnets),
        vpc_peerings=peered,
        bfd_port=bfd.bfd_status(reader, vpc),
        **external.external_status(reader, vpc, opts),
        **names,
    )
    return Status("Vpc", name, value)


@memoised
def preferred_subnet(reader: Reader, name: str) -> str:
    """Return a custom VPC's `spec.defaultSubnet`, or "" for the default VPC."""
    vpc = reader.get(Vpc, name)
    if vpc is None or name == options(reader).cluster_router:
        return ""
    return vpc.spec.default_subnet


@memoised
def default_switch(reader: Reader, vpc: str) -> str:
    """Return the subnet for a VPC's namespaces that are bound to no subnet, or "".

    `spec.defaultSubnet` applies once that subnet belongs to the VPC, even if the subnet is invalid.
    """
    preferred = reader.query(preferred_subnet, vpc)
    described_as = reader.query(described, preferred) if preferred else None
    if described_as is None or described_as.spec.vpc != vpc:
        preferred = ""
    views = (reader.query(subnet_view, name) for name in reader.query(subnets_of_vpc, vpc))
    return preferred or next((view.name for view in views if view is not None and view.default), "")


@memoised
def vpc_of_namespace(reader: Reader, namespace: str) -> str:
    """Return the VPC whose `spec.namespaces` lists a namespace, or the default VPC."""
    bound = reader.by(VPCS_BY_NAMESPACE, namespace)
    return bound[0] if bound else options(reader).cluster_router


def _namespaces(vpc: Vpc) -> tuple[str, ...]:
    return vpc.spec.namespaces


def _check(reader: Reader, request: Request) -> Iterator[Denial]:
    """Warn that a VPC's deletion waits for its subnets, and reject a new VPC that has a subnet's name."""
    if request.operation == DELETE:
        names = {*reader.query(subnets_of_vpc, request.key), *reader.query(broken_subnets, request.key)}
        if names and request.key == options(reader).cluster_router:
            yield Denial("", f"vpc {request.key} is in use by subnet {abridged(sorted(names))}", FORBIDDEN)
        elif names:
            yield Caution("", deletion.in_use(f"vpc {request.key}", "subnet", sorted(names)))
    elif request.operation == CREATE and reader.get(Subnet, request.key) is not None:
        yield Denial("metadata.name", f"the name is already used by subnet {request.key}", CONFLICT)


def _own_port(row: ActualRow) -> bool:
    """Return whether this feature owns a router port: subnet, peering and BFD ports, but not OVN-IC ports."""
    name = name_of(row)
    router = external_id(row, "lr")
    if not ours(row):
        return False
    return name.startswith(router_port_name(router, "")) or name == bfd_port_name(router)


def _own_load_balancer(row: ActualRow) -> bool:
    return ours(row) and name_of(row).startswith("vpc-") and name_of(row).endswith("-load")


def _port_scopes(row: ActualRow, _: Key) -> tuple[str, ...]:
    """Put BFD and peering ports in the VPC's scope. Ports to subnets are in their subnet's scope instead."""
    router = external_id(row, "lr")
    if name_of(row) == bfd_port_name(router) or row.columns.get("peer"):
        return (vpc_scope(router),)
    return ()


def _group_scopes(row: ActualRow, _: Key) -> tuple[str, ...]:
    return (vpc_scope(bfd.port_of(row).removeprefix(bfd_port_name(""))),)


INDEXES = (Index(VPCS_BY_NAMESPACE, "Vpc", _namespaces),)


FEATURE = Feature(
    name="vpc",
    kinds=(Kind(VPC, Vpc), Kind(NAMESPACE, Namespace)),
    units=(Unit("vpc", "Vpc", _vpc),),
    indexes=INDEXES,
    tables=(delays.TABLE,),
    facts=(
        *load_balancers.FACTS,
        Fact("BFD", routes.BFD_SESSIONS, lambda uuid, key, row: (uuid, True)),
        Fact(
            "BFD",
            states.SESSIONS,
            lambda uuid, key, row: (states.session_key(*map(str, key)), states.session(row)),
        ),
    ),
    owns={
        "Logical_Router": ours,
        "Logical_Router_Port": _own_port,
        "Logical_Router_Static_Route": ours,
        "Logical_Router_Policy": only_marked,  # Subnet and node policies have additional external_ids.
        "Load_Balancer": _own_load_balancer,
        "HA_Chassis_Group": bfd.own_group,
        "HA_Chassis": bfd.own_group,
        "BFD": lambda row: only_marked(row, states.MARKS) or bfd.own_session(row),
    },
    scopes={
        "Logical_Router": lambda row, _: (vpc_scope(name_of(row)),),
        "Logical_Router_Port": _port_scopes,
        "Logical_Router_Static_Route": lambda _, router: (vpc_scope(str(router)),),
        "Logical_Router_Policy": lambda row, router: (vpc_scope(str(router)),) if only_marked(row) else (),
        "Address_Set": lambda row, _: () if subnet_of(row) else (vpc_scope(external_id(row, "vpc")),),
        "BFD": lambda row, _: bfd.session_scopes(row),
        "HA_Chassis_Group": _group_scopes,
        "HA_Chassis": _group_scopes,
    },
    checks=(Check("Vpc", _check),),
    not_in_kube_ovn=(is_exemption, is_source_policy, is_extra_balancer),
)


former_names(__name__, EXTERNAL_VPC="ovnbridge.compile.subnets.foreign:EXTERNAL_VPC")
