"""Renders the speaker's settings as FRR configuration commands."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Final

import msgspec

from ovnbridge.model.address import host_family

VIA: Final = " via "
_OWN_MAP: Final = " route-map next-hop-"
EVPN_FAMILY: Final = "address-family l2vpn evpn"
EVPN_MAP_PREFIX: Final = "evpn-"
EVPN_IN: Final = f"{EVPN_MAP_PREFIX}in"
EVPN_OUT: Final = f"{EVPN_MAP_PREFIX}out"
"""The route maps that `evpn/commands.py` fills."""
_OWN_TAG: Final = 1
"""The tag of routes whose next hop is a VPC's router. The neighbours' route maps leave that next hop unchanged."""


class Bfd(msgspec.Struct, frozen=True):
    """BFD timers: the intervals in milliseconds, and the detection multiplier."""

    min_tx: int = 1000
    min_rx: int = 1000
    multiplier: int = 3


class Vpn(msgspec.Struct, frozen=True):
    """A VRF whose prefixes are EVPN routes of type 5 (RFC 9136). `distinguisher` is their route distinguisher."""

    vrf: str
    vni: int
    distinguisher: str
    route_targets: tuple[str, ...]


class Settings(msgspec.Struct, frozen=True, kw_only=True):
    """BGP session settings. Times are in seconds; `password` is the TCP MD5 key (RFC 2385)."""

    local_as: int
    neighbour_as: int
    neighbours: tuple[str, ...]
    router_id: str
    password: str = ""
    hold_time: int = 90
    keepalive_time: int = 0
    """0 means a third of the hold time."""
    connect_time: int = 3
    restart_time: int = 0
    """Graceful restart time (RFC 4724): how long neighbours keep the routes during a restart. 0 disables it."""
    deferral_time: int = 360
    passive: bool = False
    multihop: int = 1
    both_families: bool = False
    """Advertise IPv4 and IPv6 routes to every neighbour (`--extended-nexthop`)."""
    communities: tuple[str, ...] = ()
    bfd: Bfd | None = None
    vpn: Vpn | None = None
    """With it, the sessions carry only EVPN routes, and zebra installs the received ones in the VRF."""
    evpn: bool = False
    """Whether the sessions also carry the EVPN routes of VPCs and subnets."""
    only_evpn: bool = False
    """Whether FRR's default VRF belongs to a VPC, so that the sessions must carry no unicast routes."""


class NextHop(msgspec.Struct, frozen=True):
    """The next hops advertised to a neighbour, by address family; "" for none."""

    v4: str = ""
    v6: str = ""

    @property
    def route_map(self) -> str:
        """The name of the route map.

        Each next hop has its own map, because FRR applies an edited map only after 5 s.
        """
        return f"via-{self.v4 or 'none'}-{self.v6 or 'none'}"


def general(settings: Settings) -> list[str]:
    """Return the global BGP configuration, which precedes prefixes and neighbours."""
    lines = [
        f"router bgp {settings.local_as}",
        f"bgp router-id {settings.router_id}",
        "no bgp ebgp-requires-policy",
        "no bgp network import-check",
        "no bgp default ipv4-unicast",
        f"timers bgp {settings.keepalive_time or max(1, settings.hold_time // 3)} {settings.hold_time}",
    ]
    if settings.restart_time:
        lines += [
            "bgp graceful-restart",
            "bgp graceful-restart preserve-fw-state",
            f"bgp graceful-restart restart-time {settings.restart_time}",
            f"bgp graceful-restart select-defer-time {settings.deferral_time}",
        ]
    if (vpn := settings.vpn) is not None:
        lines += [EVPN_FAMILY, "advertise-all-vni", "exit-address-family", "exit"]
        lines += [_prefix_instance(settings), f"bgp router-id {settings.router_id}", "no bgp network import-check"]
        lines += [
            EVPN_FAMILY,
            f"rd {vpn.distinguisher}",
            *(f"route-target both {target}" for target in vpn.route_targets),
        ]
        lines += ["advertise ipv4 unicast", "advertise ipv6 unicast"]
    return lines


def _prefix_instance(settings: Settings) -> str:
    """Return the command that enters the BGP instance with the announced prefixes."""
    return f"router bgp {settings.local_as}" + (f" vrf {settings.vpn.vrf}" if settings.vpn else "")


def networks(settings: Settings, have: Iterable[str], want: Iterable[str]) -> list[str]:
    """Return the commands that change the announced prefixes from `have` to `want`.

    An entry is a prefix, or `PREFIX via ADDRESS` if its next hop is not this speaker's node.
    """
    before = frozenset(have)
    after = frozenset(want)
    changes = [f"no network {entry.partition(VIA)[0]}" for entry in sorted(before - after)]
    changes += [f"network {entry.replace(VIA, _OWN_MAP)}" for entry in sorted(after - before)]
    lines: list[str] = []
    for hop in sorted({entry.partition(VIA)[2] for entry in after - before} - {""}):
        target = f"ipv6 next-hop global {hop}" if ":" in hop else f"ip next-hop {hop}"
        lines += [f"{_OWN_MAP.strip()}{hop} permit 10", f"set {target}", f"set tag {_OWN_TAG}"]
    for family in ("ipv4", "ipv6"):
        of_family = [change for change in changes if (":" in change) == (family == "ipv6")]
        if of_family:
            lines += [_prefix_instance(settings), f"address-family {family} unicast", *of_family]
    return lines


def configured_networks(running_config: str) -> set[str]:
    """Return the entries for `networks` that the output of `show running-config` contains."""
    start = "  network "
    lines = running_config.splitlines()
    of_vpcs = f" route-map {EVPN_MAP_PREFIX}"
    entries = (line.removeprefix(start) for line in lines if line.startswith(start) and of_vpcs not in line)
    return {entry.strip().replace(_OWN_MAP, VIA) for entry in entries}


def neighbour(settings: Settings, peer: str) -> list[str]:
    """Return the commands that configure a neighbour, without its next hop."""
    about = [
        f"remote-as {settings.neighbour_as}",
        f"timers connect {settings.connect_time}",
        "advertisement-interval 0",
    ]
    if settings.evpn:  # After a restart, a first session without EVPN would make the neighbour drop those routes.
        about.insert(1, "shutdown")
    if settings.password:
        about.append(f"password {settings.password}")
    if settings.multihop != 1:
        about.append(f"ebgp-multihop {settings.multihop}")
    if settings.passive:
        about.append("passive")
    if settings.both_families:
        about.append("capability extended-nexthop")
    if settings.bfd is not None:
        about.append(_bfd(settings.bfd))
    return [f"router bgp {settings.local_as}", *(f"neighbor {peer} {text}" for text in about)]


def bfd(settings: Settings, peer: str, *, enabled: bool) -> list[str]:
    """Return the lines that turn BFD on or off for a configured neighbour."""
    line = f"neighbor {peer} {_bfd(settings.bfd)}" if enabled and settings.bfd else f"no neighbor {peer} bfd"
    return [f"router bgp {settings.local_as}", line]


def _bfd(timers: Bfd) -> str:
    return f"bfd {timers.multiplier} {timers.min_rx} {timers.min_tx}"


def next_hops(settings: Settings, hops: Mapping[str, NextHop], before: Mapping[str, NextHop]) -> Iterator[str]:
    """Yield the commands that change the next hops from `before` to `hops`. Both are keyed by neighbour."""
    changed = {peer: hop for peer, hop in hops.items() if before.get(peer) != hop}
    if settings.vpn is not None:  # The next hop of an EVPN route is the local address of the VXLAN link.
        for peer in changed:
            yield from (
                f"router bgp {settings.local_as}",
                EVPN_FAMILY,
                f"neighbor {peer} activate",
                "exit-address-family",
            )
        return
    for hop in dict.fromkeys(changed.values()):
        yield from (f"route-map {hop.route_map} permit 5", f"match tag {_OWN_TAG}", "set ip next-hop unchanged")
        yield from _set_clauses(settings, NextHop())
        yield from (f"route-map {hop.route_map} permit 10", *_set_clauses(settings, hop))
    for peer, hop in changed.items():
        yield f"router bgp {settings.local_as}"
        for family, version in (("ipv4", 4), ("ipv6", 6)):
            if not settings.only_evpn and (settings.both_families or host_family(peer) == version):
                yield f"address-family {family} unicast"
                yield f"neighbor {peer} route-map {hop.route_map} out"
                yield f"neighbor {peer} activate"
                yield "exit-address-family"
        if settings.evpn:
            about = (f"route-map {EVPN_IN} in", f"route-map {EVPN_OUT} out", "activate")
            yield from (EVPN_FAMILY, *(f"neighbor {peer} {text}" for text in about), "exit-address-family")
            yield f"no neighbor {peer} shutdown"


def _set_clauses(settings: Settings, hop: NextHop) -> Iterator[str]:
    if hop.v4:
        yield f"set ip next-hop {hop.v4}"
    if hop.v6:
        yield f"set ipv6 next-hop global {hop.v6}"
    if settings.communities:
        yield f"set community {' '.join(settings.communities)} additive"
