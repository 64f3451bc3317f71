"""Reconciles this node's VNIs in the kernel and in FRR.

A restart must lose no packet. The links, their entries and ovn-controller's routes stay while no speaker runs. The next
speaker at first only adds to them. It deletes what is left over once a session has had time to bring all routes.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from msgspec.structs import replace

from ovnbridge.bgp.configuration import NextHop, Settings
from ovnbridge.bgp.evpn import commands, leftovers, links, reports, tables, wanted
from ovnbridge.bgp.evpn.activity import Activity
from ovnbridge.bgp.evpn.admission import Admitted, admitted
from ovnbridge.bgp.evpn.commands import Announcement, Instance
from ovnbridge.bgp.evpn.gateway_mac import GatewayMac
from ovnbridge.bgp.evpn.links import LinkSet
from ovnbridge.bgp.evpn.wanted import Wanted
from ovnbridge.bgp.frr import Daemons, Vty, VtyError
from ovnbridge.engine.world import World
from ovnbridge.model.evpn import ESTABLISHED, FIRST_FRR_TABLE, FIRST_OVN_TABLE, Report, VniReport
from ovnbridge.node.linux import snapshot
from ovnbridge.observe.log import logger
from ovnbridge.retry import wait_for_event

log = logger(__name__)

_POLL_SECONDS: Final = 1.0
_LINK_SECONDS: Final = 5.0
_BURST_SECONDS: Final = 0.02
_SETTLE_SECONDS: Final = 10.0
"""How long a new session gets to bring all routes. Not every router marks their end."""
_PATIENCE_SECONDS: Final = 10
"""How long a report is valid without graceful restart."""
_NOTICE_SECONDS: Final = 10.0
"""How long zebra may take to tell bgpd about a VNI."""
_EXCHANGE_SECONDS: Final = 5.0
"""How long SB may lack the learnt routes. Each repair makes ovn-controller read the tables of all its VPCs."""
_MOVE_SECONDS: Final = 10.0
"""For how long after a take-over each poll repairs them, because the former node usually releases the port then."""
_ONLY_ONE_VPC: Final = "with --evpn-without-vrf, a speaker serves only one VPC"


@dataclass
class _Served:
    """A VNI that FRR has."""

    wanted: Wanted
    instance: Instance
    link_set: LinkSet
    gateway_mac: GatewayMac
    problem: str = ""
    activity: Activity = field(default_factory=Activity)
    is_advertised: bool = False
    announcement: Announcement | None = None
    routes: Admitted = field(default_factory=lambda: Admitted({}))
    had_pods: bool = True


class Fabric:
    """The `frr.Extension` for EVPN."""

    def __init__(self, settings: Settings, world: World, node: str, hops: Callable[[], Mapping[str, NextHop]]) -> None:
        self.changed = asyncio.Event()
        """Set it after a change of the World."""
        self._settings = settings
        self._world = world
        self._node = node
        self._hops = hops
        self._with_vrf = not settings.only_evpn
        self._vtep = settings.router_id
        self._served: dict[int, _Served] = {}
        self._unserved: set[int] = set()
        self._dirty: set[int] = set()
        """The VNIs whose routing tables must be read again."""
        self._keeps_until: float | None = None
        """While the former speaker's entries are kept: the time at which that ends in any case."""
        self._report: Report | None = None
        self._exchanged_at = 0.0
        self._formerly_active: dict[int, int] = {}

    @property
    def zebra_arguments(self) -> tuple[str, ...]:
        """Without VRFs, zebra's default VRF gets a table of its own."""
        return () if self._with_vrf else ("-R", str(FIRST_FRR_TABLE))

    def report(self) -> Report | None:
        """Return the latest report, or None while FRR is starting. It does not expire: a slow FRR still works."""
        return self._report

    async def clear(self) -> None:
        """Empty zebra's tables. A new zebra may adopt a route that the fabric has withdrawn. OVN has its own copies."""
        for number in {self._tables_of(vni)[1] for vni in links.existing_vnis()}:
            await asyncio.to_thread(tables.delete_routes_of_zebra, number)

    async def prepare(self, daemons: Daemons) -> None:
        """Give all VNIs to a new FRR, so that its first advertisement is complete. Raises VtyError, OSError."""
        self._served = {}
        is_restart = bool(links.existing_vnis())
        self._keeps_until = time.monotonic() + self._patience() if is_restart else None
        self._formerly_active = await asyncio.to_thread(links.recorded_activity) if is_restart else {}
        self._choose_vtep()
        await daemons.zebra.configure(["no zebra nexthop kernel enable"])
        # zebra comes first. Otherwise bgpd would at first take a VPC's VXLAN link for a segment's.
        for desired in self._wanted().values():
            await daemons.zebra_settings.configure(commands.in_zebra(self._instance(desired), present=True))
        await daemons.bgpd.configure(commands.general(self._settings))
        await self._reconcile_vnis(daemons, check_links=True)
        await self._reconcile_routes()
        await self._announce(daemons)
        deadline = time.monotonic() + _NOTICE_SECONDS
        while is_restart and not await self._bgpd_has_vnis(daemons) and time.monotonic() < deadline:
            await asyncio.sleep(0.1)

    async def run(self, daemons: Daemons) -> None:
        """Reconcile until cancelled. Raises VtyError, OSError."""
        try:
            await self._keep_reconciling(daemons)
        finally:
            self._report = None

    async def _keep_reconciling(self, daemons: Daemons) -> None:
        links_due = poll_due = 0.0
        with snapshot.watching(self._note_tables, self.changed.set, tables.NOTIFICATIONS, lost=self._doubt_all):
            self._doubt_all()
            while True:
                self.changed.clear()
                now = time.monotonic()
                if check_links := now >= links_due:
                    links_due = now + _LINK_SECONDS
                    self._choose_vtep()
                await self._reconcile_vnis(daemons, check_links=check_links)
                await self._reconcile_routes()
                await self._announce(daemons)
                if now >= poll_due:
                    poll_due = now + _POLL_SECONDS
                    await self._poll(daemons)
                    await self._restore_learnt_routes()
                await wait_for_event(self.changed, _POLL_SECONDS)
                await asyncio.sleep(_BURST_SECONDS)

    def _patience(self) -> int:
        return self._settings.restart_time or _PATIENCE_SECONDS

    # -- VNIs

    def _choose_vtep(self) -> None:
        """Take the IPv4 next hop of the first neighbour. Without a route to any, keep the address."""
        self._vtep = next((hop.v4 for hop in self._hops().values() if hop.v4), self._vtep)

    def _wanted(self) -> Mapping[int, Wanted]:
        of_node = wanted.of_node(self._world, self._node)
        if self._with_vrf:
            return of_node
        routed = sorted((vni not in self._served, vni) for vni, desired in of_node.items() if desired.vrf is not None)
        self._unserved = {vni for _, vni in routed[1:]}
        return {vni: desired for vni, desired in of_node.items() if vni not in self._unserved}

    def _instance(self, desired: Wanted) -> Instance:
        return commands.instance_of(desired, self._settings, self._vtep, with_vrf=self._with_vrf)

    def _link_set(self, desired: Wanted) -> LinkSet:
        return LinkSet(desired.vni, self._vtep, desired.vrf.mac if desired.vrf is not None else "", self._with_vrf)

    def _needs_new_setup(self, served: _Served, desired: Wanted) -> bool:
        return self._instance(desired) != served.instance or self._link_set(desired) != served.link_set

    async def _reconcile_vnis(self, daemons: Daemons, *, check_links: bool) -> None:
        all_wanted = self._wanted()
        for vni, served in list(self._served.items()):
            desired = all_wanted.get(vni)
            if desired is None or self._needs_new_setup(served, desired):
                await self._remove(daemons, served)
            elif desired != served.wanted:
                served.wanted = desired
                self._dirty.add(vni)
        new = [desired for vni, desired in all_wanted.items() if vni not in self._served]
        for desired in new:
            gateway_mac = GatewayMac(self._node, self._settings.hold_time + self._settings.restart_time)
            served = _Served(desired, self._instance(desired), self._link_set(desired), gateway_mac)
            self._served[desired.vni] = served
            served.activity = Activity(self._formerly_active.pop(desired.vni, None))
            await daemons.zebra_settings.configure(commands.in_zebra(served.instance, present=True))
            await daemons.bgpd.configure(commands.added(self._settings, served.instance))
            self._dirty.add(desired.vni)
            log.info("VNI added", vni=desired.vni, routed=served.instance.is_routed)
        if new or check_links:
            self._dirty.update(vni for vni, served in self._served.items() if served.problem)
            await asyncio.to_thread(self._reconcile_links)
        for served in self._served.values():
            await self._follow_pods(served)

    def _reconcile_links(self) -> None:
        """Blocking."""
        for vni in links.existing_vnis() - self._served.keys():
            links.delete(vni)
        present = links.read() if self._served else {}
        for served in self._served.values():
            problem = ""
            if not links.is_complete(served.link_set, present):
                try:
                    links.create(served.link_set)
                except OSError as error:
                    problem = str(error)
            if problem and problem != served.problem:
                log.warning("links of a VNI not created", vni=served.wanted.vni, problem=problem)
            served.problem = problem

    async def _follow_pods(self, served: _Served) -> None:
        if not served.wanted.subnet or served.problem:
            return
        has_pods = wanted.has_pods(self._world, self._node, served.wanted.subnet)
        if served.had_pods and not has_pods:
            with contextlib.suppress(OSError):  # ovn-controller may be deleting them too.
                await asyncio.to_thread(links.forget_local_macs, served.wanted.vni)
        served.had_pods = has_pods

    async def _remove(self, daemons: Daemons, served: _Served) -> None:
        """Withdraw a VNI's routes, and then delete its links and its settings."""
        instance = served.instance
        await self._set_announcement(daemons, served, None)
        await daemons.zebra_settings.configure(commands.in_zebra(instance, present=False))
        await asyncio.to_thread(links.delete, instance.vni)
        deadline = time.monotonic() + _NOTICE_SECONDS
        while instance.vni in await _live_vnis(daemons) and time.monotonic() < deadline:
            await asyncio.sleep(0.05)
        await daemons.bgpd.configure(commands.hidden(instance))
        await daemons.bgpd.configure(commands.removed(self._settings, instance))
        if instance.vrf:
            with contextlib.suppress(VtyError):  # zebra may not have seen yet that the link is gone. Only a name stays.
                await daemons.zebra_settings.configure([f"no vrf {instance.vrf}"])
        del self._served[instance.vni]
        log.info("VNI removed", vni=instance.vni)

    async def _bgpd_has_vnis(self, daemons: Daemons) -> bool:
        live = await _live_vnis(daemons)
        working = (served.instance for served in self._served.values() if not served.problem)
        return all(live.get(instance.vni) == ("L3" if instance.is_routed else "L2") for instance in working)

    # -- routes

    def _note_tables(self, data: bytes) -> bool:
        changed = tables.changed_in(data)
        self._dirty.update(vni for vni in self._served if not changed.isdisjoint(self._tables_of(vni)))
        return bool(changed)

    def _doubt_all(self) -> None:
        self._dirty.update(self._served)

    def _tables_of(self, vni: int) -> tuple[int, int]:
        """Return the tables of ovn-controller and of zebra."""
        return FIRST_OVN_TABLE + vni, FIRST_FRR_TABLE + (vni if self._with_vrf else 0)

    async def _reconcile_routes(self) -> None:
        dirty = [self._served[vni] for vni in self._dirty if vni in self._served]
        self._dirty = set()
        if not dirty:
            return
        numbers = {number for served in dirty for number in self._tables_of(served.wanted.vni)}
        by_number = await asyncio.to_thread(tables.read, numbers)
        for served in dirty:
            desired = served.wanted
            of_ovn, of_zebra = (by_number[number] for number in self._tables_of(desired.vni))
            served.is_advertised = of_ovn.is_advertised
            if desired.vrf is None or served.problem:
                continue
            offered = of_zebra.routes if self._keeps_until is None else of_ovn.routes | of_zebra.routes
            served.routes = admitted(offered, of_ovn.routes, desired.vrf, desired.cidrs)
            try:
                await asyncio.to_thread(tables.write, desired.vni, of_ovn.routes, served.routes.routes)
            except OSError as error:  # The links may be gone. The other VNIs must not suffer.
                log.warning("routes of a VNI not written", vni=desired.vni, error=error)
                served.problem = str(error)

    async def _restore_learnt_routes(self) -> None:
        """Make ovn-controller write the learnt routes to SB again, in case ovn-northd has deleted them.

        A node that has lost a gateway port can release it after the next node has claimed it. The port then has no
        chassis for a moment, and ovn-northd deletes its learnt routes. ovn-controller does not watch those rows, so the
        VPC would lack its routes until the fabric changes one.
        """
        routed = {vni: served.activity.since for vni, served in self._served.items() if served.routes.routes}
        active = {vni: since for vni, since in routed.items() if since is not None}
        has_just_moved = any(time.time() - since < _MOVE_SECONDS for since in active.values())
        if active and (has_just_moved or time.monotonic() - self._exchanged_at >= _EXCHANGE_SECONDS):
            self._exchanged_at = time.monotonic()
            await asyncio.to_thread(tables.request_exchange, min(active))

    async def _announce(self, daemons: Daemons) -> None:
        floods_changed = False
        for served in self._served.values():
            desired = served.wanted
            is_disputed = desired.network.active not in ("", self._node)
            if served.activity.observe(time.time(), is_advertised=served.is_advertised, is_disputed=is_disputed):
                served.is_advertised = False
                await asyncio.to_thread(tables.question_advertisement, desired.vni)
            since = served.activity.since
            announcement = Announcement(frozenset(desired.cidrs), since) if since is not None else None
            floods_changed |= desired.vrf is None and (announcement is None) != (served.announcement is None)
            await self._set_announcement(daemons, served, announcement)
            await _announce_gateway_mac(served)
        if floods_changed:
            with contextlib.suppress(VtyError):  # It fails without an established session.
                await daemons.bgpd.show("clear bgp l2vpn evpn * soft out")

    async def _set_announcement(self, daemons: Daemons, served: _Served, after: Announcement | None) -> None:
        before = served.announcement
        if before == after:
            return
        if served.instance.is_routed:
            await daemons.bgpd.configure(commands.prefix_routes(self._settings, served.instance, before, after))
        elif (before is None) != (after is None):
            await daemons.bgpd.configure(commands.flood_route(served.instance, announced=after is not None))
        served.announcement = after
        with contextlib.suppress(OSError):  # Links that are missing have no routes to keep.
            await asyncio.to_thread(links.record_activity, served.wanted.vni, after.active_since if after else None)
        log.info("announcement of a VNI changed", vni=served.wanted.vni, active=after is not None)

    # -- reports

    async def _poll(self, daemons: Daemons) -> None:
        listing = await _show_json(daemons.bgpd, "show bgp neighbors json")
        sessions = reports.session_states(self._settings.neighbours, listing)
        ages = [listing[peer].get("bgpTimerUpMsec", 0) / 1000 for peer in sessions if sessions[peer] == ESTABLISHED]
        if self._keeps_until is not None:
            is_overdue = time.monotonic() > self._keeps_until
            if min(ages, default=0) >= _SETTLE_SECONDS or (is_overdue and not ages):
                await self._delete_leftovers(daemons)
            elif not ages:
                return  # A report without a session would move the gateway ports, although they still work.
        has_segments = any(served.wanted.subnet and served.announcement for served in self._served.values())
        counts = await _show_json(daemons.zebra, "show evpn mac vni all json") if has_segments else {}
        vnis = [_vni_report(served, counts.get(str(vni), {})) for vni, served in sorted(self._served.items())]
        vnis += (VniReport(vni=vni, problem=_ONLY_ONE_VPC) for vni in sorted(self._unserved))
        self._report = Report(vtep=self._vtep, sessions=sessions, vnis=tuple(vnis), valid_seconds=self._patience())

    async def _delete_leftovers(self, daemons: Daemons) -> None:
        self._keeps_until = None
        self._doubt_all()
        self.changed.set()
        for vni, served in self._served.items():
            try:
                await leftovers.delete(served.instance, daemons.zebra)
            except (OSError, VtyError) as error:
                log.warning("entries from before the restart not deleted", vni=vni, error=error)


async def _announce_gateway_mac(served: _Served) -> None:
    if not served.wanted.subnet or served.problem:
        return
    now = time.time()
    entry = served.gateway_mac.wanted(now, served.wanted.network, served.activity)
    try:
        if served.gateway_mac.is_due(now, entry):
            await asyncio.to_thread(served.gateway_mac.write, now, served.wanted.vni, entry)
    except OSError as error:
        log.warning("gateway of a segment not announced", vni=served.wanted.vni, error=error)


def _vni_report(served: _Served, macs: Mapping[str, Any]) -> VniReport:
    vni = served.wanted.vni
    if served.problem:
        return VniReport(vni=vni, problem=served.problem)
    report = VniReport(vni=vni, took_over_at=served.activity.took_over_at)
    if served.announcement is None:
        return report
    if served.wanted.vrf is None:
        return replace(report, learnt=sum(entry.get("type") == "remote" for entry in macs.get("macs", {}).values()))
    routes, overriding, over_limit = served.routes
    announced = len(served.announcement.cidrs)
    return replace(report, announced=announced, learnt=len(routes), overriding=overriding, over_limit=over_limit)


async def _show_json(vty: Vty, command: str) -> Mapping[str, Any]:
    try:
        listing: Mapping[str, Any] = json.loads(await vty.show(command) or "{}")
    except json.JSONDecodeError as error:
        raise VtyError(f"{command!r} gave no JSON: {error}") from error
    return listing


async def _live_vnis(daemons: Daemons) -> dict[int, str]:
    """Return the VNIs that zebra has told bgpd about, each with its type."""
    listing = await _show_json(daemons.bgpd, "show bgp l2vpn evpn vni json")
    entries = (entry for entry in listing.values() if isinstance(entry, dict))
    return {entry["vni"]: entry["type"] for entry in entries if entry.get("inKernel") == "True"}
