"""Computes the condition `Evpn` of a Vpc or a Subnet from the speakers' reports."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from ovnbridge.compile.indexes import IPS_BY_SUBNET
from ovnbridge.compile.lease import ip_object
from ovnbridge.compile.nodes.chassis import EXTERNAL_GATEWAY
from ovnbridge.compile.subnets.view import node_ready
from ovnbridge.compile.vpcs.evpn import gateways, records
from ovnbridge.compile.vpcs.evpn.owners import Owner, conf_name, decision
from ovnbridge.engine.items import Fault, presentable
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.model.crd.base import Condition
from ovnbridge.model.evpn import CONDITION, VniReport
from ovnbridge.model.names import abridged

REFUSED = "EvpnRefused"
"""Reason of the event and of the condition of an object that gets no VNI."""
_CONNECTED = "Connected"


class _State(NamedTuple):
    reason: str
    message: str


def conditions(reader: Reader, owner: Owner, present: Iterable[Condition]) -> tuple[Condition, ...]:
    """Return an object's conditions, with `Evpn` if it has the annotation."""
    others = tuple(condition for condition in present if condition.type != CONDITION)
    state = reader.query(_state, owner) if reader.query(conf_name, owner) else None
    if state is None:
        return others
    status = "True" if state.reason == _CONNECTED else "False"
    return (*others, Condition(type=CONDITION, status=status, reason=state.reason, message=presentable(state.message)))


@memoised
def _state(reader: Reader, owner: Owner) -> _State | None:
    joined = reader.query(decision, owner)
    if joined is None:
        return None
    if isinstance(joined, Fault):
        return _State(REFUSED, joined.message)
    group = reader.query(gateways.group, owner, joined.vni)
    if not group.nodes:
        return _State("NoGatewayNode", f"no node with label {EXTERNAL_GATEWAY}=true has a chassis: label some nodes")
    if owner.kind == "Vpc" and not reader.query(records.announced_cidrs, owner.name):
        return _State("NoSubnet", "the VPC has no subnet to announce: create one")
    if not group.active:
        return _State("NoGatewayNode", f"no node has the gateway port: check ovn-controller on {abridged(group.nodes)}")
    if failure := _node_failure(reader, group.active, joined.vni):
        return failure
    report = gateways.report_of(reader, group.active, joined.vni)
    assert report is not None
    summary = "; ".join(_summary(reader, owner, group, report))
    if report.over_limit:
        advice = "announce fewer routes to the VRF, or raise the controller's --evpn-max-routes"
        return _State("TooManyRoutes", f"{summary}; routes over the limit: {report.over_limit}; {advice}")
    if owner.kind == "Subnet" and (failure := _pod_node_failure(reader, owner.name, joined.vni)):
        return failure
    return _State(_CONNECTED, summary)


def _pod_node_failure(reader: Reader, subnet: str, vni: int) -> _State | None:
    """Return why a ready node that has a pod of a segment does not serve its VNI."""
    for node in reader.query(_nodes_with_pods, subnet):
        if reader.query(node_ready, node) and (failure := _node_failure(reader, node, vni)):
            return _State(failure.reason, f"the pods on node {node} do not reach the fabric: {failure.message}")
    return None


def _node_failure(reader: Reader, node: str, vni: int) -> _State | None:
    """Return why a node does not serve a VNI."""
    sessions = gateways.sessions_of(reader, node)
    report = gateways.report_of(reader, node, vni)
    if sessions is None:
        return _State("NoSpeaker", f"no speaker reports from node {node}: run one there, with --enable-evpn")
    if not sessions.up:
        return _State("SessionsDown", f"node {node} has no EVPN session: {', '.join(sessions.down)}")
    if report is None:
        return _State("Pending", f"the speaker on node {node} has not set up VNI {vni} yet")
    if report.problem:
        return _State("NodeFailed", f"the speaker on node {node} cannot set up VNI {vni}: {report.problem}")
    return None


def _summary(reader: Reader, owner: Owner, group: gateways.Group, report: VniReport) -> Iterator[str]:
    sessions = gateways.sessions_of(reader, group.active)
    assert sessions is not None
    yield f"VNI {report.vni} on node {group.active}"
    yield f"sessions: {sessions.up} of {sessions.up + len(sessions.down)}"
    yield from sessions.down
    if owner.kind == "Vpc":
        yield f"routes: {report.announced} announced, {report.learnt} learnt"
    else:
        yield f"MAC addresses: {report.learnt} learnt"
    if report.overriding:
        yield f"ignored routes into the VPC's own addresses: {report.overriding}"
    others = (node for node in sorted(group.nodes) if node != group.active and reader.query(node_ready, node))
    standbys = [node for node in others if _node_failure(reader, node, report.vni) is None]
    yield f"standby: {abridged(standbys) or 'none'}"


@memoised
def _nodes_with_pods(reader: Reader, subnet: str) -> tuple[str, ...]:
    leases = (ip_object(reader, name) for name in reader.by(IPS_BY_SUBNET, subnet))
    return tuple(sorted({lease.spec.node_name for lease in leases if lease is not None} - {""}))
