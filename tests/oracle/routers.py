"""The logical routers of VPCs."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from typing import Any

from tests.oracle import subnets, vpcs
from tests.oracle.addresses import family, parts
from tests.oracle.egress import policy
from tests.oracle.rows import Ref, Row, dotted, row
from tests.oracle.subnets import cidrs, gateway
from tests.oracle.switches import router_port, uplink_pair
from tests.oracle.world import OVN, Drawn, Json, World, chassis, labels, name, ready, spec, status


def router(vpc: Json, world: World) -> Iterator[Row]:
    options = {"mac_binding_age_threshold": "300", "dynamic_neigh_routers": "true"}
    own = subnets.of_vpc(world, name(vpc))
    if not (spec(vpc).get("enableExternal") or spec(vpc).get("vpcPeerings") or any(map(subnets.u2o, own))):
        options["always_learn_from_arp_request"] = "false"
    yield row("Logical_Router", name=name(vpc), options=options)


def peerings(vpc: Json, drawn: Drawn) -> Iterator[Row]:
    for peering in spec(vpc).get("vpcPeerings") or ():
        own, remote = name(vpc), peering["remoteVpc"]
        mac, networks = drawn.router_macs[f"{own}-{remote}"], parts(peering["localConnectIP"])
        yield router_port(own, f"{own}-{remote}", mac, networks, peer=f"{remote}-{own}")


def static_routes(vpc: Json, world: World) -> list[Row]:
    policies = {"policyDst": "dst-ip", "policySrc": "src-ip"}
    wanted: dict[tuple[str, str, str, str], None] = {}
    for route in spec(vpc).get("staticRoutes") or ():
        wanted[(route["routeTable"], policies[route["policy"]], route["cidr"], route["nextHopIP"])] = None
    if name(vpc) == world.flags.cluster_router:
        join = world.subnet(world.flags.node_switch)
        for table in ["", *(r["routeTable"] for r in spec(vpc).get("staticRoutes") or ())]:
            for cidr in cidrs(join):
                anywhere = "0.0.0.0/0" if family(cidr) == 4 else "::/0"
                wanted[(table, "dst-ip", anywhere, gateway(join, cidr))] = None
    elif vpcs.external_subnets(vpc) and not any(key[:3] == ("", "dst-ip", "0.0.0.0/0") for key in wanted):
        wanted |= dict.fromkeys(_default_routes(vpc, world, wanted))
    else:
        wanted |= dict.fromkeys(_source_routes(vpc, world))
    # Kube-OVN has no route to the IPv6 gateway of a U2O subnet: docs/reference/differences.md
    for subnet in filter(subnets.u2o, subnets.of_vpc(world, name(vpc))):
        for hop in (gateway(subnet, cidr) for cidr in cidrs(subnet) if family(cidr) == 6):
            if not any(key[3] == hop for key in wanted):
                wanted[("", "dst-ip", f"{hop}/128", hop)] = None
    place = ("Logical_Router", name(vpc), "static_routes")
    return [
        row("Logical_Router_Static_Route", place, route_table=table, policy=policy, ip_prefix=prefix, nexthop=hop)
        for table, policy, prefix, hop in wanted
    ]


def _source_routes(vpc: Json, world: World) -> list[tuple[str, str, str, str]]:
    routes = []
    for subnet in subnets.of_vpc(world, name(vpc)):
        for cidr in cidrs(subnet):
            routes.append((spec(subnet).get("routeTable", ""), "src-ip", cidr, gateway(subnet, cidr)))
            if subnets.routed(subnet):
                routes.append(("", "src-ip", cidr, gateway(subnet, cidr)))
    return routes


def _default_routes(vpc: Json, world: World, given: Any) -> Iterator[tuple[str, str, str, str]]:
    """Default routes replace the source routes of a VPC with an external port: docs/reference/differences.md."""
    own, external = subnets.of_vpc(world, name(vpc)), world.subnet(vpcs.external_subnets(vpc)[0])
    hops = {(table, 4): spec(external)["gateway"] for table in ["", *(spec(s).get("routeTable", "") for s in own)]}
    # The remaining default routes drop: they lead to the router itself, on a U2O subnet only if there is no other.
    for subnet in sorted(filter(subnets.routed, own), key=subnets.u2o):
        router_addresses = spec(subnet)["gateway"]
        if subnets.u2o(subnet):
            router_addresses = status(subnet)["u2oInterconnectionIP"]
        for hop in parts(router_addresses):
            for table in ("", spec(subnet).get("routeTable", "")):
                hops.setdefault((table, family(hop)), hop)
    routes = ((table, "dst-ip", "0.0.0.0/0" if version == 4 else "::/0", hop) for (table, version), hop in hops.items())
    return (route for route in routes if not any(key[:3] == route[:3] for key in given))


def gateway_chassis(world: World) -> list[str]:
    return [chassis(n) for n in world.nodes() if labels(n).get(f"{OVN}/external-gw") == "true" and chassis(n)]


def policy_routes(vpc: Json) -> Iterator[Row]:
    for route in spec(vpc).get("policyRoutes") or ():
        made = policy(name(vpc), route["priority"], route["match"], parts(route.get("nextHopIP", "")))
        yield made._replace(columns={**made.columns, "action": route["action"]})


def overlay_cidrs(vpc: Json, world: World) -> Iterator[Row]:
    mine = subnets.of_vpc(world, name(vpc))
    own = [c for s in mine if subnets.overlay(s) for c in cidrs(s)]
    for version in (4, 6) if own or any(map(subnets.overlay_only, mine)) else ():
        held = sorted(c for c in own if family(c) == version)
        ids = {"isU2OOverlayCIDRs": "true", "vpc": name(vpc)}
        yield row("Address_Set", name=dotted(f"{name(vpc)}.u2o_overlay_cidrs.ip{version}"), addresses=held, ids=ids)


def bfd_port(vpc: Json, world: World, drawn: Drawn) -> Iterator[Row]:
    if not (nodes := status(vpc)["bfdPort"].get("nodes")):
        return
    port = f"bfd@{name(vpc)}"
    columns: dict[str, Any] = {"options": {"bfd-only": "true"}, "ha_chassis_group": Ref("HA_Chassis_Group", port)}
    yield router_port(name(vpc), port, drawn.router_macs[port], parts(spec(vpc)["bfdPort"]["ip"]), **columns)
    yield row("HA_Chassis_Group", name=port, ids={"lrp": port})
    known = {name(node): chassis(node) for node in world.nodes()}
    for index, node in enumerate(nodes):
        place = ("HA_Chassis_Group", port, "ha_chassis")
        yield row("HA_Chassis", place, {"group": port}, chassis_name=known[node], priority=100 - index)


def externals(vpc: Json, world: World) -> Iterator[Row]:
    if name(vpc) == world.flags.cluster_router:
        return
    for external in vpcs.external_subnets(vpc):
        port, subnet = f"{name(vpc)}-{external}", world.subnet(external)
        eip = world.one("ovn-eips", port)
        assert eip is not None
        fields = status(eip)
        masks = {family(c): c.partition("/")[2] for c in cidrs(subnet)}
        networks = [f"{fields[k]}/{masks[v]}" for v, k in ((4, "v4Ip"), (6, "v6Ip")) if fields.get(k)]
        # Kube-OVN sets neither gateway_mtu nor nat-addresses: docs/reference/differences.md
        routed = (subnet, *filter(subnets.routed, subnets.of_vpc(world, name(vpc))))
        mtus = [spec(one)["mtu"] for one in routed if spec(one).get("mtu")]
        options = {"gateway_mtu": str(min(mtus))} if mtus else {}
        inner, outer = uplink_pair(external, name(vpc), fields["macAddress"], networks, options=options)
        outer.columns["options"]["nat-addresses"] = "router"
        yield from (inner, outer)
        able = gateway_chassis(world)
        able.sort(key=lambda one: hashlib.sha256(f"{name(vpc)}{one}".encode()).hexdigest())
        # Kube-OVN lists all of them: docs/reference/differences.md
        working = [one for one in able if any(chassis(node) == one and ready(node) for node in world.nodes())]
        able = [one for one in able if one in able[:3] or one in working[:3]]
        for index, one in enumerate(able):
            columns = {"name": f"{port}-{one}", "chassis_name": one, "priority": 100 - index}
            yield Row(
                "Gateway_Chassis",
                {**columns, "external_ids": {"lrp": port}},
                ("Logical_Router_Port", port, "gateway_chassis"),
            )
