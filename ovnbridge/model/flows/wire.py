"""The request and the answer of an agent's `POST /flows`, and the names under which Kubernetes authorizes it.

Times are seconds since the epoch, by the node's clock.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Final, Literal, TypeAlias

import msgspec

from ovnbridge.former import former_names
from ovnbridge.model.flows.sampling import verdict_of
from ovnbridge.model.flows.traffic import APPLICATION, Handshake, Traffic

PATH: Final = "flows"
ACCOUNT: Final = "kube-ovn-flows"
"""The service account for which readers request tokens."""
AUDIENCE: Final = "flows.ovnbridge.io"
"""The audience of those tokens. The API server rejects them, so a node cannot use a reader's token there."""
RESOURCE: Final = {"group": "ovnbridge.io", "resource": "flows"}
"""The resource that the token's account must be allowed to get, in all namespaces."""
MAX_RECORDS: Final = 100_000
"""The largest number of records in one answer."""


class Record(msgspec.Struct, frozen=True, gc=False, array_like=True):
    """One IPFIX record. The `serial` numbers of one run start at 1 and have no gaps."""

    serial: int
    time: float
    subnet: str
    rule: int
    source: str
    destination: str
    protocol: int
    source_port: int
    destination_port: int
    packets: int
    traffic: Traffic = APPLICATION
    handshake: Handshake = "new"


Ring: TypeAlias = Literal["allowed", "dropped", "other"]


def ring_of(record: Record) -> Ring:
    """Return the ring that keeps a record. `dropped` also has the drops of dry runs."""
    if record.traffic != APPLICATION:
        return "other"
    return "allowed" if verdict_of(record.rule) == "allowed" else "dropped"


class Holder(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A pod's interface on the agent's node, from `since` to `until`. `until` is None while the interface exists."""

    subnet: str
    addresses: tuple[str, ...]
    namespace: str
    pod: str
    workload_kind: str
    workload: str
    labels: Mapping[str, str] = {}
    since: float
    until: float | None = None


class Request(msgspec.Struct, frozen=True, kw_only=True):
    """Asks for the newest `limit` records after a serial number, and for the holders after a number of changes.

    `after` and `changes` count only if `run` is the agent's. The token is in the body, because the API server's proxy
    removes the header `Authorization`. With `per_ring`, the limit applies to each ring separately.

    The fields from `verdict` on select records, and their defaults select all. One end must have one of the
    `addresses`, and one end must be in `cidr`.
    """

    token: str = ""
    run: str = ""
    after: int = 0
    changes: int = 0
    limit: Annotated[int, msgspec.Meta(ge=0, le=MAX_RECORDS)] = 1000
    per_ring: bool = False
    verdict: str = ""
    port: int = 0
    subnets: frozenset[str] | None = None
    addresses: frozenset[str] | None = None
    traffic: str = ""
    direction: str = ""
    protocol: str = ""
    cidr: str = ""
    until: float = 0


class Answer(msgspec.Struct, frozen=True, kw_only=True):
    """The records and the changed holders after the requested serial number.

    - `run` changes when the agent starts to record. `serial` and `changes` are the numbers for the next request.
    - `since`: the rings have all application traffic from this time on. It is None while the agent does not collect.
    - `lost`: the datagrams and records that the agent could not take since it started.
    - `omitted`: the selected records beyond `limit`.
    - `overwritten`: the records after the requested number that the rings no longer have. It is 0 if only probes and
      checks are among them.
    - `gaps`: the start and end of the last pauses. The end is None for a current pause.
    - `started`: when the agent began to record.
    - `incomplete`: each ring of which the answer lacks a requested record, with the time of the last such record.
    """

    run: str
    serial: int
    changes: int
    records: list[Record]
    holders: list[Holder]
    since: float | None
    lost: int
    omitted: int
    overwritten: int
    gaps: list[tuple[float, float | None]]
    started: float | None = None
    incomplete: dict[Ring, float] = {}


former_names(__name__, MOST_RECORDS="MAX_RECORDS")
