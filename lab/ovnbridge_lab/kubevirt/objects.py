"""KubeVirt's CRDs, and the objects that its controllers create for a VirtualMachine."""

from __future__ import annotations

import secrets
from typing import TYPE_CHECKING, Final

from ovnbridge.model.resource import CUSTOM_RESOURCE_DEFINITION, VIRTUAL_MACHINE, VIRTUAL_MACHINE_INSTANCE, Resource
from ovnbridge_lab.client import Object
from ovnbridge_lab.errors import LabError

if TYPE_CHECKING:
    from ovnbridge_lab.lab import Lab

MIGRATION: Final = Resource(
    "kubevirt.io", "v1", "virtualmachineinstancemigrations", "VirtualMachineInstanceMigration", True
)
EXIT_PORT: Final = "16509"
"""A launcher's container exits with status 0 after one connection to this port."""
_SHORT_NAMES: Final = {VIRTUAL_MACHINE: "vm", VIRTUAL_MACHINE_INSTANCE: "vmi", MIGRATION: "vmim"}


async def install(lab: Lab) -> None:
    """Create the CRDs, without a schema. The controller restarts, because it looks for new CRDs only every 30 s."""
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
        await lab.kubectl("wait", "--for=condition=Established", "crd", name)
    if lab.options.controller:
        await lab.component("controller").restart()


def interface_of(machine: Object) -> Object:
    """Return a VirtualMachine's only interface. Raises LabError if the lab cannot connect it."""
    spec = ((machine.get("spec") or {}).get("template") or {}).get("spec") or {}
    interfaces = ((spec.get("domain") or {}).get("devices") or {}).get("interfaces") or []
    networks = spec.get("networks") or []
    if len(interfaces) == len(networks) == 1 and "pod" in networks[0]:
        interface: Object = interfaces[0]
        plugin = (interface.get("binding") or {}).get("name", "").lower()
        if "bridge" in interface or "masquerade" in interface or plugin == "managedtap":
            return interface
    raise LabError(
        f"the lab cannot run VirtualMachine {machine['metadata']['name']}: give it one interface, in the pod network,"
        " with `bridge: {}`, `masquerade: {}` or `binding: {name: managedtap}`"
    )


def _owned_by(owner: Object) -> Object:
    meta = owner["metadata"]
    reference = {"apiVersion": owner["apiVersion"], "kind": owner["kind"], "name": meta["name"], "uid": meta["uid"]}
    return {"namespace": meta["namespace"], "ownerReferences": [{**reference, "controller": True}]}


def instance(machine: Object) -> Object:
    """Return the VirtualMachineInstance of a VirtualMachine."""
    template = machine["spec"]["template"]
    meta = {**(template.get("metadata") or {}), **_owned_by(machine), "name": machine["metadata"]["name"]}
    return {"metadata": meta, "spec": template["spec"], "status": {"phase": "Scheduling"}}


def migration(of: Object) -> Object:
    """Return a new VirtualMachineInstanceMigration of an instance."""
    name = of["metadata"]["name"]
    meta = {**_owned_by(of), "name": f"{name}-{secrets.token_hex(3)}"}
    return {"metadata": meta, "spec": {"vmiName": name}, "status": {"phase": "Pending"}}


def launcher(of: Object, node: str, job: Object | None = None) -> Object:
    """Return a launcher pod of an instance, for the scheduler to place on `node`. `job` is its migration."""
    meta = of["metadata"]
    labels = {**(meta.get("labels") or {}), "kubevirt.io": "virt-launcher", "vmi.kubevirt.io/id": meta["name"]}
    annotations = {**(meta.get("annotations") or {}), "kubevirt.io/domain": meta["name"]}
    if job is not None:
        labels["kubevirt.io/migrationJobUID"] = job["metadata"]["uid"]
        annotations["kubevirt.io/migrationJobName"] = job["metadata"]["name"]
    name = f"virt-launcher-{meta['name']}-{secrets.token_hex(3)}"
    return {
        "metadata": {**_owned_by(of), "name": name, "labels": labels, "annotations": annotations},
        "spec": {
            "restartPolicy": "Never",
            "terminationGracePeriodSeconds": 1,
            "nodeSelector": {"kubernetes.io/hostname": node},
            "containers": [
                {"name": "compute", "image": "virt-launcher", "command": ["busybox", "nc", "-l", "-p", EXIT_PORT]}
            ],
        },
    }
