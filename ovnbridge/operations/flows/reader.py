"""Opens a `FlowReader` of a running cluster, or of a sysdump."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import datetime
from pathlib import Path
from typing import Final

import msgspec

from ovnbridge.compile.options import Options
from ovnbridge.engine.world import World
from ovnbridge.features import FEATURES
from ovnbridge.kube.access import in_cluster_url
from ovnbridge.kube.cache import Cache
from ovnbridge.kube.connection import Connection
from ovnbridge.model.flows.wire import Ring
from ovnbridge.operations.flows.agents import AGENT_PORT, Agents
from ovnbridge.operations.flows.coverage import note_left_out, shortened
from ovnbridge.operations.flows.flow import EVERY_FLOW, FlowFilter, FlowPage, FlowReader
from ovnbridge.operations.flows.polling import INDEXES, ClusterFlows, Scope
from ovnbridge.operations.sources.archive import FLOWS, OBJECTS
from ovnbridge.operations.sources.files import InputError
from ovnbridge.operations.sources.live import may_read
from ovnbridge.reactor import KubeSource

__all__ = ["Scope", "archived_flows", "cluster_flows"]

_UNUSED: Final = frozenset(
    {"EndpointSlice", "Endpoints", "ReplicaSet", "Deployment", "StatefulSet", "ConfigMap", "ServiceMonitor"}
)
"""Kinds with many objects, on which no ACL depends."""
_LIST_SECONDS: Final = 120.0


@asynccontextmanager
async def cluster_flows(
    connection: Connection,
    options: Options,
    *,
    namespace: str = "",
    scope: Scope | None = None,
    agent_port: int = AGENT_PORT,
) -> AsyncIterator[FlowReader]:
    """Watch a cluster during the block, and read its agents' records. Raises InputError.

    `options` are the controller's. `namespace` is where ovnbridge is installed, if not in `options.namespace`. The
    connection's account must be able to read the controller's kinds, and needs the Role `kube-ovn-flows`.
    """
    options = msgspec.structs.replace(options, namespace=namespace or options.namespace)
    kinds = [kind for kind in FEATURES.asked if kind.resource.kind not in _UNUSED]
    resources = {kind.resource for kind in kinds}
    await asyncio.gather(*(may_read(connection, resource) for resource in resources))
    world = World((*FEATURES.indexes, *INDEXES))
    cache = Cache(connection=connection, sink=KubeSource(world, lambda: None))
    for kind in kinds:
        cache.want(
            kind.resource, kind.type, optional=kind.optional, field_selector=kind.fields, label_selector=kind.labels
        )
    agents = Agents(connection, options.namespace, direct=connection.url == in_cluster_url())
    reader = ClusterFlows(world, agents, options, scope or Scope(), agent_port)
    watching = asyncio.create_task(cache.run())
    try:
        try:
            async with asyncio.timeout(_LIST_SECONDS):
                await cache.synced()
        except TimeoutError:
            missing = ", ".join(cache.unsynced())
            raise InputError(f"the Kubernetes API has not listed within {_LIST_SECONDS:g} s: {missing}") from None
        yield reader
    finally:
        watching.cancel()
        await asyncio.gather(watching, reader.close(), return_exceptions=True)
        await agents.close()


class FixedFlows:
    """A `FlowReader` of flows that do not change."""

    def __init__(self, page: FlowPage) -> None:
        self._page = page

    async def read(self, after: int = 0, wanted: FlowFilter = EVERY_FLOW, limit: int = 1000) -> FlowPage:
        """Implement `FlowReader.read`."""
        all_flows = self._page.flows
        after = after if 0 <= after <= len(all_flows) else 0
        flows = [flow for flow in all_flows[after:] if wanted.matches(flow)]
        beyond = max(len(flows) - limit, 0)
        omitted = beyond + (0 if after else self._page.omitted)
        left_out: dict[Ring, datetime] = {}
        note_left_out(left_out, flows[:beyond])
        nodes = tuple(shortened(node, left_out) for node in self._page.nodes)
        return FlowPage(flows=tuple(flows[beyond:]), cursor=len(all_flows), nodes=nodes, omitted=omitted)


def flows_file(directory: Path) -> Path:
    """Return the file of flows in an unpacked sysdump. `directory` may also be its folder of objects."""
    return (directory.parent if directory.name == OBJECTS else directory) / FLOWS


def archived_flows(directory: Path) -> FlowReader:
    """Read the flows of an unpacked sysdump, given as for `flows_file`. Raises InputError."""
    try:
        return FixedFlows(msgspec.json.decode(flows_file(directory).read_bytes(), type=FlowPage))
    except (FileNotFoundError, NotADirectoryError):
        raise InputError(f"there is no {FLOWS}: only an archive of `ovnbridge sysdump` has flow records") from None
    except (OSError, ValueError, RecursionError) as error:
        raise InputError(f"{FLOWS} cannot be read: {error}") from error
