"""Creates the namespaces and pods of a run, and removes them however it ends.

The command deletes them itself, also after Ctrl-C. If it is killed, its heartbeat stops. Its own pods then delete the
namespace after a minute (`probe/abandoned.py`). In case none had started, each run also deletes the namespaces whose
heartbeat has not changed while it ran.
"""

from __future__ import annotations

import asyncio
import itertools
import secrets
import time
from collections.abc import AsyncIterator, Iterable, Sequence
from contextlib import asynccontextmanager, suppress
from typing import Final

from ovnbridge.kube.connection import ApiError
from ovnbridge.model.crd.tenant import NetworkClass
from ovnbridge.model.resource import NAMESPACE, POD, TENANT_NETWORK
from ovnbridge.operations.installation import parts
from ovnbridge.operations.installation.cluster import Cluster, Json, annotations_of, is_ready, labels_of, name_of
from ovnbridge.operations.verify import manifests
from ovnbridge.operations.verify.checks import Peer
from ovnbridge.operations.verify.manifests import LABEL, Image
from ovnbridge.probe.abandoned import BEAT_SECONDS, HEARTBEAT

_ABANDONED_SECONDS: Final = 5 * BEAT_SECONDS
_REMOVAL_SECONDS: Final = 45.0


class Site:
    """The objects of one run. All methods raise what those of `Cluster` raise."""

    def __init__(self, cluster: Cluster, nodes: Sequence[Json], image: Image) -> None:
        self._cluster = cluster
        self._nodes = nodes
        self._image = image
        self._first: Json = {}
        self._services: dict[tuple[str, str], Json] = {}
        self.namespace = f"ovnbridge-verify-{secrets.token_hex(3)}"

    async def add_default_network(self) -> None:
        """Create a server, its Service and a pod on the host network, for each node."""
        self._first = await self._cluster.put(manifests.first_namespace(self.namespace))
        await self._add_servers(self.namespace, "NodePort")
        for manifest in manifests.permission_to_clean(self.namespace):  # The API server needs the Role for its binding.
            await self._cluster.put(manifest)
        await self._put(manifests.on_host(self.namespace, *place, self._image) for place in self._places("host"))

    async def add_tenant(self, suffix: str, network_class: NetworkClass, *, has_egress: bool) -> str:
        """Create a namespace with a tenant network and servers, and return its name."""
        space = f"{self.namespace}-{suffix}"
        await self._cluster.put(manifests.tenant_namespace(space, self._first, network_class))
        await self._cluster.put(manifests.tenant_network(space, network_class, has_egress=has_egress))
        await self._add_servers(space, "ClusterIP")
        return space

    async def add_policy(self) -> None:
        """Close `GUARDED_PORT` in the default network."""
        await self._cluster.put(manifests.policy(self.namespace))

    async def _add_servers(self, space: str, service_type: str) -> None:
        found = await asyncio.gather(*(self._cluster.find(parts.SECRET, name) for name in self._image.secrets))
        await self._put([manifests.account(space), *(manifests.copied_secret(space, one) for one in found if one)])
        await self._put(manifests.server(space, *place, self._image) for place in self._places("pod"))
        for service in await self._put(manifests.service(space, name, service_type) for name, _ in self._places("pod")):
            self._services[space, name_of(service)] = service

    def _places(self, prefix: str) -> list[tuple[str, str]]:
        return [(f"{prefix}-{number}", name_of(node)) for number, node in enumerate(self._nodes, 1)]

    async def _put(self, objects: Iterable[Json]) -> list[Json]:
        return await asyncio.gather(*map(self._cluster.put, objects))

    async def started(self, spaces: Sequence[str]) -> list[Peer]:
        """Wait until all pods are ready, or for the cluster's patience. Return all that exist."""
        pods: list[Json] = []

        async def remaining() -> list[str]:
            pods[:] = [pod for space in spaces for pod in await self._cluster.items(POD, space)]
            return [parts.state_of(pod) for pod in pods if not is_ready(pod)]

        with suppress(TimeoutError):
            await self._cluster.wait("the pods run", remaining)
        nodes = {name_of(node): node for node in self._nodes}
        return [
            Peer(pod, nodes[pod["spec"]["nodeName"]], self._services.get((pod["metadata"]["namespace"], name_of(pod))))
            for pod in pods
        ]

    async def network_problem(self, space: str) -> str:
        """Return why a namespace's TenantNetwork is not ready, or ""."""
        network = await self._cluster.find(TENANT_NETWORK, manifests.NETWORK, space) or {}
        conditions = network.get("status", {}).get("conditions", ())
        failing = (one for one in conditions if one["type"] == "Ready" and one["status"] != "True")
        return next((f"{one['reason']}: {one.get('message', '')}" for one in failing), "")


@asynccontextmanager
async def opened(cluster: Cluster, nodes: Sequence[Json], image: Image) -> AsyncIterator[Site]:
    """Provide an empty site, and remove all that it has at the end of the block."""
    site = Site(cluster, nodes, image)
    began = time.monotonic()
    others = await _heartbeats(cluster)
    beating = asyncio.create_task(_beat(cluster, site.namespace), name="heartbeat")
    runs = {site.namespace}
    try:
        yield site
        if others:
            await asyncio.sleep(began + _ABANDONED_SECONDS - time.monotonic())
            runs |= {run for run, _ in others.items() & (await _heartbeats(cluster)).items()}
    finally:
        beating.cancel()
        await _remove(cluster, runs)


async def _heartbeats(cluster: Cluster) -> dict[str, str]:
    """Return the latest heartbeat of each run that has a namespace."""
    beats: dict[str, str] = {}
    for space in await _namespaces(cluster):
        run = labels_of(space)[LABEL]
        beats[run] = beats.get(run) or annotations_of(space).get(HEARTBEAT, "")
    return beats


async def _namespaces(cluster: Cluster) -> list[Json]:
    """A tenant may be able to label its namespace, or another's. It cannot rename one."""
    labelled = await cluster.items(NAMESPACE, labelSelector=LABEL)
    return [space for space in labelled if name_of(space).startswith("ovnbridge-verify-")]


async def _beat(cluster: Cluster, namespace: str) -> None:
    for number in itertools.count(1):
        await asyncio.sleep(BEAT_SECONDS)
        with suppress(ApiError):
            change = {"metadata": {"annotations": {HEARTBEAT: str(number)}}}
            await cluster.connection.patch(NAMESPACE, "", namespace, change)


async def _remove(cluster: Cluster, runs: set[str]) -> None:
    async def left() -> list[Json]:
        return [space for space in await _namespaces(cluster) if labels_of(space)[LABEL] in runs]

    async def remaining() -> list[str]:
        return [f"namespace {name_of(space)} is terminating" for space in await left()]

    if spaces := await left():
        cluster.report("removing the pods")
        await cluster.delete(*spaces)
        waiting = Cluster(cluster.connection, cluster.namespace, _REMOVAL_SECONDS)
        try:
            await waiting.wait("the namespaces are gone", remaining)
        except TimeoutError as error:
            cluster.report(f"{error}. Kubernetes removes it when its nodes work again")
