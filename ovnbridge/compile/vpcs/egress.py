"""How a default-VPC subnet's traffic leaves the logical network.

Distributed: one port group and policy per node and subnet, so that each pod leaves through its own node. Centralized:
one policy towards the active gateway node's join address, or all of them with ECMP. Above that policy, one policy for
each ECMP gateway selects the gateway by the source address (`ecmp.py`).

With `--gateway-groups=node` the distributed subnets share one group and policy per node, so that the rows grow with
nodes + subnets and not with their product; which pods are in is the same.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

from msgspec.structs import replace

from ovnbridge.compile import ecmp, priorities
from ovnbridge.compile.nodes.node import NodeView, node_names, node_view
from ovnbridge.compile.options import PER_NODE, PER_SUBNET, external_id, options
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
from ovnbridge.engine.engine import Reader, Unit
from ovnbridge.engine.feature import Fact, Feature, Kind
from ovnbridge.engine.items import Hold, Item
from ovnbridge.model.address import family, split
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import Node
from ovnbridge.model.names import distributed_group, set_name, subnet_node_group
from ovnbridge.model.ovn import Key
from ovnbridge.model.resource import NODE, SUBNET

_NEXT_HOPS: Final = "GatewayNextHops"
"""World table: next hops that the policies of centralized subnets have in NB. Key: router and match."""


def _gateway(reader: Reader, name: str) -> Iterator[Item]:
    view = reader.query(subnet_view, name)
    opts = options(reader)
    if view is None or not has_gateways(view, opts) or reader.get(Vpc, view.vpc) is None:
        return
    if view.gateway_type == DISTRIBUTED and opts.gateway_groups == PER_SUBNET:
        for node in reader.query(node_names):
            yield from _distributed(view, reader.query(node_view, node))
    elif view.gateway_type == CENTRALIZED:
        yield from _centralized(reader, view)


def _distributed(view: SubnetView, node: NodeView | None) -> Iterator[Item]:
    if node is None:
        return
    group = subnet_node_group(view.name, node.name)
    yield port_group(group, {"subnet": view.name, "node": node.name, "np": f"{view.name}/{node.name}"})
    for cidr, _ in view.pairs():
        version = family(cidr) or 4
        hop = split(node.join)[0 if version == 4 else 1]
        if hop:
            match = f"ip{version}.src == ${set_name(group)}_ip{version}"
            ids = {"subnet": view.name, "node": node.name}
            yield router_policy(view.vpc, priorities.SUBNET_EGRESS, match, "reroute", {hop}, ids)


def _node_gateway(reader: Reader, name: str) -> Iterator[Item]:
    """A node's group and policies for all distributed subnets."""
    opts, node = options(reader), reader.query(node_view, name)
    if node is None:
        return
    if reader.query(broken_subnets, opts.cluster_router):
        yield Hold(_node_scope(name))  # pods of a subnet that cannot be compiled may have no other way out
    if opts.gateway_groups != PER_NODE or reader.get(Vpc, opts.cluster_router) is None:
        return
    group = distributed_group(name)
    yield port_group(group, {"node": name})
    for version, hop in zip((4, 6), split(node.join)):
        if hop:
            match = f"ip{version}.src == ${group}_ip{version}"
            yield router_policy(opts.cluster_router, priorities.SUBNET_EGRESS, match, "reroute", {hop}, {"node": name})


def _centralized(reader: Reader, view: SubnetView) -> Iterator[Item]:
    active = reader.query(active_gateways, view.name)
    names = active or reader.query(_standing, view.name)
    nodes = [v for n in names if (v := reader.query(node_view, n)) is not None]
    for cidr, _ in view.pairs():
        version = family(cidr) or 4
        hops = {n.name: hop for n in nodes if (hop := split(n.join)[0 if version == 4 else 1])}
        if not hops:
            continue
        match = f"ip{version}.src == {cidr}"
        # With no node ready, the last working ones stay. NB remembers them, also over a restart.
        last = reader.get(_NEXT_HOPS, f"{view.vpc} {match}") if view.enable_ecmp and not active else None
        hops = {node: hop for node, hop in hops.items() if hop in (last or ())} or hops
        row = router_policy(
            view.vpc, priorities.SUBNET_EGRESS, match, "reroute", hops.values(), {"subnet": view.name, **hops}
        )
        # What was read is not written back: that would undo a transaction that is still on its way.
        yield replace(row, initial=("nexthops", "external_ids")) if last == row.columns["nexthops"] else row
        if len(hops) > 1:
            yield from ecmp.policies(
                view.vpc, priorities.ECMP_EGRESS, match, hops.values(), {"subnet": view.name}, cidr
            )


def _standing(reader: Reader, name: str) -> tuple[str, ...]:
    """Gateway nodes while none is ready: traffic stays where it is, the node's network may well work (memoised)."""
    nodes, view = reader.query(gateway_nodes, name), reader.query(subnet_view, name)
    current = reader.query(current_gateway, name)
    return nodes if view is not None and view.enable_ecmp else tuple(n for n in nodes if n == current)


def _next_hops(uuid: str, key: Key, row: Mapping[str, Any]) -> tuple[str, frozenset[str] | None]:
    if (
        row.get("priority") != priorities.SUBNET_EGRESS or "/" not in row["match"]
    ):  # the many policies of nodes match no CIDR
        return "", None
    return f"{key[0]} {row['match']}", frozenset(row.get("nexthops") or ())


def _node_scope(node: str) -> str:
    """Scope of the group and the policies that a node's pods of all distributed subnets share."""
    return f"node-gateway:{node}"


def _group_scopes(row: ActualRow, _: Key) -> tuple[str, ...]:
    return () if subnet_of(row) or external_id(row, "np") else (_node_scope(external_id(row, "node")),)


def _policy_scopes(row: ActualRow, _: Key) -> tuple[str, ...]:
    shared = row.columns.get("priority") == priorities.SUBNET_EGRESS and not subnet_of(row)
    return (_node_scope(external_id(row, "node")),) if shared else ()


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
)
