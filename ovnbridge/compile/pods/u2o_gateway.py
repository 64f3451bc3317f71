"""Records the U2O address that a pod gets as its gateway, and reports a pod whose subnet no longer has that address.

A pod keeps its default route for as long as it runs.
"""

from __future__ import annotations

from typing import Final

from ovnbridge.compile.pods.restored import has_not_started
from ovnbridge.compile.subnets.view import SubnetView
from ovnbridge.compile.workloads.holder import is_allocated
from ovnbridge.model.kube import Pod
from ovnbridge.model.names import U2O_GATEWAY, own_annotation

REASON: Final = "GatewayRemoved"
_AWAITED: Final = "awaited"
"""The record while the subnet has no U2O address yet. The node agent waits for that address too."""


def record(pod: Pod, provider: str, view: SubnetView) -> dict[str, str | None]:
    """Return the annotation for a pod's default interface. It follows the subnet until the pod has started.

    A takeover leaves the pods that have their addresses unchanged.
    """
    key = own_annotation(U2O_GATEWAY, provider)
    recorded = pod.metadata.annotation(key)
    follows = bool(recorded) and (has_not_started(pod) or recorded == _AWAITED)
    if is_allocated(pod, provider) and not follows:
        return {key: recorded} if recorded else {}
    if view.u2o:
        return {key: view.u2o_ip or _AWAITED}
    return {key: None} if recorded else {}


def problem(pod: Pod, provider: str, subnet: str, u2o_ip: str) -> str:
    """Return an error if a running pod routes through a U2O address that is gone, otherwise ""."""
    gateway = pod.metadata.annotation(own_annotation(U2O_GATEWAY, provider))
    if gateway in ("", _AWAITED) or has_not_started(pod) or {*gateway.split(",")} <= {*u2o_ip.split(",")}:
        return ""
    return (
        f"the pod reaches only its own subnet, because its gateway {gateway} is no U2O address of subnet {subnet} now"
    )
