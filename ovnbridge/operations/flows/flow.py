"""The types of flow records, and their JSON form. `ovnbridge flows --output json` prints one `Flow` on each line."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Final, Literal, Protocol, TypeAlias

import msgspec

from ovnbridge.model.flows import sampling

Verdict: TypeAlias = sampling.Verdict
Direction: TypeAlias = sampling.Direction
NodeState: TypeAlias = Literal["recording", "paused", "off", "no-sampling", "unreachable", "forbidden"]
VERDICTS: Final = sampling.VERDICTS


@dataclass(frozen=True, slots=True, kw_only=True)
class Endpoint:
    """The source or the destination of a flow. Unknown names are "", and `port` is 0 for a protocol without ports.

    A node's address has the `workload_kind` Node. A pod without a controller has the `workload_kind` Pod. `labels` are
    the pod's labels, without those that differ between the pods or revisions of a workload.
    """

    address: str
    port: int = 0
    namespace: str = ""
    pod: str = ""
    workload_kind: str = ""
    workload: str = ""
    subnet: str = ""
    labels: Mapping[str, str] = field(default_factory=dict, hash=False)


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

    def to_json(self) -> bytes:
        """Return the flow as one line of JSON. `msgspec.json.encode` gives the same for a flow inside another value."""
        return msgspec.json.encode(self)

    @classmethod
    def from_json(cls, line: bytes | str) -> Flow:
        """Parse the result of `to_json`. Raises msgspec.DecodeError."""
        return msgspec.json.decode(line, type=cls)


@dataclass(frozen=True, slots=True, kw_only=True)
class FlowFilter:
    """Selects flows. An empty field selects all.

    One end must have both `namespace` and `pod`. `pod` is the name of a pod or of its workload. `port` is the
    destination port.
    """

    namespace: str = ""
    pod: str = ""
    vpc: str = ""
    verdict: Verdict | Literal[""] = ""
    port: int = 0

    def matches(self, flow: Flow) -> bool:
        """Return whether the filter selects a flow."""
        return (
            self.verdict in ("", flow.verdict)
            and self.vpc in ("", flow.vpc)
            and self.port in (0, flow.destination.port)
            and (self._selects(flow.source) or self._selects(flow.destination))
        )

    def _selects(self, end: Endpoint) -> bool:
        return self.namespace in ("", end.namespace) and self.pod in ("", end.pod, end.workload)


EVERY_FLOW: Final = FlowFilter()


@dataclass(frozen=True, slots=True, kw_only=True)
class Gap:
    """A time in which a node recorded nothing, because it had too many samples. `end` is None while it lasts."""

    start: datetime
    end: datetime | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeRecords:
    """The state of one node's records.

    - `reason`: unless `state` is `recording`, a sentence that says why not, and what to do.
    - `since`: the agent's rings have every record from this time on, apart from `lost` and `gaps`.
    - `lost`: the records that the agent could not take, or overwrote between two polls of this reader.
    """

    node: str
    state: NodeState
    reason: str = ""
    since: datetime | None = None
    lost: int = 0
    gaps: tuple[Gap, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class FlowPage:
    """The result of `FlowReader.read`. `omitted` counts the older flows that exceeded the limit."""

    flows: tuple[Flow, ...]
    cursor: int
    nodes: tuple[NodeRecords, ...]
    omitted: int = 0


class FlowReader(Protocol):
    """A long-lived source of flows. Any number of clients can share one, each with its own cursor."""

    async def read(self, after: int = 0, wanted: FlowFilter = EVERY_FLOW, limit: int = 1000) -> FlowPage:
        """Return the newest `limit` wanted flows after a cursor, oldest first. The cursor 0 precedes all flows.

        A node that does not answer is reported in `FlowPage.nodes`, and raises nothing.
        """
