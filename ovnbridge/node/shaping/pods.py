"""Keeps limits of this node's pods as their annotations say, also while they run.

Woken by changes of `cluster`; `cni/service` asks for each new interface before its pod starts. A pod without such
annotations costs a look at its annotations' names. What is in force the node's engine notes on the pod's interface in
Open vSwitch (`node/dataplane/ports.py`), so that a restart of the agent changes nothing. The engine finds limits that
somebody has removed or changed (`shaping/table.py`).
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final

from ovnbridge.model.kube import Pod
from ovnbridge.node.cluster import PODS, ClusterView
from ovnbridge.node.compile import limits
from ovnbridge.node.compile.switch import PodPort
from ovnbridge.node.dataplane.machine import Machine
from ovnbridge.node.linux import snapshot as host_kernel
from ovnbridge.node.linux import tc as queues
from ovnbridge.node.linux.executor import Kernel
from ovnbridge.node.linux.netns import NamespaceGone
from ovnbridge.node.names import provider_of
from ovnbridge.node.ovs import LocalSwitch
from ovnbridge.node.reporter import Reporter
from ovnbridge.node.shaping import requests as wishes
from ovnbridge.node.shaping.shared import SharedRates
from ovnbridge.observe.log import logger

log = logger(__name__)

_RETRY_SECONDS: Final = 2.0


class PodTraffic:
    """See the module's docstring."""

    def __init__(
        self,
        *,
        cluster: ClusterView,
        switch: LocalSwitch,
        machine: Machine,
        kernel: Kernel,
        reporter: Reporter,
    ) -> None:
        self._cluster = cluster
        self._switch = switch
        self._ports = machine.ports
        self._keeper = machine.limits
        self._kernel = kernel
        self._reporter = reporter
        self._asked: dict[str, dict[str, str]] = {}
        """Annotations about limits by pod, of pods that have some."""
        self._told: dict[str, str] = {}
        self._dirty: set[str] = set()
        self._lost: set[str] = set()
        """Interfaces whose limits are to be set again."""
        self._wake = asyncio.Event()
        self._lock = asyncio.Lock()
        self._shared = SharedRates(
            cluster=cluster, ports=machine.ports, kernel=kernel, reporter=reporter, changed=self._share_changed
        )
        cluster.subscribe(self._on_object)
        machine.qdiscs.restore = self._restore

    def _on_object(self, plural: str, key: str) -> None:
        if plural == PODS:
            for name in (key,) if key else {*self._asked, *self._cluster.pods}:
                self._look(name)

    def _look(self, key: str) -> None:
        pod = self._cluster.pods.get(key)
        now = wishes.asked(pod.metadata.all_annotations()) if pod else {}
        if now == self._asked.get(key, {}):
            return
        if now:
            self._asked[key] = now
        else:
            del self._asked[key]
        if pod is None:
            self._told.pop(key, None)  # limits go with the pod's port
        else:
            self._dirty.add(key)
        self._wake.set()

    def _share_changed(self, key: str) -> None:
        self._dirty.add(key)
        self._wake.set()

    def _restore(self, name: str) -> None:
        """The kernel has other limits for this interface than are noted."""
        self._lost.add(name)
        self._dirty.update(self._asked, self._shared.pods)
        self._wake.set()

    async def run(self) -> None:
        """Keep it so until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._shared.run(), name="shared rates")
            tasks.create_task(self._run(), name="limits of pods")

    async def _run(self) -> None:
        await asyncio.gather(self._switch.synced(), self._cluster.pods_synced.wait())
        self._dirty.update(self._cluster.pods)  # some have limits of Kube-OVN, or such as nobody asks for any more
        with host_kernel.watching(queues.changed_by_others, self._keeper.look, queues.NOTIFICATIONS, pods=True):
            while True:
                self._wake.clear()
                for key in tuple(self._dirty):
                    await self._keep(key, tell=True)
                with suppress(TimeoutError):
                    async with asyncio.timeout(_RETRY_SECONDS if self._dirty else None):
                        await self._wake.wait()

    async def connected(self, key: str) -> None:
        """A pod has a new interface: its limits hold before it starts."""
        if self._shared.begin(key) or key in self._asked:
            await self._keep(key, tell=False)

    async def _keep(self, key: str, *, tell: bool) -> None:
        """Correct all interfaces of a pod; what fails stays to be done."""
        self._dirty.discard(key)
        pod = self._cluster.pods.get(key)
        if pod is None:
            return
        async with self._lock:
            for name, port in self._ports.of(pod).items():
                if not self._shared.known and limits.SHARED in limits.from_text(port.limits or ""):
                    self._dirty.add(key)  # after a restart: what is in force stays until the pod's part is known
                    continue
                try:
                    await self._shape(pod, name, port, tell=tell)
                except NamespaceGone:
                    continue
                except OSError as error:
                    log.warning("limits of a pod not set", pod=key, error=error)
                    self._dirty.add(key)

    async def _shape(self, pod: Pod, name: str, port: PodPort, *, tell: bool) -> None:
        meta, before = pod.metadata, limits.from_text(port.limits or "")
        settings, problems = wishes.values(meta.all_annotations(), provider_of(port.ids), before)
        caps = self._shared.caps(name)
        text, own = limits.to_text(settings | limits.shared(caps)), limits.to_text(settings)
        before.pop(limits.SHARED, None)
        changed = own != limits.to_text(before)
        if caps or name in self._lost or text != (port.limits or ""):
            try:
                await self._kernel.run(queues.shape, name, port.ids.get("pod_netns", ""), wishes.shape(settings, caps))
            except queues.CannotDisturb:
                problems.append(
                    "latency, jitter and loss have no effect: the kernel of this node has no netem; "
                    "load the module sch_netem there, remove the annotations and set them again"
                )
            self._lost.discard(name)
        if changed:
            log.info("limits of a pod set", pod=f"{meta.namespace}/{meta.name}", interface=name, limits=own or "none")
        if text != port.limits:
            self._ports.limit(name, text)
        if problems:
            self._tell(pod, "Warning", "PodQoSUpdateFailed", "; ".join(problems))
        elif changed and tell:
            self._tell(pod, "Normal", "PodQoSUpdated", f"limits in force: {own or 'none'}")

    def _tell(self, pod: Pod, kind: str, reason: str, message: str) -> None:
        """An event, once for each state of affairs."""
        meta = pod.metadata
        key = f"{meta.namespace}/{meta.name}"
        if self._told.get(key) != message:
            self._told[key] = message
            self._reporter.pod_event(meta.namespace, meta.name, meta.uid, kind=kind, reason=reason, message=message)
