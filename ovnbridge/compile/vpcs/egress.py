"""Compiles the egress policies of the default VPC's subnets.

A distributed subnet has a port group and a policy per node, so that each pod's traffic exits through its own node. A
centralized subnet has one policy that reroutes to the join address of the active gateway node, or of all gateway nodes
with ECMP. With ECMP, a higher-priority policy per gateway selects the gateway by source address (`ecmp.py`).

With `--gateway-groups=node`, all distributed subnets share one group and policy per node. The number of rows is then
proportional to nodes + subnets instead of nodes * subnets.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

from msgspec.structs import replace

from ovnbridge.compile import ecmp, group_names, priorities
from ovnbridge.compile.nodes import groups
from ovnbridge.compile.nodes.node import NodeView, node_names, node_view
from ovnbridge.compile.options import external_id, options
from ovnbridge.compile.ownership import marked_with, subnet_of
from ovnbridge.compile.rows import port_group, router_policy
from ovnbridge.compile.subnets.view import (
    CENTRALIZED,
    DISTRIBUTED,
    SubnetView,
    active_gateways,
    broken_subnets,
    current_gateway,
    gateway_nodes,
    has_gateways,
    subnet_view,
)
from ovnbridge.engine.diff import ActualRow
from ovnbridge.engine.feature import Fact, Feature, Kind
from ovnbridge.engine.items import Hold, Item
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.stored import StoredRow, policies_at
from ovnbridge.model.address import family, split
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import Node
from ovnbridge.model.names import distributed_group, set_name
from ovnbridge.model.ovn import Key
from ovnbridge.model.resource import NODE, SUBNET

_NEXT_HOPS: Final = "GatewayNextHops"
"""World table: the next hops of centralized subnets' policies in NB. Key: router and match."""


def _gateway(reader: Reader, name: str) -> Iterator[Item]:
    view = reader.query(subnet_view, name)
    opts = options(reader)
    if view is None or not has_gateways(view, opts) or reader.get(Vpc, view.vpc) is None:
        return
    if view.gateway_type == DISTRIBUTED and not opts.gateways_by_node:
        for node in reader.query(node_names):
            yield from _distributed_rows(reader, view, reader.query(node_view, node))
    elif view.gateway_type == CENTRALIZED:
        yield from _centralized_policies(reader, view)


def _distributed_rows(reader: Reader, view: SubnetView, node: NodeView | None) -> Iterator[Item]:
    if node is None:
        return
    group = group_names.group_of(reader, view.name, node.name)
    yield port_group(group, {"subnet": view.name, "node": node.name, "np": f"{view.name}/{node.name}"})
    for cidr, _ in view.pairs():
        version = family(cidr) or 4
        hop = _join_address(node, version)
        if hop:
            match = f"ip{version}.src == ${set_name(group)}_ip{version}"
            ids = {"subnet": view.name, "node": node.name}
            yield router_policy(view.vpc, priorities.SUBNET_EGRESS, match, "reroute", {hop}, ids)


def _join_address(node: NodeView, version: int) -> str:
    """Return a node's join address of one family. It is empty if the node has none."""
    v4, v6 = split(node.join)
    return v4 if version == 4 else v6


def _node_gateway(reader: Reader, name: str) -> Iterator[Item]:
    """Yield the group and policies that a node shares among all distributed subnets."""
    opts = options(reader)
    node = reader.query(node_view, name)
    if node is None:
        return
    if reader.query(broken_subnets, opts.cluster_router):
        yield Hold(_node_scope(name))  # Pods of an invalid subnet may depend on these rows for egress.
    if not opts.gateways_by_node or reader.get(Vpc, opts.cluster_router) is None:
        return
    group = distributed_group(name)
    yield from groups.rows(opts, group, name, {"node": name})
    for version, hop in zip((4, 6), split(node.join)):
        if hop:
            match = groups.from_node(reader, name, f"ip{version}.src == ${group}_ip{version}")
            yield router_policy(opts.cluster_router, priorities.SUBNET_EGRESS, match, "reroute", {hop}, {"node": name})


def _centralized_policies(reader: Reader, view: SubnetView) -> Iterator[Item]:
    """Reroute a centralized subnet's egress to the join addresses of its active gateway nodes."""
    active = reader.query(active_gateways, view.name)
    names = active or reader.query(_fallback_gateways, view.name)
    views = (reader.query(node_view, name) for name in names)
    nodes = [node for node in views if node is not None]
    for cidr, _ in view.pairs():
        version = family(cidr) or 4
        hops = {node.name: _join_address(node, version) for node in nodes if _join_address(node, version)}
        if not hops:
            continue
        match = f"ip{version}.src == {cidr}"
        # If no gateway is ready, keep the last next hops. They are read from NB, so they survive a restart.
        last = None
        if view.enable_ecmp and not active:
            last = reader.get(_NEXT_HOPS, f"{view.vpc} {match}")
        hops = {node: hop for node, hop in hops.items() if hop in (last or ())} or hops
        row = router_policy(
            view.vpc, priorities.SUBNET_EGRESS, match, "reroute", hops.values(), {"subnet": view.name, **hops}
        )
        # Do not write back a value read from NB: that could undo a transaction in flight.
        if last == row.columns["nexthops"]:
            row = replace(row, initial=("nexthops", "external_ids"))
        yield row
        if len(hops) > 1:
            yield from ecmp.policies(
                view.vpc, priorities.ECMP_EGRESS, match, hops.values(), {"subnet": view.name}, cidr
            )


@memoised
def _fallback_gateways(reader: Reader, name: str) -> tuple[str, ...]:
    """Return the gateways to use while none is ready: the current ones, which may still forward."""
    nodes = reader.query(gateway_nodes, name)
    view = reader.query(subnet_view, name)
    current = reader.query(current_gateway, name)
    if view is not None and view.enable_ecmp:
        return nodes
    return tuple(node for node in nodes if node == current)


def _next_hops(uuid: str, key: Key, row: Mapping[str, Any]) -> tuple[str, frozenset[str] | None]:
    # Skip the per-node policies, which match no CIDR.
    if row.get("priority") != priorities.SUBNET_EGRESS or "/" not in row["match"]:
        return "", None
    return f"{key[0]} {row['match']}", frozenset(row.get("nexthops") or ())


def _node_scope(node: str) -> str:
    """Return the scope of the port group and policies that a node shares among all distributed subnets."""
    return f"node-gateway:{node}"


def _group_scopes(row: ActualRow, _: Key) -> tuple[str, ...]:
    if subnet_of(row) or external_id(row, "np"):
        return ()
    return (_node_scope(external_id(row, "node")),)


def _policy_scopes(row: ActualRow, _: Key) -> tuple[str, ...]:
    shared = row.columns.get("priority") == priorities.SUBNET_EGRESS and not subnet_of(row)
    return (_node_scope(external_id(row, "node")),) if shared else ()


def _is_of_large_layout(row: StoredRow) -> bool:
    return policies_at(priorities.SUBNET_EGRESS)(row) and "subnet" not in row.ids


FEATURE = Feature(
    name="gateway",
    kinds=(Kind(SUBNET, Subnet), Kind(NODE, Node)),
    units=(
        Unit("gateway", "Subnet", _gateway),
        Unit("node-gateway", "Node", _node_gateway),
    ),
    facts=(Fact("Logical_Router_Policy", _NEXT_HOPS, _next_hops),),
    owns={"Port_Group": marked_with("node"), "Logical_Router_Policy": marked_with("subnet", "node")},
    scopes={"Port_Group": _group_scopes, "Logical_Router_Policy": _policy_scopes},
    not_in_kube_ovn=(policies_at(priorities.ECMP_EGRESS), _is_of_large_layout),
)
