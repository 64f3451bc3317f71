"""Fills a running cluster with tenants.

Twelve nodes are gateways: node1, node2 and ten simulated ones. node3 has a pod of each of 20 tenants, and the other
pods are simulated. Only a real node forwards, so the tenants whose packets are measured have names for which the
controller chooses node1 and then node2.
"""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Iterable, Iterator
from typing import Final

import msgspec

from bench import generate, rest
from bench.cluster.probes import Probe
from bench.cluster.site import Site
from bench.generate import Cluster, Object
from bench.rest import Address, Rest
from bench.settings import Settings
from bench.tenants import objects
from ovnbridge.compile.nodes.chassis import EXTERNAL_GATEWAY, spread
from ovnbridge.features import FEATURES
from ovnbridge.model.tenant_objects import vpc_name

NODES: Final = Cluster(pods=0, nodes=50)
"""The simulated nodes."""
ACTIVE: Final = "node1"
STANDBY: Final = "node2"
WORKER: Final = "node3"
GATEWAYS: Final = (ACTIVE, STANDBY, *(generate.node_name(NODES, index) for index in range(10)))
_SIMULATED_WORKERS: Final = [generate.node_name(NODES, index) for index in range(10, NODES.node_count)]
_ON_WORKER: Final = 20
_CLIENTS: Final = 3
_BUSY: Final = 20
_FIRST_MEASURED: Final = 100_000
_RESOURCES: Final = {kind.resource.kind: kind.resource for kind in FEATURES.kinds}


def measured_numbers(*, tenant_networks: bool = False) -> Iterator[int]:
    """Yield the numbers of tenants that have node1 as their active gateway, and node2 as their first standby."""
    for number in itertools.count(_FIRST_MEASURED):
        vpc = vpc_name(objects.network_key(number)) if tenant_networks else objects.tenant_name(number)
        if spread(vpc, GATEWAYS)[:2] == [ACTIVE, STANDBY]:
            yield number


class Population:
    """The tenants of one cluster. With `in_pairs`, each second one has other CIDRs, so that it can peer."""

    def __init__(self, running: Site, settings: Settings, *, in_pairs: bool = False) -> None:
        self.numbers: list[int] = []
        """All tenants that were added, in their order."""
        self._in_pairs = in_pairs
        self.clients: list[Probe] = []
        """Pods on node3 whose VPCs leave through node1."""
        self._running = running
        self._settings = settings
        self._api = Address(running.api.kubeconfig)
        self._measured = measured_numbers(tenant_networks=settings.tenant_networks)
        self._others = itertools.count()
        self._count = 0

    async def start(self) -> None:
        """Create the gateways, the external subnet, and the tenants that have a pod on node3."""
        patch = msgspec.json.encode({"metadata": {"labels": {EXTERNAL_GATEWAY: "true"}}})
        async with rest.connection(self._api) as client:
            for node in GATEWAYS:
                await client.request("PATCH", rest.path("", "v1", "nodes", name=node), patch, rest.MERGE)
            await create(client, objects.uplink(dual_stack=self._settings.dual_stack))
            if self._settings.tenant_networks:
                await create(client, [objects.network_class()])
        numbers = [*itertools.islice(self._measured, _CLIENTS), *itertools.islice(self._others, _ON_WORKER - _CLIENTS)]
        await self._add(numbers)
        await self._running.workload.probes.prepare(len(numbers))
        pods = [await self._start_pod(number) for number in numbers]
        self.clients = pods[:_CLIENTS]

    async def grow(self, size: int) -> None:
        """Add tenants until there are `size`."""
        await self._add(list(itertools.islice(self._others, max(0, size - self._count))))
        while await self._pod_ports() < self._count * objects.PODS:  # All processes are idle while a network waits.
            await asyncio.sleep(3)

    async def _pod_ports(self) -> int:
        await self._running.meter.idle()
        names = await self._running.lab.nbctl("--bare", "--columns=name", "list", "Logical_Switch_Port")
        return sum(name.startswith("pod-") for name in names.split())

    async def add_measured(self) -> tuple[int, Probe]:
        """Add one tenant with a pod on node3. The caller has prepared the pod's network namespace."""
        number = next(self._measured)
        await self._add([number])
        return number, await self._start_pod(number)

    async def remove(self, number: int, pod: Probe) -> None:
        """Delete a tenant of `add_measured`."""
        await self._running.workload.probes.delete(pod)
        async with rest.connection(self._api) as client:
            for obj in reversed(self._objects(number)):
                resource, metadata = _RESOURCES[obj["kind"]], obj["metadata"]
                kind = (resource.group, resource.version, resource.plural)
                path = rest.path(*kind, metadata.get("namespace", ""), metadata["name"])
                await client.request("DELETE", f"{path}?gracePeriodSeconds=0")
        self._count -= 1

    async def start_client(self, index: int) -> Probe:
        """Start one more pod beside one of `clients`."""
        return await self._running.workload.probes.start(WORKER, "client", self.clients[index % _CLIENTS].namespace)

    async def replace_extra_subnet(self, edit: int) -> None:
        """Give the busy tenant's TenantNetwork a new third subnet, in place of its former one."""
        _, network = objects.tenant_network(_BUSY, dual_stack=self._settings.dual_stack)
        network["spec"]["subnets"].append({"name": f"extra-{edit}", "cidr": f"10.0.{2 + edit % 250}.0/24"})
        group, version = objects.TENANT_API.split("/")
        path = rest.path(group, version, "tenantnetworks", *objects.network_key(_BUSY).split("/"))
        async with rest.connection(self._api) as client:
            await client.request("PATCH", path, msgspec.json.encode({"spec": network["spec"]}), rest.MERGE)

    async def _start_pod(self, number: int) -> Probe:
        return await self._running.workload.probes.start(WORKER, "client", objects.tenant_name(number))

    async def _add(self, numbers: list[int]) -> None:
        async def add(client: Rest, number: int) -> None:
            made = self._objects(number)
            for pod in (obj for obj in made if obj["kind"] == "Pod"):
                port = f"{pod['metadata']['name']}.{pod['metadata']['namespace']}"
                self._running.chassis.places[port] = pod["spec"]["nodeName"]
            await create(client, made)

        self.numbers += numbers
        await rest.pool(self._api, numbers, add, 4)
        self._count += len(numbers)

    def _objects(self, number: int) -> list[Object]:
        settings = self._settings
        draws = (NODES.draw("node", number * objects.PODS + index) for index in range(objects.PODS))
        nodes = [_SIMULATED_WORKERS[draw % len(_SIMULATED_WORKERS)] for draw in draws]
        network = objects.tenant_network if settings.tenant_networks else objects.network
        made = [
            *network(number, dual_stack=settings.dual_stack),
            *objects.application(number, nodes, dual_stack=settings.dual_stack, in_primary=settings.tenant_networks),
        ]
        return objects.in_other_cidrs(made) if self._in_pairs and self.numbers.index(number) % 2 else made


async def create(client: Rest, made: Iterable[Object]) -> None:
    """Create objects in their order."""
    for obj in made:
        resource = _RESOURCES[obj["kind"]]
        await rest.create(client, resource.group, resource.version, resource.plural, obj)
