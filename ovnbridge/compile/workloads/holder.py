"""Decides which workload has an IP object. The controller and the webhook both use these rules."""

from __future__ import annotations

import re
from typing import Final

from ovnbridge.compile.lease import own_lease, reserved
from ovnbridge.compile.options import options
from ovnbridge.compile.row_names import pod_port_problem
from ovnbridge.engine.items import Fault
from ovnbridge.engine.reader import Reader
from ovnbridge.engine.world import Index
from ovnbridge.model.crd.address import IP
from ovnbridge.model.kube import Pod
from ovnbridge.model.names import OVN_PROVIDER, annotation, port_name

STATEFUL_SET: Final = "StatefulSet"
VIRTUAL_MACHINE: Final = "VirtualMachine"
INSTANCE: Final = "VirtualMachineInstance"
ORDINAL: Final = re.compile(r"(.+)-([0-9]{1,20})")


def alive(pod: Pod) -> bool:
    """Return whether a pod still needs its network. `reactor/overdue.py` handles pods of lost nodes."""
    if pod.status.phase == "Succeeded":
        return pod.spec.restart_policy == "Always"
    if pod.status.phase == "Failed":
        return pod.spec.restart_policy != "Never" and pod.status.reason != "Evicted"
    return True


def is_allocated(pod: Pod, provider: str) -> bool:
    """Return whether a pod is annotated with its addresses in a network."""
    return pod.metadata.annotation(annotation("allocated", provider)) == "true"


def virtual_machine(pod: Pod) -> str:
    """Return the name of the virtual machine that a pod runs, or ""."""
    for owner in pod.metadata.owner_references or ():
        if owner.kind == INSTANCE and owner.api_version.startswith("kubevirt.io/"):
            return owner.name
    return ""


def ordinal(pod: Pod) -> int | None:
    """Return the ordinal of a StatefulSet pod, or None for other pods."""
    for owner in pod.metadata.owner_references or ():
        if owner.kind == STATEFUL_SET and owner.api_version.startswith("apps/"):
            match = ORDINAL.fullmatch(pod.metadata.name)
            return int(match[2]) if match else None
    return None


def holder(reader: Reader, pod: Pod) -> tuple[str, str]:
    """Return the `podName` and `podType` of a pod's IP objects. With `--keep-vm-ip`, a VM pod uses the VM's name."""
    vm = virtual_machine(pod)
    if vm and options(reader).keep_vm_ip:
        return vm, VIRTUAL_MACHINE
    pod_type = STATEFUL_SET if ordinal(pod) is not None else ""
    return pod.metadata.name, pod_type


def launchers(reader: Reader, machine: str) -> list[Pod]:
    """Return the live pods of a virtual machine. A migrating one has two."""
    pods = (reader.get(Pod, key) for key in reader.by("pod-vm", machine))
    return [pod for pod in pods if pod is not None and alive(pod)]


def provider_of(owner: str, lease: IP) -> str:
    """Return the provider of an IP object, derived from its name."""
    suffix = owner.removeprefix(port_name(lease.spec.pod_name, lease.spec.namespace))
    return suffix.removeprefix(".") or OVN_PROVIDER


def users(reader: Reader, lease: IP) -> list[Pod]:
    """Return the live pods of the workload that has an IP object. A migrating virtual machine has two."""
    key = f"{lease.spec.namespace}/{lease.spec.pod_name}"
    if _of_machine(reader, lease):
        return launchers(reader, key)
    pod = reader.get(Pod, key)
    return [pod] if pod is not None and alive(pod) else []


def is_holder(reader: Reader, pod: Pod, lease: IP) -> bool:
    """Return whether an IP object belongs to a pod's workload. A pod and a virtual machine can have the same name."""
    name, pod_type = holder(reader, pod)
    if (lease.spec.namespace, lease.spec.pod_name) != (pod.metadata.namespace, name):
        return False
    return _of_machine(reader, lease) == (pod_type == VIRTUAL_MACHINE)


def name_conflict(reader: Reader, pod: Pod, provider: str) -> Fault | None:
    """Return an error if another kind of object has the name of a pod's port in a network.

    The webhook admits a pod whose name a workload has, because that workload may be about to end.
    """
    name, _ = holder(reader, pod)
    namespace = pod.metadata.namespace
    port = port_name(name, namespace, provider)
    if problem := pod_port_problem(reader, port):
        return Fault("metadata.name", problem)
    lease = own_lease(reader, port, namespace, name)
    if lease is None or is_holder(reader, pod, lease):
        return None
    kind = "virtual machine" if _of_machine(reader, lease) else "pod"
    message = f"the port name {port} is already used by {kind} {namespace}/{name}: rename one of them"
    return Fault("metadata.name", message, yields=True)


def _of_machine(reader: Reader, lease: IP) -> bool:
    """Return whether an IP object belongs to a virtual machine.

    A reservation, or an object of an old Kube-OVN, can lack `podType`. It belongs to the workload that uses it.
    """
    if lease.spec.pod_type:
        return lease.spec.pod_type == VIRTUAL_MACHINE
    key = f"{lease.spec.namespace}/{lease.spec.pod_name}"
    provider = provider_of(lease.metadata.name, lease)
    pod = reader.get(Pod, key)
    if pod is not None and (pod.spec.host_network or not alive(pod)):
        pod = None
    if (pod is not None and is_allocated(pod, provider)) or not options(reader).keep_vm_ip:
        return False
    machine_pods = launchers(reader, key)
    if any(is_allocated(launcher, provider) for launcher in machine_pods):
        return True
    return pod is None and bool(machine_pods) and reserved(lease)


def _by_vm(pod: Pod) -> tuple[str, ...]:
    vm = virtual_machine(pod)
    return (f"{pod.metadata.namespace}/{vm}",) if vm else ()


INDEXES = (Index("pod-vm", "Pod", _by_vm),)
