"""Decides the next hops of a custom VPC's default routes, and the BFD session that watches the external gateway."""

from __future__ import annotations

import msgspec

from ovnbridge.compile.options import Options, options
from ovnbridge.compile.subnets.view import subnet_view
from ovnbridge.compile.vpcs import next_hops, session_start
from ovnbridge.compile.vpcs.attachments import Attachment, attached_subnets, attachment, gateway_of_family, has_port
from ovnbridge.compile.vpcs.failover import observed, states
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.model import address
from ovnbridge.model.crd.tenant import NO_EGRESS, NODE_EGRESS
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.names import DEFAULT_ROUTE, router_port_name
from ovnbridge.model.ovn import Ref
from ovnbridge.model.tenant_objects import EGRESS, owner_of


class _WatchedSession(msgspec.Struct, frozen=True):
    """The BFD session with which a VPC watches the gateway of the default external subnet."""

    row: Ref
    gateway: str
    state: states.Session


@memoised
def gateway_session_of(reader: Reader, name: str) -> _WatchedSession | None:
    """Return a VPC's session with the external gateway, if it has one."""
    vpc = reader.get(Vpc, name)
    opts = options(reader)
    subnet = opts.external_gateway_switch
    if vpc is None or not wants_bfd(vpc, opts) or subnet not in reader.query(attached_subnets, name):
        return None
    attached = reader.query(attachment, name, subnet)
    if not isinstance(attached, Attachment) or not attached.gateway:
        return None
    port = router_port_name(name, subnet)
    state = observed.state_to_store(reader, port, attached.gateway, attached.chassis)
    return _WatchedSession(Ref("BFD", (port, attached.gateway)), attached.gateway, state)


def restarting_gateway(reader: Reader, vpc: str) -> str:
    """Return the next hop whose BFD session is being restarted, or "". No route may depend on the session then."""
    return _gateway_in_phase(reader, vpc, states.RESET, states.VERIFY)


def withdrawn_gateway(reader: Reader, vpc: str) -> str:
    """Return the next hop whose routes with BFD must be absent from NB, or ""."""
    return _gateway_in_phase(reader, vpc, states.WITHDRAW)


def _gateway_in_phase(reader: Reader, vpc: str, *phases: str) -> str:
    watched = reader.query(gateway_session_of, vpc)
    if watched is None or watched.state.phase not in phases:
        return ""
    return watched.gateway


@memoised
def default_subnet(reader: Reader, name: str, version: int) -> str:
    """Return the external subnet that a custom VPC's default route of one family uses, or "".

    Without a default route in `staticRoutes`, that is the first external subnet with a gateway.
    """
    vpc = reader.get(Vpc, name)
    if vpc is None or name == options(reader).cluster_router:
        return ""
    hops = static_default_hops(vpc, version)
    if not hops and not uses_ports_for_egress(reader, name):
        return ""
    for subnet in reader.query(attached_subnets, name):
        view = reader.query(subnet_view, subnet)
        gateway = gateway_of_family(reader, name, subnet, version)
        in_subnet = view is not None and address.contains(view.cidr_block, ",".join(hops))
        on_link = hops == {gateway} or in_subnet
        if has_port(reader, name, subnet) and (on_link if hops else gateway):
            return subnet
    return ""


@memoised
def uses_ports_for_egress(reader: Reader, name: str) -> bool:
    """Return False for a tenant's VPC that has external ports only for its public addresses."""
    vpc = reader.get(Vpc, name)
    return vpc is None or owner_of(vpc) is None or vpc.metadata.annotation(EGRESS) not in (NO_EGRESS, NODE_EGRESS)


@memoised
def gets_routes(reader: Reader, name: str) -> bool:
    """Return whether the controller routes a VPC to its external gateways."""
    vpc = reader.get(Vpc, name)
    return vpc is None or name == options(reader).cluster_router or vpc.metadata.annotation(DEFAULT_ROUTE) != "false"


def static_default_hops(vpc: Vpc, version: int) -> set[str]:
    """Return the next hops of the default routes of one family in `staticRoutes`."""
    routes = (route for route in vpc.spec.static_routes if route.policy != "policySrc" and not route.route_table)
    return {
        route.next_hop_ip for route in routes if route.cidr.endswith("/0") and address.family(route.cidr) == version
    }


def default_next_hops(reader: Reader, vpc: Vpc, version: int) -> dict[str, Ref | None]:
    """Return the next hops for a custom VPC without a default route, each with the BFD session that guards it."""
    name = vpc.metadata.name
    opts = options(reader)
    if static_default_hops(vpc, version) or not reader.query(gets_routes, name):
        return {}
    subnet = reader.query(default_subnet, name, version)
    if not subnet:
        return {}
    gateway = gateway_of_family(reader, name, subnet, version)
    if version == 6 or subnet != opts.external_gateway_switch or not wants_bfd(vpc, opts):
        return {gateway: None}
    nodes = ecmp_nodes(reader, vpc)
    if gateway == restarting_gateway(reader, name) and not nodes:
        return {gateway: None}
    port = router_port_name(name, subnet)
    hops = [hop for hop in nodes or (gateway,) if reader.query(session_start.may_start, port, hop)]
    if not hops:
        return {gateway: None}
    withdrawn = withdrawn_gateway(reader, name)
    return {hop: Ref("BFD", (port, hop)) for hop in hops if hop != withdrawn}


def ecmp_nodes(reader: Reader, vpc: Vpc) -> tuple[str, ...]:
    """Return the addresses of the nodes that are the next hops of a VPC (`next_hops.py`)."""
    opts = options(reader)
    if not (wants_bfd(vpc, opts) and reader.query(next_hops.wants_ecmp, vpc.metadata.name)):
        return ()
    return next_hops.node_addresses(reader, opts.external_gateway_switch)


def wants_bfd(vpc: Vpc, opts: Options) -> bool:
    """Return whether `enableBfd` applies. It does not in the default VPC."""
    return vpc.spec.enable_bfd and vpc.metadata.name != opts.cluster_router
