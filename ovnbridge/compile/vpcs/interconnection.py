"""Compiles the default VPC's ports on the transit switches of OVN-IC.

The ic-controller role reads the ConfigMap `ovn-ic-config` and the shared IC databases. It writes this cluster's zone
name, gateway nodes and transit switch addresses to an annotation of the default Vpc. OVN's `ovn-ic` daemon creates the
transit switches and the routes to other clusters.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

import msgspec

from ovnbridge.compile import inherited, priorities
from ovnbridge.compile.nodes.chassis import chassis_of
from ovnbridge.compile.nodes.node import node_names
from ovnbridge.compile.options import external_id, options, ours, router_mac
from ovnbridge.compile.ownership import name_of
from ovnbridge.compile.rows import gateway_chassis, router_policy, router_port, uplink_port
from ovnbridge.engine.diff import ActualRow
from ovnbridge.engine.feature import Fact, Feature, Kind, Write
from ovnbridge.engine.items import Hold, Item, Labels, Member
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.model.address import family, normalise, overlaps, split
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.interconnection import ANNOTATION, Interconnection, is_transit_switch, parse
from ovnbridge.model.kube import Node
from ovnbridge.model.ovn import Key, Value
from ovnbridge.model.resource import NODE, SUBNET, VPC

GATEWAY: Final = "ovn.kubernetes.io/ic-gw"
"""Label of the interconnection gateway nodes. Their agents set `ovn-is-interconn` in Open vSwitch."""
_SWITCH: Final = "TransitSwitch"
"""World table: the transit switches that ovn-ic created in this cluster's NB."""
_ROUTE: Final = "LearnedRoute"
"""World table: `LearnedRoute` by UUID."""
_PORTS: Final = "interconnection/ports"
_LEARNED: Final = "interconnection/learned"
"""Hold scopes of the controller's rows and of ovn-ic's rows. The latter are deleted only when the cluster leaves."""


class LearnedRoute(msgspec.Struct, frozen=True):
    """A route to another cluster that ovn-ic learned."""

    prefix: str
    origin: str


@memoised
def interconnection(reader: Reader) -> Interconnection | None:
    """Return the interconnection settings, or None if the default Vpc has no such annotation."""
    vpc = reader.get(Vpc, options(reader).cluster_router)
    return parse(vpc.metadata.annotation(ANNOTATION)) if vpc is not None else None


def _cluster(reader: Reader, name: str) -> Iterator[Item]:
    if name != options(reader).cluster_router or reader.get(Vpc, name) is None:
        return
    wanted = reader.query(interconnection)
    if wanted is None:  # Kube-OVN may have connected the cluster.
        yield Hold(_PORTS)
    if wanted is None or wanted.zone:
        yield Hold(_LEARNED)
    if wanted is None:
        return
    exchange = str(bool(wanted.zone) and wanted.routes).lower()
    settings = {"ic-route-adv": exchange, "ic-route-learn": exchange}
    if wanted.zone:
        settings["ic-route-blacklist"] = ",".join(_blacklist(reader, wanted.remote))
        yield from _ports(reader, name, wanted)
    for key, value in settings.items():
        yield Member("NB_Global", (), "options", key, entry=value)


def _blacklist(reader: Reader, remote: tuple[str, ...]) -> list[str]:
    """Return the prefixes that ovn-ic must neither advertise nor learn.

    These are the node addresses, the join subnet, subnets with `disableInterConnection`, and CIDRs that overlap with
    another cluster's.
    """
    prefixes: set[str] = set()
    for key in reader.keys("Subnet"):
        subnet = reader.get(Subnet, key)
        if subnet is None:
            continue
        private = subnet.spec.disable_inter_connection or key == options(reader).node_switch
        for cidr in filter(None, split(subnet.spec.cidr_block)):
            overlapping = [other for other in remote if overlaps(cidr, other)]
            if overlapping or private:
                prefixes.update((cidr, *overlapping))
    for name in reader.query(node_names):
        node = reader.get(Node, name)
        if node is None:
            continue
        for entry in node.status.addresses or ():
            if entry.type == "InternalIP" and family(entry.address):
                prefixes.add(_host_prefix(entry.address))
    return sorted(prefixes)


def _host_prefix(address: str) -> str:
    return f"{address}/{32 if family(address) == 4 else 128}"


def _ports(reader: Reader, router: str, wanted: Interconnection) -> Iterator[Item]:
    """Yield a router port and a switch port per transit switch, spreading the active gateways over the nodes."""
    reported = (reader.query(chassis_of, node) for node in wanted.gateways)
    chassis = list(filter(None, reported))
    for index, (switch, addresses) in enumerate(sorted(wanted.switches.items())):
        if reader.get(_SWITCH, switch) is None or not chassis:
            continue
        port = f"{wanted.zone}-{switch}"
        columns: dict[str, Value] = {"networks": frozenset(addresses)}
        ids = inherited.port_ids(reader, port)
        yield router_port(port, router, router_mac(reader, port), columns, ids, members=("gateway_chassis",))
        yield uplink_port(f"{switch}-{wanted.zone}", switch, port)
        first = index % len(chassis)
        yield from gateway_chassis(port, inherited.in_order(reader, port, chassis[first:] + chassis[:first]))


def _gateway_label(reader: Reader, name: str) -> Iterator[Item]:
    node = reader.get(Node, name)
    wanted = reader.query(interconnection)
    if node is None or wanted is None:
        return
    gateway = bool(wanted.zone) and name in wanted.gateways
    if gateway or node.metadata.label(GATEWAY):
        yield Labels("Node", name, {GATEWAY: "true" if gateway else "false"})


def _policy(reader: Reader, uuid: str) -> Iterator[Item]:
    """Yield a policy that exempts traffic to another cluster from the egress policies."""
    route = reader.get(LearnedRoute, uuid)
    if route is not None and reader.query(interconnection) is not None:
        # ovn-ic writes a port's address with its prefix length.
        match = f"ip{family(route.prefix)}.dst == {normalise(route.prefix)}"
        yield router_policy(
            options(reader).cluster_router, priorities.INTERCONNECTION, match, "allow", (), {"origin": route.origin}
        )


def _transit_switch(_uuid: str, key: Key, row: Mapping[str, Any]) -> tuple[str, bool | None]:
    return str(key), True if (row.get("other_config") or {}).get("interconn-ts") else None


def _learned_route(uuid: str, _key: Key, row: Mapping[str, Any]) -> tuple[str, LearnedRoute | None]:
    if "ic-learned-route" not in (row.get("external_ids") or {}):
        return uuid, None
    return uuid, LearnedRoute(str(row["ip_prefix"]), (row.get("options") or {}).get("origin", ""))


def _own_port(row: ActualRow) -> bool:
    """Return whether a port connects a router and a transit switch."""
    name = name_of(row)
    if not ours(row):
        return False
    if switch := external_id(row, "ls"):  # The name of a pod's port can end like a transit switch's too.
        return is_transit_switch(switch)
    is_of_subnet = name.startswith(f"{external_id(row, 'lr')}-") and not row.columns.get("gateway_chassis")
    return is_transit_switch(name.rpartition("-")[2]) and not is_of_subnet


def _own_policy(row: ActualRow) -> bool:
    """Return whether a policy exempts a learned route. An entry of `policyRoutes` lacks the key `origin`."""
    ids = row.columns.get("external_ids")
    return ours(row) and isinstance(ids, Mapping) and "origin" in ids


def _created_by_ovn_ic(row: ActualRow) -> bool:
    """Return whether ovn-ic created this switch or route."""
    config = row.columns.get("other_config")
    made = isinstance(config, Mapping) and bool(config.get("interconn-ts"))
    return made or bool(external_id(row, "ic-learned-route"))


FEATURE = Feature(
    name="interconnection",
    kinds=(Kind(VPC, Vpc), Kind(NODE, Node), Kind(SUBNET, Subnet)),
    units=(
        Unit("interconnection", "Vpc", _cluster),
        Unit("interconnection-gateway", "Node", _gateway_label),
        Unit("interconnection-policy", _ROUTE, _policy),
    ),
    facts=(
        Fact("Logical_Switch", _SWITCH, _transit_switch),
        Fact("Logical_Router_Static_Route", _ROUTE, _learned_route),
    ),
    owns={
        "Logical_Switch_Port": _own_port,
        "Logical_Router_Port": _own_port,
        "Logical_Router_Policy": _own_policy,
        "Logical_Switch": _created_by_ovn_ic,
        "Logical_Router_Static_Route": _created_by_ovn_ic,
    },
    scopes={
        "Logical_Switch_Port": lambda row, _: (_PORTS,) if _own_port(row) else (),
        "Logical_Router_Port": lambda row, _: (_PORTS,) if _own_port(row) else (),
        "Logical_Router_Policy": lambda row, _: (_PORTS,) if _own_policy(row) else (),
        "Logical_Switch": lambda row, _: (_LEARNED,) if _created_by_ovn_ic(row) else (),
        "Logical_Router_Static_Route": lambda row, _: (_LEARNED,) if _created_by_ovn_ic(row) else (),
    },
    writes=(Write(NODE, ("patch",)),),
    not_in_kube_ovn=(),
)
