"""Reconciles the qdiscs of local pods with their annotations.

Pod changes trigger a pass, and `cni/service` applies the limits of a new interface before its pod starts. A pod without
these annotations costs only a scan of its annotation keys. The limits in force are recorded on the OVS interface
(`dataplane/ports.py`), so a restart of the agent changes nothing. `dataplane/qdiscs.py` detects limits that another
process removed or changed.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final

from ovnbridge.activity import Wakeup
from ovnbridge.model.kube import Pod
from ovnbridge.node.cluster import PODS, ClusterView
from ovnbridge.node.compile import limits
from ovnbridge.node.compile.switch import PodPort
from ovnbridge.node.dataplane.machine import Machine
from ovnbridge.node.linux import snapshot, tc, virtual_function
from ovnbridge.node.linux.executor import Kernel
from ovnbridge.node.linux.netns import NamespaceGone
from ovnbridge.node.names import VHOST_USER, provider_of
from ovnbridge.node.ovs import LocalSwitch
from ovnbridge.node.reporter import Reporter
from ovnbridge.node.shaping import requests
from ovnbridge.node.shaping.shared import SharedRates
from ovnbridge.observe.log import logger

log = logger(__name__)

_RETRY_SECONDS: Final = 2.0
_NETEM: Final = frozenset({"latency", "jitter", "limit", "loss"})


class PodTraffic:
    """Applies the rate limits and netem settings of this node's pods."""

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
        self._qdiscs = machine.limits
        self._kernel = kernel
        self._reporter = reporter
        self._requested: dict[str, dict[str, str]] = {}
        """The traffic annotations of each pod that has any."""
        self._last_event: dict[str, str] = {}
        self._dirty: set[str] = set()
        self._lost: set[str] = set()
        """The interfaces whose limits must be reapplied."""
        self._wake = Wakeup("limits of pods")
        self._lock = asyncio.Lock()
        self._shared = SharedRates(
            cluster=cluster, ports=machine.ports, kernel=kernel, reporter=reporter, changed=self._share_changed
        )
        cluster.subscribe(self._on_object)
        machine.qdiscs.restore = self._restore

    def _on_object(self, plural: str, key: str) -> None:
        if plural == PODS:
            keys = {key} if key else {*self._requested, *self._cluster.pods}
            for name in keys:
                self._on_pod(name)

    def _on_pod(self, key: str) -> None:
        pod = self._cluster.pods.get(key)
        now = requests.asked(pod.metadata.all_annotations()) if pod else {}
        if now == self._requested.get(key, {}):
            return
        if now:
            self._requested[key] = now
        else:
            del self._requested[key]
        if pod is None:
            self._last_event.pop(key, None)  # the limits are removed with the pod's port
        else:
            self._dirty.add(key)
        self._wake.set()

    def _share_changed(self, key: str) -> None:
        self._dirty.add(key)
        self._wake.set()

    def _restore(self, name: str) -> None:
        """Schedule an interface whose qdiscs differ from the recorded limits."""
        self._lost.add(name)
        self._dirty.update(self._requested, self._shared.pods)
        self._wake.set()

    async def run(self) -> None:
        """Reconcile until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._shared.run(), name="shared rates")
            tasks.create_task(self._run(), name="limits of pods")

    async def _run(self) -> None:
        await asyncio.gather(self._switch.synced(), self._cluster.pods_synced.wait())
        self._dirty.update(self._cluster.pods)  # some may have Kube-OVN's limits, or outdated ones
        with snapshot.watching(tc.changed_by_others, self._qdiscs.look, tc.NOTIFICATIONS, pods=True):
            while True:
                self._wake.clear()
                for key in tuple(self._dirty):
                    await self._reconcile_pod(key, notify=True)
                with suppress(TimeoutError):
                    async with asyncio.timeout(_RETRY_SECONDS if self._dirty else None):
                        await self._wake.wait()

    async def connected(self, key: str) -> None:
        """Apply the limits of a pod's new interface, before the pod starts."""
        if self._shared.begin(key) or key in self._requested:
            await self._reconcile_pod(key, notify=False)

    async def _reconcile_pod(self, key: str, *, notify: bool) -> None:
        """Reconcile all interfaces of a pod. After a failure, the pod stays queued."""
        self._dirty.discard(key)
        pod = self._cluster.pods.get(key)
        if pod is None:
            return
        async with self._lock:
            for name, port in self._ports.of(pod).items():
                if not self._shared.known and limits.SHARED in limits.from_text(port.limits or ""):
                    self._dirty.add(key)  # after a restart, keep the limits until the pod's share is known
                    continue
                try:
                    await self._shape(pod, name, port, notify=notify)
                except NamespaceGone:
                    continue
                except OSError as error:
                    log.warning("cannot set pod limits", pod=key, error=error)
                    self._dirty.add(key)

    async def _shape(self, pod: Pod, name: str, port: PodPort, *, notify: bool) -> None:
        """Apply a pod's limits to one port, and report in events what has no effect."""
        meta = pod.metadata
        before = limits.from_text(port.limits or "")
        settings, problems = requests.values(meta.all_annotations(), provider_of(port.ids), before)
        caps = self._shared.caps(name)
        is_vhost_user = VHOST_USER in port.ids  # Open vSwitch applies the recorded rates of such a port
        if is_vhost_user and (caps or settings.keys() & _NETEM):
            problems.append("a vhost-user interface gets only its own rates: netem and shared rates have no effect")
            settings = {key: text for key, text in settings.items() if key not in _NETEM}
            caps = {}
        is_limited = bool(settings or caps)
        if is_limited and await self._kernel.run(virtual_function.is_representor, name):
            message = "limits have no effect on a virtual function, whose packets bypass the node's qdiscs"
            self._emit_event(pod, "Warning", "PodQoSUpdateFailed", message)
            return
        text = limits.to_text(settings | limits.shared(caps))
        requested = limits.to_text(settings)
        before.pop(limits.SHARED, None)
        changed = requested != limits.to_text(before)
        is_outdated = caps or name in self._lost or text != (port.limits or "")
        if is_outdated and not is_vhost_user:
            try:
                await self._kernel.run(tc.shape, name, port.ids.get("pod_netns", ""), requests.shape(settings, caps))
            except tc.NetemUnavailable:
                problems.append(
                    "latency, jitter and loss have no effect: the kernel of this node has no netem; "
                    "load the module sch_netem there, remove the annotations and set them again"
                )
            self._lost.discard(name)
        if changed:
            log.info("pod limits set", pod=f"{meta.namespace}/{meta.name}", interface=name, limits=requested or "none")
        if text != port.limits:
            self._ports.limit(name, text)
        if problems:
            self._emit_event(pod, "Warning", "PodQoSUpdateFailed", "; ".join(problems))
        elif changed and notify:
            self._emit_event(pod, "Normal", "PodQoSUpdated", f"limits in force: {requested or 'none'}")

    def _emit_event(self, pod: Pod, kind: str, reason: str, message: str) -> None:
        """Emit an event on the pod, unless it repeats the previous message."""
        meta = pod.metadata
        key = f"{meta.namespace}/{meta.name}"
        if self._last_event.get(key) != message:
            self._last_event[key] = message
            self._reporter.pod_event(meta.namespace, meta.name, meta.uid, kind=kind, reason=reason, message=message)
