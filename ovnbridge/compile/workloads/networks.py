"""Determines a pod's networks: the primary one and those in the annotation `k8s.v1.cni.cncf.io/networks`."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import Any, Final

import msgspec

from ovnbridge.compile.bounds import MAX_NETWORKS
from ovnbridge.compile.indexes import SUBNETS_BY_PROVIDER
from ovnbridge.compile.lease import own_lease
from ovnbridge.compile.options import options, unknown
from ovnbridge.compile.workloads.holder import (
    holder,
    is_allocated,
    is_holder,
    launchers,
    name_conflict,
    virtual_machine,
)
from ovnbridge.engine.items import Fault, annotation_fault
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import Index
from ovnbridge.former import former_names
from ovnbridge.model.crd.address import IP
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.kube import Pod
from ovnbridge.model.multus import NetworkAttachmentDefinition
from ovnbridge.model.names import (
    INTERFACE_SUFFIX,
    OVN_PROVIDER,
    U2O_GATEWAY,
    annotated_providers,
    annotation,
    own_annotation,
    port_name,
)

NETWORKS: Final = "k8s.v1.cni.cncf.io/networks"
DEFAULT_NETWORK: Final = "v1.multus-cni.io/default-network"
KUBE_OVN: Final = "kube-ovn"
"""The CNI `type` of an OVN attachment, and the `ipam.type` of an IPAM-only attachment."""
REQUESTED: Final = "requested"
"""Suffix of the pod annotation that lists which of the controller's annotations a user had set in advance."""
_WRITTEN: Final = (
    *("allocated", "ip_address", "mac_address", "cidr", "gateway", "logical_switch", "logical_router"),
    *("pod_nic_type", "vlan_id", "provider_network", "virtualmachine", "routed", "connected_cidr"),
)
"""Suffixes of the pod annotations that the controller writes. Users can set some of them in advance."""
LEASE_INTERFACE: Final = "ovnbridge.io/interface"
"""Annotation of an IP object that outlives its pod: the interface that it belongs to."""


class Net(msgspec.Struct, frozen=True):
    """One network of a pod.

    `provider` is the prefix of its annotations and the suffix of its port name. `attachment` is `<nad>.<namespace>`, or
    "" for the primary network. `interface`, `ips` and `mac` come from the networks annotation. `is_ovn` is False for an
    IPAM-only network, which has no OVN port.
    """

    provider: str
    attachment: str = ""
    interface: str = ""
    ips: str = ""
    mac: str = ""
    is_ovn: bool = True

    @property
    def primary(self) -> bool:
        """Whether this is the pod's default interface."""
        return self.provider == OVN_PROVIDER

    @property
    def subnet_provider(self) -> str:
        """The `spec.provider` of the network's subnets. Unlike `provider`, it never includes an interface name."""
        if self.attachment and self.is_ovn:
            return f"{self.attachment}.{OVN_PROVIDER}"
        return self.provider


_PRIMARY: Final = (Net(OVN_PROVIDER),)


class Element(msgspec.Struct, frozen=True):
    """One entry of a networks annotation."""

    name: str
    namespace: str
    interface: str = ""
    ips: str = ""
    mac: str = ""


class _JsonElement(msgspec.Struct, frozen=True):
    name: str
    namespace: str = ""
    interface: str = ""
    ips: tuple[str, ...] | None = None
    mac: str = ""


def elements(text: str, namespace: str, name: str = NETWORKS) -> tuple[Element, ...]:
    """Parse the networks annotation `name`, given as JSON or `ns/name@interface,…`. Raise ValueError if malformed."""
    text = text.strip()
    if not text:
        return ()
    if text.startswith(("[", "{")):
        return _json_elements(text, namespace, name)
    parsed = []
    for part in text.split(",", MAX_NETWORKS + 1)[: MAX_NETWORKS + 1]:  # One extra entry shows the excess.
        path, _, interface = part.strip().partition("@")
        segments = path.split("/")
        if len(segments) > 2 or not all(segments):
            raise ValueError(f"{part.strip()!r} in annotation {name} is not [namespace/]name[@interface]")
        element_namespace = segments[0] if len(segments) == 2 else namespace
        parsed.append(Element(segments[-1], element_namespace, interface))
    return tuple(parsed)


def _json_elements(text: str, namespace: str, name: str) -> tuple[Element, ...]:
    """Parse a networks annotation that is a JSON object or a list of them."""
    try:
        if text.startswith("["):
            entries = msgspec.json.decode(text, type=tuple[_JsonElement, ...])
        else:
            entries = (msgspec.json.decode(text, type=_JsonElement),)
    except (msgspec.DecodeError, RecursionError) as error:
        raise ValueError(f"annotation {name} cannot be parsed: {error}") from error
    parsed = []
    for entry in entries:
        ips = ",".join(map(_without_prefix_length, entry.ips or ()))
        parsed.append(Element(entry.name, entry.namespace or namespace, entry.interface, ips, entry.mac))
    return tuple(parsed)


def _without_prefix_length(text: str) -> str:
    return text.strip().partition("/")[0]


@memoised
def attachment_kind(reader: Reader, key: str) -> bool | str | None:
    """Classify a NetworkAttachmentDefinition.

    Return True for an OVN network, False for an IPAM-only network, None for an unrelated one, or an error message.
    """
    definition = reader.get(NetworkAttachmentDefinition, key)
    if definition is None:
        if unknown(reader, "NetworkAttachmentDefinition"):
            return f"NetworkAttachmentDefinition {key} cannot be looked up"
        return f"NetworkAttachmentDefinition {key} does not exist"
    if not definition.spec.config.strip():
        return None
    try:
        config = msgspec.json.decode(definition.spec.config)
    except (msgspec.DecodeError, RecursionError) as error:
        return f"NetworkAttachmentDefinition {key} has an unreadable config: {error}"
    if not isinstance(config, Mapping):
        return f"NetworkAttachmentDefinition {key} has a config that is not a JSON object"
    plugins = [config]
    chained = config.get("plugins")
    if isinstance(chained, list):
        plugins += [plugin for plugin in chained if isinstance(plugin, Mapping)]
    if any(map(_is_ovn_plugin, plugins)):
        return True
    if any(map(_uses_our_ipam, plugins)):
        return False
    return None


def _is_ovn_plugin(plugin: Mapping[str, Any]) -> bool:
    provider = str(plugin.get("provider") or "")
    has_ovn_provider = provider in ("", OVN_PROVIDER) or provider.endswith(f".{OVN_PROVIDER}")
    return plugin.get("type") == KUBE_OVN and has_ovn_provider


def _uses_our_ipam(plugin: Mapping[str, Any]) -> bool:
    ipam = plugin.get("ipam")
    return isinstance(ipam, Mapping) and ipam.get("type") == KUBE_OVN


def pod_nets(reader: Reader, pod: Pod) -> tuple[tuple[Net, ...], tuple[Fault, ...]]:
    """Return a pod's networks, the primary one first, and the errors in its network annotations.

    The result omits a network in which another workload has the name of the pod's port.
    """
    nets, faults = requested_nets(reader, pod)
    return tuple(net for net in nets if not name_conflict(reader, pod, net.provider)), faults


def requested_nets(reader: Reader, pod: Pod) -> tuple[tuple[Net, ...], tuple[Fault, ...]]:
    """Return the networks that a pod requests, and the errors in its network annotations.

    An allocated network stays attached while the pod names it, even if its definition is deleted or malformed.
    """
    annotations = pod.metadata.all_annotations()
    primary = () if options(reader).non_primary_cni_mode else _PRIMARY
    if NETWORKS not in annotations and DEFAULT_NETWORK not in annotations:
        return primary, ()
    if annotations.get(DEFAULT_NETWORK, "").strip():
        primary = ()
    parsed = _parse_annotations(annotations, pod.metadata.namespace)
    faults = list(parsed.faults)
    macs: dict[tuple[str, str], dict[str, str]] = {}
    for _, element in parsed.entries:
        macs.setdefault((element.namespace, element.name), {})[element.interface] = element.mac
    nets = {net.provider: net for net in primary}
    allocated = allocated_providers(annotations)
    for name, element in parsed.entries:
        net = _attached_net(reader, pod, name, element, macs[element.namespace, element.name], allocated, faults)
        if net is not None:
            nets[net.provider] = net
    if parsed.is_malformed:
        for provider in allocated:
            net = _allocated_net(provider)
            if net is not None:
                nets.setdefault(provider, net)
    return tuple(nets.values()), tuple(faults)


class _ParsedAnnotations(msgspec.Struct, frozen=True):
    """The entries of a pod's two network annotations, each with the name of its annotation, and their errors."""

    entries: list[tuple[str, Element]]
    faults: list[Fault]
    is_malformed: bool


def _parse_annotations(annotations: Mapping[str, str], namespace: str) -> _ParsedAnnotations:
    entries: list[tuple[str, Element]] = []
    faults: list[Fault] = []
    is_malformed = False
    for name in (DEFAULT_NETWORK, NETWORKS):
        text = annotations.get(name, "")
        try:
            entries += [(name, element) for element in elements(text, namespace, name)]
        except ValueError as error:
            faults.append(annotation_fault(name, str(error)))
            is_malformed = True
            continue
        if name == DEFAULT_NETWORK and text.strip() and not entries:
            faults.append(annotation_fault(name, f"annotation {name} names no network"))
    if len(entries) > MAX_NETWORKS:
        faults.append(annotation_fault(NETWORKS, f"more than {MAX_NETWORKS} networks are requested"))
    return _ParsedAnnotations(entries[:MAX_NETWORKS], faults, is_malformed)


def _attached_net(
    reader: Reader,
    pod: Pod,
    annotation_name: str,
    element: Element,
    macs: Mapping[str, str],
    allocated: tuple[str, ...],
    faults: list[Fault],
) -> Net | None:
    """Return the network for one entry, or None if the controller does not serve it. Add its errors to `faults`.

    `macs` has the pod's interfaces on the same attachment, and `allocated` the pod's allocated providers.
    """
    key = f"{element.namespace}/{element.name}"
    attachment = f"{element.name}.{element.namespace}"
    is_ovn = reader.query(attachment_kind, key)
    if isinstance(is_ovn, str):
        # The attachment may come later in the manifest, or its CRD may just have been installed.
        is_missing = reader.get(NetworkAttachmentDefinition, key) is None
        faults.append(msgspec.structs.replace(annotation_fault(annotation_name, is_ovn), yields=is_missing))
        is_ovn = _allocated_kind(attachment, allocated)
    if is_ovn is None:
        return None
    provider = f"{attachment}.{OVN_PROVIDER}" if is_ovn else attachment
    if is_ovn and element.interface != _with_short_name(reader, pod, provider, macs):
        if not element.interface:
            faults.append(annotation_fault(annotation_name, f"attachment {key} is listed twice: name each interface"))
            return None
        provider = f"{provider}.{element.interface}"
    return Net(provider, attachment, element.interface, element.ips, element.mac, is_ovn)


def _allocated_kind(attachment: str, allocated: tuple[str, ...]) -> bool | None:
    """Return whether an attachment was allocated as an OVN network, or None if it was not allocated."""
    for provider in allocated:
        if provider == attachment:
            return False
        if provider.startswith(f"{attachment}.{OVN_PROVIDER}"):
            return True
    return None


def renamed_requests(pod: Pod, net: Net, nets: Iterable[Net]) -> dict[str, str]:
    """Return a new interface's annotations that use Kube-OVN's name for it, under the name that it has.

    The two names differ after an interface was added to the attachment or removed from it (`_with_short_name`).
    """
    if not (net.is_ovn and net.interface) or is_allocated(pod, net.provider):
        return {}
    on_attachment = [other for other in nets if other.attachment == net.attachment]
    usual = net.subnet_provider if len(on_attachment) == 1 else f"{net.subnet_provider}.{net.interface}"
    annotations = pod.metadata.all_annotations()
    prefix = annotation("", usual)
    if usual == net.provider or is_allocated(pod, usual):
        return {}
    renamed = {
        annotation(key.removeprefix(prefix), net.provider): value
        for key, value in annotations.items()
        if key.startswith(prefix)
    }
    return {key: value for key, value in renamed.items() if key not in annotations}


def default_provider(pod: Pod) -> str:
    """Return the provider of a pod's default interface, or "" if that is a Multus network without an allocation."""
    annotations = pod.metadata.all_annotations()
    try:
        named = elements(annotations.get(DEFAULT_NETWORK, ""), pod.metadata.namespace, DEFAULT_NETWORK)
    except ValueError:
        return ""
    if not named:
        return OVN_PROVIDER
    attachment = f"{named[0].name}.{named[0].namespace}"
    short_name = f"{attachment}.{OVN_PROVIDER}"
    for provider in (f"{short_name}.{named[0].interface}", short_name, attachment):
        if annotations.get(annotation("allocated", provider)) == "true":
            return provider
    return ""


def pod_annotation(pod: Pod, suffix: str) -> str:
    """Return an annotation, such as `ip_address`, of a pod's default interface."""
    provider = default_provider(pod)
    return pod.metadata.annotation(annotation(suffix, provider)) if provider else ""


def _allocated_net(provider: str) -> Net | None:
    """Reconstruct an allocated network from its provider name, for a pod whose networks annotation is malformed."""
    parts = provider.split(".")
    if provider == OVN_PROVIDER or len(parts) < 2:
        return None
    if len(parts) == 2:
        return Net(provider, provider, is_ovn=False)
    return Net(provider, ".".join(parts[:2]), interface=".".join(parts[3:]))


def allocated_providers(notes: Mapping[str, str]) -> tuple[str, ...]:
    """Return the providers whose `allocated` annotation is true."""
    providers = annotated_providers("allocated", notes)
    return tuple(provider for provider in providers if notes[annotation("allocated", provider)] == "true")


@lru_cache(maxsize=1024)
def written_keys(provider: str) -> frozenset[str]:
    keys = {annotation(suffix, provider) for suffix in _WRITTEN}
    return frozenset(
        {*(own_annotation(suffix, provider) for suffix in (INTERFACE_SUFFIX, REQUESTED, U2O_GATEWAY)), *keys}
    )


def requested_annotations(notes: Mapping[str, str], provider: str) -> dict[str, str]:
    """Return the annotations for one provider that only users write, by suffix. Most pods have none."""
    written = written_keys(provider)
    prefix = annotation("", provider)
    return {key[len(prefix) :]: notes[key] for key in notes if key not in written and key.startswith(prefix)}


def detached(notes: Mapping[str, str], nets: Iterable[Net]) -> dict[str, None]:
    """Return the annotations to remove for networks that the pod is no longer attached to."""
    if annotated_providers("allocated", notes) in ((), (OVN_PROVIDER,)):  # Fast path for a pod with one network.
        return {}
    present = {OVN_PROVIDER, *(net.provider for net in nets)}
    prefixes: tuple[str, ...] = ()
    for provider in allocated_providers(notes):
        if provider not in present:
            prefixes += (annotation("", provider), own_annotation("", provider))
    return {key: None for key in notes if key.startswith(prefixes)}


def attached_subnet(reader: Reader, net: Net) -> str:
    """Return the subnet that a secondary network uses if the pod names none, or ""."""
    names = reader.by(SUBNETS_BY_PROVIDER, net.subnet_provider)
    return names[0] if names else ""


def _by_provider(subnet: Subnet) -> tuple[str, ...]:
    return (subnet.spec.provider,) if subnet.spec.provider not in ("", OVN_PROVIDER) else ()


def _with_short_name(reader: Reader, pod: Pod, short: str, macs: Mapping[str, str]) -> str | None:
    """Return the interface that has the provider `short`, or None if each one has its long name.

    A pod can have several interfaces on one OVN attachment. An interface's provider is `<attachment>.ovn`, or that name
    followed by the interface's. A new interface gets the name that Kube-OVN gives it: the short one if it is alone on
    the attachment. It then keeps its name, and so its port and its addresses, when other interfaces are added or
    removed. Two annotations record which interface has the short name.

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
        return None if _is_of_another_card(reader, pod, recorded) else unnamed[0]
    if recorded or (lease is None and not in_use):
        return None
    # Kube-OVN and earlier releases wrote no record. KubeVirt and Multus append a new interface to the list.
    mac = lease.spec.mac_address if lease is not None else pod.metadata.annotation(annotation("mac_address", short))
    for interface in unnamed:
        if mac and macs[interface].lower() == mac.lower():
            return interface
    return unnamed[0]


def _is_of_another_card(reader: Reader, pod: Pod, interface: str) -> bool:
    """Return whether a migration's source may still use a port for this card. KubeVirt renames only `netN`."""
    machine = f"{pod.metadata.namespace}/{virtual_machine(pod)}"
    return interface.startswith("pod") and len(launchers(reader, machine)) > 1


def _kept_lease(reader: Reader, pod: Pod, provider: str) -> IP | None:
    """Return the IP object that a pod's StatefulSet or virtual machine has in a network."""
    name, pod_type = holder(reader, pod)
    if not pod_type:
        return None
    namespace = pod.metadata.namespace
    lease = own_lease(reader, port_name(name, namespace, provider), namespace, name)
    return lease if lease is not None and is_holder(reader, pod, lease) else None


INDEXES = (Index(SUBNETS_BY_PROVIDER, "Subnet", _by_provider),)


former_names(__name__, wishes="requested_annotations", pod_note="pod_annotation")
