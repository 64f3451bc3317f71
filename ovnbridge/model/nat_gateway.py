"""The messages between the controller and the node agent of a NAT gateway's pod.

The controller writes a `Plan` on the VpcNatGateway and a `Binding` on each IptablesEIP. It records each accepted rule
in the rule's status, as Kube-OVN does. EIPs and rules carry the label `GATEWAY`, so that an agent watches only those of
its own gateways. The agent answers with a `Report` on its Node.

With two replicas or a speaker, the pods run a program. The agent sends it a `ReplicaConfig`, and gets a
`ReplicaStatus`.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable
from typing import Annotated, Final, Literal, TypeAlias, TypeVar

import msgspec

from ovnbridge.former import former_names
from ovnbridge.model import address
from ovnbridge.model.crd.nat_gateway import IptablesDnatRule, IptablesEIP, IptablesFIPRule, IptablesSnatRule
from ovnbridge.model.egress_plan import Bgp
from ovnbridge.model.names import annotation
from ovnbridge.model.numbers import port_in

T = TypeVar("T")
Rule: TypeAlias = IptablesFIPRule | IptablesDnatRule | IptablesSnatRule

GATEWAY: Final = annotation("vpc-nat-gw-name")
"""Label of an EIP or rule: the gateway that has it."""
GATEWAY_POD: Final = annotation("vpc-nat-gw")
"""Label of a gateway's workload and pod. Any user can set it, so it grants nothing."""
PLAN: Final = "ovnbridge.io/nat-plan"
BINDING: Final = "ovnbridge.io/nat-binding"
REPORTS: Final = "ovnbridge.io/nat-gateways"
FIP: Final = "fip"
DNAT: Final = "dnat"
SNAT: Final = "snat"
PROTOCOLS: Final = ("tcp", "udp")
SOCKET: Final = "\0ovnbridge-nat-gateway"
"""The abstract Unix socket of the program in a gateway pod."""
SYNC_PORT: Final = 3780
"""The UDP port of conntrackd."""

# The agent puts these texts into commands. Decoding rejects every other character.
_Address: TypeAlias = Annotated[str, msgspec.Meta(pattern=r"\A[0-9a-f:.]+\Z")]
_Prefix: TypeAlias = Annotated[str, msgspec.Meta(pattern=r"\A[0-9a-f:.]+/[0-9]+\Z")]


class _Message(msgspec.Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    pass


class Limit(_Message, frozen=True, kw_only=True):
    """One bandwidth limit, in bit/s and bytes. It applies to what one interface of the pod receives or sends."""

    rate: int
    burst: int = 0
    priority: int = 0
    inner: bool = False
    """The interface in the VPC, not the external one."""
    received: bool = False
    side: Literal["saddr", "daddr"] = "saddr"
    cidr: _Prefix | None = None


class Route(_Message, frozen=True, kw_only=True):
    """A route of the gateway pod."""

    cidr: _Prefix
    via: _Address
    inner: bool = True


class Replica(_Message, frozen=True, kw_only=True):
    """One of two pods: its UID, and its own addresses in the VPC. `preferred`: the other pod's node is not ready."""

    pod: str = ""
    lan: tuple[_Address, ...] = ()
    mac: Annotated[str, msgspec.Meta(pattern=r"\A[0-9a-f:]*\Z")] = ""
    preferred: bool = False


class Failover(_Message, frozen=True, kw_only=True):
    """The replicas by ordinal, and their heartbeats. `key` signs those, and `interval` is in ms."""

    key: str
    interval: Annotated[int, msgspec.Meta(ge=1)]
    multiplier: Annotated[int, msgspec.Meta(ge=1)]
    replicas: tuple[Replica, ...]
    next_hops: tuple[_Address, ...] = ()
    """The external addresses that the speakers announce as next hops, and that the active replica holds."""


class Plan(_Message, frozen=True, kw_only=True):
    """What a gateway pod needs apart from its EIPs and rules. `pod` is the pod's UID, or "" while there is none.

    With `failover`, the controller leaves `pod` empty, and each agent fills in the replica on its node.
    """

    workload: str
    pod: str = ""
    lan: tuple[_Address, ...] = ()
    """The gateway's addresses in the VPC. `connected` and `routers` are the CIDRs and gateways of their subnet."""
    connected: tuple[_Prefix, ...] = ()
    routers: tuple[_Address, ...] = ()
    attachment: str = ""
    """The NetworkAttachmentDefinition of the external interface, as `namespace/name`."""
    routes: tuple[Route, ...] = ()
    limits: tuple[Limit, ...] = ()
    failover: Failover | None = None
    speaker: Bgp | None = None
    direct: tuple[_Prefix, ...] = ()
    """The outside hosts that the VPC reaches without the gateway, such as nodes. The CIDRs do not overlap."""

    @property
    def has_program(self) -> bool:
        """Whether the pods run a program, to which the agent sends a `ReplicaConfig`."""
        return self.failover is not None or self.speaker is not None

    @property
    def replicas(self) -> tuple[Replica, ...]:
        """The pods by ordinal."""
        return self.failover.replicas if self.failover else (Replica(pod=self.pod, lan=self.lan),)

    @property
    def own(self) -> Replica:
        """The replica that `pod` names."""
        return next((one for one in self.replicas if one.pod == self.pod), Replica())

    @property
    def peer(self) -> Replica | None:
        """The other replica."""
        return next((one for one in self.replicas if one.pod != self.pod), None)


class Binding(_Message, frozen=True, kw_only=True):
    """The allocated addresses of an EIP with their prefix lengths, its subnet's gateways, and its limits."""

    subnet: str
    addresses: tuple[_Prefix, ...]
    gateways: tuple[_Address, ...] = ()
    limits: tuple[Limit, ...] = ()
    announced: bool = False
    """Whether the gateway's speaker announces the addresses."""

    @property
    def hosts(self) -> tuple[str, ...]:
        """The addresses without prefix lengths."""
        return tuple(text.partition("/")[0] for text in self.addresses)


class Translation(msgspec.Struct, frozen=True, order=True, gc=False):
    """What one rule does in one address family. `internal` is a CIDR for SNAT. Only DNAT has protocol and ports."""

    kind: str
    external: str
    internal: str
    protocol: str = ""
    external_port: int = 0
    internal_port: int = 0


class ReplicaConfig(_Message, frozen=True, kw_only=True):
    """What the program in a pod must do. `inner` and `outer` are interfaces, and `addresses` are the EIPs."""

    plan: Plan
    inner: str
    outer: str
    addresses: tuple[_Prefix, ...] = ()
    announced: tuple[_Address, ...] = ()


class ReplicaStatus(_Message, frozen=True, kw_only=True):
    """The state of the program in a pod. With a `problem` it lacks its configuration, with a `warning` not."""

    active: bool = False
    term: int = 0
    """Increases with each takeover. The report of a lost node can still say `active`, with a lower term."""
    problem: str = ""
    warning: str = ""


class Report(_Message, frozen=True, kw_only=True):
    """The digests of what an agent has applied in one pod, or why it failed."""

    pod: str
    plan: str = ""
    entries: str = ""
    problem: str = ""
    standing: ReplicaStatus | None = None
    applied: tuple[int, ...] = ()
    """The fingerprints of applied entries whose objects are not ready yet. The digest can lag for ever under churn."""
    released: tuple[str, ...] = ()
    """The addresses of the EIPs that were taken off the pod last."""


def encode(value: object) -> str:
    """Return a message as JSON."""
    return msgspec.json.encode(value).decode()


def decode(text: str, kind: type[T]) -> T | None:
    """Return the message in an annotation, or None if it is missing or malformed."""
    try:
        return msgspec.json.decode(text, type=kind) if text else None
    except (msgspec.DecodeError, RecursionError, UnicodeError):
        return None


def binding_of(eip: IptablesEIP) -> Binding | None:
    """Return an EIP's binding. A copied manifest has the annotation without the status, and has no binding."""
    found = decode(eip.metadata.annotation(BINDING), Binding)
    valid = found is not None and eip.status.ip in found.hosts and all(map(address.family, found.addresses))
    return found if valid else None


def port_number(text: str) -> int:
    """Return a port number, or 0 if the text is not one."""
    return port_in(text) or 0


def internals(text: str, *, ranges: bool) -> dict[int, str]:
    """Parse one address per family, or with `ranges` one CIDR. The result is empty if any part is invalid."""
    found: dict[int, str] = {}
    for part in map(str.strip, text.split(",", 2)):
        version = address.family(part) if ranges else address.host_family(part)
        if version is None or version in found:
            return {}
        found[version] = str(address.network(part)) if ranges else address.canonical(part)
    return found


def translations(rule: Rule) -> tuple[Translation, ...]:
    """Return the translations that a rule's status records. A malformed status records none."""
    ports: tuple[str, int, int] = ("", 0, 0)
    if isinstance(rule, IptablesSnatRule):
        kind, inside = SNAT, internals(rule.status.internal_cidr, ranges=True)
    elif isinstance(rule, IptablesFIPRule):
        kind, inside = FIP, internals(rule.status.internal_ip, ranges=False)
    else:
        status = rule.status
        kind, inside = DNAT, internals(status.internal_ip, ranges=False)
        protocol = status.protocol.lower() or "tcp"
        ports = (protocol, port_number(status.external_port), port_number(status.internal_port))
        if ports[0] not in PROTOCOLS or 0 in ports:
            return ()
    return tuple(
        Translation(kind, address.canonical(outside), inside[version], *ports)
        for version, outside in ((4, rule.status.v4_ip), (6, rule.status.v6_ip))
        if version in inside and address.host_family(outside) == version
    )


def entries(obj: IptablesEIP | Rule) -> tuple[Binding | Translation, ...]:
    """Return what the gateway in an object's label must have for it."""
    if isinstance(obj, IptablesEIP):
        return (found,) if (found := binding_of(obj)) else ()
    if obj.metadata.deleting or obj.status.nat_gw_dp != obj.metadata.label(GATEWAY):
        return ()
    return translations(obj)


def fingerprint(value: object) -> int:
    """Hash a message or an entry."""
    return int.from_bytes(hashlib.blake2s(msgspec.json.encode(value), digest_size=8).digest())


def plan_digest(plan: Plan) -> str:
    """Hash a plan for a report.

    The BGP password is left out, because a reader of Nodes could guess it. So is `direct`, which each node changes.
    """
    speaker = plan.speaker and msgspec.structs.replace(plan.speaker, password="")
    return digest([fingerprint(msgspec.structs.replace(plan, speaker=speaker, direct=()))])


def digest(fingerprints: Iterable[int]) -> str:
    """Combine distinct fingerprints in any order."""
    return f"{sum(fingerprints) % 2**64:016x}"


former_names(__name__, Order="ReplicaConfig", Standing="ReplicaStatus")
