"""Creates the initial objects of a lab's cluster: the CRDs, the Nodes and the ServiceAccounts in kube-system."""

from __future__ import annotations

import asyncio
import json
import platform
import time
from collections.abc import Awaitable, Callable
from pathlib import Path

import yaml

import ovnbridge
from ovnbridge.model.crd.older_servers import for_version
from ovnbridge.model.resource import CUSTOM_RESOURCE_DEFINITION, ENDPOINT_SLICE, NODE, SERVICE_ACCOUNT, Resource
from ovnbridge_lab.client import ApiError, Client, Object
from ovnbridge_lab.cluster import API_PORT
from ovnbridge_lab.errors import LabError
from ovnbridge_lab.moments import now
from ovnbridge_lab.options import LabOptions
from ovnbridge_lab.processes import SLOWDOWN

_ESTABLISHED_TIMEOUT = 30.0 * SLOWDOWN
_SERVICE_ACCOUNTS = ("ovn", "ovn-ovs", "kube-ovn-cni", "kube-ovn-app")


def crd_directory() -> Path:
    """Return the CRD directory: beside the package in a source tree, and inside it in an installation."""
    package = Path(ovnbridge.__file__).parent
    beside = package.parent / "manifests" / "crds"
    return beside if beside.is_dir() else package / "manifests" / "crds"


async def create_objects(client: Client, options: LabOptions) -> None:
    """Create the objects, and wait until the CRDs are served. A real kubelet registers its own Node."""
    version = (await client.request("GET", "/version"))["gitVersion"]
    manifests = (for_version(path.read_text(), version) for path in sorted(crd_directory().glob("*.yaml")))
    definitions = [
        document
        for manifest in manifests
        for document in yaml.load_all(manifest, Loader=getattr(yaml, "CSafeLoader", yaml.SafeLoader))
        if document and document.get("kind") == CUSTOM_RESOURCE_DEFINITION.kind
    ]
    await asyncio.gather(*(client.create_once(CUSTOM_RESOURCE_DEFINITION, definition) for definition in definitions))
    accounts = [{"metadata": {"name": name, "namespace": "kube-system"}} for name in _SERVICE_ACCOUNTS]
    await asyncio.gather(
        *(client.create_once(SERVICE_ACCOUNT, account) for account in accounts),
        *(_create_node(client, options, number) for number in range(1, options.nodes + 1) if not options.real_nodes),
        *(_wait_served(client, definition) for definition in definitions),
        *([client.create_once(ENDPOINT_SLICE, _api_server(options))] if options.kubernetes == "embedded" else []),
    )


def _api_server(options: LabOptions) -> Object:
    """Return the EndpointSlice of the `kubernetes` Service. A real API server creates this itself."""
    labels = {"kubernetes.io/service-name": "kubernetes"}
    return {
        "metadata": {"name": "kubernetes", "namespace": "default", "labels": labels},
        "addressType": "IPv4",
        "endpoints": [{"addresses": [options.central_addresses[0]], "conditions": {"ready": True}}],
        "ports": [{"name": "https", "port": API_PORT, "protocol": "TCP"}],
    }


async def _create_node(client: Client, options: LabOptions, number: int) -> None:
    name = f"node{number}"
    machine = {"aarch64": "arm64", "x86_64": "amd64"}.get(platform.machine(), platform.machine())
    labels = {"kubernetes.io/hostname": name, "kubernetes.io/os": "linux", "kubernetes.io/arch": machine}
    if number == 1:
        labels |= {"node-role.kubernetes.io/control-plane": "", "kube-ovn/role": "master"}
    await client.create_once(NODE, {"metadata": {"name": name, "labels": labels}, "spec": {}})
    quantities = {"cpu": "1000", "memory": "1Ti", "pods": "1000", "ephemeral-storage": "1Ti"}
    moment = now()
    condition = {
        "type": "Ready",
        "status": "True",
        "reason": "KubeletReady",
        "message": "the lab's kubelet stand-in is ready",
        "lastHeartbeatTime": moment,
        "lastTransitionTime": moment,
    }
    status = {
        "addresses": [
            *({"type": "InternalIP", "address": address} for address in options.node_addresses(number)),
            {"type": "Hostname", "address": name},
        ],
        "capacity": quantities,
        "allocatable": quantities,
        "conditions": [condition],
        "nodeInfo": {
            "architecture": machine,
            "bootID": "",
            "containerRuntimeVersion": "ovnbridge-lab://1",
            "kernelVersion": platform.release(),
            "kubeProxyVersion": "",
            "kubeletVersion": "v1.36.4",
            "machineID": name,
            "operatingSystem": "linux",
            "osImage": "ovnbridge lab",
            "systemUUID": name,
        },
    }
    await client.patch(NODE, "", name, {"status": status}, subresource="status")


async def _wait_served(client: Client, definition: Object) -> None:
    """Wait until the API server serves a newly created CRD."""
    spec = definition["spec"]
    version = next(version["name"] for version in spec["versions"] if version["served"])
    kind, plural = spec["names"]["kind"], spec["names"]["plural"]
    resource = Resource(spec["group"], version, plural, kind, spec["scope"] == "Namespaced")
    try:
        async with asyncio.timeout(_ESTABLISHED_TIMEOUT):
            while True:
                try:
                    await client.list(resource, limit="1")
                    return
                except ApiError as error:
                    if not error.not_found:
                        raise
                await asyncio.sleep(0.05)
    except TimeoutError:
        raise LabError(f"the CRD of {kind} is not served after {_ESTABLISHED_TIMEOUT:g} s") from None


async def wait_for_crds(kubectl: Callable[..., Awaitable[str]]) -> None:
    """Wait until all CRDs are established. `kubectl wait` fails instead while a new one has no conditions yet."""
    deadline = time.monotonic() + _ESTABLISHED_TIMEOUT
    while True:
        definitions = json.loads(await kubectl("get", "crd", "--output=json"))["items"]
        pending = [crd["metadata"]["name"] for crd in definitions if not _is_established(crd)]
        if not pending:
            return
        if time.monotonic() > deadline:
            raise LabError(f"not established after {_ESTABLISHED_TIMEOUT:g} s: {', '.join(pending)}")
        await asyncio.sleep(0.05)


def _is_established(definition: Object) -> bool:
    conditions = definition["status"].get("conditions") or ()
    return any((condition["type"], condition["status"]) == ("Established", "True") for condition in conditions)
