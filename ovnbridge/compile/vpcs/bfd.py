"""Compiles a Vpc's `bfdPort`: the router port that terminates the BFD sessions of egress and NAT gateways."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from ovnbridge.compile.nodes.chassis import chassis_of
from ovnbridge.compile.nodes.node import node_names
from ovnbridge.compile.options import external_id, ours, router_mac
from ovnbridge.compile.ownership import name_of, port_scope, vpc_scope
from ovnbridge.compile.rows import marked, router_port
from ovnbridge.compile.selector import matches
from ovnbridge.compile.subnets.view import node_ready
from ovnbridge.engine.diff import ActualRow
from ovnbridge.engine.items import Fault, Hold, Item, Row
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.model.address import family
from ovnbridge.model.crd.vpc import BfdPort, BfdPortStatus, Vpc
from ovnbridge.model.kube import Node
from ovnbridge.model.names import bfd_port_name
from ovnbridge.model.ovn import Ref, Value

_MAX_NODES: Final = 3
"""Maximum number of nodes that can host the port if it has no node selector."""


@memoised
def bfd_nodes(reader: Reader, vpc: str) -> tuple[str, ...]:
    """Return the nodes that may host a VPC's BFD port: the current hosts first, then the others by name.

    Only nodes with a chassis qualify. Nodes that are not ready are used only if none is ready.
    """
    resource = reader.get(Vpc, vpc)
    if resource is None or not _enabled(resource):
        return ()
    selector = resource.spec.bfd_port.node_selector if resource.spec.bfd_port is not None else None
    names = [name for name in reader.query(_selected_nodes, vpc) if reader.query(chassis_of, name)]
    # The current hosts keep their order, so that the active one does not change.
    hosting = [name for name in reader.query(_current_hosts, vpc) if name in names]
    names = list(dict.fromkeys([*hosting, *names]))
    chosen = [name for name in names if reader.query(node_ready, name)] or names
    return tuple(chosen if selector is not None else chosen[:_MAX_NODES])


@memoised
def _selected_nodes(reader: Reader, vpc: str) -> tuple[str, ...]:
    """Return the nodes that the selector of a VPC's BFD port matches."""
    owner = reader.get(Vpc, vpc)
    port = owner.spec.bfd_port if owner is not None else None
    names = reader.query(node_names)
    if port is None or port.node_selector is None:
        return tuple(names)
    nodes = filter(None, (reader.get(Node, name) for name in names))
    return tuple(node.metadata.name for node in nodes if matches(port.node_selector, node.metadata.all_labels()))


@memoised
def _current_hosts(reader: Reader, vpc: str) -> tuple[str, ...]:
    """Return the nodes in the VPC's `status.bfdPort`."""
    resource = reader.get(Vpc, vpc)
    return resource.status.bfd_port.nodes if resource is not None else ()


def _enabled(vpc: Vpc) -> bool:
    return vpc.spec.bfd_port is not None and vpc.spec.bfd_port.enabled


def faults(vpc: Vpc) -> list[Fault]:
    """Return the validation errors of `spec.bfdPort`."""
    if not _enabled(vpc) or vpc.spec.bfd_port is None or all(map(family, _addresses(vpc.spec.bfd_port))):
        return []
    return [Fault("spec.bfdPort.ip", f"ip {vpc.spec.bfd_port.ip!r} in bfdPort is not a list of addresses")]


def obstacles(reader: Reader, vpc: Vpc) -> list[Fault]:
    """Return an error if no node can host the port yet."""
    if not _enabled(vpc) or faults(vpc) or reader.query(bfd_nodes, vpc.metadata.name):
        return []
    if not reader.query(_selected_nodes, vpc.metadata.name):
        return [Fault("spec.bfdPort", "bfdPort: nodeSelector matches no node: label one", waits=True)]
    return [Fault("spec.bfdPort", "bfdPort: none of the selected nodes has a chassis", waits=True)]


def _can_be_compiled(reader: Reader, vpc: Vpc) -> bool:
    """Return whether the port can be compiled. If the selector matches no node, the port is on none."""
    name = vpc.metadata.name
    waits_for_chassis = reader.query(_selected_nodes, name) and not reader.query(bfd_nodes, name)
    return not (faults(vpc) or waits_for_chassis)


def _addresses(port: BfdPort) -> list[str]:
    return [part.strip() for part in port.ip.split(",")]


def bfd_port(reader: Reader, vpc: Vpc) -> Iterator[Item]:
    """Yield the port and its HA chassis group. If the port cannot be compiled, hold its existing rows."""
    if not _enabled(vpc) or vpc.spec.bfd_port is None:
        return
    router = vpc.metadata.name
    name = bfd_port_name(router)
    yield Hold(_sessions_scope(name))
    if not _can_be_compiled(reader, vpc):
        yield Hold(port_scope(name))
        return
    columns: dict[str, Value] = {
        "networks": frozenset(_addresses(vpc.spec.bfd_port)),
        "options": {"bfd-only": "true"},
        "ha_chassis_group": Ref("HA_Chassis_Group", name),
    }
    yield router_port(name, router, router_mac(reader, name), columns)
    chassis = [reader.query(chassis_of, node) for node in reader.query(bfd_nodes, router)]
    yield from _chassis_group(name, chassis)


def _chassis_group(name: str, chassis: Sequence[str]) -> Iterator[Item]:
    yield Row("HA_Chassis_Group", name, {"name": name, "external_ids": marked({"lrp": name})})
    for index, chassis_name in enumerate(dict.fromkeys(chassis)):
        yield Row(
            "HA_Chassis",
            (name, chassis_name),
            {"chassis_name": chassis_name, "priority": 100 - index, "external_ids": marked({"group": name})},
            parent=Ref("HA_Chassis_Group", name),
        )


def port_of(row: ActualRow) -> str:
    """Return the name of the BFD port that an HA_Chassis_Group or HA_Chassis row belongs to."""
    return name_of(row) or external_id(row, "group")


def own_group(row: ActualRow) -> bool:
    """Return whether an HA_Chassis_Group or HA_Chassis row belongs to a VPC's BFD port."""
    return ours(row) and port_of(row).startswith(bfd_port_name(""))


def own_session(row: ActualRow) -> bool:
    """Return whether a BFD row is an egress gateway's session on a VPC's BFD port.

    The row is kept while the port exists.
    """
    return ours(row) and str(row.columns.get("logical_port", "")).startswith(bfd_port_name(""))


def session_scopes(row: ActualRow) -> tuple[str, ...]:
    """Return the hold scopes that protect a session on a BFD port."""
    port = str(row.columns.get("logical_port", ""))
    if not own_session(row):
        return ()
    return _sessions_scope(port), vpc_scope(port.removeprefix(bfd_port_name("")))


def _sessions_scope(port: str) -> str:
    return f"bfd-sessions:{port}"


def bfd_status(reader: Reader, vpc: Vpc) -> BfdPortStatus:
    """Return `status.bfdPort`. The previous value is kept while the port cannot be compiled."""
    if not _enabled(vpc) or vpc.spec.bfd_port is None:
        return BfdPortStatus()
    if not _can_be_compiled(reader, vpc):
        return vpc.status.bfd_port
    name = vpc.metadata.name
    return BfdPortStatus(name=bfd_port_name(name), ip=vpc.spec.bfd_port.ip, nodes=reader.query(bfd_nodes, name))
