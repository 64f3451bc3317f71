"""Reconciles the NAT gateway pods of this node, and reports the result in an annotation of the Node.

A pod is a gateway's only if the plan on the VpcNatGateway names its UID. Users of a namespace cannot write that plan.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final

import msgspec

from ovnbridge.model.crd.nat_gateway import VpcNatGateway
from ovnbridge.model.kube import Pod
from ovnbridge.model.nat_gateway import GATEWAY_POD, PLAN, REPORTS, Plan, Report, decode, encode, plan_digest
from ovnbridge.model.resource import VPC_NAT_GATEWAY
from ovnbridge.node.cluster import PODS, ClusterView
from ovnbridge.node.dataplane.ports import PodPorts
from ovnbridge.node.linux import netns
from ovnbridge.node.linux.executor import Kernel
from ovnbridge.node.nat_gateway.sandbox import Sandbox
from ovnbridge.node.nat_gateway.watch import Objects, Watch
from ovnbridge.node.reporter import Reporter
from ovnbridge.observe.log import logger
from ovnbridge.observe.metrics import Metrics
from ovnbridge.programs import ToolError

log = logger(__name__)

_REPAIR_SECONDS: Final = 10.0
_RETRY_SECONDS: Final = 1.0
_NETWORK_STATUS: Final = "k8s.v1.cni.cncf.io/network-status"
_FAILURES: Final = (ToolError, OSError)


class _Attached(msgspec.Struct):
    """One entry of the annotation in which Multus lists a pod's interfaces."""

    name: str = ""
    interface: str = ""


def outer_interface(pod: Pod, plan: Plan) -> str:
    """Return the name that Multus gave to the external interface. The first attachment is `net1` by default."""
    attached = decode(pod.metadata.annotation(_NETWORK_STATUS), list[_Attached]) or ()
    return next((one.interface for one in attached if one.name == plan.attachment and one.interface), "net1")


class NatGateways:
    """Applies plans, EIPs and rules when they change, and compares them with the kernel every few seconds."""

    def __init__(
        self, *, cluster: ClusterView, ports: PodPorts, kernel: Kernel, reporter: Reporter, watch: Watch | None
    ) -> None:
        self._cluster = cluster
        self._ports = ports
        self._kernel = kernel
        self._reporter = reporter
        self._watch = watch
        self._wake = asyncio.Event()
        self._dirty: set[str] = set()
        self._local: dict[str, tuple[Plan, Pod]] = {}
        self._objects = Objects(frozenset(), self._touch)
        self._sandboxes: dict[str, Sandbox] = {}
        self._reports: dict[str, Report] = {}
        self._sent: str | None = None
        cluster.subscribe(self._on_object)

    def _touch(self, gateway: str) -> None:
        self._dirty.add(gateway)
        self._wake.set()

    def _on_object(self, plural: str, key: str) -> None:
        pod = self._cluster.pods.get(key) if plural == PODS else None
        if plural == VPC_NAT_GATEWAY.plural or (plural == PODS and (pod is None or _may_be_gateway(pod))):
            self._wake.set()

    async def connected(self, key: str) -> None:
        """Close a new gateway pod before it gets its external interface. It inherits `ip_forward` from the host."""
        pod = self._cluster.pods.get(key)
        if pod is not None and _may_be_gateway(pod):
            for path in self._namespaces(pod):
                try:
                    await self._kernel.run(Sandbox(path).close)
                except (*_FAILURES, netns.NamespaceGone) as error:
                    log.warning("cannot close a new NAT gateway pod", pod=key, error=error)
            for name in self._local:
                self._touch(name)

    async def run(self) -> None:
        """Reconcile until cancelled."""
        if self._watch is None:
            return
        await self._cluster.listed.wait()
        loop, watching, repair = asyncio.get_running_loop(), None, 0.0
        async with asyncio.TaskGroup() as tasks:
            while True:
                self._wake.clear()
                self._find_local()
                if self._local.keys() != self._objects.gateways:
                    if watching is not None:
                        watching.cancel()
                    self._objects = Objects(frozenset(self._local), self._touch)
                    watching = tasks.create_task(self._watch(self._objects)) if self._local else None
                if loop.time() >= repair:
                    self._dirty.update(self._local)
                    repair = loop.time() + _REPAIR_SECONDS
                polls = await self._poll()
                dirty, self._dirty = self._dirty & self._local.keys(), set()
                failed = {name for name in sorted(dirty) if not await self._reconcile(name)}
                self._dirty |= failed
                reported = await self._report()
                with suppress(TimeoutError):
                    rest = max(repair - loop.time(), 0) if self._local else None
                    async with asyncio.timeout(_RETRY_SECONDS if failed or polls or not reported else rest):
                        await self._wake.wait()

    async def _poll(self) -> bool:
        """Ask the programs in the pods for their state. Return whether there is one."""
        names = [name for name, sandbox in self._sandboxes.items() if sandbox.standing is not None]
        for name in (name for name in names if name not in self._dirty):
            try:
                changed = await self._kernel.run(self._sandboxes[name].has_changed)
            except (*_FAILURES, netns.NamespaceGone):
                changed = True
            if changed:
                self._dirty.add(name)
        return bool(names)

    def _find_local(self) -> None:
        world, before, self._local = self._cluster.world, self._local, {}
        for name in world.keys(VpcNatGateway.__name__):
            gateway = world.get(VpcNatGateway.__name__, name)
            plan = decode(gateway.metadata.annotation(PLAN), Plan) if gateway is not None else None
            if plan is None or not plan.lan:
                continue
            for number, replica in enumerate(plan.replicas):
                pod = self._cluster.pods.get(f"{plan.workload}-{number}")
                if pod is not None and replica.lan and pod.metadata.uid == replica.pod:
                    self._local[name] = plan, pod
        self._dirty.update(name for name, found in self._local.items() if before.get(name) != found)
        for name in before.keys() - self._local.keys():
            self._sandboxes.pop(name, None)
            self._reports.pop(name, None)

    def _namespaces(self, pod: Pod) -> list[str]:
        ports = (port.ids for port in self._ports.of(pod).values())
        return sorted({ids["pod_netns"] for ids in ports if "iface-id" in ids and "pod_netns" in ids})

    async def _reconcile(self, name: str) -> bool:
        """Configure one pod. Return False if that must be tried again soon."""
        plan, pod = self._local[name]
        uid, paths = pod.metadata.uid, self._namespaces(pod)
        found = self._objects.wanted(name, msgspec.structs.replace(plan, pod=uid))
        if found is None:
            return True
        if not paths:
            return False
        if name not in self._sandboxes or self._sandboxes[name].path != paths[0]:
            self._sandboxes[name] = Sandbox(paths[0])
        try:
            await self._kernel.run(self._sandboxes[name].apply, found[0], outer_interface(pod, plan))
        except (*_FAILURES, netns.NamespaceGone) as error:
            if pod.status.phase == "Running" and not pod.metadata.deleting:  # else Multus may still be at work
                report = Report(pod=uid, problem=str(error))
                if self._reports.get(name) != report:
                    log.warning("cannot configure a NAT gateway pod", gateway=name, error=error)
                self._reports[name] = report
            return False
        standing = self._sandboxes[name].standing
        self._reports[name] = Report(pod=uid, plan=plan_digest(plan), entries=found[1], standing=standing)
        return True

    async def _report(self) -> bool:
        """Annotate the Node. After a restart, a pod keeps its report until the agent has a new one."""
        node = self._cluster.node
        text = node.metadata.annotation(REPORTS) if node is not None else ""
        known = (decode(text, dict[str, Report]) or {}) | self._reports
        reports = {name: known[name] for name in sorted(self._local) if name in known}
        wanted = encode(reports) if reports else ""
        if text == wanted and self._sent in (None, wanted):  # the cached Node can be older than the last patch
            return True
        self._sent = wanted
        return await self._reporter.annotate_node({REPORTS: wanted or None})

    async def publish(self, metrics: Metrics) -> None:
        """Read the counters of the EIPs and publish them as metrics."""
        samples = []
        for name, sandbox in list(self._sandboxes.items()):
            with suppress(*_FAILURES, netns.NamespaceGone):
                found = await self._kernel.run(sandbox.counters)
                samples += [((name, host, direction), values) for (direction, host), values in sorted(found.items())]
        labels = ("gateway", "address", "direction")
        await metrics.family(
            "ovnbridge_eip_packets_total",
            "Packets that an address of an IptablesEIP received from the external network or sent to it",
            labels,
            ((names, values[0]) for names, values in samples),
            kind="counter",
        )
        await metrics.family(
            "ovnbridge_eip_bytes_total",
            "Bytes that an address of an IptablesEIP received from the external network or sent to it",
            labels,
            ((names, values[1]) for names, values in samples),
            kind="counter",
        )


def _may_be_gateway(pod: Pod) -> bool:
    return pod.metadata.label(GATEWAY_POD) == "true"
