"""Names that the node role gives to things or finds them by. Pure."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping
from typing import Final

from ovnbridge.model.kube import Pod
from ovnbridge.model.ovn import VENDOR

OVN_PROVIDER: Final = "ovn"
DEFAULT_INTERFACE: Final = "eth0"
INTEGRATION_BRIDGE: Final = "br-int"
NODE_INTERFACE: Final = "ovn0"

_LINK_NAME_LIMIT: Final = 15
_CONTAINER_ID_PART: Final = 12
_SHORTEST_ID_PART: Final = 4
_VM_LABELS: Final = ("vmi.kubevirt.io/id", "vm.kubevirt.io/name")
_VM_ANNOTATION: Final = "kubevirt.io/domain"
_VIRTUAL_MACHINE_SUFFIX: Final = ".kubernetes.io/virtualmachine"


def nic_names(container_id: str, interface: str) -> tuple[str, str]:
    """Host and container name of the pair that becomes `interface` of a sandbox.

    As Kube-OVN names them, so that interfaces made by it are found after a take-over. Where its rule would leave fewer
    than four characters of the container id (interface names beyond eight), pods could meet in one name: there the
    id part is a digest of both.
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


def port_name(pod: str, namespace: str, provider: str, interface: str = "") -> str:
    """Name of the pod's logical switch port, which is the OVS interface's iface-id.

    `interface` is given only when several interfaces of the pod share one provider.
    """
    name = f"{pod}.{namespace}" if provider == OVN_PROVIDER else f"{pod}.{namespace}.{provider}"
    return f"{name}.{interface}" if interface else name


def pod_ids(
    *, port: str, owner: str, namespace: str, netns: str, ips: Iterable[str] = (), encap_ip: str = ""
) -> dict[str, str]:
    """`external_ids` of a pod's interface in Open vSwitch."""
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


def pod_of(ids: Mapping[str, str]) -> str:
    """`namespace/name` of the pod or virtual machine that an interface with these `external_ids` belongs to, or ""."""
    name, namespace = ids.get("pod_name", ""), ids.get("pod_namespace", "")
    return f"{namespace}/{name}" if ids.get("vendor") == VENDOR and name and namespace else ""


def provider_of(ids: Mapping[str, str]) -> str:
    """What stands before `.kubernetes.io` in the annotations about an interface with these `external_ids`."""
    port = f"{ids.get('pod_name', '')}.{ids.get('pod_namespace', '')}"
    return ids.get("iface-id", "").removeprefix(port).removeprefix(".") or OVN_PROVIDER


def owners(pods: Iterable[Pod]) -> set[str]:
    """`namespace/name` of pods, and of the virtual machines that they run."""
    found: set[str] = set()
    for pod in pods:
        meta = pod.metadata
        names = {meta.name, meta.annotation(_VM_ANNOTATION)}
        names.update(meta.label(label) for label in _VM_LABELS)
        names.update(v for k, v in meta.all_annotations().items() if k.endswith(_VIRTUAL_MACHINE_SUFFIX))
        found.update(f"{meta.namespace}/{name}" for name in names if name)
    return found


def localnet_patch_port(subnet: str) -> str:
    """The OVS patch port through which an underlay subnet reaches its physical network."""
    return f"patch-localnet.{subnet}-to-br-int"


def valid_link_name(name: str) -> bool:
    """Whether the kernel takes `name` for a network interface."""
    return (
        0 < len(name.encode()) <= _LINK_NAME_LIMIT
        and name not in (".", "..")
        and not any(c == "/" or c == ":" or c.isspace() or c == "\0" for c in name)
    )
