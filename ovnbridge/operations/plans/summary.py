"""The summary that `explain` prints before the units and rows: an object's addresses, and what blocks it.

It is computed from a state after a dry run.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from ovnbridge.compile.workloads.networks import allocated_providers, default_provider, pod_annotation
from ovnbridge.controller import ControllerState
from ovnbridge.engine.items import Claim, Event
from ovnbridge.ipam import AddressRequest
from ovnbridge.model.crd.address import IP
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.crd.tenant import TenantNetwork
from ovnbridge.model.kube import Pod
from ovnbridge.model.names import annotation
from ovnbridge.operations import translations
from ovnbridge.operations.formatting import failing


def answer(state: ControllerState, kind: str, key: str) -> dict[str, Any]:
    """Return the summary of one object. It always has the key `problems`."""
    value = state.world.get(kind, key)
    if value is None:
        return {"problems": [f"there is no {kind} {key}; it would be created"]}
    translated = translations.of_object(state, kind, key)
    known: dict[str, Any] = {"translations": translated} if translated else {}
    if isinstance(value, Pod):
        return {**known, **_pod_summary(state, key, value)}
    if isinstance(value, Subnet):
        known = _subnet_summary(state, key, value)
    elif isinstance(value, TenantNetwork):
        known = _network_summary(value)
    elif isinstance(value, IP):
        owner = "/".join(filter(None, (value.spec.namespace, value.spec.pod_name)))
        known = {"address": value.spec.ip_address, "subnet": value.spec.subnet, "held_for": owner}
    return {**known, "problems": [*_warnings(state, kind, key), *failing(value)]}


def _pod_summary(state: ControllerState, key: str, pod: Pod) -> dict[str, Any]:
    """Describe a pod's network, and what keeps it from getting one. Only `problems` is kept when empty."""
    if pod.spec.host_network:
        return {"address": "same as its node (hostNetwork)", "node": pod.spec.node_name, "problems": []}
    annotations = pod.metadata.all_annotations()
    claims = [item.request for item in _items_of_pod(state, key) if isinstance(item, Claim)]
    wanted: list[str] = []
    for claim in claims:
        if isinstance(claim, AddressRequest):
            wanted += claim.subnets
    subnet = pod_annotation(pod, "logical_switch") or ", ".join(dict.fromkeys(wanted))
    address = pod_annotation(pod, "ip_address")
    if pod_annotation(pod, "allocated") != "true":  # until then, the annotation is only a request
        address = f"none yet; it requests {address}" if address else ""
    summary = {
        "address": address or "none yet",
        "subnet": subnet or "none",
        "vpc": pod_annotation(pod, "logical_router"),
        "node": pod.spec.node_name or "none yet",
        "further_networks": _secondary_addresses(annotations, default_provider(pod)),
        "problems": list(_blockers(state, key, pod, wanted)),
    }
    return {name: value for name, value in summary.items() if value or name == "problems"}


def _secondary_addresses(annotations: Mapping[str, str], first: str) -> dict[str, str]:
    """Return the pod's addresses in its secondary networks, by provider."""
    others = (provider for provider in allocated_providers(annotations) if provider != first)
    return {provider: annotations.get(annotation("ip_address", provider), "") for provider in others}


def _blockers(state: ControllerState, key: str, pod: Pod, subnets: list[str]) -> Iterator[str]:
    """Yield the reasons why a pod has no network yet, including the failing conditions of its subnets."""
    yield from _warnings(state, "Pod", key)
    for name in dict.fromkeys(subnets):
        yield from (f"subnet {name}: {words}" for words in failing(state.world.get("Subnet", name)))
    if not pod.spec.node_name:
        yield "no node yet: the scheduler has not placed it (`kubectl describe pod` shows why)"
    elif pod_annotation(pod, "allocated") == "true" and pod.status.phase == "Pending":
        yield (
            f"the address is allocated, but the containers are not running: see `kubectl describe pod`, and "
            f"`ovnbridge doctor --node` on {pod.spec.node_name}"
        )


def _warnings(state: ControllerState, kind: str, key: str) -> Iterator[str]:
    """Yield the Warning events that the units emit for an object."""
    for item in state.engine.desired.items(kind, key):
        if isinstance(item, Event) and item.type == "Warning":
            yield f"{item.reason}: {item.message}"


def _items_of_pod(state: ControllerState, key: str) -> Iterator[Any]:
    for unit in state.engine.units_for("Pod", key):
        yield from state.engine.desired.snapshot_of(unit)


def _subnet_summary(state: ControllerState, key: str, subnet: Subnet) -> dict[str, Any]:
    usage = state.world.get("SubnetUsage", key)
    counts = {}
    if usage is not None:
        families = zip(("IPv4", "IPv6"), (usage.v4_available, usage.v6_available), strict=True)
        free = ", ".join(f"{left} {family}" for family, left in families if left)
        counts = {"addresses": f"{usage.using} in use, {free or 'none'} free"}
    return {"cidr": subnet.spec.cidr_block, "vpc": subnet.spec.vpc, "gateway": subnet.spec.gateway, **counts}


def _network_summary(network: TenantNetwork) -> dict[str, Any]:
    status = network.status
    subnets = {one.subnet: f"{one.cidr}, {one.available_ips} free" for one in status.subnets}
    summary = {"vpc": status.vpc, "subnets": subnets, "egress": ", ".join(status.egress_addresses)}
    return {name: value for name, value in summary.items() if value}
