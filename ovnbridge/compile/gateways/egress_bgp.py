"""Validates the BgpConf and the EvpnConf of a VpcEgressGateway, and turns them into the BGP part of a pod's plan."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from ovnbridge.compile.vpcs.evpn import owners
from ovnbridge.engine.items import Fault, Item, warning
from ovnbridge.engine.reader import Reader
from ovnbridge.ipam import Lease
from ovnbridge.model import address
from ovnbridge.model.crd.bgp import BgpConf, BgpConfSpec, EvpnConf
from ovnbridge.model.crd.egress_gateway import VpcEgressGatewaySpec
from ovnbridge.model.egress_plan import Bgp, Evpn, is_password

_DURATION: Final = re.compile(r"(?:([0-9]{1,5})h)?(?:([0-9]{1,5})m)?(?:([0-9]{1,5})s)?")
_MAX_SECONDS: Final = 65535


def whole_seconds(text: str) -> int | None:
    """Parse a duration of whole seconds. An empty one is 0, which means the default."""
    match = _DURATION.fullmatch(text)
    if match is None:
        return None
    hours, minutes, seconds = map(int, match.groups(default="0"))
    return hours * 3600 + minutes * 60 + seconds


def _bgp_faults(spec: BgpConfSpec) -> Iterator[Fault]:
    for field, number in (("localASN", spec.local_asn), ("peerASN", spec.peer_asn)):
        if not 0 < number < 2**32:
            yield Fault(f"spec.{field}", f"{field} {number} is not an AS number: write one from 1")
    if not spec.neighbours or not all(address.host_family(peer) and "%" not in peer for peer in spec.neighbours):
        yield Fault("spec.neighbours", "neighbours must be a list of IP addresses with at least one entry")
    if spec.router_id and address.host_family(spec.router_id) != 4:
        yield Fault("spec.routerId", f"routerId {spec.router_id!r} is not valid: write an IPv4 address")
    if not is_password(spec.password):
        yield Fault("spec.password", "password must have at most 80 printable ASCII characters, without space and ?")
    for field, text, least in (
        ("holdTime", spec.hold_time, 3),
        ("keepaliveTime", spec.keepalive_time, 1),
        ("connectTime", spec.connect_time, 1),
    ):
        seconds = whole_seconds(text)
        if seconds is None or (seconds and not least <= seconds <= _MAX_SECONDS):
            yield Fault(f"spec.{field}", f"{field} {text!r} is not valid: write {least}s to {_MAX_SECONDS}s")


def report(reader: Reader, name: str) -> Iterator[Item]:
    """Yield the event of an invalid BgpConf. The kind has no status."""
    conf = reader.get(BgpConf, name)
    if conf is None:
        return
    faults = list(_bgp_faults(conf.spec))
    if faults:
        yield warning("BgpConf", name, "ValidateBgpConfFailed", *faults)


def report_evpn(reader: Reader, name: str) -> Iterator[Item]:
    """Yield the event of an invalid EvpnConf. The kind has no status."""
    conf = reader.get(EvpnConf, name)
    if conf is None:
        return
    faults = list(owners.conf_faults(conf.spec))
    if faults:
        yield warning("EvpnConf", name, "ValidateEvpnConfFailed", *faults)


def settings(reader: Reader, gateway: VpcEgressGatewaySpec) -> Bgp | Fault | None:
    """Return a gateway's BGP settings, without the parts that depend on its sources or on the pod."""
    bgp = _sessions(reader, gateway.bgp_conf) if gateway.bgp_conf else None
    name = gateway.evpn_conf
    if not name or isinstance(bgp, Fault):
        return bgp
    if bgp is None:
        return Fault("spec.evpnConf", "evpnConf needs BGP sessions: set bgpConf, or remove evpnConf")
    conf = reader.get(EvpnConf, name)
    if conf is None:
        return Fault("spec.evpnConf", f"EvpnConf {name} does not exist: create it, or name another one", waits=True)
    if fault := next(owners.conf_faults(conf.spec), None):
        return Fault("spec.evpnConf", f"EvpnConf {name}: {fault.message}", waits=True)
    if fault := owners.gateway_fault(reader, conf.spec.vni):
        return fault
    targets = tuple(sorted(set(conf.spec.route_targets)))
    return replace(bgp, evpn=Evpn(vni=conf.spec.vni, route_targets=targets, endpoint=""))


def _sessions(reader: Reader, name: str) -> Bgp | Fault:
    """Return the sessions of a BgpConf, with defaults for its timers and without prefixes."""
    conf = reader.get(BgpConf, name)
    if conf is None:
        return Fault("spec.bgpConf", f"BgpConf {name} does not exist: create it, or name another one", waits=True)
    spec = conf.spec
    if fault := next(_bgp_faults(spec), None):
        return Fault("spec.bgpConf", f"BgpConf {name}: {fault.message}", waits=True)
    hold = whole_seconds(spec.hold_time) or 180
    return Bgp(
        local_as=spec.local_asn,
        neighbour_as=spec.peer_asn,
        neighbours=tuple(dict.fromkeys(map(address.canonical, spec.neighbours))),
        router_id=spec.router_id,
        prefixes=(),
        password=spec.password,
        hold_time=hold,
        keepalive_time=whole_seconds(spec.keepalive_time) or hold // 3,
        connect_time=whole_seconds(spec.connect_time) or 3,
        multihop=spec.ebgp_multi_hop,
        graceful_restart=spec.graceful_restart,
    )


def for_pod(bgp: Bgp, external: Lease, prefixes: tuple[str, ...]) -> Bgp:
    """Complete the settings. Without an IPv4 address, the pod's router ID is derived from its IPv6 address."""
    digest = hashlib.sha256(external.v6.encode()).digest()
    derived = ".".join(str(1 + byte % 223) for byte in digest[:4])
    evpn = bgp.evpn and replace(bgp.evpn, endpoint=external.v4)
    return replace(bgp, router_id=bgp.router_id or external.v4 or derived, prefixes=prefixes, evpn=evpn)
