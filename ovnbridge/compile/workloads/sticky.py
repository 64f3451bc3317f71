"""Keeps the addresses of StatefulSet pods and virtual machines while their pods are recreated.

An IP object with a `podType` can outlive its pod. This module yields a second claim for it while the workload still
needs the address. The switch port is also kept, without its port groups. The address is released when neither claim
remains.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Final

from ovnbridge.compile.addresses.ippool import pool_facts
from ovnbridge.compile.lease import STICKY, address_columns, lease_of, lease_value
from ovnbridge.compile.options import options, unknown
from ovnbridge.compile.rows import switch_port
from ovnbridge.compile.subnets.view import subnet_view
from ovnbridge.compile.workloads.namespace import namespace_subnets
from ovnbridge.compile.workloads.networks import pod_nets
from ovnbridge.engine.engine import Reader, Unit
from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.items import Claim, Hold, Item
from ovnbridge.engine.world import Index
from ovnbridge.ipam import AddressRequest, Mode
from ovnbridge.model import address
from ovnbridge.model.crd.address import IP
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import Pod, StatefulSet, VirtualMachine, VirtualMachineInstance
from ovnbridge.model.names import OVN_PROVIDER, annotation, port_name
from ovnbridge.model.ovn import Value
from ovnbridge.model.resource import STATEFUL_SET as STATEFUL_SETS
from ovnbridge.model.resource import VIRTUAL_MACHINE as VIRTUAL_MACHINES
from ovnbridge.model.resource import VIRTUAL_MACHINE_INSTANCE as INSTANCES

STATEFUL_SET: Final = "StatefulSet"
VIRTUAL_MACHINE: Final = "VirtualMachine"
_INSTANCE: Final = "VirtualMachineInstance"
_ORDINAL: Final = re.compile(r"(.+)-(\d+)")


def alive(pod: Pod) -> bool:
    """Return whether a pod still needs its network. `reactor/overdue.py` handles pods of lost nodes."""
    if pod.status.phase == "Succeeded":
        return pod.spec.restart_policy == "Always"
    if pod.status.phase == "Failed":
        return pod.spec.restart_policy != "Never" and pod.status.reason != "Evicted"
    return True


def virtual_machine(pod: Pod) -> str:
    """Return the name of the virtual machine that a pod runs, or ""."""
    for owner in pod.metadata.owner_references or ():
        if owner.kind == _INSTANCE and owner.api_version.startswith("kubevirt.io/"):
            return owner.name
    return ""


def ordinal(pod: Pod) -> int | None:
    """Return the ordinal of a StatefulSet pod, or None for other pods."""
    for owner in pod.metadata.owner_references or ():
        if owner.kind == STATEFUL_SET and owner.api_version.startswith("apps/"):
            found = _ORDINAL.fullmatch(pod.metadata.name)
            return int(found[2]) if found else None
    return None


def holder(reader: Reader, pod: Pod) -> tuple[str, str]:
    """Return the `podName` and `podType` of a pod's IP objects. With `--keep-vm-ip`, a VM pod uses the VM's name."""
    vm = virtual_machine(pod)
    if vm and options(reader).keep_vm_ip:
        return vm, VIRTUAL_MACHINE
    return pod.metadata.name, STATEFUL_SET if ordinal(pod) is not None else ""


def launchers(reader: Reader, machine: str) -> list[Pod]:
    """Return the live pods of a virtual machine. A migrating one has two."""
    found = (reader.get(Pod, key) for key in reader.by("pod-vm", machine))
    return [pod for pod in found if pod is not None and alive(pod)]


def keeps_address(reader: Reader, owner: str) -> bool:
    """Return whether an IP object is kept after its pod is deleted. Memoised query."""
    lease = lease_of(reader, owner)
    if lease is None:
        return False
    if lease.spec.pod_type == STATEFUL_SET:
        return _set_keeps(reader, owner, lease)
    if lease.spec.pod_type == VIRTUAL_MACHINE:
        return options(reader).keep_vm_ip and _vm_keeps(reader, f"{lease.spec.namespace}/{lease.spec.pod_name}")
    return False


def _set_keeps(reader: Reader, owner: str, lease: IP) -> bool:
    spec = lease.spec
    found = _ORDINAL.fullmatch(spec.pod_name)
    if unknown(reader, STATEFUL_SET):
        return True
    owning = reader.get(StatefulSet, f"{spec.namespace}/{found[1]}") if found else None
    if found is None or owning is None or owning.metadata.deleting:
        return False
    start = owning.spec.ordinals.start if owning.spec.ordinals is not None else 0
    if int(found[2]) >= start + owning.spec.replicas:
        return False
    provider = provider_of(owner, lease)
    annotations = owning.spec.template.metadata.all_annotations()
    wanted = annotations.get(annotation("logical_switch", provider), "")
    if wanted:
        if wanted != spec.subnet:
            return False
    elif provider == OVN_PROVIDER and not _allowed(reader, spec.namespace, spec.subnet, annotations):
        return False
    view = reader.query(subnet_view, spec.subnet)
    if view is None or not view.cidr_block:
        return True
    return all(address.contains(view.cidr_block, text) for text in (spec.v4_ip_address, spec.v6_ip_address) if text)


def _allowed(reader: Reader, namespace: str, subnet: str, annotations: Mapping[str, str]) -> bool:
    """Return whether the subnet is still available to the pods, through their namespace or the template's IPPool."""
    named = annotations.get(annotation("ip_pool"), "")
    pool = reader.query(pool_facts, named) if named and address.host_family(named) is None else None
    return (pool is not None and pool.subnet == subnet) or subnet in reader.query(namespace_subnets, namespace)


def _vm_keeps(reader: Reader, key: str) -> bool:
    vm = reader.get(VirtualMachine, key)
    if vm is not None:
        return not vm.metadata.deleting
    if unknown(reader, VIRTUAL_MACHINE) or unknown(reader, _INSTANCE):
        return True
    instance = reader.get(VirtualMachineInstance, key)
    if instance is None or instance.metadata.deleting:
        return False
    return not any(o.kind == VIRTUAL_MACHINE for o in instance.metadata.owner_references or ())


def _sticky(reader: Reader, owner: str) -> Iterator[Item]:
    lease = lease_of(reader, owner)
    if lease is None or lease.metadata.deleting or not reader.query(keeps_address, owner):
        return
    spec, pods = lease.spec, _pods(reader, lease)
    if pods and not any(_attached(reader, pod, provider_of(owner, lease)) for pod in pods):
        return  # The network was detached from the pod, so release its address.
    yield Claim(
        owner,
        AddressRequest(
            subnets=(spec.subnet,), mode=Mode.KEEP, pod=spec.pod_name, namespace=spec.namespace, pod_type=spec.pod_type
        ),
    )
    if pods:
        return  # The pod's unit compiles the port.
    view = reader.query(subnet_view, spec.subnet)
    if view is None or (view.is_ovn and reader.get(Vpc, view.vpc) is None):
        yield Hold(spec.subnet)
    elif view.is_ovn:
        columns: dict[str, Value] = {"addresses": address_columns(lease_value(lease))}
        if spec.pod_type == VIRTUAL_MACHINE:
            columns["options"] = {}  # A stopped machine may start on any node.
        ids = {"pod": f"{spec.namespace}/{spec.pod_name}"}
        # Keep what the previous pod configured: `unknown`, security groups and additional addresses.
        yield switch_port(owner, view.name, columns, ids, initial=("addresses", "external_ids"))


def _pods(reader: Reader, lease: IP) -> list[Pod]:
    """Return the live pods that use an IP object. A migrating virtual machine has two."""
    key = f"{lease.spec.namespace}/{lease.spec.pod_name}"
    if lease.spec.pod_type == VIRTUAL_MACHINE:
        return launchers(reader, key)
    pod = reader.get(Pod, key)
    return [pod] if pod is not None and alive(pod) else []


def _attached(reader: Reader, pod: Pod, provider: str) -> bool:
    """Return whether a pod is attached to a network. Assume so if its network annotations have errors."""
    nets, problems = pod_nets(reader, pod)
    return bool(problems) or any(net.provider == provider for net in nets)


def provider_of(owner: str, lease: IP) -> str:
    """Return the provider of an IP object, derived from its name."""
    return owner.removeprefix(port_name(lease.spec.pod_name, lease.spec.namespace)).removeprefix(".") or OVN_PROVIDER


def _by_vm(pod: Pod) -> tuple[str, ...]:
    vm = virtual_machine(pod)
    return (f"{pod.metadata.namespace}/{vm}",) if vm else ()


INDEXES = (Index("pod-vm", "Pod", _by_vm),)


FEATURE = Feature(
    name="workload",
    kinds=(
        Kind(STATEFUL_SETS, StatefulSet),
        Kind(VIRTUAL_MACHINES, VirtualMachine, optional=True),
        Kind(INSTANCES, VirtualMachineInstance, optional=True),
    ),
    units=(Unit("sticky", STICKY, _sticky),),
    indexes=INDEXES,
)


# No longer used here, and kept for other packages.
def serving_pod(reader: Reader, machine: str) -> str:
    """Return the key of a virtual machine's oldest live pod, or "". A migrating VM has two pods. Memoised query."""
    found = [(pod.metadata.creation_timestamp, pod.metadata.key) for pod in launchers(reader, machine)]
    return min(found)[1] if found else ""
