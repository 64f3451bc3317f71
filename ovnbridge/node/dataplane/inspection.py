"""Computes, for `doctor`, what the agent would change in this host's Open vSwitch and kernel.

It runs the agent's engine on objects that the caller supplies. It needs no running agent and writes nothing.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from ovnbridge.engine.diff import Change, Delete, Mutate
from ovnbridge.engine.feature import Features
from ovnbridge.model.kernel import HEALTH_PORT
from ovnbridge.node.cluster import ClusterView
from ovnbridge.node.compile import FEATURES, WITHOUT_KUBE_PROXY, probes
from ovnbridge.node.compile.options import NodeOptions
from ovnbridge.node.dataplane.machine import Machine
from ovnbridge.node.linux import snapshot
from ovnbridge.node.linux.executor import Kernel
from ovnbridge.node.names import NODE_INTERFACE
from ovnbridge.node.ovs import LocalSwitch
from ovnbridge.node.plan import Encapsulation
from ovnbridge.ovsdb.client import Database


async def differences(
    objects: Mapping[str, Mapping[str, Any]], options: NodeOptions, database: Database
) -> list[Change]:
    """Return the pending changes. `objects` is indexed by kind and World key; `database` is the local OVS database.

    The agent's flags are unknown here. If the kernel has Service chains, the agent is assumed to replace kube-proxy;
    otherwise these chains would all be reported as stale. Raises OSError, NftError.
    """
    changes = await _compare(FEATURES, objects, options, database)
    if any(isinstance(change, Delete) and "services" in str(change.key) for change in changes):
        return await _compare(WITHOUT_KUBE_PROXY, objects, options, database)
    return changes


async def _compare(
    features: Features,
    objects: Mapping[str, Mapping[str, Any]],
    options: NodeOptions,
    database: Database,
) -> list[Change]:
    cluster = ClusterView(options.node_name, features)
    for kind in features.kinds:
        cluster.replace(kind.resource, dict(objects.get(kind.resource.kind, {})))
    kernel = Kernel()
    try:
        switch = LocalSwitch(database)
        machine = Machine(cluster=cluster, kernel=kernel, switch=switch, options=options)
        database.tell_again()
        machine.tunnels_end(_chosen(switch))
        machine.observe(await kernel.run(snapshot.read))
        machine.engine.settle()
        return [change for change in await machine.compare() if not _only_the_agent_knows(change)]
    finally:
        kernel.close()


def _only_the_agent_knows(change: Change) -> bool:
    """Return whether a change concerns state inside the agent: health ports, or which probe ports are open."""
    return change.table == HEALTH_PORT or (isinstance(change, Mutate) and change.key in probes.SETS)


def _chosen(switch: LocalSwitch) -> Encapsulation:
    """Return the tunnel settings that the agent has written. They depend on its flags and cannot be recomputed."""
    port = switch.interface(NODE_INTERFACE) or {}
    ip = switch.external_ids().get("ovn-encap-ip-default", "")
    return Encapsulation(interface="", ip=ip, mtu=port.get("mtu_request") or 0)
