"""The types of flow records. `ovnbridge flows --output json` prints one `Flow` on each line."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime
from typing import Final, Literal, Protocol, TypeAlias

from ovnbridge.former import former_names
from ovnbridge.model.address import contains
from ovnbridge.model.flows import sampling
from ovnbridge.model.flows.flow import Endpoint, Flow
from ovnbridge.model.flows.traffic import Traffic

Verdict: TypeAlias = sampling.Verdict
Direction: TypeAlias = sampling.Direction
NodeState: TypeAlias = Literal["recording", "paused", "off", "no-sampling", "unreachable", "forbidden"]
VERDICTS: Final = sampling.VERDICTS


@dataclass(frozen=True, slots=True, kw_only=True)
class FlowFilter:
    """Selects flows. An empty field selects all.

    One end must have both `namespace` and `pod`. `pod` is the name of a pod or of its workload. `port` is the
    destination port. `address` is a CIDR that contains an end. `service` and `policy` are `[namespace/]name`.
    """

    namespace: str = ""
    pod: str = ""
    vpc: str = ""
    verdict: Verdict | Literal[""] = ""
    port: int = 0
    service: str = ""
    address: str = ""
    policy: str = ""
    node: str = ""
    direction: Direction | Literal[""] = ""
    protocol: str = ""
    family: int = 0
    since: datetime | None = None
    until: datetime | None = None
    traffic: Traffic | Literal[""] = ""

    def matches(self, flow: Flow) -> bool:
        """Return whether the filter selects a flow."""
        source = flow.source
        destination = flow.destination
        return (
            self.traffic in ("", flow.traffic)
            and self.verdict in ("", flow.verdict)
            and self.vpc in ("", flow.vpc)
            and self.port in (0, destination.port)
            and self.node in ("", flow.node)
            and self.direction in ("", flow.direction)
            and self.protocol in ("", flow.protocol)
            and self.family in (0, 6 if ":" in source.address else 4)
            and (self.since is None or self.since <= flow.time)
            and (self.until is None or flow.time <= self.until)
            and (self._selects(source) or self._selects(destination))
            and (not self.address or any(contains(self.address, end.address) for end in (source, destination)))
            and (not self.service or _is_among(self.service, (*source.services, *destination.services)))
            and (not self.policy or _is_among(self.policy, (f"{it.namespace}/{it.name}" for it in flow.policies)))
        )

    def _selects(self, end: Endpoint) -> bool:
        return self.namespace in ("", end.namespace) and self.pod in ("", end.pod, end.workload)


def _is_among(name: str, keys: Iterable[str]) -> bool:
    return any(name in (key, key.partition("/")[2]) for key in keys)


EVERY_FLOW: Final = FlowFilter()


@dataclass(frozen=True, slots=True, kw_only=True)
class Gap:
    """A time in which a node recorded nothing. `end` is None while it lasts."""

    start: datetime
    end: datetime | None = None
    reason: str = "too many samples"


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeRecords:
    """The state of one node's records.

    - `reason`: unless `state` is `recording`, a sentence that says why not, and what to do.
    - `since`, `until`: the answer has all application traffic of this period, apart from `lost` and the gaps.
    - `drops_since`, `probes_since`: `since` for drops alone, and for probes and checks. None stands for `since`.
    - `lost`: the records that the agent could not take, or overwrote between two polls of this reader.
    """

    node: str
    state: NodeState
    reason: str = ""
    since: datetime | None = None
    lost: int = 0
    gaps: tuple[Gap, ...] = ()
    more_gaps: int = 0
    until: datetime | None = None
    drops_since: datetime | None = None
    probes_since: datetime | None = None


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


former_names(
    __name__,
    Endpoint="ovnbridge.model.flows.flow:Endpoint",
    Flow="ovnbridge.model.flows.flow:Flow",
    Policy="ovnbridge.model.flows.flow:Policy",
)
