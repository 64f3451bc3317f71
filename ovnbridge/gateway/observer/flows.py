"""Turns conntrack's events into flow records, and selects the records to log. Pure."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from ovnbridge.model import address
from ovnbridge.model.crd.egress_gateway import FlowFilter, FlowLog, PortRange, RateLimit, TupleFilter
from ovnbridge.node.linux import conntrack
from ovnbridge.node.linux.conntrack import Ends

_PROTOCOLS: Final = {1: "icmp", 6: "tcp", 17: "udp", 58: "icmpv6", 132: "sctp"}
_COUNTERS: Final = re.compile(r" packets=(\d+) bytes=(\d+) .* packets=(\d+) bytes=(\d+) ")
_ID: Final = re.compile(r".* id=(\d+)")  # An ICMP entry has earlier fields of this name.
_RECORDS_PER_SECOND: Final = 100
_BURST: Final = 1000


class Counters(NamedTuple):
    """The packets and bytes of a flow in each direction."""

    original_packets: int
    original_bytes: int
    reply_packets: int
    reply_bytes: int


class Flow(NamedTuple):
    """A translated connection. `nat_type` is `snat`, `dnat` or `snat_dnat`."""

    family: str
    protocol: str
    nat_type: str
    entry: conntrack.Entry
    conntrack_id: int
    counters: Counters | None


def parse(line: str) -> Flow | None:
    """Return the flow in a line of `conntrack -o id`, or None if the line has no translated connection."""
    entry = conntrack.parse(line)
    if entry is None:
        return None
    before = entry.original
    after = entry.translated
    kinds = []
    if (before.source, before.source_port) != (after.source, after.source_port):
        kinds.append("snat")
    if (before.destination, before.destination_port) != (after.destination, after.destination_port):
        kinds.append("dnat")
    if not kinds:
        return None
    conntrack_id = _ID.match(line)
    counters = _COUNTERS.search(line)
    return Flow(
        family="ipv6" if ":" in before.source else "ipv4",
        protocol=_PROTOCOLS.get(entry.protocol_number, "other"),
        nat_type="_".join(kinds),
        entry=entry,
        conntrack_id=int(conntrack_id[1]) if conntrack_id else 0,
        counters=Counters(*map(int, counters.groups())) if counters else None,
    )


def record(flow: Flow, event: str, timestamp: str, identity: dict[str, str]) -> dict[str, Any]:
    """Return the JSON object of an event."""
    fields = {
        "schemaVersion": "v1",
        "timestamp": timestamp,
        "event": event,
        "conntrackID": flow.conntrack_id,
        "zone": 0,
        **identity,
        "addressFamily": flow.family,
        "protocol": flow.protocol,
        "protocolNumber": flow.entry.protocol_number,
        "natType": sorted(flow.nat_type.split("_")),
        "original": _ends(flow.entry.original),
        "translated": _ends(flow.entry.translated),
    }
    if flow.counters is not None:
        fields["counters"] = dict(
            zip(("originalPackets", "originalBytes", "replyPackets", "replyBytes"), flow.counters)
        )
    return fields


def _ends(ends: Ends) -> dict[str, Any]:
    names = ("sourceIP", "sourcePort", "destinationIP", "destinationPort")
    return {name: value for name, value in zip(names, ends) if value}


def is_logged(settings: FlowLog, flow: Flow, event: str) -> bool:
    """Return whether the events and filters of a flow log select an event. `exclude` precedes `include`."""
    if settings.events and event not in settings.events:
        return False
    if settings.filters is None:
        return True
    if any(_matches(rule, flow) for rule in settings.filters.exclude):
        return False
    return not settings.filters.include or any(_matches(rule, flow) for rule in settings.filters.include)


def _matches(rule: FlowFilter, flow: Flow) -> bool:
    choices = ((rule.address_families, flow.family), (rule.protocols, flow.protocol), (rule.nat_types, flow.nat_type))
    if any(allowed and value not in allowed for allowed, value in choices):
        return False
    return _has_ends(rule.original, flow.entry.original) and _has_ends(rule.translated, flow.entry.translated)


def _has_ends(rule: TupleFilter | None, ends: Ends) -> bool:
    return rule is None or (
        _in_cidrs(rule.source_cidrs, ends.source)
        and _in_cidrs(rule.destination_cidrs, ends.destination)
        and _in_ranges(rule.source_ports, ends.source_port)
        and _in_ranges(rule.destination_ports, ends.destination_port)
    )


def _in_cidrs(cidrs: Sequence[str], host: str) -> bool:
    return not cidrs or any(address.family(cidr) and address.contains(cidr, host) for cidr in cidrs)


def _in_ranges(ranges: Sequence[PortRange], port: int) -> bool:
    return not ranges or any(ports.start <= port <= ports.end for ports in ranges)


class TokenBucket:
    """Limits the rate of records. Times are seconds of a monotonic clock."""

    def __init__(self, limit: RateLimit | None, now: float) -> None:
        limit = limit or RateLimit()
        self._rate = limit.records_per_second or _RECORDS_PER_SECOND
        self._burst = limit.burst or _BURST
        self._tokens = float(self._burst)
        self._filled_at = now

    def take(self, now: float) -> bool:
        """Return whether one more record may be written."""
        self._tokens = min(self._tokens + (now - self._filled_at) * self._rate, self._burst)
        self._filled_at = now
        if self._tokens < 1:
            return False
        self._tokens -= 1
        return True
