"""Derives the names of interfaces, ports and their owners. Pure."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping
from typing import Final

from ovnbridge.model.kube import Pod
from ovnbridge.model.names import annotation
from ovnbridge.model.numbers import whole
from ovnbridge.model.ovn import VENDOR

OVN_PROVIDER: Final = "ovn"
DEFAULT_INTERFACE: Final = "eth0"
INTEGRATION_BRIDGE: Final = "br-int"
NEXT_HOP_INTERFACE: Final = "ovnext0"
IPVS_LINK: Final = "kube-ipvs0"
"""The interface to which kube-proxy's IPVS mode adds the addresses of Services."""
NODE_INTERFACE: Final = "ovn0"
LINK_PREFIX: Final = "ovnvpc"
"""Followed by a number, the name of the interface into a VPC with cluster access."""

_LINK_NAME_LIMIT: Final = 15
_CONTAINER_ID_PART: Final = 12
_SHORTEST_ID_PART: Final = 4
_VM_LABELS: Final = ("vmi.kubevirt.io/id", "vm.kubevirt.io/name")
_VM_ANNOTATION: Final = "kubevirt.io/domain"
_VIRTUAL_MACHINE_SUFFIX: Final = ".kubernetes.io/virtualmachine"
POD_SUBNET: Final = "pod_subnet"
POD_MAC: Final = "pod_mac"
"""Keys in the external_ids of a pod's interface. The IP object has confirmed their values."""
VHOST_USER: Final = "vhost-user"
"""The key in the external_ids of a vhost-user port. Its value is `VOLUME/NAME` of the socket."""
VHOST_MTU: Final = "vhost-mtu"
VHOST_SOCKETS: Final = "/run/openvswitch/vhost_sockets"
"""The directory in which the pod's volume of each vhost-user port is mounted, under the port's name."""


def nic_names(container_id: str, interface: str) -> tuple[str, str]:
    """Return the host-side and container-side names of the veth pair for a sandbox's `interface`.

    The names match Kube-OVN's, so its interfaces are found after a migration. For an interface name of over eight
    characters, that rule keeps fewer than four characters of the container ID and could collide, so a digest of both is
    used.
    """
    if interface == DEFAULT_INTERFACE:
        base = container_id[:_CONTAINER_ID_PART]
        return f"{base}_h", f"{base}_c"
    if interface.startswith("pod") and len(interface) == 14:
        interface = interface[3:-4]
    room = _CONTAINER_ID_PART - len(interface)
    if room < _SHORTEST_ID_PART:
        base = hashlib.sha256(f"{container_id}/{interface}".encode()).hexdigest()[:_CONTAINER_ID_PART]
        return f"{base}_h", f"{base}_c"
    return f"{container_id[:room]}_{interface}_h", f"{container_id[:room]}_{interface}_c"


def link_number(name: str) -> int | None:
    """Return the number in the name of a VPC's link, or None for another interface."""
    number = name.removeprefix(LINK_PREFIX)
    return whole(number) if number != name else None


def is_default_link(host_name: str) -> bool:
    """Return whether `nic_names` can have given this host-side name to a sandbox's `eth0`."""
    return "_" not in host_name.removesuffix("_h")


def port_name(pod: str, namespace: str, provider: str, interface: str = "") -> str:
    """Return the name of the pod's logical switch port, which is the OVS interface's iface-id.

    Pass `interface` only if several interfaces of the pod share one provider.
    """
    name = f"{pod}.{namespace}" if provider == OVN_PROVIDER else f"{pod}.{namespace}.{provider}"
    return f"{name}.{interface}" if interface else name


def pod_ids(
    *, port: str, owner: str, namespace: str, netns: str, ips: Iterable[str] = (), encap_ip: str = ""
) -> dict[str, str]:
    """Return the `external_ids` of a pod's OVS interface."""
    ids = {
        "iface-id": port,
        "vendor": VENDOR,
        "pod_name": owner,
        "pod_namespace": namespace,
        "pod_netns": netns,
        "ip": ",".join(ips),
        "encap-ip": encap_ip,
    }
    return {name: value for name, value in ids.items() if value}


def vhost_path(host: str, socket: str) -> str:
    """Return the path at which ovs-vswitchd finds the socket `VOLUME/NAME` of a vhost-user port."""
    return f"{VHOST_SOCKETS}/{host}/{socket.partition('/')[2]}"


def pod_of(ids: Mapping[str, str]) -> str:
    """Return `namespace/name` of the pod or virtual machine that an interface's `external_ids` name, or ""."""
    name = ids.get("pod_name", "")
    namespace = ids.get("pod_namespace", "")
    return f"{namespace}/{name}" if ids.get("vendor") == VENDOR and name and namespace else ""


def provider_of(ids: Mapping[str, str]) -> str:
    """Return an interface's provider, which is the part of its annotation keys before `.kubernetes.io`."""
    port = f"{ids.get('pod_name', '')}.{ids.get('pod_namespace', '')}"
    return ids.get("iface-id", "").removeprefix(port).removeprefix(".") or OVN_PROVIDER


def owners(pods: Iterable[Pod]) -> set[str]:
    """Return `namespace/name` of the pods and of the virtual machines that they run."""
    keys: set[str] = set()
    for pod in pods:
        meta = pod.metadata
        names = {meta.name, meta.annotation(_VM_ANNOTATION)}
        names.update(meta.label(label) for label in _VM_LABELS)
        names.update(machines_of(pod))
        keys.update(f"{meta.namespace}/{name}" for name in names if name)
    return keys


def configures(pod: Pod, ids: Mapping[str, str]) -> bool:
    """Return whether a pod's annotations apply to the interface with these `external_ids`.

    The interface of a virtual machine names the machine. The node can also have its finished launchers, pods that only
    carry its labels, and a pod with its name that got no address.
    """
    meta = pod.metadata
    provider = provider_of(ids)
    if has_finished(pod) or meta.annotation(annotation("allocated", provider)) != "true":
        return False
    machine = meta.annotation(annotation("virtualmachine", provider))
    return pod_of(ids) in (meta.key, f"{meta.namespace}/{machine}")


def is_replaced(pod: Pod, others: Iterable[Pod]) -> bool:
    """Return whether a terminating pod's virtual machine has a new launcher among the node's pods."""
    machines = machines_of(pod) if pod.metadata.deleting else set()
    if not machines:
        return False
    return any(
        other.metadata.namespace == pod.metadata.namespace and not machines.isdisjoint(machines_of(other))
        for other in others
        if not other.metadata.deleting and not has_finished(other)
    )


def has_finished(pod: Pod) -> bool:
    return pod.status.phase in ("Succeeded", "Failed")


def machines_of(pod: Pod) -> set[str]:
    """Return the virtual machine that a launcher runs, or nothing for another pod."""
    return {name for key, name in pod.metadata.all_annotations().items() if key.endswith(_VIRTUAL_MACHINE_SUFFIX)}


def localnet_patch_port(subnet: str) -> str:
    """Return the name of the patch port that connects an underlay subnet's provider bridge to br-int."""
    return f"patch-localnet.{subnet}-to-br-int"


def valid_link_name(name: str) -> bool:
    """Return whether the kernel accepts `name` as an interface name."""
    return (
        0 < len(name.encode()) <= _LINK_NAME_LIMIT
        and name not in (".", "..")
        and not any(
            character == "/" or character == ":" or character.isspace() or character == "\0" for character in name
        )
    )
