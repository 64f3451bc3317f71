"""Whether a sample opened its connection. Open vSwitch adds each sampled SYN and ACK to totals of the exporter."""

from __future__ import annotations

import struct

import pytest
from ipfix_messages import IPV4_TCP, tcp_record
from recording_node import ALLOWED, recording

from ovnbridge.node.flows.classifier import Handshakes
from ovnbridge.node.flows.ipfix import Sample

REQUEST, REPLY, HIGH_PORTS = (40000, 80), (5432, 40000), (41000, 50051)


def sample(syns, acks, ports=REQUEST, *, source=b"\x0a\0\0\x01", protocol=6, packets=1, second=0):
    return Sample(ALLOWED, source, b"\x0a\0\0\x02", protocol, *ports, packets, 0, 1, 1000 + second, syns, acks)


@pytest.mark.parametrize(
    ("earlier", "last", "handshake"),
    [
        ([], sample(1, 0), "new"),
        ([], sample(0, 1, HIGH_PORTS), "midstream"),
        ([(7, 3)], sample(8, 3, REPLY), "new"),
        ([(7, 3)], sample(7, 4, HIGH_PORTS), "midstream"),
        ([(7, 3), (9, 3)], sample(8, 3, REPLY), "new"),
        ([(7, 3), (7, 9)], sample(7, 5, HIGH_PORTS), "midstream"),
        ([(7, 3), (8, 4)], sample(7, 4, REQUEST), "new"),
        ([(7, 3)], sample(8, 4, REPLY), "midstream"),
        ([(700, 30)], sample(1, 0, REPLY), "new"),
        ([], sample(2, 0, packets=2), "unanswered"),
        ([], sample(0, 0, (53, 40000), protocol=17), "midstream"),
        ([], sample(0, 0, (20000, 51820), protocol=17), "new"),
    ],
    ids=[
        "first SYN",
        "first ACK",
        "SYN from a low port",
        "ACK between high ports",
        "SYN out of order",
        "ACK out of order",
        "unknown with the ports of a request",
        "unknown with the ports of a reply",
        "new exporter",
        "two SYNs in one record",
        "DNS reply",
        "UDP behind NAT",
    ],
)
def test_the_total_that_grew_gives_the_flag(earlier, last, handshake):
    handshakes = Handshakes()
    for number, totals in enumerate(earlier):
        handshakes.of(sample(*totals, source=bytes([10, 1, 0, number])))
    assert handshakes.of(last) == handshake


@pytest.mark.parametrize(("seconds", "handshake"), [(1, "unanswered"), (2, "unanswered"), (60, "new")])
def test_a_syn_is_unanswered_if_the_same_one_came_just_before(seconds, handshake):
    handshakes = Handshakes()
    assert [handshakes.of(sample(1, 0)), handshakes.of(sample(2, 0, second=seconds))] == ["new", handshake]


async def test_the_totals_come_from_the_elements_218_and_222():
    def with_totals(syns, acks, source):
        return tcp_record(ALLOWED, source) + struct.pack("!QQ", syns, acks)

    async with recording() as node:
        records = with_totals(1, 0, "10.0.0.7"), with_totals(1, 1, "10.0.0.8")
        await node.record(*records, fields=(*IPV4_TCP, (218, 8), (222, 8)))
        assert [record.handshake for record in (await node.answer()).records] == ["new", "midstream"]
