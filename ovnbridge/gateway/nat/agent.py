"""The node agent's part: it reconciles the NAT gateway pods of its node, and reports in an annotation of the Node.

A pod is a gateway's only if the plan on the VpcNatGateway names its UID. Users of a namespace cannot write that plan.
"""

from __future__ import annotations

import asyncio
import math
import time
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

from msgspec.structs import replace

from ovnbridge.activity import Wakeup
from ovnbridge.gateway.common.restarter import Restarter
from ovnbridge.gateway.nat import iptables_listing
from ovnbridge.gateway.nat.sandbox import Sandbox
from ovnbridge.gateway.nat.watch import Objects, Watch
from ovnbridge.model.crd.nat_gateway import VpcNatGateway
from ovnbridge.model.kube import Pod
from ovnbridge.model.multus import attached_interfaces
from ovnbridge.model.nat_gateway import (
    GATEWAY_POD,
    PLAN,
    REPORTS,
    Plan,
    ReplicaStatus,
    Report,
    decode,
    encode,
    plan_digest,
)
from ovnbridge.model.resource import VPC_NAT_GATEWAY
from ovnbridge.node.cluster import PODS, ClusterView
from ovnbridge.node.dataplane.ports import PodPorts
from ovnbridge.node.linux.executor import Kernel
from ovnbridge.node.linux.netns import NamespaceGone
from ovnbridge.node.reporter import Reporter
from ovnbridge.observe.log import logger
from ovnbridge.observe.metrics import Metrics
from ovnbridge.retry import wait_for_event

log = logger(__name__)

_REPAIR_SECONDS: Final = 10.0
_RETRY_SECONDS: Final = 1.0
_MAX_LISTED: Final = 200
"""The length of each list in a report. All annotations of a Node share 256 KiB."""
_FAILURES: Final = (OSError, NamespaceGone)


@dataclass
class _Gateway:
    """A gateway with a pod on this node. `eips` were applied last, and `released` before that."""

    plan: Plan
    pod: Pod
    sandbox: Sandbox | None = None
    report: Report | None = None
    eips: set[str] = field(default_factory=set)
    released: tuple[str, ...] = ()
    listing: iptables_listing.Server | None = None

    def stop_listing(self) -> None:
        if self.listing is not None:
            self.listing.stop()
            self.listing = None


class NatGateways:
    """Applies plans, EIPs and rules when they change, and compares them with the kernel every few seconds."""

    def __init__(
        self, *, cluster: ClusterView, ports: PodPorts, kernel: Kernel, reporter: Reporter, watch: Watch | None
    ) -> None:
        self._cluster = cluster
        self._ports = ports
        self._kernel = kernel
        self._reporter = reporter
        self._watcher = Restarter(watch) if watch else None
        self._wake = Wakeup("NAT gateways")
        self._gateways: dict[str, _Gateway] = {}
        self._dirty: set[str] = set()
        self._objects = Objects(frozenset(), self._touch)
        self._annotation_sent: str | None = None
        cluster.subscribe(self._on_object)

    def _touch(self, gateway: str) -> None:
        self._dirty.add(gateway)
        self._wake.set()

    def _on_object(self, plural: str, key: str) -> None:
        pod = self._cluster.pods.get(key)
        if plural == VPC_NAT_GATEWAY.plural or (plural == PODS and (pod is None or _may_be_gateway(pod))):
            self._wake.set()

    async def connected(self, key: str) -> None:
        """Close a new gateway pod before it gets its external interface. It inherits `ip_forward` from the host."""
        pod = self._cluster.pods.get(key)
        if pod is None or not _may_be_gateway(pod):
            return
        for path in self._namespaces(pod):
            try:
                await self._kernel.run(Sandbox(path).close)
            except _FAILURES as error:
                log.warning("cannot close a new NAT gateway pod", pod=key, error=error)
        for name in self._gateways:
            self._touch(name)

    async def run(self) -> None:
        """Reconcile until cancelled."""
        if self._watcher is None:
            return
        await self._cluster.listed.wait()
        next_repair = 0.0
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._watcher.run())
            while True:
                self._wake.clear()
                self._find_gateways()
                if self._gateways.keys() != self._objects.gateways:
                    self._objects = Objects(frozenset(self._gateways), self._touch)
                    self._watcher.follow(self._objects if self._gateways else None)
                if time.monotonic() >= next_repair:
                    self._dirty.update(self._gateways)
                    next_repair = time.monotonic() + _REPAIR_SECONDS
                dirty = self._dirty
                self._dirty = set()
                for name, gateway in self._gateways.items():
                    if name in dirty or await self._program_has_changed(gateway):
                        await self._reconcile(name, gateway)
                reported = await self._report()
                has_program = any(gateway.plan.has_program for gateway in self._gateways.values())
                if self._dirty or has_program or not reported:
                    await wait_for_event(self._wake, _RETRY_SECONDS)
                else:
                    until_repair = next_repair - time.monotonic() if self._gateways else math.inf
                    await wait_for_event(self._wake, until_repair)

    async def _program_has_changed(self, gateway: _Gateway) -> bool:
        if gateway.sandbox is None or not gateway.plan.has_program:
            return False
        try:
            return await self._kernel.run(gateway.sandbox.has_changed)
        except _FAILURES:
            return True

    def _find_gateways(self) -> None:
        world = self._cluster.world
        before = self._gateways
        self._gateways = {}
        for name in world.keys(VpcNatGateway.__name__):
            obj = world.get(VpcNatGateway.__name__, name)
            plan = decode(obj.metadata.annotation(PLAN), Plan) if obj is not None else None
            if plan is None or not plan.lan:
                continue
            pod = self._local_pod(plan)
            if pod is None:
                continue
            gateway = self._gateways[name] = before.get(name) or _Gateway(plan, pod)
            if name not in before or (gateway.plan, gateway.pod) != (plan, pod):
                gateway.plan = plan
                gateway.pod = pod
                self._dirty.add(name)
        for name in before.keys() - self._gateways.keys():
            before[name].stop_listing()

    def _local_pod(self, plan: Plan) -> Pod | None:
        for number, replica in enumerate(plan.replicas):
            pod = self._cluster.pods.get(f"{plan.workload}-{number}")
            if pod is not None and replica.lan and pod.metadata.uid == replica.pod:
                return pod
        return None

    def _namespaces(self, pod: Pod) -> list[str]:
        external_ids = (port.ids for port in self._ports.of(pod).values())
        return sorted({ids["pod_netns"] for ids in external_ids if "iface-id" in ids and "pod_netns" in ids})

    async def _reconcile(self, name: str, gateway: _Gateway) -> None:
        """Configure one pod. It stays dirty if that must be tried again soon."""
        plan = gateway.plan
        pod = gateway.pod
        state = self._objects.wanted(name, replace(plan, pod=pod.metadata.uid))
        if state is None:
            return
        wanted, entries_digest = state
        waiting = self._objects.waiting(name)  # The cache can change during `apply`.
        paths = self._namespaces(pod)
        if not paths:
            gateway.stop_listing()
            self._dirty.add(name)
            return
        if gateway.sandbox is None or gateway.sandbox.path != paths[0]:
            gateway.stop_listing()
            gateway.sandbox = Sandbox(paths[0])
        try:
            await self._kernel.run(gateway.sandbox.apply, wanted, outer_interface(pod, plan))
        except _FAILURES as error:
            self._dirty.add(name)
            report = Report(pod=pod.metadata.uid, problem=str(error))
            # Multus may still be at work on a pod that does not run.
            if pod.status.phase == "Running" and not pod.metadata.deleting and gateway.report != report:
                log.warning("cannot configure a NAT gateway pod", gateway=name, error=error)
                gateway.report = report
            return
        await self._serve_listing(gateway, gateway.sandbox)
        eips = {host for eip in wanted.bindings for host in eip.hosts}
        newest_first = (*sorted(gateway.eips), *gateway.released)
        gateway.released = tuple(host for host in newest_first if host not in eips)[:_MAX_LISTED]
        gateway.eips = eips
        lost_uplink = gateway.sandbox.lost_uplink
        gateway.report = Report(
            pod=pod.metadata.uid,
            plan=plan_digest(plan),
            entries=entries_digest,
            standing=ReplicaStatus(active=True, warning=lost_uplink) if lost_uplink else gateway.sandbox.standing,
            applied=tuple(waiting[:_MAX_LISTED]),
            released=gateway.released,
        )

    async def _serve_listing(self, gateway: _Gateway, sandbox: Sandbox) -> None:
        """Let `iptables-save` print the rules that are now in the pod. The gateway also works without that."""
        rules = sandbox.written
        if rules is None:
            return
        if gateway.listing is not None:
            gateway.listing.rules = rules
            return
        with suppress(*_FAILURES):  # The next repair tries again.
            gateway.listing = iptables_listing.Server(await self._kernel.run(sandbox.listen), rules)

    async def _report(self) -> bool:
        """Annotate the Node. After a restart, a pod keeps its report until the agent has a new one."""
        node = self._cluster.node
        present = node.metadata.annotation(REPORTS) if node is not None else ""
        reports = decode(present, dict[str, Report]) or {}
        reports |= {name: gateway.report for name, gateway in self._gateways.items() if gateway.report}
        reports = {name: reports[name] for name in sorted(self._gateways) if name in reports}
        wanted = encode(reports) if reports else ""
        if present == wanted and self._annotation_sent in (None, wanted):  # The cache can be older than the last patch.
            return True
        self._annotation_sent = wanted
        return await self._reporter.annotate_node({REPORTS: wanted or None})

    async def publish(self, metrics: Metrics) -> None:
        """Read the counters of the EIPs and publish them as metrics."""
        packets = {}
        sizes = {}
        for name, gateway in list(self._gateways.items()):
            with suppress(*_FAILURES):
                counters = await self._kernel.run(gateway.sandbox.counters) if gateway.sandbox else {}
                for (direction, host), counter in sorted(counters.items()):
                    packets[name, host, direction], sizes[name, host, direction] = counter
        labels = ("gateway", "address", "direction")
        about = "that an address of an IptablesEIP received from the external network or sent to it"
        await metrics.family("ovnbridge_eip_packets_total", f"Packets {about}", labels, packets.items(), kind="counter")
        await metrics.family("ovnbridge_eip_bytes_total", f"Bytes {about}", labels, sizes.items(), kind="counter")


def outer_interface(pod: Pod, plan: Plan) -> str:
    """Return the name that Multus gave to the external interface. The first attachment is `net1` by default."""
    return (attached_interfaces(pod.metadata) or {}).get(plan.attachment) or "net1"


def _may_be_gateway(pod: Pod) -> bool:
    return pod.metadata.label(GATEWAY_POD) == "true"
