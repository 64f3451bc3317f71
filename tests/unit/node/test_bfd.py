"""The BFD speaker of `ovnext0`, against the packet format and the state machine of RFC 5880."""

from __future__ import annotations

import pytest

from ovnbridge.node.linux.bfd import ADMIN_DOWN, DOWN, INIT, UP, Control, Session, Timers, decode

POLL, FINAL = 0x20, 0x10
# What ovn-controller sends first: Down, multiplier 3, and intervals of 100 ms.
FIRST = bytes.fromhex("20400318 751c9d50 00000000 000186a0 000186a0 00000000")


def from_peer(state, flags=0, mine=7):
    return Control(state, flags, 3, mine, 1, 100_000, 200_000)


def session_in(state):
    session = Session(Timers(100_000, 100_000, 3))
    for step in {DOWN: (), INIT: (DOWN,), UP: (DOWN, UP)}[state]:
        session.receive(from_peer(step))
    return session


def test_the_packet_format():
    assert decode(FIRST) == Control(DOWN, 0, 3, 0x751C9D50, 0, 100_000, 100_000)
    assert decode(FIRST).encode() == FIRST


@pytest.mark.parametrize(
    ("offset", "value"),
    [(0, 0x40), (1, 0x44), (1, 0x41), (1, 0xC0), (2, 0), (3, 23), (3, 25)],
    ids=["version", "authentication", "multipoint", "up without discriminator", "multiplier", "short", "long"],
)
def test_invalid_packets_are_discarded(offset, value):
    assert decode(FIRST[:offset] + bytes([value]) + FIRST[offset + 1 :]) is None
    assert decode(FIRST[:-1]) is None


@pytest.mark.parametrize(
    ("state", "after"),
    [
        (DOWN, {ADMIN_DOWN: DOWN, DOWN: INIT, INIT: UP, UP: DOWN}),
        (INIT, {ADMIN_DOWN: DOWN, DOWN: INIT, INIT: UP, UP: UP}),
        (UP, {ADMIN_DOWN: DOWN, DOWN: DOWN, INIT: UP, UP: UP}),
    ],
)
def test_the_state_machine_of_section_6_2(state, after):
    for received, wanted in after.items():
        session = session_in(state)
        session.receive(from_peer(received))
        assert session.state == wanted


def test_a_session_polls_until_its_faster_interval_is_confirmed():
    assert session_in(INIT).packet().min_tx == 1_000_000
    session = session_in(UP)
    assert (session.packet().flags, session.packet().min_tx) == (POLL, 100_000)
    session.receive(from_peer(UP, FINAL))
    assert session.packet().flags == 0
    assert 0.15 <= session.interval <= 0.2
    assert session.detection_time == pytest.approx(0.3)


def test_a_peer_that_restarts_with_a_new_discriminator_comes_up_again():
    session = session_in(UP)
    for state in (DOWN, DOWN, UP):
        session.receive(from_peer(state, mine=8))
    assert (session.state, session.packet().yours) == (UP, 8)
