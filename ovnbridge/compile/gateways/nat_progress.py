"""Compares what a NAT gateway's pod must have with what its node agent reports."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

import msgspec

from ovnbridge.compile.gateways import nat_setup
from ovnbridge.compile.gateways.nat_workload import pod_of, workload_key
from ovnbridge.engine.items import Fault, presentable
from ovnbridge.engine.reader import Reader
from ovnbridge.engine.world import Catalogue
from ovnbridge.model.crd.base import Condition
from ovnbridge.model.crd.nat_gateway import IptablesEIP, VpcNatGateway
from ovnbridge.model.kube import Node
from ovnbridge.model.nat_gateway import GATEWAY, REPORTS, Report, Rule, decode, digest, entries, fingerprint
from ovnbridge.model.unsupported import has_replicas_of_kube_ovn

_ENTRIES: Final = "nat-gateway-entries"
KINDS: Final = ("IptablesEIP", "IptablesFIPRule", "IptablesDnatRule", "IptablesSnatRule")


class Outage(msgspec.Struct, frozen=True):
    """Why a gateway cannot apply anything. `empty`: it has no pod that could still hold an address."""

    message: str
    empty: bool = False


def report(reader: Reader, name: str) -> Report | None:
    """Return the node agent's report about a gateway's present pod. Memoised query."""
    gateway = reader.get(VpcNatGateway, name)
    pod = pod_of(reader, gateway) if gateway is not None else None
    node = reader.get(Node, pod.spec.node_name) if pod is not None else None
    if pod is None or node is None:
        return None
    found = (decode(node.metadata.annotation(REPORTS), dict[str, Report]) or {}).get(name)
    return found if found is not None and found.pod == pod.metadata.uid else None


def outage(reader: Reader, name: str) -> Outage | None:
    """Return why a gateway does not forward, or None. Memoised query."""
    gateway = reader.get(VpcNatGateway, name)
    if gateway is None or gateway.metadata.deleting:
        return Outage(f"VpcNatGateway {name} does not exist: create it", empty=True)
    if has_replicas_of_kube_ovn(gateway):
        return None
    pod, key = pod_of(reader, gateway), workload_key(reader, gateway)
    if not nat_setup.enabled(reader):
        return Outage(nat_setup.DISABLED, empty=pod is None)
    if not key:
        return Outage(f"VpcNatGateway {name} is not valid: see its events", empty=True)
    if pod is None or pod.metadata.deleting or pod.status.phase != "Running":
        message = f"pod {key}-0 is not running: see the events of the pod and of its StatefulSet"
        return Outage(message, empty=pod is None or not pod.spec.node_name)
    found = reader.query(report, name)
    if found is not None and found.problem:
        return Outage(f"the agent of node {pod.spec.node_name} cannot configure pod {key}-0: {found.problem}")
    return None


def is_current(reader: Reader, name: str) -> bool:
    """Return whether a gateway's pod has exactly the EIPs and rules that carry its label. Memoised query."""
    found = reader.query(report, name)
    return found is not None and not found.problem and found.entries == digest(reader.by(_ENTRIES, name))


def pending(reader: Reader, gateway: str, *, recorded: bool, was_ready: bool) -> str:
    """Return why an EIP or rule is not applied, or "". `recorded`: the object already tells the agent what is wanted.

    An unchanged object stays ready while others are added. It does not read the digest, so it is not recomputed.
    """
    if found := reader.query(outage, gateway):
        return found.message
    if recorded and (was_ready or reader.query(is_current, gateway)):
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


INDEXES: Final = tuple(Catalogue(_ENTRIES, kind, _fingerprints) for kind in KINDS)
