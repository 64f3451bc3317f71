"""Replaces the pod of Open vSwitch on one node, in either direction.

During a migration the DaemonSet `ovs-ovn` has the strategy `OnDelete`. It adopts the other project's pods and leaves
them running, so a node changes only when this module deletes its pod.
"""

from __future__ import annotations

import math
from typing import Final

from ovnbridge.model.resource import NODE, POD
from ovnbridge.operations.installation import cleaner, parts, switches
from ovnbridge.operations.installation.cluster import Cluster, Json, is_ready, is_running, name_of
from ovnbridge.operations.migration.traffic import PROBE

_FIRST_SECONDS: Final = 60
_TURN_SECONDS: Final = 20
_SAVED_FLOWS: Final = "/run/openvswitch/saved-flows/flows"


def updated_on_delete(switch: Json) -> Json:
    """Return the DaemonSet `ovs-ovn` with the strategy that replaces no pod."""
    return {**switch, "spec": {**switch["spec"], "updateStrategy": {"type": "OnDelete"}}}


async def names(cluster: Cluster, known: list[str], first: str = "") -> list[str]:
    """Return the nodes to change. One of the `known` nodes may be between two pods, or may have been deleted."""
    existing = set(map(name_of, await cluster.items(NODE)))
    wanted = existing & {*known, *await switches.by_node(cluster)}
    return sorted(wanted, key=lambda name: (name != first, name))


def estimate(count: int, at_once: int) -> str:
    """Say how long the last node waits for its turn."""
    seconds = _FIRST_SECONDS + _TURN_SECONDS * math.ceil((count - 1) / at_once)
    advice = " --parallel shortens that." if count > at_once + 1 else ""
    minutes = math.ceil(seconds / 60)
    return f"New pods, and changes of policies and Services, will wait for up to about {minutes} min.{advice}"


async def replace_switch(cluster: Cluster, node: str, *, with_ovnbridge: bool) -> Json:
    """Delete the other project's pod of `ovs-ovn`, and return its successor when that is Ready."""
    outdated = [
        pod
        for pod in await parts.pods_of(cluster, parts.SWITCH, node=node)
        if parts.runs_ovnbridge(pod) != with_ovnbridge
    ]
    if with_ovnbridge and any(map(is_running, outdated)):
        await _wait_for_saved_flows(cluster, node)
    await cluster.delete(*outdated)
    successors: list[Json] = []

    async def remaining() -> list[str]:
        successors[:] = await parts.pods_of(cluster, parts.SWITCH, node=node)
        waiting = [pod for pod in successors if not is_ready(pod) or parts.runs_ovnbridge(pod) != with_ovnbridge]
        return list(map(parts.state_of, waiting)) if successors else ["the DaemonSet has not created the pod"]

    await cluster.wait(f"Open vSwitch runs on {node}", remaining)
    return successors[0]


async def _wait_for_saved_flows(cluster: Cluster, node: str) -> None:
    """Kube-OVN's pod does not save its flows. ovnbridge's waiting ovn-controller does so every ten seconds."""

    async def remaining() -> list[str]:
        pods = list(filter(is_running, await parts.pods_of(cluster, parts.OVN_CONTROLLER, node=node)))
        if not pods:
            return await parts.unready(cluster, parts.OVN_CONTROLLER, node=node)
        recent = await cluster.run(pods[0], "sh", "-c", f"find {_SAVED_FLOWS} -mmin -1 2> /dev/null || true")
        return [] if recent else [f"read the log of pod {name_of(pods[0])}"]

    await cluster.wait(f"the flows of {node} are saved", remaining)


async def wait_for(cluster: Cluster, node: str, *workloads: parts.Part) -> None:
    """Wait until a node has a Ready pod of each DaemonSet."""

    async def remaining() -> list[str]:
        return [reason for workload in workloads for reason in await parts.unready(cluster, workload, node=node)]

    await cluster.wait(f"{node} serves pods", remaining)


async def start_a_pod(cluster: Cluster, node: str, agent: Json) -> None:
    """Start a pod in the pod network, and delete it. The agent lets it start only when its gateway answers."""
    container = {"name": "probe", "image": parts.image_of(agent), "command": ["sleep", "600"]}
    spec = {
        "nodeName": node,
        "tolerations": [{"operator": "Exists"}],
        "automountServiceAccountToken": False,
        "terminationGracePeriodSeconds": 0,
        "containers": [container],
        **cleaner.placement(agent),
    }
    await delete_new_pods(cluster, node)
    metadata = {"generateName": f"{PROBE}-new-", "labels": {"app": f"{PROBE}-new"}}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}
    name = name_of(await cluster.connection.create(POD, cluster.namespace, pod))

    async def remaining() -> list[str]:
        current = await cluster.connection.get(POD, cluster.namespace, name)
        return [] if is_ready(current) else [f"{parts.state_of(current)}, and its events say why"]

    await cluster.wait(f"a new pod runs on {node}", remaining)
    await delete_new_pods(cluster, node)


async def delete_new_pods(cluster: Cluster, node: str = "") -> None:
    """Delete the pods of `start_a_pod`, also that of an interrupted run."""
    pods = await cluster.items(POD, labelSelector=f"app={PROBE}-new")
    await cluster.delete(*(pod for pod in pods if node in ("", pod["spec"]["nodeName"])))
