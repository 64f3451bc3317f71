"""Names the interfaces of a pod that use the same OVN attachment.

An interface's provider is `<attachment>.ovn`, or that name followed by the interface's. A new interface gets the name
that Kube-OVN gives it: the short one if it is alone on the attachment. It then keeps its name, and so its port and its
addresses, when other interfaces are added or removed. Two annotations record which interface has the short name.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from ovnbridge.compile.lease import own_lease
from ovnbridge.compile.workloads.holder import holder, is_allocated, is_holder
from ovnbridge.engine.reader import Reader
from ovnbridge.model.crd.address import IP
from ovnbridge.model.kube import Pod
from ovnbridge.model.names import INTERFACE_SUFFIX, annotation, own_annotation, port_name

LEASE_INTERFACE: Final = "ovnbridge.io/interface"
"""Annotation of an IP object that outlives its pod: the interface that it belongs to."""


def with_short_name(reader: Reader, pod: Pod, short: str, macs: Mapping[str, str]) -> str | None:
    """Return the interface that has the provider `short`, or None if each one has its long name.

    `macs` has the pod's interfaces on the attachment in order, each with its requested MAC address or "". An entry of
    the networks annotation that names no interface is "", and has no long name.
    """
    in_use = is_allocated(pod, short)
    recorded = pod.metadata.annotation(own_annotation(INTERFACE_SUFFIX, short))
    if in_use and recorded in macs and recorded:
        return recorded
    if "" in macs:
        return ""
    if in_use and recorded:
        return None  # The interface was unplugged. No other interface of the running pod gets its port.
    unnamed = [interface for interface in macs if not is_allocated(pod, f"{short}.{interface}")]
    lease = _kept_lease(reader, pod, short)
    recorded = lease.metadata.annotation(LEASE_INTERFACE) if lease is not None else ""
    if recorded in unnamed:
        return recorded
    unnamed = [interface for interface in unnamed if _kept_lease(reader, pod, f"{short}.{interface}") is None]
    if not unnamed:
        return None
    if len(macs) == 1:
        return unnamed[0]
    if recorded or (lease is None and not in_use):
        return None
    # Kube-OVN and earlier releases wrote no record. KubeVirt and Multus append a new interface to the list.
    mac = lease.spec.mac_address if lease is not None else pod.metadata.annotation(annotation("mac_address", short))
    for interface in unnamed:
        if mac and macs[interface].lower() == mac.lower():
            return interface
    return unnamed[0]


def _kept_lease(reader: Reader, pod: Pod, provider: str) -> IP | None:
    """Return the IP object that a pod's StatefulSet or virtual machine has in a network."""
    name, pod_type = holder(reader, pod)
    if not pod_type:
        return None
    namespace = pod.metadata.namespace
    lease = own_lease(reader, port_name(name, namespace, provider), namespace, name)
    return lease if lease is not None and is_holder(reader, pod, lease) else None
