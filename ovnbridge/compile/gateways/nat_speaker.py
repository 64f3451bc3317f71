"""Validates `spec.bgpSpeaker` of a VpcNatGateway, and turns it into the BGP part of its plan."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.compile.gateways.egress_bgp import whole_seconds
from ovnbridge.engine.items import Fault
from ovnbridge.model import address
from ovnbridge.model.crd.nat_gateway import VpcNatGatewaySpec
from ovnbridge.model.egress_plan import Bgp, is_password

_FIELD: Final = "spec.bgpSpeaker"
_HOLD_SECONDS: Final = 90
"""The default of the speaker's `--holdtime`."""


def settings(spec: VpcNatGatewaySpec, cidr_block: str) -> Bgp | Fault | None:
    """Return the sessions of a gateway whose external subnet has these CIDRs. The pod fills in an empty router ID."""
    speaker = spec.bgp_speaker
    if not speaker.enabled:
        return None
    hold = whole_seconds(speaker.hold_time) or _HOLD_SECONDS
    return next(_faults(spec, cidr_block), None) or Bgp(
        local_as=speaker.asn,
        neighbour_as=speaker.remote_asn,
        neighbours=tuple(dict.fromkeys(map(address.canonical, speaker.neighbors))),
        router_id=speaker.router_id,
        prefixes=(),
        password=speaker.password,
        hold_time=hold,
        keepalive_time=hold // 3,
        graceful_restart=speaker.enable_graceful_restart,
    )


def _faults(spec: VpcNatGatewaySpec, cidr_block: str) -> Iterator[Fault]:
    """Check `bgpSpeaker`. `cidr_block` is that of the external subnet, which must contain the peers."""
    speaker = spec.bgp_speaker
    hold = whole_seconds(spec.bgp_speaker.hold_time)
    if spec.no_default_eip:
        yield Fault(_FIELD, "a BGP session needs an own external address: remove noDefaultEIP")
    for field, number in (("asn", speaker.asn), ("remoteAsn", speaker.remote_asn)):
        if not 0 < number < 2**32:
            yield Fault(f"{_FIELD}.{field}", f"{field} {number} is not an AS number: write one from 1")
    if not speaker.neighbors:
        yield Fault(f"{_FIELD}.neighbors", "neighbors is empty: list the addresses of the routers")
    for peer in speaker.neighbors:
        if not address.host_family(peer) or "%" in peer or not address.contains(cidr_block, peer):
            message = f"{peer!r} in neighbors is not an address in the external subnet: write one inside {cidr_block}"
            yield Fault(f"{_FIELD}.neighbors", message)
    if speaker.router_id and address.host_family(speaker.router_id) != 4:
        yield Fault(f"{_FIELD}.routerId", f"routerId {speaker.router_id!r} is not valid: write an IPv4 address")
    if not is_password(speaker.password):
        advice = "write at most 80 printable ASCII characters, without space and ?"
        yield Fault(f"{_FIELD}.password", f"password is not valid: {advice}")
    if hold is None or (hold and not 3 <= hold < 2**16):
        yield Fault(f"{_FIELD}.holdTime", f"holdTime {speaker.hold_time!r} is not valid: write 3s to 65535s")
