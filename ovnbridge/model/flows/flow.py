"""A flow with its names, and the lines of an export. `docs/reference/flow-format.md` documents their JSON form."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime

import msgspec

from ovnbridge.model.flows.sampling import Direction, Verdict
from ovnbridge.model.flows.traffic import APPLICATION, Handshake, Traffic


@dataclass(frozen=True, slots=True, kw_only=True)
class Endpoint:
    """The source or the destination of a flow. Unknown names are "", and `port` is 0 for a protocol without ports.

    A node's address has the `workload_kind` Node. A pod without a controller has the `workload_kind` Pod. `labels` are
    the pod's labels, without those that differ between the pods or revisions of a workload.

    `services` (as `namespace/name`) and `eip` have the address. For a destination, they can also forward to its port.
    `vpn_peer` is `namespace/vpn/peer` for an address of a TenantVPN's laptop or site.
    """

    address: str
    port: int = 0
    namespace: str = ""
    pod: str = ""
    workload_kind: str = ""
    workload: str = ""
    subnet: str = ""
    labels: Mapping[str, str] = field(default_factory=dict, hash=False)
    services: tuple[str, ...] = ()
    eip: str = ""
    vpn_peer: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Policy:
    """An object that decided a verdict: a policy of any kind, a SecurityGroup or a Subnet.

    `rule` is a path in its spec, such as `ingress[0]`. It is "" if the object drops what none of its rules allows.
    """

    kind: str
    namespace: str = ""
    name: str
    rule: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class Flow:
    """A new connection, or the dropped packets of one connection within a second, as one node saw it.

    `direction` is `egress` where the packets leave the source pod, and `ingress` where they enter the destination pod.
    So a connection between two pods has up to two flows. The destination is a Service's backend, not its address.
    `protocol` is `tcp`, `udp`, `sctp`, `icmp` (also for IPv6) or a number. `explanation` can name the `policies`.
    """

    time: datetime
    node: str
    vpc: str
    source: Endpoint
    destination: Endpoint
    protocol: str
    direction: Direction
    verdict: Verdict
    packets: int
    policies: tuple[Policy, ...] = ()
    explanation: str = ""
    traffic: Traffic = APPLICATION
    handshake: Handshake = "new"

    def to_json(self) -> bytes:
        """Return the flow as one line of JSON. `msgspec.json.encode` gives the same for a flow inside another value."""
        return msgspec.json.encode(self)

    @classmethod
    def from_json(cls, line: bytes | str) -> Flow:
        """Parse the result of `to_json`. Raises msgspec.DecodeError."""
        return msgspec.json.decode(line, type=cls)


class Period(msgspec.Struct, frozen=True):
    """A time in which an agent recorded without interruption, and the number of records that it lost in that time."""

    since: datetime
    until: datetime
    lost: int = 0


class Coverage(msgspec.Struct, frozen=True):
    """The line of an export that lets a reader tell a node without traffic from a node without records."""

    coverage: Period
    node: str


def port_label(protocol: str, port: int) -> str:
    """Return a port in the form `tcp/80`, or a protocol without ports."""
    return f"{protocol}/{port}" if port else protocol
