"""The speaker role: announces the addresses of Subnets, Pods, Services and EIPs with BGP."""

from __future__ import annotations

import argparse
import asyncio
import os
import tempfile
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Final

from ovnbridge.bgp.announce import FEATURE, Announcements, Speaker
from ovnbridge.bgp.configuration import Bfd, Settings
from ovnbridge.bgp.evpn import wanted as evpn_wanted
from ovnbridge.bgp.frr import PROGRAMS, Engine, VtyError
from ovnbridge.bgp.metrics import peer_states, publish
from ovnbridge.bgp.next_hop import NextHops
from ovnbridge.engine.world import World
from ovnbridge.model.address import host_family
from ovnbridge.observe.http import Observation
from ovnbridge.observe.log import logger
from ovnbridge.observe.refresh import without_blocking
from ovnbridge.reactor import KubeSource
from ovnbridge.roles.serving import SERVING_FLAGS, problems, serve
from ovnbridge.roles.shared import Shared
from ovnbridge.settings import Flag, Unusable, boolean, comma_list, duration

if TYPE_CHECKING:
    from ovnbridge.bgp.evpn.fabric import Fabric

log = logger(__name__)

_RETRY_SECONDS: Final = 5.0

FLAGS: Final = (
    Flag("cluster-as", 0, "AS number of this cluster (required)", int),
    Flag("neighbor-as", 0, "AS number of all neighbours (required)", int),
    Flag("neighbor-address", (), "IPv4 addresses of neighbours, comma separated", comma_list),
    Flag("neighbor-ipv6-address", (), "IPv6 addresses of neighbours, comma separated", comma_list),
    Flag("router-id", "", "BGP identifier; the first IPv4 address of the speaker when empty"),
    Flag("node-ips", (), "next hops to announce in place of the speaker's own addresses", comma_list, env="NODE_IPS"),
    Flag("allowed-source-addresses", (), "IPv4 source addresses allowed for sessions", comma_list),
    Flag("allowed-source-ipv6-addresses", (), "IPv6 source addresses allowed for sessions", comma_list),
    Flag("node-name", "", "name of this node", env="NODE_NAME"),
    Flag("pod-ip", "", "address of this pod", env="POD_IP"),
    Flag("pod-ips", "", "addresses of this pod, comma separated", env="POD_IPS"),
    Flag("auth-password", "", "TCP MD5 password of the sessions"),
    Flag("holdtime", 90.0, "BGP hold time, 3s to 65536s", duration),
    Flag("graceful-restart", False, "neighbours keep the routes while the speaker restarts", boolean),
    Flag("graceful-restart-time", 90.0, "how long neighbours keep the routes, 1s to 4095s", duration),
    Flag("graceful-restart-deferral-time", 360.0, "route selection delay after a restart", duration),
    Flag("announce-cluster-ip", False, "announce the cluster IPs of annotated Services", boolean),
    Flag("passivemode", False, "wait for neighbours on port 179 instead of connecting to them", boolean),
    Flag("ebgp-multihop", 1, "maximum hops to a neighbour, 1 to 255", int),
    Flag("extended-nexthop", False, "announce IPv4 and IPv6 routes to every neighbour", boolean),
    Flag("nat-gw-mode", False, "announce EIPs of the gateway in $GATEWAY_NAME only", boolean),
    Flag("gateway-name", "", "VpcNatGateway whose EIPs are announced", env="GATEWAY_NAME"),
    Flag("enable-bfd", False, "BFD sessions with all neighbours", boolean),
    Flag("bfd-min-tx", 1000, "interval of sent BFD packets in ms", int),
    Flag("bfd-min-rx", 1000, "interval of received BFD packets in ms", int),
    Flag("bfd-detection-multiplier", 3, "BFD packets missed until a neighbour counts as down", int),
    Flag("communities", (), "communities of all announced routes, such as 64512:100 (ovnbridge only)", comma_list),
    Flag("enable-evpn", False, "serve the Vpcs and Subnets that join an EVPN fabric (ovnbridge only)", boolean),
    Flag(
        "evpn-without-vrf",
        False,
        "for a kernel without VRFs: serve at most one Vpc, and announce no unicast routes (ovnbridge only)",
        boolean,
    ),
    Flag("frr-dir", PROGRAMS, "directory of FRR's daemons (ovnbridge only)"),
    Flag("grpc-host", "127.0.0.1", "accepted, without effect: the speaker has no gRPC API"),
    Flag("grpc-port", 50051, "accepted, without effect", int),
    Flag("pprof-port", 10667, "port of /metrics, /livez and /readyz; 0 for none", int),
    Flag("enable-metrics", True, "serve /metrics", boolean),
    *SERVING_FLAGS,
)


def flag_problems(settings: argparse.Namespace) -> Iterator[str]:
    """Yield a message for each flag that is missing or out of range."""
    missing = [name for name in ("cluster-as", "neighbor-as") if not getattr(settings, name.replace("-", "_"))]
    peers = (*settings.neighbor_address, *settings.neighbor_ipv6_address)
    missing += [] if peers else ["neighbor-address or neighbor-ipv6-address"]
    missing += [] if settings.node_name or settings.nat_gw_mode else ["node-name"]
    missing += ["gateway-name (GATEWAY_NAME)"] if settings.nat_gw_mode and not settings.gateway_name else []
    if missing:
        yield f"missing required flags: {'; '.join(missing)}"
    for flag, version in (("neighbor_address", 4), ("neighbor_ipv6_address", 6)):
        wrong = [text for text in getattr(settings, flag) if host_family(text) != version]
        if wrong:
            yield f"--{flag.replace('_', '-')} must hold IPv{version} addresses, not {', '.join(wrong)}"
    for flag, low, high in (
        ("holdtime", 3, 65535),
        ("graceful_restart_time", 1, 4095),
        ("graceful_restart_deferral_time", 1, 64800),
        ("ebgp_multihop", 1, 255),
        ("bfd_detection_multiplier", 1, 255),
        ("bfd_min_tx", 10, 4294967),
        ("bfd_min_rx", 10, 4294967),
    ):
        if not low <= getattr(settings, flag) <= high:
            yield f"--{flag.replace('_', '-')} must be {low} to {high}"
    if " " in settings.auth_password:
        yield "--auth-password must not hold spaces"
    if settings.evpn_without_vrf and not settings.enable_evpn:
        yield "--evpn-without-vrf needs --enable-evpn"
    if settings.enable_evpn and settings.nat_gw_mode:
        yield "--enable-evpn is for the speaker of a node: remove it, or --nat-gw-mode"
    if settings.enable_evpn and 4 not in map(host_family, _own_addresses(settings)):
        yield "--enable-evpn needs an IPv4 address of the node in --pod-ips, because FRR has only IPv4 VTEPs"


def _own_addresses(settings: argparse.Namespace) -> tuple[str, ...]:
    return tuple(ip for ip in comma_list(settings.pod_ips or settings.pod_ip) if host_family(ip))


def bgp_settings(settings: argparse.Namespace) -> Settings:
    """Build the BGP session settings from the flags."""
    own = next((ip for ip in _own_addresses(settings) if host_family(ip) == 4), "0.0.0.0")
    return Settings(
        local_as=settings.cluster_as,
        neighbour_as=settings.neighbor_as,
        neighbours=(*settings.neighbor_address, *settings.neighbor_ipv6_address),
        router_id=settings.router_id or own,
        password=settings.auth_password,
        hold_time=int(settings.holdtime),
        restart_time=int(settings.graceful_restart_time) if settings.graceful_restart else 0,
        deferral_time=int(settings.graceful_restart_deferral_time),
        passive=settings.passivemode,
        multihop=settings.ebgp_multihop,
        both_families=settings.extended_nexthop,
        communities=settings.communities,
        evpn=settings.enable_evpn,
        only_evpn=settings.evpn_without_vrf,
        bfd=Bfd(settings.bfd_min_tx, settings.bfd_min_rx, settings.bfd_detection_multiplier)
        if settings.enable_bfd
        else None,
    )


async def _lost_sessions(engine: Engine) -> list[Observation]:
    """Return the neighbours without a session, for `status` and `doctor`."""
    states = {address: peer.get("bgpState") for address, peer in (await peer_states(engine)).items()}
    return [
        Observation("bgp", f"the BGP session with {address} is {state or 'unknown: bgpd does not answer'}")
        for address, state in states.items()
        if state != "Established"
    ]


async def _start_fabric(settings: argparse.Namespace, shared: Shared, world: World, hops: NextHops) -> Fabric:
    """Create the speaker's part of EVPN, and serve its reports. Only this needs pyroute2, so it is imported here."""
    from ovnbridge.bgp.evpn import reports
    from ovnbridge.bgp.evpn.fabric import Fabric

    async def observations() -> list[Observation]:
        return reports.observations(fabric.report())

    fabric = Fabric(bgp_settings(settings), world, settings.node_name, hops)
    await reports.serve(fabric.report)
    shared.health.before_scrape(lambda: reports.publish(shared.health.metrics, fabric.report(), settings.node_name))
    shared.health.observer(observations)
    return fabric


class _Role:
    name = "speaker"
    flags = FLAGS

    def problems(self, settings: argparse.Namespace) -> Iterable[str]:
        """Validate the BGP and serving flags."""
        yield from flag_problems(settings)
        yield from problems(settings)

    async def run(self, settings: argparse.Namespace, shared: Shared) -> None:
        """Announce routes until cancelled."""
        hops = NextHops(
            (*settings.neighbor_address, *settings.neighbor_ipv6_address),
            pod_ips=_own_addresses(settings),
            node_ips=settings.node_ips,
            allowed=(*settings.allowed_source_addresses, *settings.allowed_source_ipv6_addresses),
        )
        if problems := hops.problems():
            raise Unusable("; ".join(problems))
        speaker = Speaker(
            node=settings.node_name,
            cluster_ips=settings.announce_cluster_ip,
            gateway=settings.gateway_name if settings.nat_gw_mode else "",
        )
        announcements = Announcements(speaker, evpn_wanted.INDEXES if settings.enable_evpn else ())
        changed = asyncio.Event()
        fabric = await _start_fabric(settings, shared, announcements.world, hops) if settings.enable_evpn else None

        def wake() -> None:
            changed.set()
            if fabric is not None:
                fabric.changed.set()

        shared.failures.watch(announcements.world.failures)
        shared.objects.subscribe(KubeSource(announcements.world, wake))
        cache = await shared.cache()
        for kind in FEATURE.kinds:
            selector = "spec.hostNetwork=false" if kind.resource.kind == "Pod" else ""
            cache.want(kind.resource, kind.type, optional=kind.optional, consistent=False, field_selector=selector)
        directory = Path(tempfile.gettempdir()) / f"ovnbridge-bgp-{os.getpid()}"
        engine = Engine(bgp_settings(settings), directory, settings.frr_dir, fabric)
        shared.health.ready("speaker", lambda: None if engine.up else "bgpd is not set up yet")
        node = settings.node_name or settings.gateway_name
        publish_metrics = without_blocking(lambda: publish(shared.health.metrics, engine, node))
        shared.health.before_scrape(publish_metrics)
        shared.health.observer(lambda: _lost_sessions(engine))
        if settings.pprof_port:
            await serve(settings, shared, settings.pprof_port)
        await cache.synced()
        prefixes = frozenset if settings.evpn_without_vrf else announcements.prefixes
        while True:
            try:
                await engine.run(prefixes, hops, changed)
            except (VtyError, OSError) as error:
                log.warning("bgpd failed, restarting it", error=error)
                await asyncio.sleep(_RETRY_SECONDS)


role = _Role()
