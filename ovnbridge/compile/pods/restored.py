"""Tells a pod's requests from the records that the controller wrote into the same annotations.

A backup tool restores a pod with all its annotations. The copy gets its recorded addresses if it can. If it cannot, the
controller removes the records, and the copy starts as a new pod with the requests of the original.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

import msgspec

from ovnbridge.compile.bounds import listed
from ovnbridge.compile.workloads.holder import VIRTUAL_MACHINE, holder, is_allocated
from ovnbridge.compile.workloads.namespace import namespace_subnets
from ovnbridge.compile.workloads.networks import REQUESTED, Net, allocated_providers, written_keys
from ovnbridge.engine.feature import Fact
from ovnbridge.engine.reader import Reader
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.kube import Pod
from ovnbridge.model.names import OVN_PROVIDER, annotation, own_annotation, port_name
from ovnbridge.model.ovn import Key

_AMBIGUOUS: Final = ("logical_switch", "ip_address", "mac_address")
"""The annotations in which a user requests a value, and the controller records one."""
_SECONDARY_MAC: Final = "SecondaryPortMac"
"""World table: the MAC address of each existing port of a pod's secondary network. Key: port name."""


def requests(pod: Pod, provider: str) -> dict[str, str]:
    """Return the annotation that lists which of the ambiguous annotations a user set. Most pods have none."""
    meta = pod.metadata
    key = own_annotation(REQUESTED, provider)
    if is_allocated(pod, provider):
        suffixes = meta.annotation(key)
    else:
        annotated = (suffix for suffix in _AMBIGUOUS if meta.annotation(annotation(suffix, provider)))
        suffixes = ",".join(annotated)
    return {key: suffixes} if suffixes else {}


def has_not_started(pod: Pod) -> bool:
    """Return whether the kubelet has reported no sandbox of a pod."""
    return pod.status.phase == "Pending" and not pod.status.pod_ip


def is_in_use(reader: Reader, pod: Pod, net: Net, port: str, mac: str) -> bool:
    """Return whether an interface runs with its recorded MAC address, by evidence that a tenant cannot write."""
    if not is_allocated(pod, net.provider):
        return False
    if net.primary:
        return bool(pod.status.pod_ip)
    return reader.get(_SECONDARY_MAC, port) == mac.lower() if net.is_ovn else not has_not_started(pod)


def is_only_recorded(pod: Pod, provider: str, suffix: str) -> bool:
    """Return whether an ambiguous annotation claims to be the controller's record, and not a user's request."""
    requested = listed(pod.metadata.annotation(own_annotation(REQUESTED, provider)))
    return is_allocated(pod, provider) and suffix not in requested


def _secondary_mac(_uuid: str, key: Key, row: Mapping[str, Any]) -> tuple[str, str | None]:
    namespace, _, name = (row.get("external_ids") or {}).get("pod", "").partition("/")
    if not name or key == port_name(name, namespace):
        return str(key), None
    macs = (entry.partition(" ")[0].lower() for entry in row.get("addresses") or () if entry != "unknown")
    return str(key), next(macs, None)


FACT: Final = Fact("Logical_Switch_Port", _SECONDARY_MAC, _secondary_mac)


def records(reader: Reader, pod: Pod, provider: str) -> dict[str, None]:
    """Return the patch that removes what the controller recorded for one network."""
    meta = pod.metadata
    requested = {"pod_nic_type", *listed(meta.annotation(own_annotation(REQUESTED, provider)))}
    if _needs_request(reader, meta.annotation(annotation("logical_switch", provider))):
        requested.add("logical_switch")  # Kube-OVN and earlier releases did not list the requests.
    kept = {annotation(suffix, provider) for suffix in requested if suffix != "allocated"}
    return {key: None for key in meta.all_annotations() if key in written_keys(provider) and key not in kept}


def _needs_request(reader: Reader, name: str) -> bool:
    """Return whether a subnet serves only the pods that ask for it, because no namespace is bound to it."""
    subnet = reader.get(Subnet, name)
    if subnet is None:
        return False
    spec = subnet.spec
    return not (spec.default or spec.namespaces or spec.namespace_selectors)


def recorded_elsewhere(reader: Reader, pod: Pod, net: Net) -> bool:
    """Return whether a pod's records are those of a virtual machine's pod, or of another namespace's subnet."""
    meta = pod.metadata
    name, pod_type = holder(reader, pod)
    machine = name if pod_type == VIRTUAL_MACHINE else ""
    if meta.annotation(annotation("virtualmachine", net.provider)) not in ("", machine):
        return True
    key = annotation("logical_switch", OVN_PROVIDER)
    if not net.primary or key not in records(reader, pod, net.provider):
        return False
    return meta.annotation(key) not in reader.query(namespace_subnets, meta.namespace)


def without_records(reader: Reader, pod: Pod) -> Pod:
    """Return a pod that is being created, with only its requests."""
    annotations = pod.metadata.all_annotations()
    providers = allocated_providers(annotations)
    removed = {key for provider in providers for key in records(reader, pod, provider)}
    if not removed:
        return pod
    kept = {key: value for key, value in annotations.items() if key not in removed}
    metadata = msgspec.structs.replace(pod.metadata, annotations=kept)
    return msgspec.structs.replace(pod, metadata=metadata)
