"""The changes that the scenario makes to a running cluster."""

from __future__ import annotations

import asyncio
import itertools
import time
from collections.abc import Iterator

import msgspec

from bench import generate, rest
from bench.cluster import probes
from bench.cluster.chassis import SimulatedChassis
from bench.cluster.probes import NAMESPACE, PORT, VIP, Probe, Probes
from bench.generate import Cluster, Object
from bench.rest import Address
from ovnbridge.controller import port_deletions

_SLICES = ("discovery.k8s.io", "v1", "endpointslices")
_POLICIES = ("networking.k8s.io", "v1", "networkpolicies")


class Workload:
    """Changes pods, endpoints and policies."""

    client: Probe
    servers: dict[str, Probe]
    """A server on each real node."""
    guarded: Probe
    """A server whose policy opens and closes."""

    def __init__(self, cluster: Cluster, api: Address, chassis: SimulatedChassis, pods: Probes) -> None:
        self._cluster, self._api, self._chassis, self.probes = cluster, api, chassis, pods
        self._started: list[Probe] = []
        self._generation = itertools.count(1)
        self._services: Iterator[int] = itertools.cycle(range(cluster.services))
        self._endpoints: dict[int, list[tuple[int, Object]]] = {}
        """The pods and endpoints of the Services that have changed, oldest first."""

    async def _create(self, kind: tuple[str, str, str], obj: Object) -> None:
        async with rest.connection(self._api) as client:
            await rest.create(client, *kind, obj)

    async def _patch(self, kind: tuple[str, str, str], space: str, name: str, patch: Object) -> None:
        async with rest.connection(self._api) as client:
            await client.request("PATCH", rest.path(*kind, space, name), msgspec.json.encode(patch), rest.MERGE)

    async def start(self) -> None:
        """Create the pods that send and answer probes, with their policies and their Service."""
        await self._create(("", "v1", "namespaces"), {"metadata": {"name": NAMESPACE}})
        for role in ("client", "server", "guarded"):
            await self._create(_POLICIES, probes.policy(role, role, PORT))
        await self.probes.prepare(4)
        places = (("node1", "client"), ("node2", "guarded"), ("node1", "server"), ("node2", "server"))
        self.client, self.guarded, *servers = await asyncio.gather(*itertools.starmap(self.probes.start, places))
        self.servers = {server.node: server for server in servers}
        for server in (self.guarded, *servers):
            self.probes.serve(server)
        await self._create(("", "v1", "services"), generate.service("echo", NAMESPACE, VIP, "UDP"))
        await self._create(_SLICES, probes.endpoint_slice(servers[0]))
        await self.probes.until(self.client, VIP, servers[0].name)
        await self._start_selected_pods()

    async def _start_selected_pods(self) -> None:
        """Give node1 a pod in each of ten namespaces with policies. A node installs only the ACLs of its own pods."""
        count = min(10, self._cluster.policies // 3)
        await self.probes.prepare(count)
        namespaces = [generate.namespace_name(self._cluster, index) for index in range(count)]
        await asyncio.gather(*(self.probes.start("node1", "idle", namespace) for namespace in namespaces))

    def next_service(self) -> int:
        return next(self._services)

    def _members(self, service: int) -> list[tuple[int, Object]]:
        if service not in self._endpoints:
            pods = generate.backends(self._cluster, service)
            self._endpoints[service] = [(one, generate.pod_endpoint(self._cluster, one)) for one in pods]
        return self._endpoints[service]

    async def add_pod(self, service: int) -> None:
        """Create a pod of a Service on a simulated node, and wait until its port is in SB."""
        cluster = self._cluster
        index = cluster.pods + next(self._generation) * cluster.namespace_count + service % cluster.namespace_count
        pod, port = generate.new_pod(cluster, index), generate.owner(cluster, index)
        self._chassis.places[port] = pod["spec"]["nodeName"]
        address = self._chassis.address(port)
        await self._create(("", "v1", "pods"), pod)
        self._members(service).append((index, generate.pod_endpoint(cluster, index, await address)))

    async def publish(self, service: int) -> int:
        """Write a Service's EndpointSlice without its oldest pod, and return that pod."""
        members = self._members(service)
        oldest = members.pop(0)[0]
        patch = {"endpoints": [endpoint for _, endpoint in members]}
        await self._patch(_SLICES, generate.namespace_name(self._cluster, service), f"service-{service}", patch)
        return oldest

    async def delete_pod(self, index: int) -> None:
        space, name = generate.namespace_name(self._cluster, index), generate.pod_name(self._cluster, index)
        async with rest.connection(self._api) as client:
            await client.request("DELETE", rest.path("", "v1", "pods", space, name) + "?gracePeriodSeconds=0")

    async def replace_pod(self) -> None:
        """Do one step of a rolling update: a new pod, an endpoint change and a deletion."""
        service = self.next_service()
        await self.add_pod(service)
        await self.delete_pod(await self.publish(service))

    async def relabel(self, service: int) -> None:
        """Give a Service's newest pod another tier, which moves it between the address sets of policies."""
        index = self._members(service)[-1][0]
        tier = "db" if generate.labels(self._cluster, index)["tier"] == "web" else "web"
        space, name = generate.namespace_name(self._cluster, index), generate.pod_name(self._cluster, index)
        await self._patch(("", "v1", "pods"), space, name, {"metadata": {"labels": {"tier": tier}}})

    async def set_traffic_policy(self, service: int, policy: str) -> None:
        space = generate.namespace_name(self._cluster, service)
        patch = {"spec": {"internalTrafficPolicy": policy}}
        await self._patch(("", "v1", "services"), space, f"service-{service}", patch)

    async def roll(self, service: int, steps: int, interval: float) -> None:
        """Replace a Service's endpoints one at a time, with other existing pods of its namespace."""
        cluster = self._cluster
        for step in range(steps):
            index = (generate.backends(cluster, service)[-1] + (step + 1) * cluster.namespace_count) % cluster.pods
            self._members(service).append((index, generate.pod_endpoint(cluster, index)))
            await self.publish(service)
            await asyncio.sleep(interval)

    # -- Changes whose effect is measured with packets. Each returns the seconds.

    async def first_packet(self, node: str) -> float:
        """Create a pod on a real node, and wait until a server on the other node, behind a policy, answers it."""
        began = time.monotonic()
        pod = await self.probes.start(node, "client")
        await self.probes.until(pod, next(one.address for one in self.servers.values() if one.node != node))
        self._started.append(pod)
        return time.monotonic() - began

    async def delete_started(self) -> None:
        """Delete the pods of `first_packet`."""
        started, self._started = self._started, []
        await asyncio.gather(*map(self.probes.delete, started))
        await self.wait_for_deletions()

    async def wait_for_deletions(self) -> None:
        """Wait for as long as the controller collects the deleted ports of a large subnet."""
        await asyncio.sleep(port_deletions.SECONDS_PER_PORT * self._cluster.pods / self._cluster.subnets)

    async def move_endpoint(self, node: str) -> float:
        """Point the Service at the server of a node."""
        began, server = time.monotonic(), self.servers[node]
        await self._patch(_SLICES, NAMESPACE, "echo", {"endpoints": probes.endpoint_slice(server)["endpoints"]})
        await self.probes.until(self.client, VIP, server.name)
        return time.monotonic() - began

    async def close_policy(self) -> None:
        await self._patch(_POLICIES, NAMESPACE, "guarded", {"spec": probes.policy("", "guarded", PORT + 1)["spec"]})

    async def open_policy(self) -> float:
        """Admit the client to the guarded server again."""
        began = time.monotonic()
        await self._patch(_POLICIES, NAMESPACE, "guarded", {"spec": probes.policy("", "guarded", PORT)["spec"]})
        await self.probes.until(self.client, self.guarded.address)
        return time.monotonic() - began
