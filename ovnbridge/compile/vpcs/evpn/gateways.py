"""Orders the gateway nodes of a VNI by what their speakers report.

OVN moves a gateway port away from a node that is down. It does not know of BGP, so the order puts the nodes with a
session first. Among those, the node that took the port over last keeps it: a node that returns from a reboot would take
the port before its speaker has the routes.

The speakers report those take-overs, because the chassis that NB names is not steady. A node that returns claims the
port while it has a BFD session with some node and none yet with the active one. It can also send a late release, which
leaves the port without a chassis. An order that followed NB would give that node the port for good.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

from ovnbridge.compile.nodes.chassis import chassis_of, is_gateway, spread
from ovnbridge.compile.nodes.node import node_names
from ovnbridge.compile.vpcs import chassis_group
from ovnbridge.compile.vpcs.evpn.owners import Owner
from ovnbridge.compile.vpcs.failover.observed import hosting_chassis
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import IndexName
from ovnbridge.model.evpn import (
    ESTABLISHED,
    NODE_REPORT,
    Report,
    VniReport,
    decoded,
    fabric_port,
    segment_router,
)
from ovnbridge.model.kube import Node
from ovnbridge.model.names import router_port_name


class Sessions(NamedTuple):
    """The neighbours of a speaker. `down` has each one's address and state."""

    up: int
    down: tuple[str, ...]


class Group(NamedTuple):
    """The chassis of a gateway port and their nodes, highest priority first. `active` is the node that has the port."""

    chassis: tuple[str, ...]
    nodes: tuple[str, ...]
    active: str


def _reported(node: Node) -> Iterator[tuple[str, Sessions | VniReport]]:
    """Split a report, so that the counts of one VNI concern no other."""
    report = decoded(node.metadata.annotation(NODE_REPORT), Report)
    if report is None:
        return
    down = tuple(f"{peer} is {state}" for peer, state in sorted(report.sessions.items()) if state != ESTABLISHED)
    yield node.metadata.name, Sessions(len(report.sessions) - len(down), down)
    for vni, entry in {entry.vni: entry for entry in report.vnis}.items():
        yield f"{node.metadata.name} {vni}", entry


_REPORTS: Final[IndexName[Sessions | VniReport]] = IndexName("evpn-reports")
INDEX: Final = _REPORTS.catalogue("Node", _reported)


def sessions_of(reader: Reader, node: str) -> Sessions | None:
    """Return the sessions of a node's speaker, or None if it reports nothing."""
    return next((report for report in reader.by(_REPORTS, node) if isinstance(report, Sessions)), None)


def has_session(reader: Reader, node: str) -> bool:
    """Return whether a node's speaker has an EVPN session."""
    sessions = sessions_of(reader, node)
    return sessions is not None and sessions.up > 0


def report_of(reader: Reader, node: str, vni: int) -> VniReport | None:
    """Return what a node's speaker reports about a VNI."""
    return next((report for report in reader.by(_REPORTS, f"{node} {vni}") if isinstance(report, VniReport)), None)


def gateway_port(owner: Owner) -> str:
    """Return the name of the router port that has the gateway chassis of an object's VNI."""
    return fabric_port(owner.name) if owner.kind == "Vpc" else router_port_name(segment_router(owner.name), "port")


@memoised
def _nodes_by_chassis(reader: Reader) -> Mapping[str, str]:
    """Return the gateway nodes that have a chassis."""
    nodes = (name for name in reader.query(node_names) if reader.query(is_gateway, name))
    return {chassis: name for name in nodes if (chassis := reader.query(chassis_of, name))}


@memoised
def group(reader: Reader, owner: Owner, vni: int) -> Group:
    """Return the gateway nodes of a VNI."""
    port = gateway_port(owner)
    nodes = reader.query(_nodes_by_chassis)
    hosting = hosting_chassis(reader, port)

    def rank(chassis: str) -> tuple[bool, int, bool]:
        report = report_of(reader, nodes[chassis], vni)
        if not has_session(reader, nodes[chassis]):  # No move helps while no node has a session.
            return True, int(chassis != hosting), False
        took_over_at = report.took_over_at if report is not None else 0
        # The port of a new VNI stays on its node until that node's first report.
        is_prepared = not report.problem if report is not None else chassis == hosting
        return False, -took_over_at, not is_prepared

    order = sorted(spread(owner.name, tuple(nodes)), key=rank)
    members = chassis_group.members(reader, port, tuple(order))
    return Group(members, tuple(nodes[chassis] for chassis in members), nodes.get(hosting, ""))
