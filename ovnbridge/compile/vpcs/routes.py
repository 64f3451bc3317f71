"""Validates and compiles the static routes and policies of a VPC's router.

Besides the routes in the spec, the default VPC gets default routes to the join subnet, and a custom VPC gets source
routes. Other units compile the policies of subnets and nodes.
"""

from __future__ import annotations

import uuid
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Final, NamedTuple, TypeAlias

from ovnbridge.compile import ecmp, source_routes
from ovnbridge.compile.options import Options
from ovnbridge.compile.rows import router_policy, static_route
from ovnbridge.compile.subnets.view import SubnetView, subnet_view
from ovnbridge.compile.vpcs import attachments, cluster_access, default_hops
from ovnbridge.compile.vpcs.evpn.owners import has_vrf
from ovnbridge.engine.items import Fault, Hold, Item
from ovnbridge.engine.reader import Reader
from ovnbridge.model import match
from ovnbridge.model.address import family, host_family, split
from ovnbridge.model.crd.vpc import PolicyRoute, StaticRoute, Vpc
from ovnbridge.model.ovn import Columns, Ref

BFD_SESSIONS: Final = "BfdSession"
"""World table: the UUIDs of the BFD rows in NB, which a route's `bfdId` can refer to."""

_ROUTE_POLICY: Final = {"": "dst-ip", "policyDst": "dst-ip", "policySrc": "src-ip"}
_SYMMETRIC: Final = "ecmp_symmetric_reply"
_HIGHEST_PRIORITY: Final = 32767
_EVERYWHERE: Final = {4: "0.0.0.0/0", 6: "::/0", None: ""}
_HALVES: Final = {4: ("0.0.0.0/1", "128.0.0.0/1"), 6: ("::/1", "8000::/1"), None: ()}
_PLAIN: Final[Columns] = {"bfd": None, "options": {}}


class _RouteKey(NamedTuple):
    """What identifies a static route of a router. `policy` is `dst-ip` or `src-ip`."""

    table: str
    policy: str
    prefix: str
    nexthop: str


_TableAndFamily: TypeAlias = tuple[str, int | None]


def route_problem(route: StaticRoute) -> str:
    """Return the validation error of a static route, or ""."""
    if route.policy not in _ROUTE_POLICY:
        return f"{route.policy!r} in staticRoutes is neither policyDst nor policySrc"
    if family(route.cidr) is None:
        return f"{route.cidr!r} in staticRoutes is neither a CIDR nor an address"
    if host_family(route.next_hop_ip) is None:
        return f"nextHopIP {route.next_hop_ip!r} in staticRoutes is not an address"
    if route.ecmp_mode not in ("", _SYMMETRIC):
        return f"ecmpMode {route.ecmp_mode!r} in staticRoutes is not {_SYMMETRIC}"
    if route.bfd_id and not _is_uuid(route.bfd_id):
        return f"bfdId {route.bfd_id!r} in staticRoutes is not a UUID"
    return ""


def _is_uuid(text: str) -> bool:
    try:
        return str(uuid.UUID(text)) == text
    except ValueError:
        return False


def _waits_for_bfd(reader: Reader, route: StaticRoute) -> bool:
    """Return whether a route's BFD session does not exist.

    OVSDB would silently drop the weak reference, and the route would be used even while its next hop is down.
    """
    return bool(route.bfd_id) and reader.get(BFD_SESSIONS, route.bfd_id) is None


def obstacles(reader: Reader, vpc: Vpc) -> Iterator[Fault]:
    """Yield an error for each route whose BFD session does not exist yet."""
    for number, route in enumerate(vpc.spec.static_routes):
        if not route_problem(route) and _waits_for_bfd(reader, route):
            message = f"no BFD session has the UUID {route.bfd_id}: the route to {route.cidr} is not installed yet"
            yield Fault(f"spec.staticRoutes[{number}].bfdId", message, waits=True)


def policy_problem(route: PolicyRoute) -> str:
    """Return the validation error of a policy route, or ""."""
    if route.action not in ("allow", "drop", "reroute"):
        return f"{route.action!r} in policyRoutes must be allow, drop or reroute"
    if not 0 <= route.priority <= _HIGHEST_PRIORITY:
        return f"priority {route.priority} in policyRoutes is not between 0 and {_HIGHEST_PRIORITY}"
    if not route.match.strip():
        return "match in policyRoutes is empty"
    if error := match.problem(route.match):
        return f"match {route.match!r} in policyRoutes: {error}"
    if route.action == "reroute" and not all(map(host_family, _hops(route))):
        return f"nextHopIP {route.next_hop_ip!r} in policyRoutes is not a list of addresses"
    return ""


def faults(vpc: Vpc) -> Iterator[Fault]:
    """Yield the errors in a VPC's routes and policies that can be found from the spec alone."""
    for number, given in enumerate(vpc.spec.static_routes):
        if error := route_problem(given):
            yield Fault(f"spec.staticRoutes[{number}]", error)
    for number, route in enumerate(vpc.spec.policy_routes):
        if error := policy_problem(route):
            yield Fault(f"spec.policyRoutes[{number}]", error)
    actions: dict[tuple[int, str], tuple[str, tuple[str, ...]]] = {}
    for number, route in enumerate(vpc.spec.policy_routes):
        effect = (route.action, _hops(route))
        if actions.setdefault((route.priority, route.match), effect) != effect:
            message = f"policyRoutes has different actions for priority {route.priority} and match {route.match!r}"
            yield Fault(f"spec.policyRoutes[{number}]", message)


def _hops(route: PolicyRoute) -> tuple[str, ...]:
    """Return the next hops of a `reroute` policy. Other actions have none."""
    if route.action != "reroute":
        return ()
    return tuple(hop.strip() for hop in route.next_hop_ip.split(","))


def static_routes(reader: Reader, vpc: Vpc, opts: Options, subnets: list[SubnetView]) -> Iterator[Item]:
    """Yield the router's static routes. Several next hops for one prefix form an ECMP route."""
    router = vpc.metadata.name
    wanted: dict[_RouteKey, Columns] = {}
    # On unpatched OVN, source routes would hide the routes to the external gateway, to the nodes and to a fabric.
    has_way_out = _uses_external_gateway(reader, router) or reader.query(cluster_access.has_access, router)
    by_source = opts.vpc_source_routes and not has_way_out and not has_vrf(reader, router)
    if router == opts.cluster_router:
        wanted |= dict.fromkeys(_default_routes(reader, vpc, opts), _PLAIN)
    elif by_source:
        wanted |= dict.fromkeys(_unspecified(vpc, _source_routes(subnets)), _PLAIN)
    yield from source_routes.policies(reader, vpc)
    specified = _specified_routes(reader, vpc)
    wanted |= specified.routes
    yield from specified.holds
    if router != opts.cluster_router and not by_source and specified.is_complete:
        # An invalid route keeps its previous row. An additional default route would take half of its traffic.
        wanted |= dict(_external_routes(reader, vpc, subnets, wanted))
        wanted |= dict.fromkeys(_link_defaults(reader, router, subnets, wanted), _PLAIN)
        halves = _halves_of_bfd_defaults(wanted)
        covered = _with_default_route(wanted) - set(map(_table_and_family, halves))
        wanted |= halves
        wanted |= dict.fromkeys(_last_resort_routes(subnets, covered), _PLAIN)
    wanted |= dict.fromkeys(_unspecified(vpc, _link_service_routes(reader, router, subnets)), _PLAIN)
    wanted |= dict.fromkeys(_neighbour_routes(reader, router, subnets, wanted), _PLAIN)
    paths = Counter((key.table, key.policy, key.prefix) for key in wanted)
    for (table, policy, prefix, nexthop), columns in wanted.items():
        hashed = ecmp.route_columns(reader, nexthop, paths[table, policy, prefix])
        yield static_route(router, prefix, nexthop, policy=policy, table=table, ids=None, **columns, **hashed)


def _uses_external_gateway(reader: Reader, router: str) -> bool:
    return any(reader.query(default_hops.default_subnet, router, version) for version in (4, 6))


def _unspecified(vpc: Vpc, routes: Iterable[_RouteKey]) -> list[_RouteKey]:
    """Return the generated routes for whose table and prefix the spec has no route."""
    specified = {(route.route_table, _ROUTE_POLICY.get(route.policy), route.cidr) for route in vpc.spec.static_routes}
    return [route for route in routes if (route.table, route.policy, route.prefix) not in specified]


class _SpecifiedRoutes(NamedTuple):
    """The result of `spec.staticRoutes`. It is not complete while a route is invalid or waits for its BFD session."""

    routes: dict[_RouteKey, Columns]
    holds: list[Hold]
    is_complete: bool


def _specified_routes(reader: Reader, vpc: Vpc) -> _SpecifiedRoutes:
    """Return the routes of `staticRoutes`. They are incomplete if one is invalid or waits for its BFD row."""
    router = vpc.metadata.name
    as_policies = source_routes.replaced(reader, vpc)
    nodes = default_hops.ecmp_nodes(reader, vpc)
    routes: dict[_RouteKey, Columns] = {}
    holds = []
    are_valid = True
    for given in vpc.spec.static_routes:
        if route_problem(given):
            are_valid = False
            continue
        if given.policy == "policySrc" and given.cidr in as_policies:
            continue
        if given.policy == "policySrc" and given.bfd_id and given.next_hop_ip in nodes:
            continue  # Kube-OVN writes its ECMP routes into the spec. The default routes replace them.
        key = _RouteKey(given.route_table, _ROUTE_POLICY[given.policy], given.cidr, given.next_hop_ip)
        if _waits_for_bfd(reader, given):
            holds.append(Hold(Ref("Logical_Router_Static_Route", (router, *key))))
        elif not given.bfd_id:
            routes[key] = _PLAIN
        elif given.next_hop_ip != default_hops.withdrawn_gateway(reader, router):
            is_restarting = given.next_hop_ip == default_hops.restarting_gateway(reader, router)
            routes[key] = {"bfd": None if is_restarting else given.bfd_id, "options": {_SYMMETRIC: "true"}}
    return _SpecifiedRoutes(routes, holds, is_complete=are_valid and not holds)


def _default_routes(reader: Reader, vpc: Vpc, opts: Options) -> Iterator[_RouteKey]:
    """Yield the default VPC's default routes, for the main table and each table that its static routes name."""
    join = reader.query(subnet_view, opts.node_switch)
    if join is None:
        return
    tables = dict.fromkeys(["", *(route.route_table for route in vpc.spec.static_routes)])
    for gateway in join.gateway.split(","):
        for table in tables:
            yield _RouteKey(table, "dst-ip", _EVERYWHERE[family(gateway)], gateway)


def _source_routes(subnets: list[SubnetView]) -> Iterator[_RouteKey]:
    """Yield a custom VPC's source routes: one per subnet CIDR in the subnet's route table, and one in the main table.

    A user's route for the same prefix replaces the generated one. Otherwise ECMP would drop half of the traffic at the
    gateway address.

    Kube-OVN's patched OVN prefers all destination routes to source routes. Unpatched OVN compares prefix lengths, so a
    source route hides default routes and subnets with a shorter prefix. `_last_resort_routes` replaces them there.
    """
    for subnet in subnets:
        if not subnet.is_ovn:
            continue
        for cidr, gateway in subnet.pairs():
            if subnet.needs_router or subnet.u2o:
                yield _RouteKey("", "src-ip", cidr, gateway)
            yield _RouteKey(subnet.route_table, "src-ip", cidr, gateway)


def _is_default(route: _RouteKey) -> bool:
    return route.policy == "dst-ip" and route.prefix.endswith("/0")


def _table_and_family(route: _RouteKey) -> _TableAndFamily:
    return route.table, family(route.prefix)


def _with_default_route(routes: Iterable[_RouteKey]) -> set[_TableAndFamily]:
    """Return each route table and address family that has a default route."""
    return {_table_and_family(route) for route in routes if _is_default(route)}


def _external_routes(
    reader: Reader, vpc: Vpc, subnets: list[SubnetView], given: Collection[_RouteKey]
) -> Iterator[tuple[_RouteKey, Columns]]:
    """Yield default routes to the external gateway, for each route table and address family that has none."""
    covered = _with_default_route(given)
    for version in (4, 6):
        for hop, session in default_hops.default_next_hops(reader, vpc, version).items():
            for table in _route_tables(subnets):
                if (table, version) not in covered:
                    yield _RouteKey(table, "dst-ip", _EVERYWHERE[version], hop), {"bfd": session, "options": {}}


def _route_tables(subnets: list[SubnetView]) -> list[str]:
    return list(dict.fromkeys(("", *(subnet.route_table for subnet in subnets))))


def _link_defaults(
    reader: Reader, router: str, subnets: list[SubnetView], given: Collection[_RouteKey]
) -> list[_RouteKey]:
    """Return default routes to the nodes for a VPC with cluster access, where it has no way out of its own."""
    covered = _with_default_route(given)
    return [
        _RouteKey(table, "dst-ip", _EVERYWHERE[link.version], link.node)
        for link in reader.query(cluster_access.routed_links, router)
        for table in _route_tables(subnets)
        if (table, link.version) not in covered
    ]


def _link_service_routes(reader: Reader, router: str, subnets: list[SubnetView]) -> Iterator[_RouteKey]:
    for cidr, hop in cluster_access.service_routes(reader, router):
        yield from (_RouteKey(table, "dst-ip", cidr, hop) for table in _route_tables(subnets))


def _neighbour_routes(
    reader: Reader, router: str, subnets: list[SubnetView], given: Collection[_RouteKey]
) -> list[_RouteKey]:
    """Return a host route to each physical IPv6 gateway that no route uses.

    OVN sends the neighbour solicitation for a next hop to the right multicast group only if a static route has that
    next hop. The policies of NAT rules and of U2O subnets need the gateway's MAC address too.
    """
    gateways = set()
    for name in reader.query(attachments.attached_subnets, router):
        if attachments.has_port(reader, router, name):
            _, gateway = reader.query(attachments.gateways, router, name)
            gateways.add(gateway)
    for subnet in subnets:
        _, router_address = split(subnet.u2o_ip)
        if subnet.is_ovn and not subnet.logical and router_address:
            _, gateway = split(subnet.gateway)
            gateways.add(gateway)
    unused = gateways - {"", *(route.nexthop for route in given)}
    return [_RouteKey("", "dst-ip", f"{gateway}/128", gateway) for gateway in sorted(unused)]


def _halves_of_bfd_defaults(given: Mapping[_RouteKey, Columns]) -> dict[_RouteKey, Columns]:
    """Return two routes of length 1 for each default route, in the tables whose default routes all depend on BFD.

    While the sessions are down, only a last-resort route lets packets reach the router's policies. While one is up,
    these longer prefixes keep the last-resort route out of use. OVN has no lower priority for a default route.
    """
    excluded = _with_default_route(route for route, columns in given.items() if not columns["bfd"])
    # A user's route of length 1 would compete with a half.
    excluded |= {_table_and_family(route) for route in given if route.prefix.endswith("/1")}
    halves = {}
    for route, columns in given.items():
        if _is_default(route) and _table_and_family(route) not in excluded:
            for prefix in _HALVES[family(route.prefix)]:
                halves[route._replace(prefix=prefix)] = columns
    return halves


def _last_resort_routes(subnets: list[SubnetView], covered: set[_TableAndFamily]) -> list[_RouteKey]:
    """Return a default route for each route table and address family that is not `covered`.

    These routes replace source routes: they let packets without a matching route reach the router's policies. The next
    hop is the router's own address, so a packet that no policy reroutes is dropped.
    """
    routes: dict[_TableAndFamily, _RouteKey] = {}
    routed = [subnet for subnet in subnets if subnet.is_ovn and subnet.needs_router]
    # U2O subnets come last, because the router would ask the physical network for the next hop.
    for subnet in sorted(routed, key=lambda subnet: not subnet.logical):
        own_addresses = subnet.gateway if subnet.logical else subnet.u2o_ip
        for own_address in filter(None, split(own_addresses)):
            version = family(own_address)
            for table in dict.fromkeys(("", subnet.route_table)):
                routes.setdefault((table, version), _RouteKey(table, "dst-ip", _EVERYWHERE[version], own_address))
    return [route for table_and_family, route in routes.items() if table_and_family not in covered]


def policy_routes(vpc: Vpc) -> Iterator[Item]:
    """Yield the policies in `spec.policyRoutes`."""
    router = vpc.metadata.name
    for route in vpc.spec.policy_routes:
        if policy_problem(route):
            continue
        hops = set(_hops(route))
        # OVN ignores a policy with next hops of both families. A `//` comment would hide text appended to the match.
        if len(hops) > 1 and len(set(map(host_family, hops))) == 1 and "//" not in route.match:
            yield from ecmp.policies(router, route.priority, route.match, hops)
        else:
            yield router_policy(router, route.priority, route.match, route.action, hops)
