"""The IPFIX decoder: RFC 7011's forms, its limits, and random input. The lab's tests give it real messages."""

from __future__ import annotations

import random
import struct
import tracemalloc
from ipaddress import ip_address

import pytest
from hypothesis import given
from hypothesis import strategies as st
from ipfix_messages import EXPORTED, IPV4_TCP, a_set, message, tcp_record, template, variable

from ovnbridge.node.flows.ipfix import MAX_FIELDS, MAX_LAYOUTS, MAX_MESSAGE_LENGTH, MAX_TEMPLATES, Decoder

VALID = message(template(256), a_set(256, tcp_record(7)))


def taught(domain=1):
    decoder = Decoder()
    assert decoder.decode(message(template(256), domain=domain)) == []
    return decoder


def test_a_record_has_its_fields():
    (found,) = taught().decode(message(a_set(256, tcp_record(7, "10.1.2.3", "10.4.5.6", (1234, 443), 9, age=500))))
    assert found._asdict() == {
        "point": 7,
        "source": bytes([10, 1, 2, 3]),
        "destination": bytes([10, 4, 5, 6]),
        "protocol": 6,
        "source_port": 1234,
        "destination_port": 443,
        "packets": 9,
        "age": 500,
        "domain": 1,
        "exported": EXPORTED,
        "syns": 0,
        "acks": 0,
    }


@pytest.mark.parametrize("length", [0, 1, 254, 255, 1000])
def test_records_of_one_set_follow_variable_fields_and_precede_padding(length):
    records = [tcp_record(point, name=b"x" * length) for point in (1, 2, 3)]
    assert [one.point for one in taught().decode(message(a_set(256, *records, b"\0\0\0")))] == [1, 2, 3]


def test_ipv6_reduced_sizes_and_elements_of_an_enterprise():
    fields = ((138, 4, 6876), (138, 2), (27, 16), (28, 16), (2, 1), (8, 0xFFFF, 6876))
    ends = ip_address("fd00::1").packed, ip_address("fd00::2").packed
    record = struct.pack("!IH", 99, 5) + b"".join(ends) + b"\x03" + variable(b"abcd")
    (found,) = Decoder().decode(message(template(300, fields), a_set(300, record)))
    assert (found.point, found.source, found.destination, found.packets, found.source_port) == (5, *ends, 3, 0)


def test_a_template_belongs_to_its_observation_domain():
    decoder = taught(domain=1)
    assert decoder.decode(message(a_set(256, tcp_record(7)), domain=2)) == []
    assert (decoder.without_template, decoder.malformed) == (1, 0)


def test_the_records_of_an_options_template_are_skipped():
    options = a_set(3, struct.pack("!HHHHHHH", 400, 2, 1, 144, 4, 41, 8), b"\0\0")
    decoder = Decoder()
    assert decoder.decode(message(options, a_set(400, bytes(12)))) == []
    assert (decoder.without_template, decoder.malformed) == (0, 0)


@pytest.mark.parametrize(
    "bad",
    [
        b"",
        VALID[:-1],
        VALID + b"\0",
        b"\0\x09" + VALID[2:],
        message(struct.pack("!HH", 256, 0)),
        message(struct.pack("!HH", 256, 100)),
        message(a_set(5)),
        message(template(255)),
        message(template(256, [(1, 0)])),
        message(template(256, [(1, 1)] * (MAX_FIELDS + 1))),
        message(a_set(2, struct.pack("!HHHH", 256, 2, 1, 1))),
        message(template(256), a_set(256, tcp_record(7)[:10] + b"\xf0" + bytes(40))),
        message(template(256), a_set(256, *[tcp_record(7)] * (MAX_MESSAGE_LENGTH // len(tcp_record(7))))),
    ],
    ids=lambda bad: f"{len(bad)}-bytes",
)
def test_a_malformed_or_oversized_message_is_counted_and_the_next_is_read(bad):
    decoder = Decoder()
    assert (decoder.decode(bad), decoder.malformed) == ([], 1)
    assert [one.point for one in decoder.decode(VALID)] == [7]


def test_the_oldest_template_makes_room():
    decoder = Decoder()
    for domain in range(MAX_TEMPLATES // 128 + 1):
        decoder.decode(message(*(template(256 + n, [(138, 4)]) for n in range(128)), domain=domain))
    assert decoder.size == (MAX_TEMPLATES, 1)
    assert not decoder.decode(message(a_set(256, bytes(4)), domain=0))
    assert decoder.decode(message(a_set(256, bytes(4)), domain=1))


@pytest.mark.slow
def test_the_largest_distinct_templates_take_less_than_32_mib():
    decoder = Decoder()
    tracemalloc.start()
    for number in range(2 * MAX_LAYOUTS):
        fields = [(1, number + 1), *[(82, 0xFFFF)] * (MAX_FIELDS - 1)]
        decoder.decode(message(template(256, fields), domain=number))
        assert decoder.size[1] <= MAX_LAYOUTS
    _, peak = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    assert not decoder.malformed
    assert peak < 32 << 20


def check_any(decoder, data):
    found = decoder.decode(data)
    assert len(found) <= len(data)
    assert all(len(one.source) in (0, 4, 16) and 0 <= one.destination_port <= 65535 for one in found)
    assert decoder.size <= (MAX_TEMPLATES, MAX_LAYOUTS)
    return found


@given(st.randoms(use_true_random=True))
def test_fuzzed_messages_raise_nothing_and_leave_the_decoder_usable(chance: random.Random):
    """Each example is 500 messages: valid ones with changed bytes, and random records of random templates."""
    decoder, decoded = taught(), 0
    elements = [element for element, _ in IPV4_TCP] + [27, 28]
    for _ in range(250):
        data = bytearray(VALID)
        for _ in range(chance.randint(1, 6)):
            at = chance.randrange(len(data))
            data[at : at + chance.randint(0, 2)] = chance.choice([b"", b"\0", b"\xff\xff", chance.randbytes(2)])
        if chance.random() < 0.9:
            data[:4] = struct.pack("!HH", 10, len(data))
        decoded += len(check_any(decoder, bytes(data)))
        lengths = (0, 1, 1, 2, 2, 3, 4, 4, 8, 16, 300, 0xFFFF)
        fields = [(chance.choice(elements), chance.choice(lengths)) for _ in range(chance.randint(0, 8))]
        records = a_set(257, chance.randbytes(chance.randint(0, 200)))
        decoded += len(check_any(decoder, message(template(257, fields), records)))
    assert decoded
    assert decoder.malformed
    assert [one.point for one in decoder.decode(VALID)] == [7]
