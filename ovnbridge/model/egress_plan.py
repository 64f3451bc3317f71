"""The configuration of one VpcEgressGateway pod.

The controller writes it to an annotation of the pod, and the kubelet projects that annotation into a file. A change
therefore restarts nothing, and the pod needs no access to the API server.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Annotated, Final

import msgspec

from ovnbridge.model import address
from ovnbridge.model.crd.codec import Decoder
from ovnbridge.model.crd.egress_gateway import FlowLog

ANNOTATION: Final = "ovnbridge.io/egress-plan"
GATEWAY_LABEL: Final = "ovn.kubernetes.io/vpc-egress-gateway"
"""Label of a gateway's Deployment, ReplicaSets and pods."""
DIRECTORY: Final = "/etc/ovnbridge-egress"
FILE: Final = "plan.json"
READY_PORT: Final = 10669
"""The pod listens on this loopback port while it is ready."""
METRICS_PORT: Final = 10666
VRF: Final = "vrf-vpn"
"""The pod's VRF for EVPN."""

LARGEST_VNI: Final = 2**24 - 1

_Positive = Annotated[int, msgspec.Meta(ge=1)]
_ROUTE_TARGET: Final = re.compile(r"([0-9.]{1,15}):([0-9]{1,10})")


class _Part(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True, rename="camel"):
    """Base of the plan's parts."""


class Side(_Part, frozen=True, kw_only=True):
    """The pod's addresses on one network, and that network's CIDRs and gateways."""

    addresses: tuple[str, ...]
    cidrs: tuple[str, ...]
    gateways: tuple[str, ...]


class Member(_Part, frozen=True, kw_only=True):
    """A replica: the internal address of its BFD sessions, and the floating next hops that it normally has."""

    address: str
    next_hops: tuple[str, ...]


class Failover(_Part, frozen=True, kw_only=True):
    """The running replicas and their BFD settings. The intervals are in milliseconds."""

    own: Member
    peers: tuple[Member, ...] = ()
    min_tx: _Positive
    min_rx: _Positive
    multiplier: Annotated[int, msgspec.Meta(ge=1, le=255)]


class Evpn(_Part, frozen=True, kw_only=True):
    """The VPN that carries the sources' packets. `endpoint` is the pod's IPv4 address for VXLAN."""

    vni: Annotated[int, msgspec.Meta(ge=1, le=LARGEST_VNI)]
    route_targets: tuple[str, ...]
    endpoint: str


class Bgp(_Part, frozen=True, kw_only=True):
    """The BGP sessions and the prefixes to announce. Times are in seconds."""

    local_as: _Positive
    neighbour_as: _Positive
    neighbours: tuple[str, ...]
    router_id: str
    prefixes: tuple[str, ...]
    password: str = ""
    hold_time: int = 180
    keepalive_time: int = 60
    connect_time: int = 3
    multihop: bool = False
    graceful_restart: bool = False
    evpn: Evpn | None = None

    def validate(self) -> None:
        """Raise ValueError unless all text is safe in FRR's commands."""
        _check_addresses((self.router_id, *self.neighbours), self.prefixes)
        if not is_password(self.password):
            raise ValueError("the BGP password is not one word")
        if self.evpn is not None and address.host_family(self.evpn.endpoint) != 4:
            raise ValueError(f"{self.evpn.endpoint!r} is not an IPv4 address")
        if self.evpn is not None and not all(map(is_route_target, self.evpn.route_targets)):
            raise ValueError("a route target is not valid")


class Observer(_Part, frozen=True, kw_only=True):
    """What the container `observability` reports. `identity` has the labels of its metrics and records."""

    identity: dict[str, str]
    interface_metrics: bool = False
    flow_metrics: bool = False
    flow_log: FlowLog | None = None


class Plan(_Part, frozen=True, kw_only=True):
    """Everything that a gateway pod does.

    `routed` lists the source CIDRs that keep their addresses. `router_mac` is the only sender whose packets the pod
    forwards to the external network, or "" for any.
    """

    internal: Side
    external: Side
    routed: tuple[str, ...] = ()
    router_mac: str = ""
    failover: Failover | None = None
    bgp: Bgp | None = None
    observer: Observer | None = None

    @property
    def evpn(self) -> Evpn | None:
        """The VPN, if the pod sends into one instead of the external network."""
        return self.bgp.evpn if self.bgp else None


def is_password(text: str) -> bool:
    """Return whether FRR reads this text as one word, and TCP MD5 accepts its length."""
    return len(text) <= 80 and all("!" <= character <= "~" and character != "?" for character in text)


def is_route_target(text: str) -> bool:
    """Return whether the text is `AS:NUMBER` or `IPV4:NUMBER`, and fits the six bytes of RFC 4360 and RFC 5668."""
    found = _ROUTE_TARGET.fullmatch(text)
    if found is None:
        return False
    if "." in found[1]:
        return address.host_family(found[1]) == 4 and int(found[2]) < 2**16
    smaller, larger = sorted(map(int, found.groups()))
    return smaller < 2**16 and larger < 2**32


def encode(plan: Plan) -> str:
    """Return the value of the annotation."""
    return msgspec.json.encode(plan).decode()


def decode(text: bytes) -> Plan:
    """Parse a plan. Raise ValueError unless all of its text is safe in nftables, `ip` and FRR commands."""
    plan = Decoder(Plan).decode(text)
    sides = (plan.internal, plan.external)
    hosts = [host for side in sides for host in (*side.addresses, *side.gateways)]
    cidrs = [*plan.routed, *(cidr for side in sides for cidr in side.cidrs)]
    if plan.failover is not None:
        for member in (plan.failover.own, *plan.failover.peers):
            hosts += (member.address, *member.next_hops)
    _check_addresses(hosts, cidrs)
    if not all(side.addresses for side in sides):
        raise ValueError("a network has no address")
    if plan.router_mac and not address.valid_mac(plan.router_mac):
        raise ValueError(f"{plan.router_mac!r} is not a MAC address")
    if plan.bgp is not None:
        plan.bgp.validate()
    return plan


def _check_addresses(hosts: Sequence[str], cidrs: Sequence[str]) -> None:
    wrong = [host for host in hosts if not address.host_family(host)]
    wrong += [cidr for cidr in cidrs if not address.family(cidr)]
    wrong += [text for text in (*hosts, *cidrs) if text.strip("0123456789abcdef.:/")]
    if wrong:
        raise ValueError(f"{wrong[0]!r} is not an address or a CIDR")
