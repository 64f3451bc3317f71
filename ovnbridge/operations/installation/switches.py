"""Reads and changes the settings of Open vSwitch on each node, through the pods of `ovs-ovn`."""

from __future__ import annotations

import asyncio
import itertools
import json
from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import Final, TypeVar

from ovnbridge.operations.installation import parts
from ovnbridge.operations.installation.cluster import FAILURES, Cluster, Json, is_ready, is_running

T = TypeVar("T")
_FREEZE: Final = "ovn-match-northd-version"
"""While this is true, an ovn-controller keeps its flows if ovn-northd has another version."""
CHANGED_KEYS: Final = (
    _FREEZE,
    "ovn-version-mismatch",
    "ovn-enable-lflow-cache",
    "ovn-monitor-all",
    "ovn-trim-timeout-ms",
    "ovn-chassis-mac-mappings",
)
"""The external_ids that ovnbridge changes and Kube-OVN does not always write again."""
_MANAGES_WAIT: Final = "ovn-managed-flow-restore-wait"
END_WAIT: Final = (
    *("--", "remove", "Open_vSwitch", ".", "other_config", "flow-restore-wait"),
    *("--", "remove", "Open_vSwitch", ".", "external_ids", _MANAGES_WAIT),
)
"""The ovn-controller of OVN 26.03 keeps `flow-restore-wait` set, and lifts it after each start of ovs-vswitchd.
An older one never does, so the next ovs-vswitchd would forward nothing."""
_VSCTL: Final = ("ovs-vsctl", "--timeout=30", "--no-wait")
_CONTROLLER: Final = ("ovn-appctl", "--timeout=30", "--target=ovn-controller")
_MAX_AT_ONCE: Final = 16


async def by_node(cluster: Cluster) -> dict[str, Json]:
    """Return the running pod of `ovs-ovn` on each node."""
    pods = filter(is_running, await parts.pods_of(cluster, parts.SWITCH))
    return {pod["spec"]["nodeName"]: pod for pod in pods}


async def on_each(pods: Iterable[Json], action: Callable[[Json], Awaitable[T]]) -> dict[str, T]:
    """Run an action for pods, several at a time, and return the results by node."""
    limit = asyncio.Semaphore(_MAX_AT_ONCE)

    async def limited(pod: Json) -> tuple[str, T]:
        async with limit:
            return pod["spec"]["nodeName"], await action(pod)

    return dict(await asyncio.gather(*map(limited, pods)))


async def settings(cluster: Cluster, pod: Json) -> dict[str, str]:
    """Return the external_ids of a node's Open_vSwitch row."""
    listed = await cluster.run(pod, *_VSCTL, "--format=json", "--columns=external_ids", "list", "Open_vSwitch")
    return dict(json.loads(listed)["data"][0][0][1])


async def freeze_flows(cluster: Cluster) -> None:
    """Keep each node's ovn-controller from processing the flows of a newer northd. Kube-OVN does so since 1.15.10."""

    async def freeze(pod: Json) -> None:
        await cluster.run(pod, *_VSCTL, "set", "Open_vSwitch", ".", f"external_ids:{_FREEZE}=true")

    await on_each((await by_node(cluster)).values(), freeze)


async def pause_controllers(cluster: Cluster) -> None:
    """Keep the ovn-controllers of Kube-OVN from following its returning ovn-northd. A broken node has none to pause."""

    async def pause(pod: Json) -> None:
        try:
            await cluster.run(pod, *_CONTROLLER, "debug/pause")
        except FAILURES as error:
            if is_ready(pod):
                raise
            cluster.report(f"  {pod['spec']['nodeName']} may lack its policies for a moment: {error}")

    await on_each(itertools.filterfalse(parts.runs_ovnbridge, (await by_node(cluster)).values()), pause)


async def resume_controller(cluster: Cluster, pod: Json) -> None:
    """Undo `pause_controllers` on one node. A new pod's ovn-controller may still be starting."""

    async def resume() -> tuple[()]:
        await cluster.run(pod, *_CONTROLLER, "debug/resume")
        return ()

    await cluster.wait(f"ovn-controller runs on {pod['spec']['nodeName']}", resume)


async def end_wait(cluster: Cluster, pod: Json) -> None:
    """Let the node's next ovs-vswitchd forward without ovnbridge's ovn-controller, which must have stopped."""
    await cluster.run(pod, *_VSCTL, *END_WAIT)


async def restore(cluster: Cluster, pod: Json, saved: Mapping[str, str]) -> None:
    """Give `CHANGED_KEYS` their saved values, and remove those that had none."""
    words = [] if _MANAGES_WAIT in saved else list(END_WAIT)
    for key in CHANGED_KEYS:
        if key in saved:
            words += ["--", "set", "Open_vSwitch", ".", f"external_ids:{key}={json.dumps(saved[key])}"]
        else:
            words += ["--", "remove", "Open_vSwitch", ".", "external_ids", key]
    await cluster.run(pod, *_VSCTL, *words)
