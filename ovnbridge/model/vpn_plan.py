"""What the controller tells the gateway pods of a TenantVPN, and what they report through their node's agent.

A pod outlives an upgrade of the controller, so both records may only gain optional fields.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Annotated, Final, TypeVar

import msgspec

from ovnbridge.model import address
from ovnbridge.model.crd.codec import INVALID_JSON
from ovnbridge.model.crd.ovn_nat import OvnEip
from ovnbridge.model.crd.tenant_access import WIREGUARD_KEY

GATEWAY_LABEL: Final = "ovnbridge.io/vpn-gateway"
"""Label of a gateway pod: the name of its Deployment and of its Vip."""
PLAN: Final = "ovnbridge.io/vpn-plan"
"""Annotation of a gateway pod."""
REPORTS: Final = "ovnbridge.io/vpn-reports"
"""Annotation of a Node: the `Report` of each gateway pod, by its UID."""
PUBLIC_KEY: Final = "ovnbridge.io/vpn-public-key"
"""Annotation of a VPN's OvnEip and of a gateway pod: the gateway's key. A Secret has the private one."""
CLIENT_CIDRS: Final = "ovnbridge.io/vpn-client-cidrs"
SITE_CIDRS: Final = "ovnbridge.io/vpn-site-cidrs"
"""Annotations of a VPN's Vip: the ranges in force. The VPC routes them to the gateway, which may send from them."""

DIRECTORY: Final = "/etc/ovnbridge-vpn"
FILE: Final = "plan.json"
KEY_VARIABLE: Final = "VPN_PRIVATE_KEY"
REPORT_PORT: Final = 10669
"""A pod that is configured sends its `Report` to each connection at this loopback port."""

_Key = Annotated[str, msgspec.Meta(pattern=f"^{WIREGUARD_KEY}\\Z")]
T = TypeVar("T")


class _Record(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True, rename="camel"):
    """Base of the records."""


class Way(_Record, frozen=True, kw_only=True):
    """Packets from these sources in the tunnel may go to these destinations."""

    sources: tuple[str, ...]
    destinations: tuple[str, ...]


class Plan(_Record, frozen=True, kw_only=True):
    """The configuration of one pod. The active one has `shared`, to which the public address leads."""

    port: int
    own: str
    shared: tuple[str, ...]
    partners: tuple[str, ...] = ()
    """The addresses of the other pods, in the family of `own`."""
    peers: Mapping[_Key, tuple[str, ...]] = {}
    """The CIDRs of each peer, by its key."""
    routed: tuple[str, ...] = ()
    """The ranges that contain those CIDRs."""
    ways: tuple[Way, ...] = ()
    name_servers: tuple[str, ...] = ()

    def __post_init__(self) -> None:
        """Raise ValueError for a text that must not reach a rule."""
        of_ways = (cidr for way in self.ways for cidr in (*way.sources, *way.destinations))
        of_peers = (cidr for cidrs in self.peers.values() for cidr in cidrs)
        for text in (self.own, *self.shared, *self.partners, *self.routed, *self.name_servers, *of_ways, *of_peers):
            if address.family(text) is None:
                raise ValueError(f"{text!r} is not an address")


class Report(_Record, frozen=True, kw_only=True):
    """The state of one pod."""

    active: bool = False
    mtu: Annotated[int, msgspec.Meta(ge=0, le=65535)] = 0
    problem: Annotated[str, msgspec.Meta(max_length=400)] = ""
    handshakes: Mapping[str, Annotated[int, msgspec.Meta(ge=0, le=2**33)]] = {}
    """The time of each peer's last handshake, in seconds since the epoch, by `short_key`."""


def recorded_key(eip: OvnEip) -> str:
    """Return the gateway's key that an OvnEip records, or ""."""
    key = eip.metadata.annotation(PUBLIC_KEY)
    return key if re.fullmatch(WIREGUARD_KEY, key) else ""


def short_key(key: str) -> str:
    """Return enough of a key to tell the peers of one VPN apart."""
    return key[:8]


def encoded(record: object) -> str:
    """Return a record as the value of an annotation."""
    return msgspec.json.encode(record, order="deterministic").decode()


def decoded(text: str | bytes, kind: type[T]) -> T | None:
    """Return a record, or None if the text is not one."""
    try:
        return msgspec.json.decode(text, type=kind)
    except INVALID_JSON:
        return None
