"""`ovnbridge status`: a one-screen summary of the network's health.

It shows component readiness, free addresses, the doctor's findings and recent warnings. It reads the same inputs as
`doctor`; `summary` and `lines` are pure. The exit status is 2 if anything needs attention.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

import msgspec

from ovnbridge.ipam import SubnetUsage
from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.model.kube import Node
from ovnbridge.model.names import abridged
from ovnbridge.model.resource import EVENT, POD
from ovnbridge.operations.checks.pods import connected, lease_name
from ovnbridge.operations.findings import Binding, Facts, Finding
from ovnbridge.operations.gateways import Gateway
from ovnbridge.operations.sources.files import InputError

PARTS: Final = {
    "kube-ovn-controller": "controller",
    "kube-ovn-cni": "node agents",
    "ovn-central": "OVN databases",
    "ovs": "Open vSwitch",
    "ovs-dpdk": "DPDK",
    "ovn-controller": "ovn-controller",
    "kube-ovn-webhook": "webhook",
    "kube-ovn-speaker": "BGP speakers",
    "kube-ovn-pinger": "probers",
    "kube-ovn-monitor": "monitor",
}
"""The display name of each component, by its `app` label."""
_NECESSARY: Final = frozenset({"kube-ovn-controller", "kube-ovn-cni", "ovn-central", "ovs"})
_SHOWN_NOTES: Final = ("not-observed", "probe-failed")
_EVENTS: Final = 5
_LINES: Final = 12
_NEARLY_FULL: Final = 0.9


class Daemon(msgspec.Struct, frozen=True):
    """One pod of the installation. `problem` is the reason why it is not ready, or ""."""

    part: str
    pod: str
    node: str
    problem: str = ""


class Happened(msgspec.Struct, frozen=True):
    """A Warning event."""

    time: str
    about: str
    text: str


class Count(msgspec.Struct, frozen=True):
    """The number of healthy items, the total, and the names of the unhealthy ones."""

    good: int
    total: int
    bad: tuple[str, ...]


class Addresses(msgspec.Struct, frozen=True, rename="camel"):
    """Address usage of a subnet. The free count is None for a family that the subnet lacks."""

    used: int
    free_v4: int | None
    free_v6: int | None


class Status(msgspec.Struct, frozen=True, kw_only=True):
    """The result of `status`. `daemons` and `findings` need attention; `southbound` is true if OVN SB was read."""

    well: bool
    parts: dict[str, Count]
    nodes: Count
    chassis: Count
    probes: Count
    pods: Count
    subnets: dict[str, Addresses]
    daemons: tuple[Daemon, ...]
    findings: tuple[Finding, ...]
    notes: tuple[Finding, ...]
    warnings: tuple[Happened, ...]
    southbound: bool
    gateways: tuple[Gateway, ...] = ()


def daemon(pod: Mapping[str, Any]) -> Daemon:
    """Read a component's readiness from its pod."""
    status = pod.get("status", {})
    waiting = []
    for container in status.get("containerStatuses", ()):
        state = container.get("state", {}).get("waiting")
        if state is not None:
            waiting.append(f"{state.get('reason', 'waiting')} {state.get('message', '')}".strip())
    ready = any(
        condition["type"] == "Ready" and condition["status"] == "True" for condition in status.get("conditions", ())
    )
    problem = ""
    if not ready:
        problem = "; ".join(waiting) or f"{status.get('phase', 'Pending')}, not ready"
    node_name = pod["spec"].get("nodeName", "")
    return Daemon(pod["metadata"]["labels"]["app"], pod["metadata"]["name"], node_name, problem)


async def read(connection: Connection, namespace: str) -> tuple[list[Daemon], list[Happened]]:
    """Fetch the installation's pods and its latest Warning events. Raises InputError."""
    selector = {"labelSelector": f"app in ({','.join(PARTS)})"}
    warnings = {"fieldSelector": "type=Warning", "limit": "500"}
    try:
        pods, events = await asyncio.gather(
            connection.request("GET", POD.path(namespace), params=selector),
            connection.request("GET", EVENT.path(), params=warnings),
        )
    except ApiError as error:
        raise InputError(f"the Kubernetes API: {error.message}") from error
    daemons = [daemon(pod) for pod in msgspec.json.decode(pods)["items"]]
    return daemons, list(_latest_warnings(msgspec.json.decode(events)["items"]))


def _latest_warnings(events: Iterable[Mapping[str, Any]]) -> Iterator[Happened]:
    """Yield the latest warnings that the network's components emitted, newest first."""
    emitted = [event for event in events if "ovn" in _component(event)]
    for event in sorted(emitted, key=_time, reverse=True)[:_EVENTS]:
        about = event["involvedObject"]
        name = "/".join(filter(None, (about.get("namespace"), about.get("name"))))
        text = f"{event.get('reason')}: {event.get('message', '')}"
        yield Happened(_time(event)[:19], f"{about.get('kind')} {name}", text)


def _component(event: Mapping[str, Any]) -> str:
    return str(event.get("reportingComponent") or event.get("source", {}).get("component") or "")


def _time(event: Mapping[str, Any]) -> str:
    return str(event.get("lastTimestamp") or event.get("eventTime") or event["metadata"]["creationTimestamp"])


def summary(
    facts: Facts, daemons: Sequence[Daemon], happened: Sequence[Happened], findings: Sequence[Finding]
) -> Status:
    """Combine the snapshot, pods, events and findings into a `Status`."""
    wrong = (*_missing_daemons(daemons), *(entry for entry in daemons if entry.problem))
    actionable = tuple(finding for finding in findings if finding.severity != "note")
    parts = {}
    for part, name in PARTS.items():
        if ready := {entry.pod: not entry.problem for entry in daemons if entry.part == part}:
            parts[name] = _count(ready)
    return Status(
        well=not wrong and not actionable,
        parts=parts,
        nodes=_count({name: _is_ready(node) for name, node in facts.all("Node").items()}),
        chassis=_count_healthy(facts, "agent", ("ovn-controller", "ovs")),
        probes=_count_healthy(facts, "pinger", ("cluster",)),
        pods=_count(dict(_pod_readiness(facts))),
        subnets={name: _addresses(usage) for name, usage in sorted(facts.usage.items())},
        daemons=wrong,
        findings=actionable,
        notes=tuple(finding for finding in findings if finding.check in _SHOWN_NOTES and finding.severity == "note"),
        warnings=tuple(happened),
        southbound=facts.southbound is not None,
        gateways=facts.gateways,
    )  # fmt: skip


def lines(status: Status) -> Iterator[str]:
    """Format the status as lines of text."""
    yield _headline(status)
    yield ""
    for name, part in status.parts.items():
        yield f"{name:<14} {part.good} of {part.total} ready"
    for name, counted, description in (
        ("nodes", status.nodes, "ready"),
        ("chassis", status.chassis, "are working"),
        ("probes", status.probes, "nodes reach the API server, all nodes and all pingers"),
        ("pods", status.pods, "have their network"),
    ):
        if counted.total or name in ("nodes", "pods"):
            others = f": not {abridged(counted.bad)}" if counted.bad else ""
            yield f"{name:<14} {counted.good} of {counted.total} {description}{others}"
    yield from [f"{'subnet':<14} {name}: {_usage_text(usage)}" for name, usage in status.subnets.items()][:_LINES]
    worst_first = sorted(status.gateways, key=lambda gateway: gateway.ready)
    yield from (f"{'gateway':<14} {gateway.text()}" for gateway in worst_first[:_LINES])
    if not status.well:
        yield from ("", "needs attention")
        for entry in status.daemons:
            yield f"  {entry.part} {entry.pod or 'has no pod'} on {entry.node or 'no node'}: {entry.problem}"
        yield from (f"  {finding.text()}" for finding in status.findings[:_LINES])
        if len(status.findings) > _LINES:
            yield f"  … {len(status.findings) - _LINES} more: ovnbridge doctor"
    if status.notes or not status.southbound:
        yield from ("", "notes")
        yield from (f"  {abridged(note.objects)}: {note.message}" for note in status.notes[:_LINES])
        if not status.southbound:
            yield "  OVN SB was not read, so ports and chassis are not examined"
    if status.warnings:
        yield from ("", "last warnings")
        yield from (f"  {event.time} {event.about}: {event.text}" for event in status.warnings)


def _headline(status: Status) -> str:
    if status.well:
        return "all is well"
    count = len(status.daemons) + len(status.findings)
    return "1 thing needs attention" if count == 1 else f"{count} things need attention"


def screen(
    facts: Facts, daemons: Sequence[Daemon], happened: Sequence[Happened], findings: Sequence[Finding]
) -> tuple[list[str], bool]:
    """Return the lines of text, and whether the network is healthy."""
    status = summary(facts, daemons, happened, findings)
    return list(lines(status)), status.well


def _missing_daemons(daemons: Iterable[Daemon]) -> Iterator[Daemon]:
    """Yield the required components that have no pod. A lab runs all of them as processes, and yields none."""
    present = {entry.part for entry in daemons}
    if os.environ.get("OVN_DB_EXTERNAL", "").lower() == "true" and present:
        present.add("ovn-central")  # its pods are in the management cluster
    if present:
        yield from (Daemon(part, "", "", "no pod exists") for part in PARTS if part in _NECESSARY - present)


def _count(good: Mapping[str, bool]) -> Count:
    failing = tuple(sorted(name for name, fine in good.items() if not fine))
    return Count(sum(good.values()), len(good), failing)


def _is_ready(node: Node) -> bool:
    conditions = node.status.conditions or ()
    return any(condition.type == "Ready" and condition.status == "True" for condition in conditions)


def _count_healthy(facts: Facts, role: str, subjects: Sequence[str]) -> Count:
    """Count the nodes whose agent or pinger answers and reports no problem with these subjects."""
    healthy = {}
    for observer in facts.observers:
        if observer.role == role:
            has_problem = any(entry.subject in subjects for entry in observer.observations)
            healthy[observer.node] = not (observer.refused or observer.unknown or has_problem)
    return _count(healthy)


def _pod_readiness(facts: Facts) -> Iterator[tuple[str, bool]]:
    """Yield each scheduled pod, and whether the kubelet reports its address and OVN reports its port as up."""
    for key, pod in connected(facts):
        if pod.spec.node_name and not pod.metadata.deleting:
            name = lease_name(facts, pod)
            port_is_up = True
            if facts.southbound is not None and name in facts.ports():
                port_is_up = facts.southbound.bindings.get(name, Binding()).up
            yield key, bool(pod.status.pod_ip) and port_is_up


def _addresses(usage: SubnetUsage) -> Addresses:
    four = usage.v4_available_range or usage.v4_using_range
    six = usage.v6_available_range or usage.v6_using_range
    return Addresses(usage.using, usage.v4_available if four else None, usage.v6_available if six else None)


def _usage_text(usage: Addresses) -> str:
    families = []
    for name, free in (("IPv4", usage.free_v4), ("IPv6", usage.free_v6)):
        if free is None:
            continue
        text = f"{free:,} {name} addresses free"
        if free < usage.used * (1 / _NEARLY_FULL - 1):
            text += " (nearly full)"
        families.append(text)
    return f"{usage.used} used, {', '.join(families) or 'no addresses'}"
