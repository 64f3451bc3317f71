"""Connects an underlay subnet to its VPC's router (U2O): the router's address, its policies and their address sets.

This is a separate unit, so that adding or removing a node does not recompile switches.
"""

from __future__ import annotations

from collections.abc import Iterator

from ovnbridge.compile import group_names, priorities
from ovnbridge.compile.addresses.claim import Claimed, claimed
from ovnbridge.compile.lease import OWNER_NAMESPACE
from ovnbridge.compile.nodes.node import NodeView, node_names, node_view
from ovnbridge.compile.options import Options, options, service_cidrs
from ovnbridge.compile.ownership import marked_with
from ovnbridge.compile.rows import address_set, port_group, router_policy
from ovnbridge.compile.subnets.spec import accepted_spec, described
from ovnbridge.compile.subnets.view import SubnetView, leaving, subnet_view
from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.items import Claim, Item, Row
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.ipam import AddressRequest, Mode
from ovnbridge.model.address import family, split
from ovnbridge.model.crd.subnet import Subnet, SubnetSpec
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.names import U2O_PREFIX, named_set, overlay_set, u2o_owner
from ovnbridge.model.resource import SUBNET


def _u2o(reader: Reader, name: str) -> Iterator[Item]:
    """Allocate an underlay subnet's router address, and compile its policies once it has one."""
    view = reader.query(subnet_view, name)
    subnet = reader.query(described, name)
    spec = reader.query(accepted_spec, name)
    if view is None or not view.u2o or not view.is_ovn or not isinstance(spec, SubnetSpec):
        return
    if reader.get(Vpc, view.vpc) is None or subnet is None:
        return
    if reader.query(leaving, name):
        return
    owner = u2o_owner(view.vpc, name)
    yield from own_address(reader, owner, name, spec.u2o_interconnection_ip).items
    if not view.u2o_ip:
        return
    opts = options(reader)
    if not view.logical:
        views = (reader.query(node_view, node) for node in reader.query(node_names))
        nodes = list(filter(None, views))
        yield from _node_address_sets(view, nodes)
        yield from _policies(view, opts)
        if ungrouped(view, opts):
            for node in nodes:
                yield from _without_load_balancer(reader, view, node)


def own_address(reader: Reader, owner: str, subnet: str, addresses: str = "") -> Claimed:
    """Claim an address for the subnet's own use. `addresses` is a static `v4`, `v6` or `v4,v6`, or ""."""
    request = AddressRequest(
        subnets=(subnet,),
        addresses=(addresses,) if addresses else (),
        mode=Mode.AMEND,
        pod=owner,
        namespace=OWNER_NAMESPACE,
    )
    result = claimed(reader, ("Subnet", subnet), owner, request, part=owner)
    if waits_for_former_router(owner, result.refusal):
        return Claimed(None, tuple(item for item in result.items if isinstance(item, Claim)))
    return result


def waits_for_former_router(owner: str, refusal: str) -> bool:
    """Return whether a U2O address is refused only because the subnet's former VPC is about to release it."""
    return owner.startswith(U2O_PREFIX) and f" used by {U2O_PREFIX}" in refusal


def ungrouped(view: SubnetView, opts: Options) -> bool:
    """Return whether a U2O subnet has no load balancers, so that its pods reach Services through their node.

    Such pods are added to the port group of their subnet and node.
    """
    lacks = not (view.enable_lb and opts.enable_lb)
    return lacks and bool(view.u2o_ip) and not view.logical and view.vpc == opts.cluster_router


def _node_address_sets(view: SubnetView, nodes: list[NodeView]) -> Iterator[Item]:
    """Yield the address sets of the node addresses, which underlay pods reach through the physical network."""
    for version in (4, 6):
        name = _exclude_set(view, version)
        hosts: set[str] = set()
        for node in nodes:
            hosts.update(host for host in node.addresses if family(host) == version)
        yield address_set(name, {"subnet": view.name, "isU2ORoutePolicy": "true"}, hosts)


def _exclude_set(view: SubnetView, version: int) -> str:
    return named_set(view.name, f"u2o_exclude_ip.ip{version}")


def _policies(view: SubnetView, opts: Options) -> Iterator[Item]:
    """Yield the router policies that divide a U2O subnet's traffic between OVN and the physical gateway."""
    ids = {"subnet": view.name, "isU2ORoutePolicy": "true"}
    if view.overlay_only:
        ids["isU2OOverlayOnlyRoutePolicy"] = "true"
    in_default_vpc = view.vpc == opts.cluster_router
    for cidr, gateway in view.pairs():
        version = family(cidr) or 4
        if version not in map(family, view.u2o_ip.split(",")):
            continue
        source = f"ip{version}.src == {cidr}"
        target = f"ip{version}.dst == {cidr}"
        overlay = overlay_set(view.vpc, version)
        if in_default_vpc or view.overlay_only:
            nodes = f"ip{version}.dst == ${_exclude_set(view, version)} && {source}"
            yield _policy(view, priorities.UNDERLAY_TO_NODE, nodes, gateway, ids)
        if view.overlay_only:
            yield _policy(view, priorities.UNDERLAY_INSIDE, f"{source} && {target}", "", ids)
            yield _policy(view, priorities.UNDERLAY_TO_PHYSICAL, source, gateway, ids)
            yield _policy(view, priorities.TO_UNDERLAY, f"ip{version}.src == ${overlay} && {target}", "", ids)
        else:
            if in_default_vpc:
                yield _policy(view, priorities.TO_UNDERLAY, target, "", ids)
            yield _policy(view, priorities.SUBNET_EGRESS, source, gateway, ids)


def _policy(view: SubnetView, priority: int, match: str, hop: str, ids: dict[str, str]) -> Row:
    if hop:
        return router_policy(view.vpc, priority, match, "reroute", {hop}, ids)
    return router_policy(view.vpc, priority, match, "allow", (), ids)


def _without_load_balancer(reader: Reader, view: SubnetView, node: NodeView) -> Iterator[Item]:
    group = group_names.group_of(reader, view.name, node.name)
    yield port_group(group, {"lr": view.vpc, "ls": view.name, "u2o": "true"})
    families = {family(cidr) for cidr, _ in view.pairs()}
    for service in reader.query(service_cidrs):
        version = family(service)
        v4_hop, v6_hop = split(node.join)
        hop = v4_hop if version == 4 else v6_hop
        if version in families and hop:
            match = f"ip{version}.src == ${group}_ip{version} && ip{version}.dst == {service}"
            more = {"isU2ORoutePolicy": "true", "isU2ONoLBRoutePolicy": "true", "node": node.name, "svcCidr": service}
            external_ids = {"subnet": view.name, **more}
            yield _policy(view, priorities.UNDERLAY_TO_SERVICE, match, hop, external_ids)


FEATURE = Feature(
    name="u2o",
    kinds=(Kind(SUBNET, Subnet),),
    units=(Unit("u2o", "Subnet", _u2o),),
    owns={"Port_Group": marked_with("u2o"), "Address_Set": marked_with("isU2OOverlayCIDRs", "isU2ORoutePolicy")},
    not_in_kube_ovn=(),
)
