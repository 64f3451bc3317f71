"""Follows this node's shares of Namespaces and Subnets whose pods share one rate, and says what its pods need.

The controller writes the shares on the Node (`model/shared_rate`). While there are some, the interfaces concerned are
measured once a second and their parts set anew (`division`); `shaping/pods` puts them in force. When the agent dies,
the last ones stay.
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
from ovnbridge.node.linux import tc as queues
from ovnbridge.node.linux.executor import Kernel
from ovnbridge.node.names import provider_of
from ovnbridge.node.reporter import Reporter
from ovnbridge.node.shaping.fair_share import Division, Member

_SECONDS: Final = 1.0
_RETRY_SECONDS: Final = 2.0


class SharedRates:
    """See the module's docstring. `changed` is called with the key of a pod whose parts have changed."""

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
        """Pods by interface, of those that are concerned."""
        self._counted: tuple[float, dict[str, tuple[int, int]]] = (0.0, {})
        self._told: dict[str, int] = {}
        self._news = asyncio.Event()
        self._wake = asyncio.Event()
        self.known = False
        """False until, after a start, it has been seen what the pods use."""
        cluster.subscribe(self._on_object)

    @property
    def pods(self) -> Iterable[str]:
        """Keys of the pods that are concerned."""
        return self._owners.values()

    def caps(self, interface: str) -> Mapping[str, int]:
        """What an interface may use by direction, in bytes a second; nothing where it shares no limit."""
        return self._division.caps.get(interface, {})

    def begin(self, key: str) -> bool:
        """A pod has a new interface; whether it shares a limit."""
        pod = self._cluster.pods.get(key) if self._shares else None
        if pod is None:
            return False
        for name in self._ports.of(pod):
            self._division.begin(name)
        self._divide()
        return key in self.pods

    async def run(self) -> None:
        """Keep it so until cancelled."""
        await asyncio.gather(self._cluster.node_synced.wait(), self._cluster.pods_synced.wait())
        self._told = from_text(self._note(DEMANDS), int)
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._tell(), name="rate demands")
            while True:
                self._wake.clear()
                await self._measure()
                if self._shares:
                    await asyncio.sleep(_SECONDS)
                else:
                    self.known = True
                    await self._wake.wait()

    def _note(self, name: str) -> str:
        node = self._cluster.node
        return node.metadata.annotation(name) if node is not None else ""

    def _on_object(self, plural: str, _: str) -> None:
        if plural == NODES and (shares := from_text(self._note(SHARES), Share)) != self._shares:
            self._shares = shares
            self._divide()
            self._wake.set()

    async def _measure(self) -> None:
        before, counted = self._counted
        now, counters = await self._kernel.run(queues.counters) if self._shares else (0.0, {})
        self._counted = now, counters
        members = self._members()
        for name in members.keys() & counters.keys() & counted.keys():
            sent, received = (max(new - old, 0) / (now - before) for new, old in zip(counters[name], counted[name]))
            self._division.measured(name, {"ingress": received, "egress": sent}, members[name].own)
        self.known = self.known or bool(before)
        self._divide()
        told = self._division.needs(self._told, self._shares)
        if told != self._told:
            self._told = told
            self._news.set()

    def _members(self) -> dict[str, Member]:
        """Interfaces of pods that share a limit, by name."""
        limited = {pool.rpartition("/")[0] for pool in self._shares}
        found: dict[str, Member] = {}
        self._owners = {}
        for key, pod in self._cluster.pods.items() if limited else ():
            for name, port in self._ports.of(pod).items():
                groups = tuple(group for group in _groups(pod, provider_of(port.ids)) if group in limited)
                if groups:
                    settings = limits.from_text(port.limits or "")
                    own = {way: rate for way in DIRECTIONS if (rate := limits.own_rate(settings, way))}
                    found[name] = Member(groups, own)
                    self._owners[name] = key
        return found

    def _divide(self) -> None:
        caps, owners = self._division.caps, self._owners
        self._division.divide(self._shares, self._members())
        owners = owners | self._owners
        for name in caps.keys() | self._division.caps.keys():
            if caps.get(name) != self._division.caps.get(name):
                self._changed(owners[name])

    async def _tell(self) -> None:
        while True:
            await self._news.wait()
            self._news.clear()
            text = to_text(self._told) if self._told else None
            if not await self._reporter.mark_node(labels={}, annotations={DEMANDS: text}):
                self._news.set()
                await asyncio.sleep(_RETRY_SECONDS)


def _groups(pod: Pod, provider: str) -> tuple[str, str]:
    meta = pod.metadata
    return f"Namespace/{meta.namespace}", f"Subnet/{meta.annotation(annotation('logical_switch', provider))}"
