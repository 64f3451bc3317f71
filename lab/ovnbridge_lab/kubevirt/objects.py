"""KubeVirt's CRDs, and the objects that its controllers create for a VirtualMachine."""

from __future__ import annotations

import asyncio
import copy
import fnmatch
import secrets
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from ovnbridge.model.resource import (
    CUSTOM_RESOURCE_DEFINITION,
    EVENT,
    VIRTUAL_MACHINE,
    VIRTUAL_MACHINE_INSTANCE,
    Resource,
)
from ovnbridge_lab.client import Object
from ovnbridge_lab.errors import LabError
from ovnbridge_lab.kubevirt.networks import interfaces, multus_annotations
from ovnbridge_lab.objects import wait_for_crds
from ovnbridge_lab.processes import SLOWDOWN

if TYPE_CHECKING:
    from ovnbridge_lab.lab import Lab

MIGRATION: Final = Resource(
    "kubevirt.io", "v1", "virtualmachineinstancemigrations", "VirtualMachineInstanceMigration", True
)
IMAGE: Final = "registry.k8s.io/e2e-test-images/busybox:1.37.0-1"
"""The lab's real nodes have this image."""
EXIT_PORT: Final = "16509"
"""A launcher's container exits after one connection to this port. Its status is 1 if it receives `fail`, else 0."""
GATE: Final = "kubevirt.io/virtual-machine-unpaused"
"""The readiness gate of a launcher. virt-controller opens it in the pod on the instance's node."""
_WAIT_FOR_EXIT: Final = f"! busybox nc -l -p {EXIT_PORT} -e busybox grep -q fail"
_SHORT_NAMES: Final = {VIRTUAL_MACHINE: "vm", VIRTUAL_MACHINE_INSTANCE: "vmi", MIGRATION: "vmim"}
_DISCOVERY_SECONDS: Final = 120 * SLOWDOWN
_JOB_UID: Final = "kubevirt.io/migrationJobUID"


async def install(lab: Lab, *, restart: bool = False) -> None:
    """Create the CRDs, without a schema, and wait until the controller reads them.

    The controller looks for new CRDs every 30 s. With `restart`, it restarts and finds them at once.
    """
    client = await lab.client()
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    for resource, short in _SHORT_NAMES.items():
        name = f"{resource.plural}.{resource.group}"
        spec = {
            "group": resource.group,
            "scope": "Namespaced",
            "names": {"kind": resource.kind, "plural": resource.plural, "shortNames": [short]},
            "versions": [{"name": resource.version, "served": True, "storage": True, "schema": schema}],
        }
        await client.create_once(CUSTOM_RESOURCE_DEFINITION, {"metadata": {"name": name}, "spec": spec})
    await wait_for_crds(lab.kubectl)
    if lab.options.controller and restart:
        await lab.component("controller").restart()
    elif lab.options.controller or lab.options.ovn == "none":  # Without the lab's OVN, the chart is installed.
        await _wait_for_controller(lab)


async def _wait_for_controller(lab: Lab) -> None:
    """Create an instance with an unsupported annotation, and wait for the controller's event about it."""
    client, name = await lab.client(), f"probe-{secrets.token_hex(3)}"
    meta = {"name": name, "namespace": "default", "annotations": {"kubevirt.io/create-migration-target": "true"}}
    await client.create(VIRTUAL_MACHINE_INSTANCE, {"metadata": meta})
    try:
        async with asyncio.timeout(_DISCOVERY_SECONDS):
            while not (events := await _events_of(lab, name)):
                await asyncio.sleep(0.5)
    except TimeoutError:
        raise LabError("the controller does not read KubeVirt's CRDs: see its log") from None
    finally:
        await client.delete(VIRTUAL_MACHINE_INSTANCE, "default", name)
    for event in events:
        await client.delete(EVENT, "default", event["metadata"]["name"])


async def _events_of(lab: Lab, name: str) -> list[Object]:
    return [event for event in await lab.items(EVENT, "default") if event["involvedObject"].get("name") == name]


def interface_of(machine: Object) -> Object:
    """Return a VirtualMachine's first interface. Raises LabError if the lab cannot connect all of them."""
    meta, template = machine["metadata"], (machine.get("spec") or {}).get("template") or {}
    try:
        return interfaces(template.get("spec") or {}, meta.get("namespace", "default"))[0].spec
    except LabError as error:
        raise LabError(f"the lab cannot run VirtualMachine {meta['name']}: {error}") from None


def clone(machine: Object, name: str, annotation_filters: Sequence[str] = ("*",)) -> Object:
    """Return the VirtualMachine that a VirtualMachineClone creates. It has no MAC addresses.

    `annotation_filters` are the clone's `template.annotationFilters`. A pattern with `!` removes annotations.
    """
    spec = copy.deepcopy(machine["spec"])
    meta = spec["template"].setdefault("metadata", {})

    def is_kept(key: str) -> bool:
        matching = [pattern for pattern in annotation_filters if fnmatch.fnmatchcase(key, pattern.removeprefix("!"))]
        return bool(matching) and not any(pattern.startswith("!") for pattern in matching)

    meta["annotations"] = {key: value for key, value in (meta.get("annotations") or {}).items() if is_kept(key)}
    for interface in spec["template"]["spec"]["domain"]["devices"]["interfaces"]:
        interface.pop("macAddress", None)
    return {"metadata": {"name": name, "namespace": machine["metadata"]["namespace"]}, "spec": spec}


def _owned_by(owner: Object) -> Object:
    meta = owner["metadata"]
    reference = {"apiVersion": owner["apiVersion"], "kind": owner["kind"], "name": meta["name"], "uid": meta["uid"]}
    return {"namespace": meta["namespace"], "ownerReferences": [{**reference, "controller": True}]}


def instance(machine: Object) -> Object:
    """Return the VirtualMachineInstance of a VirtualMachine."""
    template = machine["spec"]["template"]
    meta = {**(template.get("metadata") or {}), **_owned_by(machine), "name": machine["metadata"]["name"]}
    return {"metadata": meta, "spec": template["spec"], "status": {"phase": "Pending"}}


def migration(of: Object) -> Object:
    """Return a new VirtualMachineInstanceMigration of an instance."""
    name = of["metadata"]["name"]
    meta = {
        "name": f"{name}-{secrets.token_hex(3)}",
        "namespace": of["metadata"]["namespace"],
        "labels": {"kubevirt.io/vmi-name": name},
        "finalizers": ["kubevirt.io/migrationJobFinalize"],
    }
    return {"metadata": meta, "spec": {"vmiName": name}, "status": {"phase": "Pending"}}


def launcher(of: Object, node: str, job: Object | None = None) -> Object:
    """Return a launcher pod of an instance, for the scheduler to place on `node`. `job` is its migration."""
    meta = of["metadata"]
    labels = {
        **(meta.get("labels") or {}),
        "kubevirt.io": "virt-launcher",
        "kubevirt.io/created-by": meta["uid"],
        "vm.kubevirt.io/name": meta["name"],
        "vmi.kubevirt.io/id": meta["name"],
    }
    annotations = {**(meta.get("annotations") or {}), **multus_annotations(of), "kubevirt.io/domain": meta["name"]}
    if job is not None:
        labels[_JOB_UID] = job["metadata"]["uid"]
        annotations["kubevirt.io/migrationJobName"] = job["metadata"]["name"]
    name = f"virt-launcher-{meta['name']}-{secrets.token_hex(3)}"
    return {
        "metadata": {**_owned_by(of), "name": name, "labels": labels, "annotations": annotations},
        "spec": {
            "restartPolicy": "Never",
            "readinessGates": [{"conditionType": GATE}],
            "terminationGracePeriodSeconds": 1,
            "nodeSelector": {"kubernetes.io/hostname": node},
            "containers": [{"name": "compute", "image": IMAGE, "command": ["busybox", "sh", "-c", _WAIT_FOR_EXIT]}],
        },
    }


def _volumes(of: Object) -> list[Object]:
    """Return the sources of an instance's volumes that have a claim."""
    volumes = of["spec"].get("volumes") or ()
    return [volume[kind] for volume in volumes for kind in ("dataVolume", "persistentVolumeClaim") if kind in volume]


def provisioning_pod(of: Object, node: str) -> Object | None:
    """Return the pod that binds an instance's claims before its launcher is created, or None if it has no claim.

    It is a launcher without a guest. KubeVirt creates it for a storage class that waits for the first consumer.
    """
    if all(source.get("hotpluggable") for source in _volumes(of)):
        return None
    pod = launcher(of, node)
    pod["metadata"]["annotations"]["kubevirt.io/ephemeral-provisioning"] = "true"
    pod["spec"]["containers"][0]["command"] = ["busybox", "true"]
    return pod


def hotplug_pod(of: Object, launcher_pod: Object) -> Object | None:
    """Return the pod that attaches an instance's hot-plugged volumes to a launcher's node, or None without any."""
    if not any(source.get("hotpluggable") for source in _volumes(of)):
        return None
    labels = {"kubevirt.io": "hotplug-disk"}
    if job := launcher_pod["metadata"]["labels"].get(_JOB_UID):
        labels[_JOB_UID] = job
    owner = _owned_by({**launcher_pod, "apiVersion": "v1", "kind": "Pod"})
    spec = {
        "terminationGracePeriodSeconds": 1,
        "nodeSelector": launcher_pod["spec"]["nodeSelector"],
        "containers": [{"name": "hotplug-disk", "image": "virt-launcher"}],
    }
    return {"metadata": {**owner, "name": f"hp-volume-{secrets.token_hex(3)}", "labels": labels}, "spec": spec}


def bridged_machine(namespace: str, name: str, labels: dict[str, str]) -> Object:
    """Return a VirtualMachine with one interface, which is bridged to the pod network. Its pods get the labels."""
    devices = {"interfaces": [{"name": "default", "bridge": {}}]}
    spec = {"domain": {"devices": devices}, "networks": [{"name": "default", "pod": {}}]}
    return {
        "apiVersion": "kubevirt.io/v1",
        "kind": "VirtualMachine",
        "metadata": {"name": name, "namespace": namespace},
        "spec": {"template": {"metadata": {"labels": labels}, "spec": spec}},
    }
