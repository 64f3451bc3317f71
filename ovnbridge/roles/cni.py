"""The cni role: runs the node agent (`node/agent`) with Kube-OVN's flags and environment variables."""

from __future__ import annotations

import argparse
import asyncio
import ipaddress
import socket
from collections.abc import Iterable
from functools import partial
from pathlib import Path
from typing import Final

from ovnbridge.engine.feature import Kind
from ovnbridge.gateway.nat.watch import watch
from ovnbridge.kube.connection import ApiError
from ovnbridge.kube.guard import Guard
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.flows import wire
from ovnbridge.model.kube import Node, Pod
from ovnbridge.model.resource import ENDPOINT_SLICE, NODE, POD, SUBNET
from ovnbridge.node import conditions, daemons
from ovnbridge.node.agent import Agent, AgentOptions
from ovnbridge.node.cluster import ClusterView
from ovnbridge.node.cni import install
from ovnbridge.node.cni.verify import Ledger
from ovnbridge.node.compile import FEATURES, WITHOUT_KUBE_PROXY
from ovnbridge.node.dataplane import metrics as dataplane_metrics
from ovnbridge.node.dataplane.ovs_reconciler import COLUMNS
from ovnbridge.node.flows import serving
from ovnbridge.node.flows.export.exporter import export
from ovnbridge.node.flows.recorder import FlowLimits
from ovnbridge.node.host import HostOptions
from ovnbridge.node.names import valid_link_name
from ovnbridge.node.ovs import LocalSwitch
from ovnbridge.node.reporter import Reporter
from ovnbridge.observe.http import Observation
from ovnbridge.observe.log import logger
from ovnbridge.observe.ovsdb import exchange_observer
from ovnbridge.observe.refresh import without_blocking
from ovnbridge.ovsdb.client import Database
from ovnbridge.probe.answers import keep_answering
from ovnbridge.roles.cni_flags import FLAGS, export_problems, exports_flows
from ovnbridge.roles.requirements import check_kernel, check_kubernetes
from ovnbridge.roles.serving import local_addresses, problems, serve
from ovnbridge.roles.shared import Shared
from ovnbridge.settings import comma_list

log = logger(__name__)

PROBE_RELAY: Final = 8102
"""The loopback port of the relay for kubelet probes."""
_LISTEN_RETRY_SECONDS: Final = 30.0
_DEFAULT_OVS: Final = "unix:/run/openvswitch/db.sock"


class CniRole:
    """Implements `Role` for the node agent."""

    name = "cni"
    flags = FLAGS

    def problems(self, settings: argparse.Namespace) -> Iterable[str]:
        """Validate the flags that do not depend on the node."""
        yield from problems(settings)
        yield from export_problems(settings)
        if not 1 <= settings.flow_ring_size <= wire.MAX_RECORDS // 2:
            yield f"--flow-ring-size {settings.flow_ring_size} must be 1 to {wire.MAX_RECORDS // 2}"
        if settings.flow_sample_limit < 1:
            yield f"--flow-sample-limit {settings.flow_sample_limit} must be at least 1"
        for flag, port in (("tcp", settings.tcp_conn_check_port), ("udp", settings.udp_conn_check_port)):
            if settings.enable_verbose_conn_check and not 1 <= port <= 65535:
                yield f"--{flag}-conn-check-port {port} must be 1 to 65535"
        if settings.mirror_iface and not valid_link_name(settings.mirror_iface):
            yield f"--mirror-iface {settings.mirror_iface!r} must be the name of a link, with at most 15 characters"
        if settings.cert_manager_ipsec_cert and not settings.cert_manager_issuer_name:
            yield "--cert-manager-ipsec-cert needs --cert-manager-issuer-name"
        if settings.network_type == "vxlan" and settings.set_vxlan_tx_off and settings.tunnel_offload == "on":
            yield "--set-vxlan-tx-off contradicts --tunnel-offload=on: remove one"
        if settings.cni_chaining and settings.non_primary_cni_mode:
            yield "--cni-chaining needs ovnbridge as the primary CNI: remove it, or --non-primary-cni-mode"

    async def run(self, settings: argparse.Namespace, shared: Shared) -> None:
        """Run the agent until cancelled. With --install-cni-config, only install the files, as an init container."""
        options = agent_options(settings)
        if settings.install_cni_config:
            _install_only(options)
            return
        check_kernel()
        node_name = settings.node_name or socket.gethostname().lower()
        features = WITHOUT_KUBE_PROXY if settings.kube_proxy_replacement else FEATURES
        cluster = ClusterView(node_name, features)
        database = Database(
            name="Open_vSwitch", remotes=[ovs_remote(settings.ovs_socket)], columns=COLUMNS, leader_only=False
        )
        database.on_exchange(exchange_observer(shared.health.metrics, database.name))
        connection = await shared.connection()
        agent = Agent(
            cluster=cluster,
            switch=LocalSwitch(database),
            reporter=Reporter(connection, node_name=node_name, failures=(ApiError,)),
            ledger=Ledger(connection, failures=(ApiError,)),
            metrics=shared.health.metrics,
            options=options,
            watch_nat=partial(watch, connection),
        )
        _export_health(settings, shared, agent, node_name)
        await self._listen(settings, shared, agent, options.pod_ips)
        shared.failures.host = node_name
        shared.failures.watch(cluster.world.failures)
        shared.objects.subscribe(cluster)
        cache = await shared.cache()
        agent.machine.engine.desired.retention.include(cache.failures)
        selectors = {POD: f"spec.nodeName={node_name}", NODE: f"metadata.name={node_name}"}
        for kind in dict.fromkeys((Kind(POD, Pod), Kind(NODE, Node), Kind(SUBNET, Subnet), *cluster.features.kinds)):
            selector = selectors.get(kind.resource, "")
            # Kube-OVN's RBAC lacks EndpointSlices. Beside kube-proxy, they only serve the cleanup of UDP connections.
            optional = kind.optional or (kind.resource == ENDPOINT_SLICE and not settings.kube_proxy_replacement)
            cache.want(kind.resource, kind.type, field_selector=selector, consistent=False, optional=optional)
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(check_kubernetes(connection), name="kubernetes version")
            tasks.create_task(database.run(), name="local open vswitch")
            tasks.create_task(agent.run(), name="node agent")
            if exports_flows(settings):
                tasks.create_task(export(settings, agent.flows, cluster, connection, shared.health), name="flow export")
            if settings.enable_verbose_conn_check:
                for address in local_addresses(options.pod_ips) or _wildcards(options.pod_ips):
                    tasks.create_task(_answer_checks(address, settings), name=f"connection checks on {address}")

    async def _listen(
        self, settings: argparse.Namespace, shared: Shared, agent: Agent, pod_ips: tuple[str, ...]
    ) -> None:
        shared.health.live("cni", agent.alive)
        shared.health.ready("cni", agent.not_ready)

        async def observe() -> list[Observation]:
            found = await daemons.observe(daemons.run_directories(ovs_remote(settings.ovs_socket)))
            return [*found, Observation("agent", problem)] if (problem := agent.not_ready()) else found

        shared.health.observer(observe)
        shared.health.before_scrape(lambda: dataplane_metrics.publish(agent.machine, shared.health.metrics))
        shared.health.before_scrape(lambda: agent.nat_gateways.publish(shared.health.metrics))
        shared.health.before_scrape(lambda: serving.publish(agent.flows, shared.health.metrics))
        shared.health.before_scrape(without_blocking(lambda: agent.usage.publish(shared.health.metrics)))
        shared.health.before_scrape(lambda: agent.network_limits.publish(shared.health.metrics))
        guard = Guard(await shared.connection(), audience=wire.AUDIENCE, resource=wire.RESOURCE)
        shared.health.query(wire.PATH, partial(serving.answer, agent.flows, guard))
        shared.health.action("rows", agent.machine.report, refusal="run this on the node itself: ovnbridge plan --node")
        shared.health.action("cni", agent.configuration, refusal="run this on the node itself: ovnbridge doctor --node")
        if settings.pprof_port:
            await serve(settings, shared, settings.pprof_port, pod_ips)


def _export_health(settings: argparse.Namespace, shared: Shared, agent: Agent, node: str) -> None:
    """Export the state of the node, for alerts and for `doctor`."""
    metrics, directories = shared.health.metrics, daemons.run_directories(ovs_remote(settings.ovs_socket))

    def publish_readiness() -> None:
        ready = int(agent.not_ready() is None)
        metrics.gauge("ovnbridge_node_agent_ready", "Whether the agent can connect pods", ready, {"node_name": node})

    async def publish_uplinks() -> None:
        carriers = await agent.underlay.carriers()
        samples = [((node, network), float(up)) for network, up in carriers.items()]
        doc = "Whether the interface of a provider network has a link"
        await metrics.family("ovnbridge_node_uplink_up", doc, ("node_name", "network"), samples)

    async def observe_uplinks() -> list[Observation]:
        lost = (network for network, up in (await agent.underlay.carriers()).items() if not up)
        return [Observation("uplink", f"the interface of provider network {network} has no link") for network in lost]

    async def publish_rejection() -> None:
        rejection = agent.machine.nftables.rejection
        missing = conditions.missing_part(rejection) if rejection else ""
        doc = "Whether the kernel rejects nftables rows of the agent, and what it lacks"
        samples = [((node, missing), float(rejection is not None))]
        await metrics.family("ovnbridge_node_rules_rejected", doc, ("node_name", "missing"), samples)

    async def observe_host() -> list[Observation]:
        return [Observation(subject, text) for subject, text in agent.host_problems().items()]

    shared.health.observer(observe_uplinks)
    shared.health.observer(observe_host)
    shared.health.before_scrape(publish_rejection)
    shared.health.before_scrape(publish_readiness)
    shared.health.before_scrape(without_blocking(publish_uplinks))
    shared.health.before_scrape(without_blocking(lambda: daemons.publish_metrics(directories, metrics, node)))


def _wildcards(pod_ips: tuple[str, ...]) -> tuple[str, ...]:
    return ("0.0.0.0", "::") if any(":" in ip for ip in pod_ips) else ("0.0.0.0",)


async def _answer_checks(address: str, settings: argparse.Namespace) -> None:
    """Answer connection checks until cancelled. A port that is in use must not keep the node's pods from starting."""
    while True:
        try:
            await keep_answering(address, settings.tcp_conn_check_port, settings.udp_conn_check_port)
        except OSError as error:
            advice = "free the port, or change --tcp-conn-check-port or --udp-conn-check-port"
            log.warning("cannot answer connection checks", address=address, error=error, advice=advice)
        await asyncio.sleep(_LISTEN_RETRY_SECONDS)


def ovs_remote(text: str) -> str:
    """Convert --ovs-socket, which is a path or an OVSDB remote, to a remote."""
    if not text:
        return _DEFAULT_OVS
    return f"unix:{text}" if text.startswith("/") else text


def agent_options(settings: argparse.Namespace) -> AgentOptions:
    """Build the agent's options from the flags and the environment."""
    directory = Path(settings.cni_bin_dir) if settings.cni_bin_dir else None
    configuration = Path(settings.cni_conf_dir, settings.cni_conf_name)
    # The runtime uses the first configuration that it finds, so this one would displace a primary CNI's.
    connects = settings.install_cni_config or (directory is not None and not settings.non_primary_cni_mode)
    pod_ips = tuple(ip for ip in comma_list(settings.pod_ips or settings.pod_ip) if _is_ip(ip))
    return AgentOptions(
        socket=settings.bind_socket,
        host=HostOptions(
            iface=settings.iface,
            dpdk_iface=settings.dpdk_tunnel_iface,
            pod_ip=settings.pod_ip,
            mtu=settings.mtu,
            max_mtu=settings.max_mtu,
            network_type=settings.network_type,
            encap_checksum=settings.encap_checksum,
            encrypted=settings.enable_ovn_ipsec,
            host_tunnel_source=settings.host_tunnel_src,
            vxlan_tx_off=settings.set_vxlan_tx_off,
            cluster_router=settings.cluster_router,
            primary=not settings.non_primary_cni_mode,
        ),
        detect_conflicts=settings.enable_arp_detect_ip_conflict,
        configuration_source=Path(settings.cni_conf_file),
        configuration=configuration if connects else None,
        plugin_source=Path(settings.cni_shim) if settings.cni_shim else None,
        plugin_directory=directory,
        follows_runtime=settings.cni_follow_runtime,
        cilium=settings.cni_chaining == "cilium",
        pod_ips=pod_ips,
        kubelet_directory=Path(settings.kubelet_dir),
        mirror=settings.mirror_iface,
        mirror_all=settings.enable_mirror,
        probe_relay=PROBE_RELAY if settings.enable_tproxy else 0,
        certificate_seconds=settings.ovn_ipsec_cert_duration,
        cluster_issuer=settings.cert_manager_issuer_name if settings.cert_manager_ipsec_cert else "",
        learn_pod_macs=settings.mac_learning_fallback,
        tunnel_offload=settings.tunnel_offload,
        tunnel_notrack=settings.tunnel_notrack,
        run_directories=daemons.run_directories(ovs_remote(settings.ovs_socket)),
        flows=FlowLimits(
            ring=settings.flow_ring_size, samples=settings.flow_sample_limit, namespace=settings.pod_namespace
        ),
        service_cidrs=tuple(comma_list(settings.service_cluster_ip_range)),
    )


def _is_ip(text: str) -> bool:
    try:
        ipaddress.ip_address(text)
    except ValueError:
        return False
    return True


def _install_only(options: AgentOptions) -> None:
    assert options.configuration is not None
    if options.plugin_directory is not None:
        source = options.plugin_source or install.default_shim()
        if source is None:
            raise install.InstallError("no CNI plug-in to install; build it with `make -C cni-shim`")
        install.install_plugin(source, options.plugin_directory)
        install.install_standard_plugins(options.plugin_directory)
    install.set_host_sysctls(options.pod_ips)
    written = install.install_configuration(
        options.configuration_source,
        options.configuration,
        socket=options.socket,
        binaries=options.plugin_directory,
        cilium=options.cilium,
    )
    log.info("network configuration installed", path=options.configuration, written=written)


role = CniRole()
