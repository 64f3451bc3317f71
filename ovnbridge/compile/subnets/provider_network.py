"""Computes a ProviderNetwork's status from its nodes, and moves requests in node annotations into its spec.

Its deletion waits for the subnets on its Vlans, because the nodes remove the bridge when the object is gone.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import Final

import msgspec

from ovnbridge.compile import deletion
from ovnbridge.compile.indexes import VLANS_BY_NETWORK
from ovnbridge.compile.options import options
from ovnbridge.compile.selector import matches
from ovnbridge.compile.subnets.vlan import subnets_on, vlan_view
from ovnbridge.engine.admission import DELETE, Caution, Check, Denial, Request
from ovnbridge.engine.feature import Feature, Kind, Write
from ovnbridge.engine.items import Annotations, Event, Fault, Finalizer, Item, Spec, Status
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import Index
from ovnbridge.model.crd.underlay import (
    NodeNetworkCondition,
    ProviderNetwork,
    ProviderNetworkSpec,
    ProviderNetworkStatus,
)
from ovnbridge.model.kube import Node, Pod
from ovnbridge.model.link_names import bridge_name_problem
from ovnbridge.model.names import FINALIZER
from ovnbridge.model.resource import NODE, POD, PROVIDER_NETWORK

_AGENT: Final = "kube-ovn-cni"
"""The `app` label of the node agent's pods."""
_SUFFIX: Final = ".provider-network.kubernetes.io/"
"""The middle part of the label and annotation keys `<network>.provider-network.kubernetes.io/<name>`."""
_INTERFACE: Final = re.compile(r"[^/\s]{1,15}")


class _BridgeState(msgspec.Struct, frozen=True):
    """The reported state of a node's provider bridge. `ready` is None if the node has no agent."""

    node: str
    ready: bool | None
    message: str = ""


def _provider_network(reader: Reader, name: str) -> Iterator[Item]:
    network = reader.get(ProviderNetwork, name)
    if network is None:
        return
    subnets = _subnets(reader, name)
    yield Finalizer("ProviderNetwork", name, FINALIZER, present=bool(subnets))
    if subnets and network.metadata.deleting:
        yield deletion.waits("ProviderNetwork", name, _in_use(name, subnets))
    if (problem := bridge_name_problem(name)) and not network.metadata.deleting:
        yield Event("ProviderNetwork", name, "Warning", "InvalidName", problem, (Fault("metadata.name", problem),))
    yield from _apply_node_annotations(reader, name, network.spec)
    views = (reader.query(vlan_view, vlan) for vlan in reader.by(VLANS_BY_NETWORK, name))
    vlans = [view.name for view in views if view is not None and not view.conflict]
    states = []
    for node in reader.keys("Node"):
        state = _bridge_state(reader, name, network.spec, node)
        if state is not None:
            states.append(state)
    has_report = any(state.ready is not None for state in states) or _has_agent(reader, name)
    status = _status_from_nodes(network.status, states, has_report=has_report)
    yield Status("ProviderNetwork", name, msgspec.structs.replace(status, vlans=tuple(sorted(vlans))))


def _subnets(reader: Reader, name: str) -> list[str]:
    return sorted(subnet for vlan in reader.by(VLANS_BY_NETWORK, name) for subnet in subnets_on(reader, vlan))


def _in_use(name: str, subnets: list[str]) -> str:
    return deletion.in_use(f"provider network {name}", "subnet", subnets)


def _bridge_state(reader: Reader, name: str, spec: ProviderNetworkSpec, node: str) -> _BridgeState | None:
    """Return the state of a node's provider bridge, or None if the node is not in the network."""
    labels = reader.query(_labels, node)
    if spec.node_selector is not None:
        if not matches(spec.node_selector, labels):
            return None
    elif node in spec.exclude_nodes:
        return None
    if labels.get(f"{name}{_SUFFIX}ready") == "true":
        return _BridgeState(node, ready=True)
    if problem := reader.query(agent_error, node, name):
        return _BridgeState(node, ready=False, message=problem)
    for key in reader.by("node-agent", node):
        agent = reader.get(Pod, key)
        if agent is not None and agent.metadata.namespace == options(reader).namespace:  # Any user can set the label.
            problem = agent.metadata.annotation(f"{name}{_SUFFIX}err_mesg")
            return _BridgeState(node, ready=False, message=problem)
    return _BridgeState(node, ready=None, message=f"no {_AGENT} on the node")


@memoised
def _labels(reader: Reader, name: str) -> dict[str, str]:
    """Return a node's labels."""
    node = reader.get(Node, name)
    return dict(node.metadata.all_labels()) if node is not None else {}


@memoised
def agent_error(reader: Reader, node: str, network: str) -> str | None:
    """Return the error that a node's agent reports for its provider bridge."""
    resource = reader.get(Node, node)
    if resource is None:
        return None
    return resource.metadata.annotation(f"{network}{_SUFFIX}err_mesg") or None


def _has_agent(reader: Reader, name: str) -> bool:
    """Return whether any node has an agent, or a label that an agent set for this network."""
    agent_labels = (f"{name}{_SUFFIX}ready", f"{name}{_SUFFIX}exclude")
    for node in reader.keys("Node"):
        if reader.any("node-agent", node):
            return True
        labels = reader.query(_labels, node)
        if any(label in labels for label in agent_labels):
            return True
    return False


def _status_from_nodes(
    before: ProviderNetworkStatus, states: list[_BridgeState], *, has_report: bool
) -> ProviderNetworkStatus:
    """Return the status for these node states. The network is ready if all its nodes are.

    If no agent has reported, as in a dump, the previous status is kept.
    """
    nodes = {state.node: state for state in states}
    if has_report:
        ready = tuple(state.node for state in states if state.ready)
        not_ready = tuple(state.node for state in states if not state.ready)
        conditions = {state.node: _condition(state) for state in states}
    else:
        ready = tuple(node for node in before.ready_nodes if node in nodes)
        not_ready = tuple(node for node in before.not_ready_nodes if node in nodes)
        conditions = {condition.node: condition for condition in before.conditions if condition.node in nodes}
    return msgspec.structs.replace(
        before,
        ready=not not_ready and (has_report or before.ready),
        ready_nodes=tuple(sorted(ready)),
        not_ready_nodes=tuple(sorted(not_ready)),
        conditions=tuple(conditions[node] for node in sorted(conditions)),
    )


def _condition(state: _BridgeState) -> NodeNetworkCondition:
    return NodeNetworkCondition(
        node=state.node,
        type="Ready",
        status="True" if state.ready else "False",
        reason="InitOVSBridgeSucceeded" if state.ready else "InitOVSBridgeFailed",
        message=state.message,
    )


def _apply_node_annotations(reader: Reader, name: str, spec: ProviderNetworkSpec) -> Iterator[Item]:
    """Copy the requests in node annotations into the spec, and remove each annotation once the spec has it."""
    excluded = list(spec.exclude_nodes)
    custom = {entry.interface: list(entry.nodes) for entry in spec.custom_interfaces}
    exclude = f"{name}{_SUFFIX}exclude"
    interface = f"{name}{_SUFFIX}interface"
    served: list[str] = []
    for key in reader.by("node-provider-networks", name):
        node = reader.get(Node, key)
        if node is None:
            continue
        wanted = node.metadata.annotation(interface)
        if node.metadata.annotation(exclude) == "true" and key not in excluded:
            excluded.append(key)
        elif wanted and key not in excluded and not any(key in nodes for nodes in custom.values()):
            if not _INTERFACE.fullmatch(wanted):
                message = f"annotation {interface}: {wanted!r} is not the name of an interface"
                yield Event("Node", key, "Warning", "ValidateProviderNetworkFailed", message)
                continue
            custom.setdefault(wanted, []).append(key)
        else:
            served.append(key)
    fields: dict[str, object] = {}
    if tuple(excluded) != spec.exclude_nodes:
        fields["excludeNodes"] = excluded
    if custom != {entry.interface: list(entry.nodes) for entry in spec.custom_interfaces}:
        fields["customInterfaces"] = [{"interface": device, "nodes": nodes} for device, nodes in custom.items()]
    if fields:
        yield Spec("ProviderNetwork", name, fields)
    for key in served:
        yield Annotations("Node", key, {exclude: None, interface: None})


def _check(reader: Reader, request: Request) -> Iterator[Denial]:
    """Warn that a provider network's deletion waits for its subnets."""
    if request.operation == DELETE and (subnets := _subnets(reader, request.key)):
        yield Caution("", _in_use(request.key, subnets))


def _by_agent(pod: Pod) -> tuple[str, ...]:
    return (pod.spec.node_name,) if pod.metadata.label("app") == _AGENT else ()


def _by_annotation(node: Node) -> Iterable[str]:
    suffixes = (f"{_SUFFIX}exclude", f"{_SUFFIX}interface")
    networks = set()
    for key in node.metadata.all_annotations():
        for suffix in suffixes:
            if key.endswith(suffix):
                networks.add(key.removesuffix(suffix))
    return networks


INDEXES = (
    Index("node-agent", "Pod", _by_agent),
    Index("node-provider-networks", "Node", _by_annotation),
)


FEATURE = Feature(
    name="provider-network",
    kinds=(Kind(PROVIDER_NETWORK, ProviderNetwork), Kind(NODE, Node), Kind(POD, Pod)),
    units=(Unit("provider-network", "ProviderNetwork", _provider_network),),
    indexes=INDEXES,
    checks=(Check("ProviderNetwork", _check),),
    writes=(Write(NODE, ("patch",)),),
)
