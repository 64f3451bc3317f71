"""The interfaces of a VirtualMachineInstance, and the annotations with which KubeVirt requests them from Multus."""

from __future__ import annotations

import hashlib
import json
from dataclasses import dataclass
from typing import Final

from ovnbridge.compile.workloads.networks import DEFAULT_NETWORK, NETWORKS
from ovnbridge_lab.client import Object
from ovnbridge_lab.errors import LabError

DEFAULT_LINK: Final = "eth0"


@dataclass(frozen=True)
class Interface:
    """An interface of a guest. `link` is its name in the launcher. `attachment` is `namespace/name`, or ""."""

    spec: Object
    link: str
    attachment: str

    @property
    def mac(self) -> str:
        """The MAC address that the spec sets, or ""."""
        return str(self.spec.get("macAddress", "")).replace("-", ":")

    @property
    def masquerade(self) -> bool:
        """Whether the pod keeps its addresses, and the guest's frames stay in it. NAT stands in for passt too."""
        return "masquerade" in self.spec or "passtBinding" in self.spec


def interfaces(spec: Object, namespace: str) -> list[Interface]:
    """Return the plugged interfaces of an instance's spec. Raises LabError if the lab cannot connect one."""
    networks = {network.get("name"): network for network in spec.get("networks") or ()}
    listed = ((spec.get("domain") or {}).get("devices") or {}).get("interfaces") or ()
    plugged = [entry for entry in listed if entry.get("state") != "absent"]
    if not plugged:
        raise LabError("give it an interface")
    return [_interface(entry, networks.get(entry.get("name"), {}), namespace) for entry in plugged]


def _interface(entry: Object, network: Object, namespace: str) -> Interface:
    name, plugin = entry.get("name", ""), (entry.get("binding") or {}).get("name", "").lower()
    is_translated = Interface(entry, "", "").masquerade and "pod" in network
    if not ("bridge" in entry or plugin == "managedtap" or is_translated):
        bindings = "`bridge: {}`, `binding: {name: managedtap}` or, in the pod network, `masquerade` or `passtBinding`"
        raise LabError(f"give interface {name} {bindings}")
    if "pod" in network:
        return Interface(entry, DEFAULT_LINK, "")
    attachment = (network.get("multus") or {}).get("networkName")
    if not attachment:
        raise LabError(f"give interface {name} a network of its name, with `pod` or `multus`")
    hashed = "pod" + hashlib.sha256(name.encode()).hexdigest()[:11]
    link = DEFAULT_LINK if network["multus"].get("default") else hashed
    return Interface(entry, link, attachment if "/" in attachment else f"{namespace}/{attachment}")


def multus_annotations(instance: Object) -> dict[str, str]:
    """Return a launcher's annotations for Multus. That of the default network has no place for a MAC address."""
    annotations, secondary = {}, []
    for interface in interfaces(instance["spec"], instance["metadata"]["namespace"]):
        if interface.link != DEFAULT_LINK:
            namespace, _, name = interface.attachment.partition("/")
            mac = {"mac": interface.mac} if interface.mac else {}
            secondary.append({"name": name, "namespace": namespace, "interface": interface.link, **mac})
        elif interface.attachment:
            annotations[DEFAULT_NETWORK] = interface.attachment
    if secondary:
        annotations[NETWORKS] = json.dumps(secondary)
    return annotations
