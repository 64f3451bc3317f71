"""Renders FRR's commands for the VNIs.

The outbound route map permits only the routes of these VNIs, by their route distinguishers. It marks them with the
cluster's Site of Origin, and the inbound one denies that mark. Otherwise a route reflector would make the nodes each
other's VTEPs, and a pod's broadcast would reach them twice.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from ovnbridge.bgp.configuration import EVPN_FAMILY, EVPN_IN, EVPN_MAP_PREFIX, EVPN_OUT, Settings
from ovnbridge.bgp.evpn.wanted import Wanted
from ovnbridge.model.evpn import links_of

_OWN_ORIGIN: Final = f"{EVPN_MAP_PREFIX}origin"
_NOTHING: Final = f"{EVPN_MAP_PREFIX}nothing"
_INTERIM_TARGET: Final = "192.0.0.8:0"
_ADVERTISE: Final = ("advertise ipv4 unicast", "advertise ipv6 unicast")
_METRIC_ENDS: Final = 1_700_000_000 + 2**31 - 1
"""The Unix time at which the metric of `Announcement` reaches 0, in the year 2091."""


class Instance(NamedTuple):
    """What FRR knows of a VNI for as long as it has it. `vrf` is "" for a segment, and for FRR's default VRF."""

    vni: int
    is_routed: bool
    vrf: str
    number: int
    distinguisher: str
    route_targets: tuple[str, ...]
    site: str


class Announcement(NamedTuple):
    """The routes of an active node.

    A node that has lost power withdraws nothing. So the metric (MED) falls with the time at which a node became active,
    and the fabric prefers the new node's routes at once.
    """

    cidrs: frozenset[str]
    active_since: int

    @property
    def metric(self) -> int:
        """The MED of the routes."""
        return min(max(_METRIC_ENDS - self.active_since, 0), 2**31 - 1)


def instance_of(wanted: Wanted, settings: Settings, vtep: str, *, with_vrf: bool) -> Instance:
    """Return FRR's view of a VNI.

    All nodes give a VPC's routes one distinguisher. The first router then compares their metrics, which it need not
    pass on to another AS.
    """
    short_as = settings.local_as & 0xFFFF
    is_routed = wanted.vrf is not None
    return Instance(
        vni=wanted.vni,
        is_routed=is_routed,
        vrf=links_of(wanted.vni).vrf if is_routed and with_vrf else "",
        number=wanted.number,
        distinguisher=f"{short_as}:{wanted.vni}" if is_routed else f"{vtep}:{wanted.number}",
        route_targets=wanted.network.route_targets,
        site=f"{short_as}:{wanted.origin}",
    )


def general(settings: Settings) -> Iterator[str]:
    """Yield the commands of bgpd that precede all VNIs and neighbours."""
    yield from (f"route-map {EVPN_OUT} deny 65535", "exit")
    yield from (f"route-map {EVPN_IN} deny 1", f"match extcommunity {_OWN_ORIGIN}", "exit")
    yield from (f"route-map {EVPN_IN} permit 2", "exit")
    yield from (f"route-map {_NOTHING} deny 1", "exit")
    yield f"router bgp {settings.local_as}"
    if not settings.only_evpn:  # zebra would put the neighbours' unicast routes into the host's main table.
        for family in ("ipv4", "ipv6"):
            yield from (f"address-family {family} unicast", f"table-map {_NOTHING}", "exit-address-family")
    yield from (EVPN_FAMILY, "advertise-all-vni", "no dup-addr-detection", "exit-address-family")


def in_zebra(instance: Instance, *, present: bool) -> list[str]:
    """Return the commands that give a VPC's VNI to its VRF, or take it away."""
    if not instance.is_routed:
        return []
    line = f"{'' if present else 'no '}vni {instance.vni} prefix-routes-only"
    return [f"vrf {instance.vrf}", line, "exit-vrf"] if instance.vrf else [line]


def _router(settings: Settings, instance: Instance) -> str:
    return f"router bgp {settings.local_as}" + (f" vrf {instance.vrf}" if instance.vrf else "")


def _route_targets(instance: Instance) -> Iterator[str]:
    """FRR derives the target AS:VNI, and imports it with any AS. It takes an equal one only after another one."""
    yield f"route-target both {_INTERIM_TARGET}"
    yield from (f"route-target both {target}" for target in instance.route_targets if target != _INTERIM_TARGET)
    if _INTERIM_TARGET not in instance.route_targets:
        yield f"no route-target both {_INTERIM_TARGET}"


def added(settings: Settings, instance: Instance) -> Iterator[str]:
    """Yield the commands of bgpd for a new VNI, whose node is not active."""
    yield f"bgp extcommunity-list standard {_OWN_ORIGIN} permit soo {instance.site}"
    yield from flood_route(instance, announced=False)
    yield f"route-map {EVPN_OUT} permit {2 * instance.number + 1}"
    yield from (f"match evpn rd {instance.distinguisher}", f"set extcommunity soo {instance.site}", "exit")
    yield _router(settings, instance)
    identity = (f"rd {instance.distinguisher}", *_route_targets(instance))
    if instance.is_routed:
        yield from (f"bgp router-id {settings.router_id}", "no bgp network import-check")
        yield "bgp bestpath as-path multipath-relax"
        yield from (EVPN_FAMILY, *identity, *_ADVERTISE)
    else:
        yield from (EVPN_FAMILY, f"vni {instance.vni}", *identity)


def hidden(instance: Instance) -> Iterator[str]:
    """Yield the commands of bgpd that take a VNI out of the outbound route map."""
    yield f"no route-map {EVPN_OUT} permit {2 * instance.number + 1}"
    yield from flood_route(instance, announced=True)


def removed(settings: Settings, instance: Instance) -> list[str]:
    """Return the commands of bgpd that forget a VNI. They fail until zebra has told bgpd that it is gone."""
    router = _router(settings, instance)
    if instance.vrf:
        return [f"no {router}"]
    if not instance.is_routed:
        return [router, EVPN_FAMILY, f"no vni {instance.vni}"]
    targets = (f"route-target both {target}" for target in instance.route_targets)
    # The distinguisher stays until the next one replaces it. After `no rd`, FRR 10.3 would ignore the same one.
    return [router, EVPN_FAMILY, *(f"no {line}" for line in (*_ADVERTISE, *targets))]


def flood_route(instance: Instance, *, announced: bool) -> Iterator[str]:
    """Yield the commands that let a segment's route of type 3 out, or keep it in.

    OVN passes a broadcast from the fabric on to all nodes, so only one node may ask for broadcasts.
    """
    entry = f"route-map {EVPN_OUT} deny {2 * instance.number}"
    if instance.is_routed:
        return
    if announced:
        yield f"no {entry}"
    else:
        yield from (entry, "match evpn route-type multicast", f"match evpn rd {instance.distinguisher}", "exit")


def prefix_routes(
    settings: Settings, instance: Instance, before: Announcement | None, after: Announcement | None
) -> Iterator[str]:
    """Yield the commands that change a VPC's routes of type 5. FRR applies only a new route map at once."""
    old_map = _metric_map(instance, before)
    new_map = _metric_map(instance, after)
    old_cidrs = before.cidrs if before is not None else frozenset()
    new_cidrs = after.cidrs if after is not None else frozenset()
    if after is not None and new_map != old_map:
        yield from (f"route-map {new_map} permit 1", f"set metric {after.metric}", "exit")
    yield _router(settings, instance)
    for cidr in sorted(old_cidrs | new_cidrs):
        yield f"address-family {'ipv6' if ':' in cidr else 'ipv4'} unicast"
        yield f"network {cidr} route-map {new_map}" if cidr in new_cidrs else f"no network {cidr}"
        yield "exit-address-family"
    yield "exit"
    if old_map not in ("", new_map):
        yield f"no route-map {old_map}"


def _metric_map(instance: Instance, announcement: Announcement | None) -> str:
    """Return the name of the route map that sets an announcement's metric, or "" without one."""
    return f"{EVPN_MAP_PREFIX}{instance.vni}-{announcement.metric}" if announcement is not None else ""
