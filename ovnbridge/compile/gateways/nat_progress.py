"""Compares what a NAT gateway's pod must have with what its node agent reports."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

import msgspec

from ovnbridge.compile.gateways import nat_setup
from ovnbridge.compile.gateways.nat_workload import is_left_to_kube_ovn, pods_of, workload_key
from ovnbridge.engine.items import Fault, presentable
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import IndexName
from ovnbridge.model.crd.base import Condition
from ovnbridge.model.crd.nat_gateway import IptablesEIP, VpcNatGateway
from ovnbridge.model.kube import Node, Pod
from ovnbridge.model.nat_gateway import (
    GATEWAY,
    REPORTS,
    Binding,
    Report,
    Rule,
    Translation,
    decode,
    digest,
    entries,
    fingerprint,
)

_ENTRIES: Final[IndexName[int]] = IndexName("nat-gateway-entries")
KINDS: Final = ("IptablesEIP", "IptablesFIPRule", "IptablesDnatRule", "IptablesSnatRule")


class Outage(msgspec.Struct, frozen=True):
    """Why a gateway cannot apply anything. `empty`: it has no pod that could still have an address."""

    message: str
    empty: bool = False


class Placed(msgspec.Struct, frozen=True):
    """One pod of a gateway, and its node agent's report. `node` is "" if the pod does not exist or has no node."""

    key: str
    exists: bool = False
    node: str = ""
    running: bool = False
    report: Report | None = None

    @property
    def active(self) -> bool:
        """Whether the pod has reported that it has the addresses. A single pod always has them."""
        report = self.report
        return report is not None and not report.problem and (report.standing is None or report.standing.active)

    @property
    def outage(self) -> str:
        """Why the pod cannot apply anything, or ""."""
        if not self.running:
            return f"pod {self.key} is not running: see the events of the pod and of its StatefulSet"
        if self.report is not None and self.report.problem:
            return f"the agent of node {self.node} cannot configure pod {self.key}: {self.report.problem}"
        return ""


@memoised
def placed(reader: Reader, name: str) -> tuple[Placed, ...]:
    """Return a gateway's pods, the active one first."""
    gateway = reader.get(VpcNatGateway, name)
    if gateway is None:
        return ()
    pods = []
    for number, pod in enumerate(pods_of(reader, gateway)):
        key = f"{workload_key(reader, gateway)}-{number}"
        if pod is None:
            pods.append(Placed(key))
            continue
        node = reader.get(Node, pod.spec.node_name)
        report = _report(node, name, pod) if node is not None else None
        running = pod.status.phase == "Running" and not pod.metadata.deleting
        pods.append(Placed(key, True, pod.spec.node_name, running, report))
    return tuple(sorted(pods, key=_precedence, reverse=True))


def _report(node: Node, gateway: str, pod: Pod) -> Report | None:
    """Return what a node's agent reports for a gateway, unless that is about an earlier pod."""
    reports = decode(node.metadata.annotation(REPORTS), dict[str, Report]) or {}
    report = reports.get(gateway)
    return report if report is not None and report.pod == pod.metadata.uid else None


def _precedence(pod: Placed) -> tuple[bool, int, bool]:
    standing = pod.report.standing if pod.report else None
    term = standing.term if standing else -1
    return not pod.outage, term, pod.active


@memoised
def outage(reader: Reader, name: str) -> Outage | None:
    """Return why a gateway does not forward, or None."""
    gateway = reader.get(VpcNatGateway, name)
    if gateway is None or gateway.metadata.deleting:
        return Outage(f"VpcNatGateway {name} does not exist: create it", empty=True)
    if is_left_to_kube_ovn(reader, gateway):
        return None
    pods = reader.query(placed, name)
    if not nat_setup.enabled(reader):
        return Outage(nat_setup.DISABLED, empty=not any(pod.exists for pod in pods))
    if not workload_key(reader, gateway):
        return Outage(f"VpcNatGateway {name} is not valid: see its events", empty=True)
    if not pods[0].outage:
        return None
    return Outage(pods[0].outage, empty=not any(pod.node for pod in pods))


@memoised
def is_current(reader: Reader, name: str) -> bool:
    """Return whether a gateway's active pod has exactly the EIPs and rules that carry its label."""
    pods = reader.query(placed, name)
    report = pods[0].report if pods and pods[0].active else None
    return report is not None and report.entries == digest(reader.by(_ENTRIES, name))


@memoised
def _reported_keys(reader: Reader, name: str) -> frozenset[int | str]:
    """Return the applied fingerprints and the released EIPs in the report of a gateway's active pod."""
    pods = reader.query(placed, name)
    report = pods[0].report if pods and pods[0].active else None
    return frozenset((*report.applied, *report.released) if report else ())


@memoised
def _is_confirmed(reader: Reader, name: str, keys: tuple[int | str, ...]) -> bool:
    """Return whether a gateway's pod is current, or its report lists these keys."""
    if reader.query(is_current, name):
        return True
    return len(keys) > 0 and reader.query(_reported_keys, name).issuperset(keys)


def has_released(reader: Reader, gateway: str, hosts: tuple[str, ...]) -> bool:
    """Return whether the addresses of an EIP that has lost its label are off a gateway's pod."""
    return reader.query(_is_confirmed, gateway, hosts)


def pending(
    reader: Reader, gateway: str, *, recorded: bool, was_ready: bool, wanted: Iterable[Binding | Translation] = ()
) -> str:
    """Return why an EIP or rule is not applied, or "". `recorded`: the object already tells the agent what is `wanted`.

    An unchanged object stays ready while others are added. It does not read the report, so it is not recomputed.
    """
    if gateway_outage := reader.query(outage, gateway):
        return gateway_outage.message
    if recorded and (was_ready or reader.query(_is_confirmed, gateway, tuple(map(fingerprint, wanted)))):
        return ""
    return f"the node agent has not applied it yet: if this lasts, see the events of VpcNatGateway {gateway}"


def ready_condition(kind: str, fault: Fault | None, waiting: str, remark: str = "") -> Condition:
    """Return the condition `Ready` of an object with this error, which waits for this reason."""
    if fault is not None:
        return Condition(type="Ready", status="False", reason=reason(kind, fault), message=fault.message)
    if waiting:
        return Condition(type="Ready", status="False", reason="NotApplied", message=presentable(waiting))
    return Condition(type="Ready", status="True", reason="Applied", message=remark)


def reason(kind: str, fault: Fault) -> str:
    """Return the reason of the event and of the condition for an error."""
    return f"{kind}Incomplete" if fault.waits else f"Validate{kind}Failed"


def _fingerprints(obj: IptablesEIP | Rule) -> Iterator[tuple[str, int]]:
    if gateway := obj.metadata.label(GATEWAY):
        yield from ((gateway, fingerprint(entry)) for entry in entries(obj))


INDEXES: Final = tuple(_ENTRIES.catalogue(kind, _fingerprints) for kind in KINDS)
