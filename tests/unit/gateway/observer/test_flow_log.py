"""The flow log of an egress gateway. The lines have the form in which conntrack-tools prints them."""

from __future__ import annotations

import msgspec
import pytest

from ovnbridge.gateway.observer import flows
from ovnbridge.model.crd.egress_gateway import FlowLog, RateLimit

TCP = (
    "[DESTROY] tcp      6 src=10.16.0.25 dst=203.0.113.10 sport=42136 dport=443 packets=8 bytes=624"
    " src=203.0.113.10 dst=172.31.0.40 sport=443 dport=1025 packets=7 bytes=591 [ASSURED] id=2471802592"
)
PING = (
    "    [NEW] icmpv6   58 30 src=fd00::2 dst=2001:db8::1 type=128 code=0 id=7 [UNREPLIED]"
    " src=2001:db8::1 dst=2001:db8::40 type=129 code=0 id=9 id=12345"
)
GRE = "unknown  47 600 src=10.0.0.1 dst=192.0.2.1 [UNREPLIED] src=192.0.2.2 dst=192.0.2.40 mark=0 use=1 id=5"
ROUTED = "udp      17 29 src=10.0.0.1 dst=192.0.2.1 sport=1 dport=2 src=192.0.2.1 dst=10.0.0.1 sport=2 dport=1 id=6"


def test_a_record_has_the_fields_of_kube_ovns_schema():
    assert flows.record(flows.parse(TCP), "end", "2026-01-01T00:00:00Z", {"pod": "gateway-1"}) == {
        "schemaVersion": "v1",
        "timestamp": "2026-01-01T00:00:00Z",
        "event": "end",
        "conntrackID": 2471802592,
        "zone": 0,
        "pod": "gateway-1",
        "addressFamily": "ipv4",
        "protocol": "tcp",
        "protocolNumber": 6,
        "natType": ["snat"],
        "original": {
            "sourceIP": "10.16.0.25",
            "sourcePort": 42136,
            "destinationIP": "203.0.113.10",
            "destinationPort": 443,
        },
        "translated": {
            "sourceIP": "172.31.0.40",
            "sourcePort": 1025,
            "destinationIP": "203.0.113.10",
            "destinationPort": 443,
        },
        "counters": {"originalPackets": 8, "originalBytes": 624, "replyPackets": 7, "replyBytes": 591},
    }


@pytest.mark.parametrize(
    ("line", "values"),
    [(PING, ["ipv6", "icmpv6", 58, ["snat"], 12345]), (GRE, ["ipv4", "other", 47, ["dnat", "snat"], 5])],
)
def test_a_flow_without_ports_or_counters_has_no_such_fields(line, values):
    record = flows.record(flows.parse(line), "start", "", {})
    assert [
        record[name] for name in ("addressFamily", "protocol", "protocolNumber", "natType", "conntrackID")
    ] == values
    assert list(record["original"]) == ["sourceIP", "destinationIP"]
    assert "counters" not in record


@pytest.mark.parametrize("line", [ROUTED, "", "WARNING: We have hit ENOBUFS!"])
def test_only_translated_connections_are_flows(line):
    assert flows.parse(line) is None


def including(*rules):
    return {"filters": {"include": rules}}


@pytest.mark.parametrize(
    ("settings", "logged"),
    [
        ({}, True),
        ({"events": ["start"]}, False),
        ({"events": ["end"], "filters": {}}, True),
        (including({"protocols": ["udp", "tcp"], "natTypes": ["snat"], "addressFamilies": ["ipv4"]}), True),
        (including({"protocols": ["tcp"], "natTypes": ["snat_dnat"]}), False),
        (including({"addressFamilies": ["ipv6"]}, {"protocols": ["tcp"]}), True),
        (including({"original": {"sourceCIDRs": ["fd00::/8", "10.16.0.0/16"]}}), True),
        (including({"translated": {"sourceCIDRs": ["10.16.0.0/16"]}}), False),
        (including({"original": {"destinationCIDRs": ["192.0.2.0/24"]}}), False),
        (including({"original": {"destinationPorts": [{"start": 1, "end": 2}, {"start": 443, "end": 443}]}}), True),
        (including({"original": {"destinationPorts": [{"start": 80, "end": 442}]}}), False),
        (including({"translated": {"sourcePorts": [{"start": 1026, "end": 65535}]}}), False),
        ({"filters": {"include": [{}], "exclude": [{"protocols": ["udp"]}, {"protocols": ["tcp"]}]}}, False),
        ({"filters": {"exclude": [{"protocols": ["udp"]}]}}, True),
    ],
    ids=str,
)
def test_filters(settings, logged):
    assert flows.is_logged(msgspec.convert(settings, FlowLog), flows.parse(TCP), "end") == logged


@pytest.mark.parametrize(
    ("limit", "rate", "burst"), [(None, 100, 1000), (RateLimit(records_per_second=2, burst=5), 2, 5)]
)
def test_the_log_takes_a_burst_and_then_its_rate(limit, rate, burst):
    bucket = flows.TokenBucket(limit, 50)
    assert [sum(bucket.take(now) for _ in range(2000)) for now in (50, 51, 5000)] == [burst, rate, burst]
