"""Looks at this machine: chooses where tunnels end, and tells Kubernetes about it.

Rows of Open vSwitch, links, routes and all other rules are the business of `machine`, which hears from here what the
kernel notifies.

Woken by the three sources: Kubernetes (`cluster`), the replica of the local Open vSwitch (`ovs`), the kernel
(`host_kernel`). It changes nothing on the machine.
"""

from __future__ import annotations

import asyncio
from typing import Final

import msgspec

from ovnbridge.model.kube import Node
from ovnbridge.model.names import NON_TUNNEL_IPS, VERSION_MISMATCH
from ovnbridge.node import plan
from ovnbridge.node.cluster import PODS, ClusterView
from ovnbridge.node.dataplane.machine import Machine
from ovnbridge.node.linux import reachability as probe
from ovnbridge.node.linux import snapshot as host_kernel
from ovnbridge.node.linux.executor import Kernel
from ovnbridge.node.linux.snapshot import HostState
from ovnbridge.node.names import NODE_INTERFACE
from ovnbridge.node.ovs import Changes, LocalSwitch, changed_names
from ovnbridge.node.plan import Encapsulation, NodePort, PlanError
from ovnbridge.node.reporter import Reporter
from ovnbridge.observe.log import logger

log = logger(__name__)

_VERSION_MISMATCH: Final = "ovn-version-mismatch"
"""Key in external_ids of Open_vSwitch; ovn-controller's container sets it (`ovn/versions.py`)."""
CHASSIS: Final = "ovn.kubernetes.io/chassis"
_RETRY_SECONDS: Final = (1.0, 30.0)


class HostOptions(msgspec.Struct, frozen=True, kw_only=True):
    """Flags that decide how the node is set up."""

    iface: str = ""
    dpdk_iface: str = "br-phy"
    pod_ip: str = ""
    mtu: int = 0
    max_mtu: int = 0
    network_type: str = "geneve"
    encap_checksum: bool = True
    encrypted: bool = False
    """Whether tunnels are encrypted, which takes room in each packet."""
    host_tunnel_source: bool = False
    vxlan_tx_off: bool = False
    cluster_router: str = "ovn-cluster"
    primary: bool = True
    """False when another CNI connects the pods' default interface: then the node condition is not ours."""


class Host:
    """See the module's docstring."""

    def __init__(
        self,
        *,
        cluster: ClusterView,
        switch: LocalSwitch,
        kernel: Kernel,
        reporter: Reporter,
        machine: Machine,
        options: HostOptions,
    ) -> None:
        self._cluster = cluster
        self._switch = switch
        self._kernel = kernel
        self._reporter = reporter
        self._machine = machine
        self._options = options
        self._dirty = asyncio.Event()
        self._encapsulation: Encapsulation | None = None
        self._watched: set[int] = set()
        self._problems: dict[str, str] = {}
        self.port: NodePort | None = None
        """`ovn0` as it is set up now."""
        self.configured = asyncio.Event()
        """Set when `ovn0` was set up for the first time."""
        cluster.subscribe(self._on_object)
        switch.subscribe(self._on_rows)

    @property
    def mtu(self) -> int:
        """MTU of pods on this node, 0 while the tunnel interface is not known."""
        return self._encapsulation.mtu if self._encapsulation else 0

    @property
    def problems(self) -> str:
        """What keeps the node from being set up, empty when nothing does."""
        return "; ".join(self._problems.values())

    async def run(self) -> None:
        """Keep the node set up until cancelled."""
        await self._switch.synced()
        await asyncio.gather(self._cluster.node_synced.wait(), self._cluster.subnets_synced.wait())
        with host_kernel.watching(self._concerned, self._dirty.set):
            await self._keep()

    async def _keep(self) -> None:
        delay = _RETRY_SECONDS[0]
        while True:
            self._dirty.clear()
            try:
                await self.reconcile()
            except OSError as error:
                self._problem("host", str(error))
                await self._pause(delay)
                delay = min(delay * 2, _RETRY_SECONDS[1])
            else:
                self._problem("host", "")
                delay = _RETRY_SECONDS[0]
                await self._dirty.wait()

    async def _pause(self, seconds: float) -> None:
        try:
            async with asyncio.timeout(seconds):
                await self._dirty.wait()
        except TimeoutError:
            pass

    def _on_object(self, plural: str, _key: str) -> None:
        if plural != PODS:
            self._dirty.set()

    def _on_rows(self, changes: Changes) -> None:
        """Settings, bridges that come or go, ovn0; not the ports of pods."""
        if (
            "Open_vSwitch" in changes
            or changed_names(changes, "Bridge", also_modified=False)
            or NODE_INTERFACE in changed_names(changes, "Interface")
        ):
            self._dirty.set()

    def _concerned(self, data: bytes) -> bool:
        return host_kernel.concerns_host(data, self._watched, self._machine.links)

    async def node_port_served(self, *, timeout: float) -> None:
        """Wait until OVN serves `ovn0`, at most `timeout` seconds."""
        await self._switch.until(lambda: self._switch.installed(NODE_INTERFACE), timeout=timeout)

    # ---- one round

    async def reconcile(self) -> None:
        """Look once. Raises OSError."""
        node = self._cluster.node
        if node is None:
            self._problem("node", f"node {self._cluster.node_name} is not known to Kubernetes")
            return
        self._problem("node", "")
        state = await self._kernel.run(host_kernel.read)
        self._tunnels(node, state)
        self._watch(state)
        await self._announce(node)
        port = plan.node_port(node)
        self._problem("join", "" if port else f"node {node.metadata.name} has no join address yet")
        if port is None or self._encapsulation is None:
            return
        if NODE_INTERFACE not in state.links:
            return  # vswitchd is about to make it, and the kernel will tell
        self._machine.survey(state.ips)
        if state.links[NODE_INTERFACE].up and state.ips.issuperset(port.ips):
            self.port = port
            self.configured.set()

    def _tunnels(self, node: Node, state: HostState) -> None:
        """Choose where tunnels end; when that is impossible now, what was chosen before stands."""
        options = self._options
        try:
            chosen = plan.encapsulation(
                node,
                state.links,
                state.addresses,
                iface=options.iface,
                dpdk_iface=options.dpdk_iface,
                pod_ip=options.pod_ip,
                mtu=options.mtu,
                max_mtu=options.max_mtu,
                encrypted=options.encrypted,
                network_type=options.network_type,
                bridges=self._switch.bridges_by_port(),
                host_tunnel_source=options.host_tunnel_source,
            )
        except PlanError as error:
            self._problem("tunnel", str(error))
            return
        self._problem("tunnel", "")
        if chosen != self._encapsulation:
            log.info("tunnel address chosen", interface=chosen.interface, ip=chosen.ip, mtu=chosen.mtu)
            self._encapsulation = chosen
            self._machine.tunnels_end(chosen)
            self._cluster.node_changed()

    def _watch(self, state: HostState) -> None:
        names = {NODE_INTERFACE, self._encapsulation.interface if self._encapsulation else ""}
        self._watched = {link.index for name, link in state.links.items() if name in names}

    async def _announce(self, node: Node) -> None:
        """Annotate the Node with its chassis, a version mismatch, and the addresses that its tunnels do not have."""
        notes = {VERSION_MISMATCH: self._switch.external_ids().get(_VERSION_MISMATCH, "")}
        if chassis := self._switch.external_ids().get("system-id"):
            notes[CHASSIS] = chassis
        if self._encapsulation is not None:
            others = set(plan.internal_ips(node).values()) - {self._encapsulation.ip}
            notes[NON_TUNNEL_IPS] = ",".join(sorted(others))
        changed = {name: text or None for name, text in notes.items() if node.metadata.annotation(name) != text}
        if changed:
            await self._reporter.annotate_node(changed)

    def _problem(self, subject: str, text: str) -> None:
        """Log a problem when it appears and when it is gone."""
        if text == self._problems.get(subject, ""):
            return
        if text:
            self._problems[subject] = text
            # A new node waits for its address: every day's business, and its readiness says so.
            (log.info if subject == "join" else log.warning)("host not as planned", subject=subject, problem=text)
        else:
            log.info("node problem resolved", subject=subject)
            del self._problems[subject]


class GatewayWatch:
    """Tells Kubernetes whether this node reaches the join gateway, and who waits for it.

    The data path sends no events, so this asks it: every second until the gateway answers, every five afterwards.
    """

    _PERIOD: Final = 5.0
    _FAILURES: Final = 5

    def __init__(self, host: Host, cluster: ClusterView, reporter: Reporter, *, report: bool) -> None:
        self._host = host
        self._cluster = cluster
        self._reporter = reporter
        self._report = report
        self._told: tuple[bool, str] | None = None
        self.reachable = asyncio.Event()

    async def run(self) -> None:
        """Watch until cancelled."""
        await self._host.configured.wait()
        await self._host.node_port_served(timeout=self._PERIOD)
        failures = 0
        while True:
            assert self._host.port is not None
            silent = [gateway for gateway in self._host.port.gateways if not await self._answers(gateway)]
            if not silent:
                failures = 0
                self.reachable.set()
                text = f"ping check to gateway ip {','.join(self._host.port.gateways)} succeeded"
                await self._tell(True, text)
                await asyncio.sleep(self._PERIOD)
                continue
            failures += 1
            if failures == self._FAILURES:
                self.reachable.clear()
                await self._tell(False, f"ping check to gateway ip {','.join(silent)} failed")

    async def _answers(self, gateway: str) -> bool:
        try:
            return await probe.ping(gateway, interface=NODE_INTERFACE, tries=1)
        except OSError:
            await asyncio.sleep(probe.RETRY_SECONDS)
            return False

    async def _tell(self, available: bool, message: str) -> None:
        node = self._cluster.node
        if not self._report or node is None or self._told == (available, message):
            return
        status = {c.type: c.status for c in node.status.conditions or ()}.get("NetworkUnavailable")
        if self._told is None and status == ("False" if available else "True"):
            self._told = (available, message)  # said before a restart, and still true
            return
        reason = "JoinSubnetGatewayReachable" if available else "JoinSubnetGatewayUnreachable"
        if await self._reporter.node_condition(node, available=available, reason=reason, message=message):
            self._told = (available, message)
