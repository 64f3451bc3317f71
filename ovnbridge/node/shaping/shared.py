"""Applies this node's shares of Namespace and Subnet rate limits, and reports its pods' demand.

The controller writes the shares to a Node annotation (`model/shared_rate`). While any exist, the affected interfaces
are measured once a second, `fair_share` recomputes their caps, and `shaping/pods` applies them. If the agent stops, the
last caps stay in force.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping
from typing import Final

from ovnbridge.model.kube import Pod
from ovnbridge.model.names import annotation
from ovnbridge.model.shared_rate import DEMANDS, DIRECTIONS, SHARES, Share, from_text, to_text
from ovnbridge.node.cluster import NODES, ClusterView
from ovnbridge.node.compile import limits
from ovnbridge.node.dataplane.ports import PodPorts
from ovnbridge.node.linux import tc
from ovnbridge.node.linux.executor import Kernel
from ovnbridge.node.names import POD_SUBNET, provider_of
from ovnbridge.node.reporter import Reporter
from ovnbridge.node.shaping.fair_share import Division, Member

_SECONDS: Final = 1.0
_RETRY_SECONDS: Final = 2.0


class SharedRates:
    """Measures the interfaces that share a limit. Calls `changed` with the key of each pod whose cap changed."""

    def __init__(
        self,
        *,
        cluster: ClusterView,
        ports: PodPorts,
        kernel: Kernel,
        reporter: Reporter,
        changed: Callable[[str], None],
    ) -> None:
        self._cluster = cluster
        self._ports = ports
        self._kernel = kernel
        self._reporter = reporter
        self._changed = changed
        self._division = Division()
        self._shares: dict[str, Share] = {}
        self._owners: dict[str, str] = {}
        """The pod of each interface that shares a limit."""
        self._counted: tuple[float, dict[str, tuple[int, int]]] = (0.0, {})
        self._reported: dict[str, int] = {}
        self._demands_changed = asyncio.Event()
        self._wake = asyncio.Event()
        self.known = False
        """False after a start until the pods' rates have been measured."""
        cluster.subscribe(self._on_object)

    @property
    def pods(self) -> Iterable[str]:
        """The keys of the pods that share a limit."""
        return self._owners.values()

    def caps(self, interface: str) -> Mapping[str, int]:
        """Return an interface's caps in bytes per second, for the directions in which it shares a limit."""
        return self._division.caps.get(interface, {})

    def begin(self, key: str) -> bool:
        """Register a pod's new interface, and return whether the pod shares a limit."""
        pod = self._cluster.pods.get(key) if self._shares else None
        if pod is None:
            return False
        for name in self._ports.of(pod):
            self._division.begin(name)
        self._divide()
        return key in self.pods

    async def run(self) -> None:
        """Measure and report until cancelled."""
        await asyncio.gather(self._cluster.node_synced.wait(), self._cluster.pods_synced.wait())
        self._reported = from_text(self._node_annotation(DEMANDS), int)
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._report_demands(), name="rate demands")
            while True:
                self._wake.clear()
                await self._measure()
                if self._shares:
                    await asyncio.sleep(_SECONDS)
                else:
                    self.known = True
                    await self._wake.wait()

    def _node_annotation(self, name: str) -> str:
        node = self._cluster.node
        return node.metadata.annotation(name) if node is not None else ""

    def _on_object(self, plural: str, _: str) -> None:
        if plural != NODES:
            return
        shares = from_text(self._node_annotation(SHARES), Share)
        if shares != self._shares:
            self._shares = shares
            self._divide()
            self._wake.set()

    async def _measure(self) -> None:
        before, counted = self._counted
        now = 0.0
        counters: dict[str, tuple[int, int]] = {}
        if self._shares:
            now, counters = await self._kernel.run(tc.counters)
        self._counted = now, counters
        members = self._members()
        for name in members.keys() & counters.keys() & counted.keys():
            sent, received = (max(new - old, 0) / (now - before) for new, old in zip(counters[name], counted[name]))
            self._division.measured(name, {"ingress": received, "egress": sent}, members[name].own)
        self.known = self.known or bool(before)
        self._divide()
        demands = self._division.needs(self._reported, self._shares)
        if demands != self._reported:
            self._reported = demands
            self._demands_changed.set()

    def _members(self) -> dict[str, Member]:
        """Return the interfaces that share a limit, by name."""
        limited = {pool.rpartition("/")[0] for pool in self._shares}
        members: dict[str, Member] = {}
        self._owners = {}
        if not limited:
            return members
        for key, pod in self._cluster.pods.items():
            for name, port in self._ports.of(pod).items():
                groups = tuple(group for group in _groups(pod, port.ids) if group in limited)
                if groups:
                    settings = limits.from_text(port.limits or "")
                    rates = {way: limits.own_rate(settings, way) for way in DIRECTIONS}
                    members[name] = Member(groups, {way: rate for way, rate in rates.items() if rate})
                    self._owners[name] = key
        return members

    def _divide(self) -> None:
        caps = self._division.caps
        owners = self._owners
        self._division.divide(self._shares, self._members())
        owners = owners | self._owners
        for name in caps.keys() | self._division.caps.keys():
            if caps.get(name) != self._division.caps.get(name):
                self._changed(owners[name])

    async def _report_demands(self) -> None:
        while True:
            await self._demands_changed.wait()
            self._demands_changed.clear()
            text = to_text(self._reported) if self._reported else None
            if not await self._reporter.mark_node(labels={}, annotations={DEMANDS: text}):
                self._demands_changed.set()
                await asyncio.sleep(_RETRY_SECONDS)


def _groups(pod: Pod, ids: Mapping[str, str]) -> tuple[str, str]:
    meta = pod.metadata
    subnet = ids.get(POD_SUBNET) or meta.annotation(annotation("logical_switch", provider_of(ids)))
    return f"Namespace/{meta.namespace}", f"Subnet/{subnet}"
