"""Measures what a platform's grant costs a node that has no pod of any tenant.

Each tenant has a TenantNetwork, a Service and five pods on simulated nodes. The platform has the nodes, and ten pods.
"""

from __future__ import annotations

import ipaddress
from pathlib import Path
from typing import Final

import msgspec

from bench import generate, rest
from bench.cluster.scenario import controller_command
from bench.cluster.site import Site, site
from bench.generate import Object
from bench.processes import BenchError
from bench.report import Measurement
from bench.rest import Address, Rest
from bench.settings import Settings
from bench.tenants import objects
from bench.tenants.population import NODES, create

_NODE: Final = "node1"
_PROCESSES: Final = ("ovn_controller", "vswitchd", "agent")
_PLATFORM_PODS: Final = 10


def _namespace(name: str) -> Object:
    labels = {"ovnbridge.io/platform": "true"} if name == "ingress" else {"ovnbridge.io/tenant-network": "required"}
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "labels": labels}}


def _pod(namespace: str, index: int, number: int, host: str = "") -> Object:
    annotations = {generate.ADDRESS: host} if host else {}
    metadata = {"name": f"pod-{index}", "namespace": namespace, "annotations": annotations}
    node = generate.node_name(NODES, NODES.draw("node", number * objects.PODS + index) % NODES.node_count)
    spec = {"nodeName": node, "containers": [{"name": "main", "image": "x"}]}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}


def _tenant(number: int) -> list[Object]:
    """The record of a restored network fixes its CIDR, so that the EndpointSlice can be written at once."""
    name = objects.tenant_name(number)
    first = ipaddress.IPv4Address("10.128.0.0") + 256 * number
    record = msgspec.json.encode({"subnets": {"apps": f"{first}/24"}}).decode()
    metadata = {"name": "main", "namespace": name, "annotations": {"ovnbridge.io/addresses": record}}
    spec = {"className": "teams", "subnets": [{"name": "apps", "primary": True}]}
    hosts = [str(first + 100 + index) for index in range(objects.PODS)]
    pods = [_pod(name, index, number, host) for index, host in enumerate(hosts)]
    endpoints = [
        generate.endpoint(f"pod-{index}", name, hosts[index], pods[index]["spec"]["nodeName"]) for index in (0, 1)
    ]
    return [
        _namespace(name),
        {"apiVersion": objects.TENANT_API, "kind": "TenantNetwork", "metadata": metadata, "spec": spec},
        *pods,
        generate.service("web", name, str(ipaddress.IPv4Address("10.100.0.1") + number)),
        generate.endpoint_slice("web", name, endpoints),
    ]


async def _populate(running: Site, size: int) -> None:
    async def add(client: Rest, number: int) -> None:
        await create(client, _tenant(number))

    api = Address(running.api.kubeconfig)
    spec = {"namespaceSelector": {}, "pools": [{"cidr": "10.128.0.0/12"}]}
    network_class = {
        "apiVersion": objects.TENANT_API,
        "kind": "NetworkClass",
        "metadata": {"name": "teams"},
        "spec": spec,
    }
    clients = [_pod("ingress", index, size) for index in range(_PLATFORM_PODS)]
    async with rest.connection(api) as client:
        await create(client, [network_class, _namespace("ingress"), *clients])
    await rest.pool(api, list(range(size)), add, 4)


async def _grant(running: Site) -> None:
    platform = {"nodes": True, "pods": [{"namespaceSelector": {"matchLabels": {"ovnbridge.io/platform": "true"}}}]}
    path = rest.path("ovnbridge.io", "v1alpha1", "networkclasses", name="teams")
    async with rest.connection(Address(running.api.kubeconfig)) as client:
        await client.request("PATCH", path, msgspec.json.encode({"spec": {"platform": platform}}), rest.MERGE)


async def _granted_networks(running: Site) -> int:
    async with rest.connection(Address(running.api.kubeconfig)) as client:
        listed = await client.request("GET", rest.path("ovnbridge.io", "v1alpha1", "tenantnetworks"))
    statuses = (network.get("status", {}) for network in msgspec.json.decode(listed)["items"])
    conditions = (condition for status in statuses for condition in status.get("conditions", ()))
    return sum(condition["status"] == "True" for condition in conditions if condition["type"] == "PlatformAccess")


async def _state(running: Site) -> tuple[dict[str, float], int]:
    await running.meter.settled()
    return running.meter.memory(), await running.openflow_rules(_NODE)


async def run(settings: Settings, directory: Path) -> list[Measurement]:
    """Measure the node before and after the grant."""
    size = max(settings.sizes_wanted or ((30,) if settings.small else (1000,)))
    async with site(NODES, directory, nodes=2, deadline=1800) as running:
        await running.lab.vsctl(_NODE, "set", "Open_vSwitch", ".", "external_ids:ovn-monitor-all=false")
        async with running.controller(f"{controller_command(settings)} --tenancy=strict --port-security=true"):
            await running.meter.cost(_populate(running, size))
            memory_before, rules_before = await _state(running)
            await running.meter.cost(_grant(running))
            memory, rules = await _state(running)
            if (granted := await _granted_networks(running)) != size:
                raise BenchError(f"the platform reaches only {granted} of {size} networks")
    added = sum(memory[name] - memory_before[name] for name in _PROCESSES)
    return [
        *(
            Measurement(name=f"platform_{name}_mib", value=memory[name], baseline=memory_before[name], unit="MiB")
            for name in _PROCESSES
        ),
        Measurement(name="platform_rules", value=rules, baseline=rules_before),
        Measurement(name="platform_added_mib", value=added, unit="MiB", most=15),
    ]
