"""Recognises the gateway pods of TenantVPNs. They are in the controller's namespace, where no tenant creates pods."""

from __future__ import annotations

from typing import Final

from ovnbridge.compile.options import options
from ovnbridge.engine.reader import Reader
from ovnbridge.engine.world import Index
from ovnbridge.model import address
from ovnbridge.model.crd.address import Vip
from ovnbridge.model.kube import Pod
from ovnbridge.model.public_objects import holder_of
from ovnbridge.model.vpn_plan import CLIENT_CIDRS, GATEWAY_LABEL, SITE_CIDRS


def _gateway_key(pod: Pod) -> tuple[str, ...]:
    name = pod.metadata.label(GATEWAY_LABEL)
    return (f"{pod.metadata.namespace}/{name}",) if name else ()


PODS: Final = Index("vpn-pods", "Pod", _gateway_key)
VIPS: Final = Index("vpn-vips", "Vip", lambda vip: (vip.spec.subnet,) if holder_of(vip) else ())
"""The Vips that the pods of a gateway share, by subnet."""


def vip_of(reader: Reader, pod: Pod) -> Vip | None:
    """Return the Vip of a gateway pod, or None for any other pod."""
    name = pod.metadata.label(GATEWAY_LABEL)
    vip = reader.get(Vip, name) if name and pod.metadata.namespace == options(reader).namespace else None
    return vip if holder_of(vip) else None


def routed_cidrs(vip: Vip) -> tuple[str, ...]:
    """Return the ranges of a VPN's peers that are in force."""
    return address.prefixes(",".join(map(vip.metadata.annotation, (CLIENT_CIDRS, SITE_CIDRS))))


def forwarded_sources(reader: Reader, pod: Pod, subnet: str) -> tuple[str, ...]:
    """Return the CIDRs from which a pod's port in a subnet may send as a gateway."""
    vip = vip_of(reader, pod)
    return routed_cidrs(vip) if vip is not None and vip.spec.subnet == subnet else ()
