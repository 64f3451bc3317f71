"""What the controller, the speakers and the agents tell each other about VPCs and subnets in an EVPN fabric.

Open vSwitch carries the packets, and a speaker's FRR exchanges the routes. The two meet in the node's kernel, in links
and routing tables through which no packet passes (`bgp/evpn`).

    controller --- SubnetRecord, on a Subnet ---> speaker --- Report, on a local socket ---> agent
    controller <--- Report, on the Node --------------------------------------------------- agent

The agent passes the report on because it may write to its Node, and because it notices a speaker that is gone.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Final, NamedTuple, TypeVar

import msgspec

from ovnbridge.model import address
from ovnbridge.model.crd.codec import INVALID_JSON
from ovnbridge.model.egress_plan import LARGEST_VNI, is_route_target
from ovnbridge.model.numbers import is_whole

EVPN: Final = "ovnbridge.io/evpn"
"""Annotation of a Vpc or a Subnet: the EvpnConf of its VRF or of its segment."""
SUBNET_RECORD: Final = "ovnbridge.io/evpn-networks"
NODE_REPORT: Final = "ovnbridge.io/evpn-report"
CONDITION: Final = "Evpn"
REPORT_SOCKET: Final = "\0ovnbridge-evpn"
"""An abstract socket belongs to a network namespace, so two host-network pods need no volume to share it."""
ESTABLISHED: Final = "Established"

VXLAN_PORT: Final = 4789
UNUSED_PORT: Final = 14789
"""The UDP port of the kernel's VXLAN links. Open vSwitch has the real one."""
LINK_PREFIX: Final = "evpn-"
FIRST_OVN_TABLE: Final = 0x4F000000
FIRST_FRR_TABLE: Final = 0x50000000
"""Each VNI has two routing tables, whose numbers are these plus the VNI."""
TABLES: Final = range(FIRST_OVN_TABLE, FIRST_FRR_TABLE + LARGEST_VNI + 1)

_FABRIC: Final = "evpn_fabric"
_SEGMENT: Final = "evpn_segment"
"""No Kubernetes name has an underscore, so these rows collide with no other."""

_Vni = Annotated[int, msgspec.Meta(ge=1, le=LARGEST_VNI)]


class _Message(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True, rename="camel"):
    """A reader ignores the fields that it does not know, so a message may gain optional ones."""


class Network(_Message, frozen=True, kw_only=True):
    """One VNI. `gateways` are the nodes that can have its gateway port, and `active` is the one that NB names."""

    vni: _Vni
    route_targets: tuple[str, ...]
    gateways: tuple[str, ...] = ()
    active: str = ""
    gateway_mac: str = ""
    """Of a segment: the MAC address of the VPC's router in it."""
    preferred: str = ""
    """Of a segment: the gateway node with the highest priority."""


class Vrf(Network, frozen=True, kw_only=True):
    """The VNI of a VPC. `mac` is that of the router's port to the fabric."""

    mac: str
    max_routes: int
    reserved: tuple[str, ...] = ()
    """The CIDRs besides its subnets for which the VPC takes no route from the fabric."""
    default_families: tuple[int, ...] = ()
    """The IP versions in which the VPC takes the fabric's default route."""


class SubnetRecord(_Message, frozen=True, kw_only=True):
    """The VNIs that a subnet takes part in. `origin` is the cluster's number in the routes' Site of Origin."""

    vpc: str
    cidrs: tuple[str, ...]
    origin: Annotated[int, msgspec.Meta(ge=0, lt=2**32)]
    vrf: Vrf | None = None
    segment: Network | None = None
    namespaces: tuple[str, ...] | None = None
    """Those with an address in the segment. A controller of 0.4.0 does not record them."""

    def check(self) -> None:
        """Raise ValueError for a text that must not reach a command of FRR or `ip`."""
        for cidr in (*self.cidrs, *(self.vrf.reserved if self.vrf else ())):
            if "%" in cidr or str(address.network(cidr)) != cidr:
                raise ValueError(f"{cidr!r} is not a CIDR")
        if self.vrf is not None and not address.valid_mac(self.vrf.mac):
            raise ValueError(f"{self.vrf.mac!r} is not a MAC address")
        for network in filter(None, (self.vrf, self.segment)):
            if not all(map(is_route_target, network.route_targets)):
                raise ValueError("a route target is not valid")
            if network.gateway_mac and not address.valid_mac(network.gateway_mac):
                raise ValueError(f"{network.gateway_mac!r} is not a MAC address")


class VniReport(_Message, frozen=True, kw_only=True):
    """One VNI on one node. Only the active node has counts, so that a new route changes one Node."""

    vni: int
    problem: str = ""
    took_over_at: int = 0
    """The Unix time at which the node last got the gateway port and then kept it for some seconds, or 0."""
    announced: int = 0
    learnt: int = 0
    """The routes of a VPC, or the MAC addresses of a segment."""
    overriding: int = 0
    """The routes that the speaker ignores, because they lead into the VPC's own addresses."""
    over_limit: int = 0


class Report(_Message, frozen=True, kw_only=True):
    """The state of a node's speaker. The agent withdraws it after `valid_seconds` without a newer one."""

    vtep: str
    sessions: Mapping[str, str] = {}
    """The state of the EVPN session with each neighbour."""
    vnis: tuple[VniReport, ...] = ()
    valid_seconds: int = 10

    def check(self) -> None:
        """Raise ValueError for an address that must not reach Open vSwitch."""
        if address.host_family(self.vtep) != 4:
            raise ValueError(f"{self.vtep!r} is not an IPv4 address")


_AnyMessage = TypeVar("_AnyMessage", SubnetRecord, Report)


def encoded(message: SubnetRecord | Report) -> str:
    """Return a message as one line of JSON."""
    return msgspec.json.encode(message, order="deterministic").decode()


def decoded(text: str | bytes, kind: type[_AnyMessage]) -> _AnyMessage | None:
    """Return the message in a text, or None if it is absent or malformed."""
    if not text:
        return None
    try:
        message: _AnyMessage = msgspec.json.decode(text, type=kind)
        message.check()
    except INVALID_JSON:
        return None
    return message


class Links(NamedTuple):
    """The names of a VNI's links. Only a VPC has `vrf`, and only a segment has the veth pair `local` and `peer`."""

    vrf: str
    bridge: str
    vxlan: str
    local: str
    peer: str


def links_of(vni: int) -> Links:
    """Return the names of a VNI's links. The longest has the 15 characters that Linux allows."""
    return Links(*(f"{LINK_PREFIX}{kind}{vni}" for kind in ("vr", "br", "vx", "lo", "pe")))


def vni_of_link(name: str) -> int | None:
    """Return the VNI of one of those links, or None for any other link."""
    number = name[len(LINK_PREFIX) + 2 :]
    return int(number) if is_whole(number) and name in links_of(int(number)) else None


def fabric_switch(vpc: str) -> str:
    """Return the name of the switch that has a VPC's VNI."""
    return f"{_FABRIC}.{vpc}"


def fabric_port(vpc: str) -> str:
    """Return the name of the router's port on that switch."""
    return f"{vpc}-{_FABRIC}"


def fabric_uplink(vpc: str) -> str:
    """Return the name of that switch's port to the router."""
    return f"{_FABRIC}-{vpc}"


def vpc_of_fabric(switch: str) -> str:
    """Return the VPC of such a switch, or "" for any other name."""
    prefix, _, vpc = switch.partition(".")
    return vpc if prefix == _FABRIC else ""


def segment_router(subnet: str) -> str:
    """Return the name of the router whose gateway port chooses the node that gets a segment's broadcasts."""
    return f"{_SEGMENT}.{subnet}"


def is_segment_router(router: str) -> bool:
    """Return whether a router is one of those. It forwards nothing."""
    return router.startswith(f"{_SEGMENT}.")
