"""Keeps connecting to each kind of a Service's address while its machine migrates, and counts what fails."""

from __future__ import annotations

import asyncio
import itertools
import socket
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from ovnbridge.model.resource import NODE, POD, SERVICE, VIRTUAL_MACHINE
from ovnbridge.node.linux import netns
from ovnbridge_lab.client import Object
from ovnbridge_lab.errors import LabError
from ovnbridge_lab.kubevirt import objects
from ovnbridge_lab.kubevirt.guest import ECHO_PORT, NamespaceGuest
from ovnbridge_lab.kubevirt.launcher import host_netns, started
from ovnbridge_lab.kubevirt.machine import Cancelled, Failed, Machine
from ovnbridge_lab.lab import Lab
from ovnbridge_lab.processes import SLOWDOWN

NAMESPACES: Final = {"default VPC": "plain", "tenant network": "store"}
CLUSTER_IP: Final = "cluster IP"
_INTERVAL: Final = 0.1
_ATTEMPT_SECONDS: Final = 0.9
"""An attempt ends before TCP repeats its SYN."""
_PATIENCE: Final = 60 * SLOWDOWN
_PLATFORM: Final = """
{apiVersion: v1, kind: Namespace, metadata: {name: plain}}
---
{apiVersion: v1, kind: Namespace, metadata: {name: store}}
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata: {name: public, annotations: {ovnbridge.io/namespaces: "*"}}
spec: {provider: lb.pool, cidrBlock: 172.30.0.0/24, excludeIps: [172.30.0.1..172.30.0.199]}
---
apiVersion: ovnbridge.io/v1alpha1
kind: NetworkClass
metadata: {name: machines}
spec: {namespaceSelector: {}, pools: [{cidr: 10.128.0.0/12}], egressModes: [Node]}
"""
_NETWORK: Final = """
apiVersion: ovnbridge.io/v1alpha1
kind: TenantNetwork
metadata: {name: main, namespace: store}
spec: {className: machines, egress: Node, subnets: [{name: apps, primary: true}]}
"""


@dataclass
class Client:
    """Connects from a network namespace. `answers` has the time of each echo. Failures count from the first."""

    netns: str
    address: tuple[str, int]
    answers: list[float] = field(default_factory=list)
    refused: int = 0
    unanswered: int = 0

    @property
    def silence(self) -> float:
        """The longest time between two answers, in seconds."""
        return max(later - earlier for earlier, later in itertools.pairwise(self.answers))

    async def run(self) -> None:
        """Start attempts at a fixed rate, until cancelled."""
        async with asyncio.TaskGroup() as attempts:
            while True:
                attempts.create_task(self._attempt())
                await asyncio.sleep(_INTERVAL)

    async def _attempt(self) -> None:
        loop = asyncio.get_running_loop()
        counts = bool(self.answers)
        with netns.entered(self.netns):
            client = socket.socket(type=socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
        try:
            async with asyncio.timeout(_ATTEMPT_SECONDS):
                await loop.sock_connect(client, self.address)
                await loop.sock_sendall(client, b".")
                if await loop.sock_recv(client, 1):
                    self.answers.append(time.monotonic())
        except ConnectionRefusedError:
            self.refused += counts
        except OSError:
            self.unanswered += counts
        finally:
            client.close()


async def prepare(lab: Lab) -> None:
    """Create the `NAMESPACES`, and a pool for LoadBalancers."""
    await lab.kubectl("apply", "-f", "-", input=_PLATFORM)
    await lab.kubectl("wait", "--for=condition=Ready", "networkclass/machines")
    await lab.kubectl("apply", "-f", "-", input=_NETWORK)
    await lab.kubectl("wait", "--for=condition=Ready", "-n", "store", "tenantnetwork/main")


async def migrate_under_clients(lab: Lab, namespace: str, migrations: int) -> dict[str, Client]:
    """Migrate a new machine, cancel one migration, and let one fail. Raises LabError if an address stays silent."""

    async def observe(end: type[Exception] | None, phase: str) -> None:
        if phase == "Running":
            await _all_answer(clients)
            if end is not None:
                raise end

    async with _machine(lab, namespace) as machine, asyncio.TaskGroup() as group:
        clients = await _clients(lab, namespace)
        tasks = [group.create_task(client.run()) for client in clients.values()]
        await _all_answer(clients)
        for end in (*[None] * migrations, Cancelled, Failed):
            await machine.migrate(machine.other_node, partial(observe, end))
            await _all_answer(clients)
        for task in tasks:
            task.cancel()
    return clients


async def _all_answer(clients: dict[str, Client]) -> None:
    start = time.monotonic()
    for name, client in clients.items():
        while not client.answers or client.answers[-1] < start + _ATTEMPT_SECONDS:
            if time.monotonic() > start + _PATIENCE:
                raise LabError(f"the {name} does not answer")
            await asyncio.sleep(_INTERVAL)


@asynccontextmanager
async def _machine(lab: Lab, namespace: str) -> AsyncIterator[Machine]:
    manifest = objects.bridged_machine(namespace, "echo", {"app": "echo"})
    machine = Machine(lab, await (await lab.client()).create(VIRTUAL_MACHINE, manifest), NamespaceGuest())
    try:
        await machine.start(lab.node_names[0])
        yield machine
    finally:
        await machine.stop()


async def _clients(lab: Lab, namespace: str) -> dict[str, Client]:
    api = await lab.client()
    container = {"name": "client", "image": objects.IMAGE, "command": ["sleep", "86400"]}
    spec = {"nodeName": lab.node_names[0], "containers": [container]}
    pod = await api.create(POD, {"metadata": {"name": "client", "namespace": namespace}, "spec": spec})
    outside = await host_netns(lab, "outside")
    services = {policy: await _load_balancer(lab, namespace, policy) for policy in ("Cluster", "Local")}
    service = services["Cluster"]["spec"]
    node = await api.get(NODE, "", lab.node_names[0])
    clients = {
        CLUSTER_IP: Client((await started(lab, pod)).netns, (service["clusterIP"], ECHO_PORT)),
        "node port": Client(outside, (node["status"]["addresses"][0]["address"], service["ports"][0]["nodePort"])),
    }
    for policy, balancer in services.items():
        host = balancer["status"]["loadBalancer"]["ingress"][0]["ip"]
        clients[f"LoadBalancer with {policy}"] = Client(outside, (host, ECHO_PORT))
    return clients


async def _load_balancer(lab: Lab, namespace: str, policy: str) -> Object:
    api = await lab.client()
    name = policy.lower()
    pool = {"ovn.kubernetes.io/service_external_ip_from_subnet": "public"}
    ports = [{"port": ECHO_PORT}]
    spec = {"type": "LoadBalancer", "externalTrafficPolicy": policy, "selector": {"app": "echo"}, "ports": ports}
    await api.create(SERVICE, {"metadata": {"name": name, "namespace": namespace, "annotations": pool}, "spec": spec})
    await lab.kubectl("wait", "-n", namespace, f"service/{name}", "--for=jsonpath={.status.loadBalancer.ingress[0].ip}")
    return await api.get(SERVICE, namespace, name)
