"""Creates the components of the node agent and starts them in dependency order.

`roles/cni` supplies the Kubernetes cache, the Open vSwitch replica, the API connection and the options. The CNI
configuration file is installed last, because the runtime considers the network ready as soon as the file exists.
"""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any, Final

import msgspec

from ovnbridge.activity import Work
from ovnbridge.engine.reader import Reader
from ovnbridge.gateway.nat.agent import NatGateways
from ovnbridge.gateway.nat.watch import Watch
from ovnbridge.gateway.vpn.agent import VpnReports
from ovnbridge.model.names import PLUGIN_NOT_FOUND, RULES_REJECTED
from ovnbridge.node import conditions, kube_ovn_cleanup
from ovnbridge.node.cluster import ClusterView
from ovnbridge.node.cni import chain, install, runtime
from ovnbridge.node.cni.gc import Collector
from ovnbridge.node.cni.server import CniServer
from ovnbridge.node.cni.service import CniService, Limits
from ovnbridge.node.cni.verify import Ledger
from ovnbridge.node.compile import host_port_rights
from ovnbridge.node.compile.options import NodeOptions
from ovnbridge.node.compile.probes import start_problem
from ovnbridge.node.dataplane.machine import Machine
from ovnbridge.node.evpn_reports import EvpnReports
from ovnbridge.node.flows.recorder import FlowLimits, Recorder
from ovnbridge.node.handed_over_flows import HandedOverFlows
from ovnbridge.node.handover.launchers import Handover
from ovnbridge.node.handover.moved_endpoints import MovedEndpoints
from ovnbridge.node.host import GatewayWatch, Host, HostOptions
from ovnbridge.node.ipsec.keys import KEYS, TunnelKeys
from ovnbridge.node.ipsec.strongswan import Encryption, StrongSwan
from ovnbridge.node.linux import conntrack_table
from ovnbridge.node.linux.executor import Kernel
from ovnbridge.node.linux.listeners import is_bound
from ovnbridge.node.listeners import Listeners
from ovnbridge.node.networks.limits import NetworkLimits
from ovnbridge.node.networks.usage import Usage
from ovnbridge.node.ovs import LocalSwitch
from ovnbridge.node.probes.dns import NameServers
from ovnbridge.node.probes.relay import ProbeRelay
from ovnbridge.node.provider.bridges import Underlay
from ovnbridge.node.provider.neighbours import Neighbours
from ovnbridge.node.provider.next_hop import NextHopPort
from ovnbridge.node.remote_flows import RemoteFlows
from ovnbridge.node.removed_translations import RemovedTranslations
from ovnbridge.node.repeated_endpoints import RepeatedEndpoints
from ovnbridge.node.reporter import Reporter
from ovnbridge.node.restarts import keep_running
from ovnbridge.node.shaping.pods import PodTraffic
from ovnbridge.node.switch_buffers import SwitchBuffers
from ovnbridge.node.tunnel.tuner import Tuner
from ovnbridge.node.vpc_links import VpcLinks
from ovnbridge.observe.log import logger
from ovnbridge.observe.metrics import Metrics
from ovnbridge.retry import wait_for_event

log = logger(__name__)

# The same buckets as in Kube-OVN: 1 ms × 2^n.
_LATENCY_BUCKETS: Final = tuple(0.001 * 2**n for n in range(10))
_NEARLY_FULL: Final = 0.7
"""Below the share at which `networks/limits.py` deletes closed connections, so that `doctor` sees it first."""
_WAITS: Final = {
    "address": "cni_wait_address_seconds_total",
    "route": "cni_wait_route_seconds_total",
    "connectivity": "cni_wait_connectivity_seconds_total",
}
_PHASES: Final = {"decision": "address", "interface": "interface", "flows": "flows", "connectivity": "gateway"}
"""Maps each step of a CNI ADD to its value of the `phase` metric label."""


class AgentOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The options of the node agent."""

    socket: str
    host: HostOptions
    limits: Limits = msgspec.field(default_factory=Limits)
    detect_conflicts: bool = True
    configuration_source: Path = Path("/kube-ovn/01-kube-ovn.conflist")
    configuration: Path | None = None
    """Where to install the CNI configuration once the node can connect pods. None skips the installation."""
    plugin_source: Path | None = None
    plugin_directory: Path | None = None
    """Where to install the CNI plug-in. None skips the installation."""
    follows_runtime: bool = False
    """Whether to install the plug-in also where the configuration of the container runtime says."""
    cilium: bool = False
    """Whether Cilium's plug-in runs after ovnbridge's."""
    pod_ips: tuple[str, ...] = ()
    service_cidrs: tuple[str, ...] = ()
    mirror: str = "mirror0"
    """The interface that receives mirrored pod traffic."""
    mirror_all: bool = False
    probe_relay: int = 0
    """The loopback port of the relay for kubelet probes into custom VPCs. 0 disables the relay."""
    learn_pod_macs: bool = False
    keys: Path = KEYS
    """The directory of the IPsec keys and certificates."""
    strongswan: Path = Path("/run/openvswitch/charon.vici")
    """The VICI socket of strongSwan's daemon."""
    certificate_seconds: int = 63072000
    """The validity of the node's IPsec certificate."""
    cluster_issuer: str = ""
    """The ClusterIssuer of cert-manager that signs it, or "" for the controller's CA."""
    flows: FlowLimits = msgspec.field(default_factory=FlowLimits)
    kubelet_directory: Path = Path("/var/lib/kubelet")
    tunnel_offload: str = "auto"
    tunnel_notrack: str = "auto"
    run_directories: tuple[Path, ...] = (Path("/run/openvswitch"), Path("/run/ovn"))
    """Those of Open vSwitch and of OVN."""


def _node_options(node_name: str, options: AgentOptions) -> NodeOptions:
    return NodeOptions(
        node_name=node_name,
        cluster_router=options.host.cluster_router,
        service_cidrs=options.service_cidrs,
        primary=options.host.primary,
        encap_checksum=options.host.encap_checksum,
        network_type=options.host.network_type,
        vxlan_tx_off=options.host.vxlan_tx_off,
        mirror=options.mirror,
        mirror_all=options.mirror_all,
        probe_relay=options.probe_relay,
        learn_pod_macs=options.learn_pod_macs,
        tunnel_offload=options.tunnel_offload,
        tunnel_notrack=options.tunnel_notrack,
    )


class Agent:
    """Owns and runs all components of one node."""

    def __init__(
        self,
        *,
        cluster: ClusterView,
        switch: LocalSwitch,
        reporter: Reporter,
        ledger: Ledger,
        metrics: Metrics,
        options: AgentOptions,
        watch_nat: Watch | None = None,
    ) -> None:
        self._options = options
        self._metrics = metrics
        self._cluster = cluster
        self.plugin = runtime.PluginWatch(cluster, reporter)
        self._node = {"node_name": cluster.node_name}
        for kind in _WAITS:  # A series must exist before the first wait, or `rate` misses that one.
            self._add_wait(kind, 0)
        self.switch = switch
        self.kernel = Kernel()
        self.reporter = reporter
        self.machine = Machine(
            cluster=cluster, kernel=self.kernel, switch=switch, options=_node_options(cluster.node_name, options)
        )
        self._make_node_parts(cluster, switch, reporter, options)
        self._make_traffic_parts(cluster, switch, reporter, options)
        self._make_gateway_parts(cluster, switch, reporter, watch_nat)
        self._make_conntrack_parts(cluster, switch, reporter)
        self._make_cni_parts(cluster, switch, reporter, ledger)
        self._serving = asyncio.Event()
        self.ready = asyncio.Event()
        """Set when the node can connect pods and the CNI configuration is installed."""
        self._start = Work("start", lambda: not self.ready.is_set())

    def _make_node_parts(
        self, cluster: ClusterView, switch: LocalSwitch, reporter: Reporter, options: AgentOptions
    ) -> None:
        """Create what connects the node itself: its port, its tunnel and its underlay."""
        self.host = Host(
            cluster=cluster,
            switch=switch,
            kernel=self.kernel,
            reporter=reporter,
            machine=self.machine,
            options=options.host,
        )
        self.tuner = Tuner(cluster=cluster, host=self.host, machine=self.machine, switch=switch, reporter=reporter)
        self.encryption = Encryption(
            switch=switch,
            kernel=self.kernel,
            reporter=reporter,
            keys=TunnelKeys(
                options.keys, cluster.node_name, options.certificate_seconds, issuer=options.cluster_issuer
            ),
            daemon=StrongSwan(options.keys, options.strongswan),
            wanted=options.host.encrypted,
        )
        self.underlay = Underlay(
            machine=self.machine, cluster=cluster, switch=switch, kernel=self.kernel, reporter=reporter
        )
        self.next_hop = NextHopPort(
            machine=self.machine, cluster=cluster, switch=switch, kernel=self.kernel, reporter=reporter
        )
        self.gateway = GatewayWatch(self.host, cluster, reporter, report=options.host.primary)

    def _make_traffic_parts(
        self, cluster: ClusterView, switch: LocalSwitch, reporter: Reporter, options: AgentOptions
    ) -> None:
        """Create what steers, limits, counts and records the pods' traffic."""
        self.traffic = PodTraffic(
            cluster=cluster,
            switch=switch,
            machine=self.machine,
            kernel=self.kernel,
            reporter=reporter,
        )
        self.probes = ProbeRelay(
            cluster=cluster, machine=self.machine, switch=switch, kernel=self.kernel, port=options.probe_relay
        )
        self.links = VpcLinks(machine=self.machine, switch=switch)
        directories = options.run_directories
        self.network_limits = NetworkLimits(
            cluster=cluster, machine=self.machine, switch=switch, reporter=reporter, directory=directories[0]
        )
        self.usage = Usage(machine=self.machine, switch=switch, directories=directories, met=self.network_limits.met)
        self._buffers = SwitchBuffers(switch)
        self.flows = Recorder(cluster=cluster, switch=switch, machine=self.machine, limits=options.flows)

    def _make_gateway_parts(
        self, cluster: ClusterView, switch: LocalSwitch, reporter: Reporter, watch_nat: Watch | None
    ) -> None:
        """Create what serves the gateway pods and name servers of the node."""
        self.evpn = EvpnReports(cluster=cluster, machine=self.machine, reporter=reporter)
        self.name_servers = NameServers(cluster=cluster, switch=switch, kernel=self.kernel, reporter=reporter)
        self.nat_gateways = NatGateways(
            cluster=cluster, ports=self.machine.ports, kernel=self.kernel, reporter=reporter, watch=watch_nat
        )
        self._vpn_reports = VpnReports(
            cluster=cluster,
            ports=self.machine.ports,
            kernel=self.kernel,
            reporter=reporter,
            namespace=self._options.flows.namespace,
        )

    def _make_conntrack_parts(self, cluster: ClusterView, switch: LocalSwitch, reporter: Reporter) -> None:
        """Create what keeps open connections correct while their ends change."""
        self._handover = Handover(
            cluster=cluster,
            switch=switch,
            ports=self.machine.ports,
            reporter=reporter,
            engine=self.machine.engine,
        )
        self._moved_endpoints = MovedEndpoints(self.machine)
        self._handed_over_flows = HandedOverFlows(self.machine, self._moved_endpoints)
        self._repeated_endpoints = RepeatedEndpoints(cluster=cluster, machine=self.machine)
        self._listeners = Listeners(cluster=cluster, machine=self.machine, reporter=reporter)
        self._neighbours = Neighbours(cluster)
        self._remote_flows = RemoteFlows(cluster)
        self.removed_translations = RemovedTranslations(cluster=cluster, userspace=lambda: switch.userspace)

    def _make_cni_parts(self, cluster: ClusterView, switch: LocalSwitch, reporter: Reporter, ledger: Ledger) -> None:
        """Create what connects and disconnects pods."""
        options = self._options
        self.service = CniService(
            cluster=cluster,
            switch=switch,
            ports=self.machine.ports,
            kernel=self.kernel,
            reporter=reporter,
            ledger=ledger,
            mtu=lambda: self.host.mtu,
            limits=options.limits,
            detect_conflicts=options.detect_conflicts,
            waited=self._count_wait,
            collect=lambda: self.collector.ask(),
            connected=self._connected,
            refusal=lambda: self._chain_problem() or "",
            kubelet_directory=options.kubelet_directory,
            probe_problem=lambda pod, addresses: start_problem(Reader(self.machine.engine), pod, addresses),
            host_port_problem=lambda pod, subnet: host_port_rights.start_problem(
                Reader(self.machine.engine), pod, subnet, is_bound
            ),
        )
        self.collector = Collector(
            cluster=cluster,
            switch=switch,
            ports=self.machine.ports,
            kernel=self.kernel,
            active=self.service.active,
            may_run=lambda key: ledger.pod_may_run(key, cluster.node_name),
        )
        self.server = CniServer(self.service, observe=self._observe)

    async def run(self) -> None:
        """Run all components until cancelled."""
        options = self._options
        if options.plugin_directory is not None:
            await self._install_plugin(options.plugin_directory)
            install.set_host_sysctls(options.pod_ips)
        try:
            async with asyncio.TaskGroup() as tasks:
                for name, work in (
                    ("host", self.host.run),
                    ("machine", self.machine.run),
                    ("encryption", self.encryption.run),
                    ("predecessor", self._clean_up_kube_ovn),
                    ("gateway", self.gateway.run),
                    ("reporter", self.reporter.run),
                    ("ready", self._become_ready),
                ):
                    tasks.create_task(work(), name=name)
                failures = self.machine.world.failures
                for name, work in (
                    ("underlay", self.underlay.run),
                    ("tunnel settings", self.tuner.run),
                    ("next hop", self.next_hop.run),
                    ("external neighbours", self._neighbours.run),
                    ("collector", self.collector.run),
                    ("traffic", self.traffic.run),
                    ("probes", self.probes.run),
                    ("vpc links", self.links.run),
                    ("own ports", self._listeners.run),
                    ("limits of vpcs", self.network_limits.run),
                    ("usage of vpcs", self.usage.run),
                    ("switch buffers", self._buffers.run),
                    ("evpn reports", self.evpn.run),
                    ("name servers", self.name_servers.run),
                    ("nat gateways", self.nat_gateways.run),
                    ("VPN gateways", self._vpn_reports.run),
                    ("flows to other clusters", self._remote_flows.run),
                    ("removed translations", self.removed_translations.run),
                    ("migrating machines", self._handover.run),
                    ("moved endpoints", self._moved_endpoints.run),
                    ("handed-over flows", self._handed_over_flows.run),
                    ("repeated endpoints", self._repeated_endpoints.run),
                    ("flow records", self.flows.run),
                    ("plug-in", self.plugin.run),
                    ("plug-in condition", self._report_plugin),
                    ("rules condition", self._report_rules),
                ):
                    tasks.create_task(keep_running(name, work, failures, self.machine.node_name), name=name)
                # DEL must work even while the node is not ready for an ADD.
                await self.switch.synced()
                await self.server.start(options.socket)
                self._serving.set()
        finally:
            await self.server.stop()
            self.kernel.close()

    def alive(self) -> str | None:
        """Return the liveness failure, if any: the CNI socket was removed or replaced."""
        return "cni socket is gone" if self.ready.is_set() and not self.server.listening else None

    def not_ready(self) -> str | None:
        """Return why the agent is not ready, or None."""
        if self.ready.is_set():
            return self.encryption.problem or self._chain_problem()
        return self.host.problems or "the node's network is not set up yet"

    def rejected_rules(self) -> str:
        """Describe the nftables rows that the kernel rejects, or return ""."""
        return conditions.rejection_text(self.machine.nftables.rejection)

    def host_problems(self) -> dict[str, str]:
        """Describe what an administrator should change on this host, by the subject of an observation."""
        problems = {
            "kernel": self.rejected_rules(),
            "runtime": self.plugin.problem,
            "limits": self.network_limits.problem,
            "buffers": self._buffers.problem,
        }
        if nics := self.tuner.nics_without_gro():
            problems["gro"] = f"GRO is off at {', '.join(nics)}, which triples the cost of streams from other nodes"
        if conntrack_table.share_in_use() >= _NEARLY_FULL:
            used = f"{conntrack_table.entries()} of {conntrack_table.size()} entries"
            problems["conntrack"] = f"the conntrack table has {used}, and a full one drops all new connections"
        return {subject: text for subject, text in problems.items() if text}

    async def _report_rules(self) -> None:
        changed = self.machine.nftables.rejection_changed
        # The condition of an earlier agent holds until this one has tried the rules.
        while not (self.machine.rules.settled.is_set() or await wait_for_event(changed, 1.0)):
            pass
        await conditions.keep_condition(self._cluster, self.reporter, RULES_REJECTED, self.rejected_rules, changed)

    async def _report_plugin(self) -> None:
        plugin = self.plugin
        await conditions.keep_condition(
            self._cluster, self.reporter, PLUGIN_NOT_FOUND, lambda: plugin.problem, plugin.changed
        )

    async def _connected(self, pod: str) -> None:
        # The kernel ends masqueraded connections when the node's address moves to a bridge, as it does after a boot.
        await self.underlay.has_passed.wait()
        await self.traffic.connected(pod)
        await self.nat_gateways.connected(pod)
        await self.links.connected(pod)
        await self._handover.connected(pod)

    def _chain_problem(self) -> str | None:
        """Return why Cilium would not protect a new pod, or None."""
        options = self._options
        if not options.cilium:
            return None
        if self.switch.userspace:
            return f"{chain.USERSPACE}: use the kernel datapath, or remove --cni-chaining"
        if options.plugin_directory is not None and not (options.plugin_directory / chain.CILIUM).is_file():
            return f"the plug-in {chain.CILIUM} is not installed: start Cilium's agent on this node"
        return None

    async def configuration(self) -> dict[str, Any]:
        """Describe the CNI configuration in force, for `doctor`. It is empty if this agent installs none."""
        target = self._options.configuration
        binaries = self._options.plugin_directory
        if target is None:
            return msgspec.structs.asdict(chain.InForce())
        return msgspec.structs.asdict(await asyncio.to_thread(chain.in_force, target.parent, binaries))

    async def _clean_up_kube_ovn(self) -> None:
        """Remove Kube-OVN's iptables rules after ovnbridge's nftables rules are in place."""
        await self.machine.rules.settled.wait()
        if done := await self.kernel.run(kube_ovn_cleanup.clean):
            log.info("removal of the iptables rules of kube-ovn", what="; ".join(done))

    async def _become_ready(self) -> None:
        await self.host.configured.wait()
        await self.gateway.reachable.wait()
        await self._serving.wait()
        options = self._options
        if options.configuration is not None:
            written = install.install_configuration(
                options.configuration_source,
                options.configuration,
                socket=options.socket,
                binaries=options.plugin_directory,
                cilium=options.cilium,
            )
            log.info("network configuration installed", path=str(options.configuration), written=written)
        self.ready.set()

    async def _install_plugin(self, directory: Path) -> None:
        source = self._options.plugin_source or install.default_shim()
        if source is None:
            raise install.InstallError("no CNI plug-in to install; build it with `make -C cni-shim`")
        written = install.install_plugin(source, directory)
        others = install.install_standard_plugins(directory)
        log.info("cni plug-in installed", directory=str(directory), written=written, others=others)
        searched = runtime.plugin_directories() if self._options.follows_runtime else []
        if searched and not any(other.is_dir() and other.samefile(directory) for other in searched):
            try:
                install.install_plugin(source, searched[0])
                install.install_standard_plugins(searched[0])
            except OSError as error:
                log.warning("cni plug-in not installed for the runtime", directory=str(searched[0]), error=error)
            else:
                log.info("cni plug-in installed for the runtime", directory=str(searched[0]))

    def _add_wait(self, kind: str, seconds: float) -> None:
        if name := _WAITS.get(kind):
            self._metrics.count(name, f"Seconds that CNI requests waited for: {kind}", self._node, by=seconds)

    def _count_wait(self, kind: str, seconds: float) -> None:
        self._add_wait(kind, seconds)
        if phase := _PHASES.get(kind):
            doc = "Duration of each phase of a CNI ADD"
            phase_labels = {**self._node, "phase": phase}
            self._metrics.observe("ovnbridge_cni_phase_seconds", doc, seconds, phase_labels)

    def _observe(self, path: str, status: int, seconds: float) -> None:
        self.plugin.called()
        labels = {**self._node, "method": path, "status_code": str(status)}
        name = "cni_op_latency_seconds"
        self._metrics.observe(name, "Latency of CNI requests", seconds, labels, buckets=_LATENCY_BUCKETS)
