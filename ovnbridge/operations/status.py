"""`ovnbridge status`: one screen for the person called at night.

What runs, what is not ready and why, addresses left, what changed last, what the databases lack. It reads what `doctor`
reads; `screen` is pure. Exit status 0 when all is well, 2 when something needs attention.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

import msgspec
import orjson

from ovnbridge.ipam import SubnetUsage
from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.model.resource import EVENT, POD
from ovnbridge.operations.findings import Facts, Finding
from ovnbridge.operations.inputs import InputError

PARTS: Final = {
    "kube-ovn-controller": "controller",
    "kube-ovn-cni": "node agents",
    "ovn-central": "OVN databases",
    "ovs": "Open vSwitch",
    "ovn-controller": "ovn-controller",
    "kube-ovn-webhook": "webhook",
    "kube-ovn-speaker": "BGP speakers",
    "kube-ovn-pinger": "probers",
    "kube-ovn-monitor": "monitor",
}
"""Label `app` of what an installation runs, and what people call it."""
_NECESSARY: Final = frozenset({"kube-ovn-controller", "kube-ovn-cni", "ovn-central", "ovs"})
_EVENTS: Final = 5
_LINES: Final = 12
_NEARLY_FULL: Final = 0.9


class Daemon(msgspec.Struct, frozen=True):
    """One pod of an installation, and what keeps it from being ready."""

    part: str
    pod: str
    node: str
    problem: str = ""


class Happened(msgspec.Struct, frozen=True):
    """A warning that an object carries."""

    time: str
    about: str
    text: str


def daemon(pod: Mapping[str, Any]) -> Daemon:
    """What a pod says of itself."""
    status = pod.get("status", {})
    waiting = [
        f"{state.get('reason', 'waiting')} {state.get('message', '')}".strip()
        for container in status.get("containerStatuses", ())
        if (state := container.get("state", {}).get("waiting")) is not None
    ]
    ready = any(c["type"] == "Ready" and c["status"] == "True" for c in status.get("conditions", ()))
    problem = "" if ready else "; ".join(waiting) or f"{status.get('phase', 'Pending')}, not ready"
    return Daemon(pod["metadata"]["labels"]["app"], pod["metadata"]["name"], pod["spec"].get("nodeName", ""), problem)


async def read(connection: Connection, namespace: str) -> tuple[list[Daemon], list[Happened]]:
    """The installation's pods, and the latest warnings about networks. Raises InputError."""
    selector = {"labelSelector": f"app in ({','.join(PARTS)})"}
    warnings = {"fieldSelector": "type=Warning", "limit": "500"}
    try:
        pods, events = await asyncio.gather(
            connection.request("GET", POD.path(namespace), params=selector),
            connection.request("GET", EVENT.path(), params=warnings),
        )
    except ApiError as error:
        raise InputError(f"the Kubernetes API: {error.message}") from error
    return list(map(daemon, orjson.loads(pods)["items"])), list(_latest(orjson.loads(events)["items"]))


def _latest(events: Iterable[Mapping[str, Any]]) -> Iterator[Happened]:
    """The last warnings of this installation, the newest first."""
    ours = [event for event in events if "ovn" in _component(event)]
    for event in sorted(ours, key=_time, reverse=True)[:_EVENTS]:
        about = event["involvedObject"]
        name = "/".join(filter(None, (about.get("namespace"), about.get("name"))))
        text = f"{event.get('reason')}: {event.get('message', '')}"
        yield Happened(_time(event)[:19], f"{about.get('kind')} {name}", text)


def _component(event: Mapping[str, Any]) -> str:
    return str(event.get("reportingComponent") or event.get("source", {}).get("component") or "")


def _time(event: Mapping[str, Any]) -> str:
    return str(event.get("lastTimestamp") or event.get("eventTime") or event["metadata"]["creationTimestamp"])


def screen(
    facts: Facts, daemons: Sequence[Daemon], happened: Sequence[Happened], findings: Sequence[Finding]
) -> tuple[list[str], bool]:
    """The lines, and whether all is well."""
    wrong = [*_missing(daemons), *(d for d in daemons if d.problem)]
    told = [finding for finding in findings if finding.severity != "note"]
    lines = ["all is well" if not wrong and not told else f"{len(wrong) + len(told)} things need attention", ""]
    for part, name in PARTS.items():
        mine = [d for d in daemons if d.part == part]
        if mine:
            lines.append(f"{name:<14} {sum(not d.problem for d in mine)} of {len(mine)} ready")
    lines += _nodes(facts)
    lines += [f"{'pods':<14} {_connected(facts)}"]
    lines += [f"{'subnet':<14} {name}: {_free(usage)}" for name, usage in sorted(facts.usage.items())][:_LINES]
    if wrong or told:
        lines += ["", "needs attention"]
        lines += [f"  {d.part} {d.pod or 'has no pod'} on {d.node or 'no node'}: {d.problem}" for d in wrong]
        lines += [f"  {finding.text()}" for finding in told[:_LINES]]
        lines += [f"  … {len(told) - _LINES} more: ovnbridge doctor"] if len(told) > _LINES else []
    if happened:
        lines += ["", "last warnings"]
        lines += [f"  {event.time} {event.about}: {event.text}" for event in happened]
    return lines, not wrong and not told


def _missing(daemons: Iterable[Daemon]) -> Iterator[Daemon]:
    """Parts without which nothing works and of which there is no pod; none in a lab, where all are processes."""
    there = {d.part for d in daemons}
    if there:
        yield from (Daemon(part, "", "", "no pod exists") for part in PARTS if part in _NECESSARY - there)


def _nodes(facts: Facts) -> Iterator[str]:
    nodes = facts.all("Node").values()
    bad = [
        node.metadata.name
        for node in nodes
        if not any(c.type == "Ready" and c.status == "True" for c in node.status.conditions or ())
    ]
    yield f"{'nodes':<14} {len(nodes) - len(bad)} of {len(nodes)} ready{': not ' + ', '.join(bad) if bad else ''}"


def _connected(facts: Facts) -> str:
    pods = [pod for pod in facts.all("Pod").values() if not pod.spec.host_network and pod.status.phase != "Succeeded"]
    given = sum(pod.metadata.annotation("ovn.kubernetes.io/allocated") == "true" for pod in pods)
    return f"{given} of {len(pods)} have their network"


def _free(usage: SubnetUsage) -> str:
    families = [
        f"{free:,} {name} addresses free" + (" (nearly full)" if free < usage.using * (1 / _NEARLY_FULL - 1) else "")
        for name, free, known in (
            ("IPv4", usage.v4_available, usage.v4_available_range or usage.v4_using_range),
            ("IPv6", usage.v6_available, usage.v6_available_range or usage.v6_using_range),
        )
        if known
    ]
    return f"{usage.using} used, {', '.join(families) or 'no addresses'}"
