"""Watches the host's network, chooses the tunnel address and MTU, and annotates the Node.

Changes in Kubernetes, in the local Open vSwitch and in the kernel each trigger a pass. This module changes nothing on
the host. It passes what it observes to `dataplane/machine`, which writes OVS rows, links, routes and rules.
"""

from __future__ import annotations

import asyncio
from typing import Final

import msgspec

from ovnbridge.activity import Wakeup
from ovnbridge.model.address import network, special_range
from ovnbridge.model.kube import Node
from ovnbridge.model.names import HOST_ADDRESSES, NON_TUNNEL_IPS, POD_MTU, VERSION_MISMATCH
from ovnbridge.node import plan
from ovnbridge.node.cluster import NODES, ClusterView
from ovnbridge.node.dataplane.machine import Machine
from ovnbridge.node.linux import reachability, snapshot
from ovnbridge.node.linux.executor import Kernel
from ovnbridge.node.linux.netlink_socket import kernel_has_ipv6
from ovnbridge.node.linux.snapshot import HostState
from ovnbridge.node.names import IPVS_LINK, NODE_INTERFACE, link_number
from ovnbridge.node.ovs import Changes, LocalSwitch, changed_names
from ovnbridge.node.plan import Encapsulation, NodePort, PlanError
from ovnbridge.node.reporter import Reporter
from ovnbridge.observe.log import logger
from ovnbridge.retry import Backoff, wait_for_event

log = logger(__name__)

_VERSION_MISMATCH: Final = "ovn-version-mismatch"
"""The key in Open_vSwitch external_ids that ovn-controller's container sets (`ovn/versions.py`)."""
_NO_IPV6: Final = "the join subnet has IPv6: remove ipv6.disable=1 from the kernel command line, and reboot"
CHASSIS: Final = "ovn.kubernetes.io/chassis"


class HostOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The flags for the node's tunnels and `ovn0`."""

    iface: str = ""
    dpdk_iface: str = "br-phy"
    pod_ip: str = ""
    mtu: int = 0
    max_mtu: int = 0
    network_type: str = "geneve"
    encap_checksum: bool = True
    encrypted: bool = False
    """Whether tunnels use IPsec, which reduces the MTU."""
    host_tunnel_source: bool = False
    vxlan_tx_off: bool = False
    cluster_router: str = "ovn-cluster"
    primary: bool = True
    """False if another CNI provides the pods' default interface. That CNI then owns the node's condition."""


class Host:
    """Tracks the host's tunnel address and the state of `ovn0`."""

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
        self._dirty = Wakeup("host")
        self._encapsulation: Encapsulation | None = None
        self._watched: set[int] = set()
        self._problems: dict[str, str] = {}
        self.port: NodePort | None = None
        """The current configuration of `ovn0`."""
        self.configured = asyncio.Event()
        """Set when `ovn0` has been configured for the first time."""
        cluster.subscribe(self._on_object)
        switch.subscribe(self._on_rows)

    @property
    def mtu(self) -> int:
        """The pod MTU of this node, or 0 while the tunnel interface is unknown."""
        return self._encapsulation.mtu if self._encapsulation else 0

    @property
    def problems(self) -> str:
        """The problems that block the node's setup, or ""."""
        return "; ".join(self._problems.values())

    async def run(self) -> None:
        """Reconcile until cancelled."""
        await self._switch.synced()
        await asyncio.gather(self._cluster.node_synced.wait(), self._cluster.subnets_synced.wait())
        with snapshot.watching(self._is_relevant, self._dirty.set):
            await self._reconcile_loop()

    async def _reconcile_loop(self) -> None:
        backoff = Backoff(first=1.0, longest=30.0, jitter=False)
        while True:
            self._dirty.clear()
            try:
                await self.reconcile()
            except OSError as error:
                self._problem("host", str(error))
                await wait_for_event(self._dirty, backoff.next())
            else:
                self._problem("host", "")
                backoff.reset()
                await self._dirty.wait()

    def _on_object(self, plural: str, _key: str) -> None:
        if plural == NODES:
            self._dirty.set()

    def _on_rows(self, changes: Changes) -> None:
        """Trigger a pass for changed settings, added or removed bridges, and `ovn0`. Ignore pod ports."""
        if (
            "Open_vSwitch" in changes
            or changed_names(changes, "Bridge", also_modified=False)
            or NODE_INTERFACE in changed_names(changes, "Interface")
        ):
            self._dirty.set()

    def _is_relevant(self, data: bytes) -> bool:
        return snapshot.concerns_host(data, self._watched, self._machine.links)

    async def node_port_served(self, *, timeout: float) -> None:
        """Wait at most `timeout` seconds until ovn-controller has installed the flows of `ovn0`."""
        await self._switch.until(lambda: self._switch.installed(NODE_INTERFACE), timeout=timeout)

    # ---- one pass

    async def reconcile(self) -> None:
        """Run one pass. Raises OSError."""
        node = self._cluster.node
        if node is None:
            self._problem("node", f"node {self._cluster.node_name} is not known to Kubernetes")
            return
        self._problem("node", "")
        state = await self._kernel.run(snapshot.read)
        self._tunnels(node, state)
        self._watch(state)
        await self._annotate_node(node, state)
        port = plan.node_port(node)
        self._problem("join", "" if port else f"node {node.metadata.name} has no join address yet")
        needs_ipv6 = port is not None and any(":" in ip for ip in port.ips)
        self._problem("ipv6", _NO_IPV6 if needs_ipv6 and not kernel_has_ipv6() else "")
        if port is None or self._encapsulation is None:
            return
        if NODE_INTERFACE not in state.links:
            return  # ovs-vswitchd will create it, and a netlink notification follows
        self._machine.observe(state)
        if state.links[NODE_INTERFACE].up and state.ips.issuperset(port.ips):
            self.port = port
            self.configured.set()

    def _tunnels(self, node: Node, state: HostState) -> None:
        """Choose the tunnel address. If that fails, keep the previous choice."""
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

    async def _annotate_node(self, node: Node, state: HostState) -> None:
        """Annotate the Node with its chassis, any version mismatch, its pods' MTU and its addresses."""
        wanted = {VERSION_MISMATCH: self._switch.external_ids().get(_VERSION_MISMATCH, "")}
        wanted[HOST_ADDRESSES] = ",".join(_reported_addresses(state) or plan.internal_ips(node).values())
        if chassis := self._switch.external_ids().get("system-id"):
            wanted[CHASSIS] = chassis
        if self._encapsulation is not None:
            others = set(plan.internal_ips(node).values()) - {self._encapsulation.ip}
            wanted[NON_TUNNEL_IPS] = ",".join(sorted(others))
            wanted[POD_MTU] = str(self._encapsulation.mtu)
        changed = {name: text or None for name, text in wanted.items() if node.metadata.annotation(name) != text}
        if changed:
            await self._reporter.annotate_node(changed)

    def _problem(self, subject: str, text: str) -> None:
        """Log a problem when it appears and when it is resolved."""
        if text == self._problems.get(subject, ""):
            return
        if text:
            self._problems[subject] = text
            # It is normal for a new node to wait for its address, and the readiness check reports it.
            (log.info if subject == "join" else log.warning)("node setup is incomplete", subject=subject, problem=text)
        else:
            log.info("node problem resolved", subject=subject)
            del self._problems[subject]


def _reported_addresses(state: HostState) -> list[str]:
    """Return the host's own addresses. Those with a network come first, because the controller reads only so many."""
    own_links = {name for name in state.links if name in (NODE_INTERFACE, IPVS_LINK) or link_number(name)}
    texts = {entry.address for entry in state.addresses if entry.link not in own_links}
    return sorted(
        (text for text in texts if not special_range(text)), key=lambda text: (network(text).num_addresses == 1, text)
    )


class GatewayWatch:
    """Pings the join gateway, and reports the result in `reachable` and the Node's NetworkUnavailable condition.

    The datapath sends no events, so this polls: every second while the gateway is unreachable, otherwise every five.
    """

    _PERIOD: Final = 5.0
    _FAILURES: Final = 5

    def __init__(self, host: Host, cluster: ClusterView, reporter: Reporter, *, report: bool) -> None:
        self._host = host
        self._cluster = cluster
        self._reporter = reporter
        self._report = report
        self._reported: tuple[bool, str] | None = None
        self.reachable = asyncio.Event()

    async def run(self) -> None:
        """Ping the gateway until cancelled."""
        await self._host.configured.wait()
        await self._host.node_port_served(timeout=self._PERIOD)
        failures = 0
        while True:
            assert self._host.port is not None
            unreachable = [gateway for gateway in self._host.port.gateways if not await self._answers(gateway)]
            if not unreachable:
                failures = 0
                self.reachable.set()
                text = f"ping check to gateway ip {','.join(self._host.port.gateways)} succeeded"
                await self._set_condition(True, text)
                await asyncio.sleep(self._PERIOD)
                continue
            failures += 1
            if failures == self._FAILURES:
                self.reachable.clear()
                await self._set_condition(False, f"ping check to gateway ip {','.join(unreachable)} failed")

    async def _answers(self, gateway: str) -> bool:
        try:
            return await reachability.ping(gateway, interface=NODE_INTERFACE, tries=1)
        except OSError:
            await asyncio.sleep(reachability.RETRY_SECONDS)
            return False

    async def _set_condition(self, available: bool, message: str) -> None:
        node = self._cluster.node
        if not self._report or node is None or self._reported == (available, message):
            return
        status = {condition.type: condition.status for condition in node.status.conditions or ()}.get(
            "NetworkUnavailable"
        )
        if self._reported is None and status == ("False" if available else "True"):
            self._reported = (available, message)  # the condition was set before a restart and is still correct
            return
        reason = "JoinSubnetGatewayReachable" if available else "JoinSubnetGatewayUnreachable"
        if await self._reporter.node_condition(node, available=available, reason=reason, message=message):
            self._reported = (available, message)
