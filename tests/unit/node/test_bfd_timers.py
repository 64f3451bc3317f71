"""The timers of BFD sessions (RFC 5880, sections 6.8.3 to 6.8.7), and the check of the TTL (RFC 5881, section 5)."""

from __future__ import annotations

import asyncio
import itertools
import socket
from contextlib import closing

import pytest

from ovnbridge.gateway.egress.election import Peer
from ovnbridge.gateway.egress.failover import Sessions
from ovnbridge.model.egress_plan import Failover, Member
from ovnbridge.node.linux import bfd
from tests.support.virtual_time import in_virtual_time, now

PEER = "127.0.0.1"


class Wire:
    """The sockets of an endpoint. It receives on the loopback interface, and its packets are recorded."""

    def __init__(self, monkeypatch):
        monkeypatch.setattr(bfd, "PORT", 0)
        monkeypatch.setattr(bfd, "_SOURCE_PORT", 0)
        self.incoming, unused = bfd.open_sockets(PEER)
        unused.close()
        self.sent = []

    def sendto(self, data, _):
        self.sent.append((now(), bfd.decode(data)))

    def close(self):
        pass

    async def receive(self, state, *, min_tx=200_000, min_rx=300_000, ttl=255):
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as peer:
            peer.setsockopt(socket.IPPROTO_IP, socket.IP_TTL, ttl)
            peer.sendto(bfd.Control(state, 0, 4, 7, 9, min_tx, min_rx).encode(), self.incoming.getsockname())
        await asyncio.sleep(0.001)

    def intervals(self):
        return [later - earlier for (earlier, _), (later, _) in itertools.pairwise(self.sent)]


@pytest.fixture
def wire(monkeypatch):
    wire = Wire(monkeypatch)
    with wire.incoming:
        yield wire


def speaker_on(wire):
    speaker = bfd.Speaker((wire.incoming, wire), bfd.Timers(100_000, 100_000, 3))
    speaker.peers = {PEER}
    return speaker


@pytest.mark.parametrize(("peers_interval", "detection_seconds"), [(200_000, 0.8), (50_000, 0.4)])
@in_virtual_time
async def test_a_session_goes_down_after_each_detection_time(wire, peers_interval, detection_seconds):
    with closing(speaker_on(wire)) as speaker:
        for _ in range(2):
            for _ in range(3):
                await wire.receive(bfd.INIT, min_tx=peers_interval)
                await asyncio.sleep(detection_seconds - 0.01)
                assert speaker.sessions[PEER].state == bfd.UP
            await asyncio.sleep(0.02)
            assert (speaker.sessions, wire.sent[-1][1].state) == ({}, bfd.DOWN)
            wire.sent.clear()
            await asyncio.sleep(10)
            assert wire.sent == []


@pytest.mark.parametrize(
    ("state", "peers_minimum", "seconds"), [(bfd.INIT, 300_000, 0.3), (bfd.INIT, 1000, 0.1), (bfd.DOWN, 1000, 1.0)]
)
@in_virtual_time
async def test_packets_follow_the_slower_side_with_jitter(wire, state, peers_minimum, seconds):
    with closing(speaker_on(wire)):
        await wire.receive(state, min_tx=10_000_000, min_rx=peers_minimum)
        await asyncio.sleep(20 * seconds)
        assert len(wire.sent) > 20
        assert all(0.749 * seconds <= interval <= 0.901 * seconds for interval in wire.intervals())


@in_virtual_time
async def test_a_routed_packet_or_one_of_a_stranger_opens_no_session(wire):
    with closing(speaker_on(wire)) as speaker:
        await wire.receive(bfd.INIT, ttl=254)
        speaker.peers = set()
        await wire.receive(bfd.INIT)
        assert (speaker.sessions, wire.sent) == ({}, [])


@in_virtual_time
async def test_an_egress_replica_notices_each_silence_and_each_return(wire, monkeypatch):
    monkeypatch.setattr(bfd, "open_sockets", lambda _: (wire.incoming, wire))
    own, other = (Member(address=address, next_hops=()) for address in ("127.0.0.2", PEER))
    states = []
    plan = Failover(own=own, peers=(other,), min_tx=100, min_rx=100, multiplier=3)
    with closing(Sessions(plan, lambda: states.append(sessions.states[PEER]))) as sessions:
        await asyncio.sleep(2)
        assert states == []
        await asyncio.sleep(120)
        assert states == [Peer.SILENT]
        for state, expected in ((bfd.INIT, Peer.UP), (bfd.ADMIN_DOWN, Peer.WITHDRAWN), (bfd.INIT, Peer.UP)):
            states.clear()
            await wire.receive(state)
            await asyncio.sleep(0.79)
            assert states == [expected]
            await asyncio.sleep(0.02)
            assert states == [expected, Peer.SILENT]
        wire.sent.clear()
        await asyncio.sleep(5)
        assert len(wire.sent) >= 5, "it keeps calling a silent replica"
