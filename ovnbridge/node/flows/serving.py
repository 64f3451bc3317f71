"""Serves a node's flow records to authorized readers, and publishes their metrics.

A client on the node needs a token too, because every pod in the host's network is such a client.
"""

from __future__ import annotations

from collections import Counter
from typing import Final

import msgspec

from ovnbridge.model.address import family
from ovnbridge.model.flows.sampling import direction_of, verdict_of
from ovnbridge.model.flows.wire import AUDIENCE, PATH, Answer, Record, Request, ring_of
from ovnbridge.node.flows.recorder import Recorder
from ovnbridge.node.flows.rings import selected
from ovnbridge.observe.http import Guard
from ovnbridge.observe.metrics import Metrics

_REFUSALS: Final = {
    401: f"a token with the audience {AUDIENCE} is needed",
    403: "the token's account may not get flows.ovnbridge.io",
}


async def answer(recorder: Recorder, guard: Guard, body: bytes) -> tuple[int, bytes]:
    """Answer `POST /flows`. An error has the form of a Kubernetes Status, which the API server's proxy passes on."""
    try:
        request = msgspec.json.decode(body, type=Request)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        return _error(400, f"invalid request: {error}")
    if request.cidr and family(request.cidr) is None:
        return _error(400, f"invalid request: {request.cidr!r} is no CIDR")
    status = await guard(f"Bearer {request.token}", f"/{PATH}", "get")
    if status != 200:
        message = _REFUSALS.get(status, "the agent cannot verify the token with the API server")
        return _error(status, message)
    return 200, msgspec.json.encode(_answer(recorder, request))


def _error(status: int, message: str) -> tuple[int, bytes]:
    return status, msgspec.json.encode({"kind": "Status", "code": status, "message": message})


def _answer(recorder: Recorder, request: Request) -> Answer:
    rings = recorder.rings
    known = request.run == recorder.run_id
    after = request.after if known else 0
    newer = rings.after(after)
    lost = rings.lost_after(after)
    records, omitted = _newest(list(selected(newer, request)), request)
    return Answer(
        run=recorder.run_id,
        serial=rings.added,
        changes=recorder.holders.changes,
        records=records,
        holders=recorder.holders.after(request.changes if known else 0),
        since=None if recorder.started is None else max(recorder.started, rings.overwritten_until),
        lost=sum(recorder.lost.values()),
        omitted=len(omitted),
        overwritten=rings.added - after - len(newer) if known and lost.keys() - {"other"} else 0,
        gaps=list(recorder.gaps),
        started=recorder.started,
        incomplete=lost | {ring_of(record): record.time for record in omitted},
    )


def _newest(records: list[Record], request: Request) -> tuple[list[Record], list[Record]]:
    """Split records into those within the request's limit and the older ones. Both lists keep their order."""
    counts: Counter[str] = Counter()
    kept: list[Record] = []
    omitted: list[Record] = []
    for record in reversed(records):
        ring = ring_of(record) if request.per_ring else ""
        counts[ring] += 1
        (kept if counts[ring] <= request.limit else omitted).append(record)
    return kept[::-1], omitted[::-1]


async def publish(recorder: Recorder, metrics: Metrics) -> None:
    """Replace the samples of the metrics of flow records. They have none while records are off."""
    nodes = (recorder.node_name,) if recorder.started is not None else ()
    drops = list(recorder.drops.items())
    await metrics.family(
        "ovnbridge_flow_dropped_packets_total",
        "Packets that a rule dropped, or that a dry run would drop",
        ("node_name", "rule", "verdict", "direction"),
        (((node, str(rule), verdict_of(rule), direction_of(rule)), count) for node in nodes for rule, count in drops),
        kind="counter",
    )
    await metrics.family(
        "ovnbridge_flow_records_total",
        "Flow records that the agent took",
        ("node_name",),
        (((node,), recorder.rings.added) for node in nodes),
        kind="counter",
    )
    await metrics.family(
        "ovnbridge_flow_records_lost_total",
        "IPFIX datagrams and records that the agent could not take",
        ("node_name", "reason"),
        (((node, reason), count) for node in nodes for reason, count in recorder.lost.items()),
        kind="counter",
    )
    await metrics.family(
        "ovnbridge_flow_records_paused",
        "Whether the node has paused its flow records because of too many samples",
        ("node_name",),
        (((node,), int(recorder.paused)) for node in nodes),
    )
