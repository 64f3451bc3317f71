"""Enforces the limits that follow a VPC's load, and tells a tenant which limits it has met."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import time
from collections import Counter
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

from ovnbridge.activity import Work
from ovnbridge.node.cluster import SUBNETS, ClusterView
from ovnbridge.node.compile import networks
from ovnbridge.node.compile.networks import Network
from ovnbridge.node.dataplane.machine import Machine
from ovnbridge.node.dataplane.nftables import NftError
from ovnbridge.node.linux import conntrack_table
from ovnbridge.node.networks import upcalls, zones
from ovnbridge.node.networks.usage import labels_of
from ovnbridge.node.ovs import Changes, LocalSwitch
from ovnbridge.node.reporter import Reporter
from ovnbridge.observe.log import logger
from ovnbridge.observe.metrics import Metrics
from ovnbridge.retry import wait_for_event

log = logger(__name__)

_SECONDS: Final = 1.0
_BUSY_SECONDS: Final = 0.2
"""The pause while a zone is about to use up its part, although its VPC has more."""
_EVENT_SECONDS: Final = 600.0
_NEARLY_ALL: Final = 0.95
_CROWDED: Final = 0.75
_FILE: Final = "ovnbridge-limited-zones"
_EFFECTS: Final = {
    "connections": "drops new connections. Reuse connections",
    "sourcePorts": "drops new connections to the outside and to shared Services. Reuse connections",
    "controlPackets": "drops some DHCP, neighbour discovery, ICMP errors and resets. Look for a pod that repeats those",
    "upcalls": "drops some ARP requests and packets to new destinations. Look for a pod that scans",
}


class NetworkLimits:
    """Adjusts the zones' limits and the throttles of upcalls, every second while a VPC with limits is on this node."""

    def __init__(
        self, *, cluster: ClusterView, machine: Machine, switch: LocalSwitch, reporter: Reporter, directory: Path
    ) -> None:
        self._cluster = cluster
        self._machine = machine
        self._switch = switch
        self._reporter = reporter
        self._file = directory / _FILE
        """The zones whose limits are the agent's. An administrator may have set others."""
        self._own_zones: set[int] = set()
        self._ceilings: dict[int, int] = {}
        """The limit of each zone's VPC."""
        self._entries: dict[str, tuple[int, int]] = {}
        """The entries and the limit of each VPC."""
        self._upcalls: tuple[float, Mapping[str, int]] = (0.0, {})
        self._throttled_until: dict[str, float] = {}
        self._written = ("", 0)
        self._times_met: Counter[tuple[str, str]] = Counter()
        self._reported: dict[tuple[str, str], float] = {}
        self._problems: dict[str, str] = {}
        self._changed = asyncio.Event()
        self._is_applying = False
        self._work = Work("network limits", lambda: self._is_applying)
        machine.world.put(networks.TABLE_SIZE, "", conntrack_table.size())
        cluster.subscribe(lambda plural, _: self._wake() if plural == SUBNETS else None)
        switch.subscribe(self._on_rows)

    def _on_rows(self, changes: Changes) -> None:
        if "Bridge" in changes or "Interface" in changes:
            self._wake()

    def _wake(self) -> None:
        self._is_applying = True
        self._changed.set()

    async def run(self) -> None:
        """Enforce until cancelled. Then each zone gets its VPC's whole limit, because nothing divides that any more."""
        await self._switch.synced()
        await self._cluster.listed.wait()
        with contextlib.suppress(OSError, ValueError):
            self._own_zones = set(map(int, self._file.read_text().split()))
        try:
            while True:
                self._changed.clear()
                pause = await self._adjust()
                self._is_applying = self._changed.is_set()
                await wait_for_event(self._changed, pause)
        except asyncio.CancelledError:
            with contextlib.suppress(OSError):
                async with asyncio.timeout(_SECONDS):
                    await zones.write(self._ceilings)
            raise

    async def _adjust(self) -> float | None:
        """Return the pause until the next pass, or None if there is nothing to watch."""
        is_resized = self._machine.world.put(networks.TABLE_SIZE, "", conntrack_table.size())
        if is_resized or self._is_applying:
            await self._machine.evaluated()
        known = self._machine.ask(networks.all_networks)
        limited = {vpc: network for vpc, network in known.items() if network.limits is not None}
        is_busy = False
        with self._noting_failure("connections"):
            is_busy = await self._divide_connections(limited)
        with self._noting_failure("upcalls"):
            await self._throttle_upcalls(limited)
        if is_busy:
            return _BUSY_SECONDS
        return _SECONDS if self._own_zones or self._upcalls[1] or any(self._problems.values()) else None

    @contextlib.contextmanager
    def _noting_failure(self, limit: str) -> Iterator[None]:
        try:
            yield
        except (OSError, NftError) as error:
            if not self._problems.get(limit):
                log.warning("a limit of VPCs is not in force", limit=limit, error=error)
            self._problems[limit] = f"the limit {limit} of VPCs is not in force: {error}"
        else:
            self._problems.pop(limit, None)

    @property
    def problem(self) -> str:
        """Why limits are not in force, or ""."""
        return "; ".join(self._problems.values())

    async def _divide_connections(self, limited: Mapping[str, Network]) -> bool:
        """Return whether a zone grows quickly."""
        plans = self._zone_plans(limited)
        wanted = {zone for _, weights in plans.values() for zone in weights}
        self._ceilings = {zone: limit for limit, weights in plans.values() for zone in weights}
        self._entries = {}
        if not wanted and not self._own_zones:
            return False
        present = await zones.read()
        entries = {zone: use.entries for zone, use in present.items()}
        changed: dict[int, int] = {}
        is_busy = False
        for vpc, (limit, weights) in plans.items():
            total = sum(entries.get(zone, 0) for zone in weights)
            self._entries[vpc] = total, limit
            parts = zones.divided(limit, weights, entries)
            changed |= {
                zone: part for zone, part in parts.items() if zone not in present or present[zone].limit != part
            }
            if total >= limit * _NEARLY_ALL:
                self.met(limited[vpc], "connections")
            else:
                uses = (present[zone] for zone in weights if zone in present)
                is_busy |= any(use.entries >= use.limit * _NEARLY_ALL for use in uses)
        self._note_zones(self._own_zones | wanted)
        await zones.write(changed, sorted((self._own_zones - wanted) & present.keys()))
        self._note_zones(wanted)
        if wanted and not self._switch.userspace and conntrack_table.share_in_use() > _CROWDED:
            await conntrack_table.delete_closed()
        return is_busy

    def _zone_plans(self, limited: Mapping[str, Network]) -> dict[str, tuple[int, dict[int, int]]]:
        """Return the limit of each VPC that has zones here, and the weights of those."""
        numbers = zones.numbers(self._switch.integration_ids()) if limited else {}
        ports = self._machine.ask(networks.local_ports) if limited else {}
        size = self._machine.ask(networks.table_size)
        plans = {}
        for vpc, network in limited.items():
            limit = network.limits.entries(size) if network.limits is not None else 0
            if limit and (weights := zones.of_network(network, ports.get(vpc, ()), numbers)):
                plans[vpc] = limit, weights
        return plans

    def _note_zones(self, own: set[int]) -> None:
        if own != self._own_zones:
            self._file.write_text(" ".join(map(str, sorted(own))))
            self._own_zones = own

    async def _throttle_upcalls(self, limited: Mapping[str, Network]) -> None:
        """The userspace datapath takes a packet from the veth before nftables sees it."""
        if self._switch.userspace:
            return
        ports = self._machine.ask(networks.local_ports) if limited else {}
        rates = {vpc: network.limits.upcalls for vpc, network in limited.items() if network.limits and vpc in ports}
        links = {vpc: [port.link for port in ports[vpc] if _exists(port.link)] for vpc in rates if rates[vpc]}
        await self._find_excess(links, rates)
        now = time.monotonic()
        self._throttled_until = {vpc: until for vpc, until in self._throttled_until.items() if until > now}
        throttles = {vpc: upcalls.Throttle(rates[vpc], links[vpc], vpc in self._throttled_until) for vpc in links}
        script = upcalls.script(throttles)
        # A firewall's reload removes all tables, and the other one notices that.
        written = script, self._machine.nftables.creations
        if written != self._written:
            # A kernel without the family netdev has no table to remove.
            with contextlib.nullcontext() if throttles else contextlib.suppress(NftError):
                await self._machine.nftables.commit(script)
            self._written = written

    async def _find_excess(self, links: Mapping[str, list[str]], rates: Mapping[str, int]) -> None:
        then, before = self._upcalls
        now = time.monotonic()
        if links and now - then < _SECONDS:
            return
        counts = await upcalls.read() if links else {}
        self._upcalls = now, counts
        for vpc, names in links.items():
            # A VPC that is throttled stays just below its limit.
            rate = rates[vpc] / 2 if vpc in self._throttled_until else rates[vpc]
            if upcalls.since(names, before, counts) > rate * (now - then):
                self._throttled_until[vpc] = now + upcalls.CALM_SECONDS

    def met(self, network: Network, limit: str) -> None:
        """Count that a VPC has met a limit, and tell its owner unless that was done a short while ago."""
        key = network.vpc, limit
        self._times_met[key] += 1
        now = time.monotonic()
        if now < self._reported.get(key, 0):
            return
        self._reported[key] = now + _EVENT_SECONDS
        where = f"the network has met its limit {limit} on node {self._cluster.node_name}"
        message = f"{where}, which {_EFFECTS[limit]}, or ask an administrator for a higher limit"
        self._reporter.network_event(
            network.vpc, network.vpc_uid, network.owner, reason="LimitReached", message=message
        )

    async def publish(self, metrics: Metrics) -> None:
        """Replace the samples about limits."""
        known = self._machine.ask(networks.all_networks)
        for key in [key for key in self._times_met if key[0] not in known]:
            del self._times_met[key], self._reported[key]
        names = ("node_name", "vpc", "network")
        labels = {vpc: (self._cluster.node_name, *labels_of(network)) for vpc, network in known.items()}
        entries = [(labels[vpc], *pair) for vpc, pair in self._entries.items() if vpc in known]
        doc = "Conntrack entries of a VPC with limits, in OVN's zones"
        await metrics.family("ovnbridge_network_connections", doc, names, ((one, used) for one, used, _ in entries))
        doc = "The limit of these entries on this node"
        await metrics.family(
            "ovnbridge_network_connections_limit", doc, names, ((one, most) for one, _, most in entries)
        )
        # A series must exist before its first increase, or `rate` misses that one.
        with_pods = known.keys() & self._machine.ask(networks.local_ports).keys()
        unmet = {(vpc, limit): 0 for vpc in with_pods if known[vpc].limits is not None for limit in _EFFECTS}
        met = [((*labels[vpc], limit), times) for (vpc, limit), times in sorted((unmet | self._times_met).items())]
        doc = "Checks that found a limit of a VPC reached"
        await metrics.family("ovnbridge_network_limit_reached_total", doc, (*names, "limit"), met, kind="counter")


def _exists(link: str) -> bool:
    try:
        socket.if_nametoindex(link)
    except OSError:
        return False
    return True
