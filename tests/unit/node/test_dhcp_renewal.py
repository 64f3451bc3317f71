"""The renewal of DHCP leases: its timers, and each kind of reply (RFC 2131, sections 4.3.2 and 4.4.5)."""

from __future__ import annotations

import asyncio
import socket

import pytest

from ovnbridge.node.provider import dhcp
from tests.support.virtual_time import in_virtual_time, now

LEASE = dhcp.Lease("br-net1", "198.51.100.7", "02:00:00:00:00:07")
ACK = bytes([53, 1, 5])
NAK = bytes([53, 1, 6])


def lasting(seconds):
    return bytes([51, 4]) + seconds.to_bytes(4)


class Server:
    """Answers each request with the next of `replies`: its options, or None for silence. The last one repeats."""

    def __init__(self, monkeypatch):
        self.replies = []
        self.requests = []
        self.transaction = None
        server = self

        class Client(socket.socket):
            def __init__(self, *_):
                near, self.far = real_pair(type=socket.SOCK_DGRAM)
                super().__init__(fileno=near.detach())
                self.setblocking(False)

            def setsockopt(self, *_):
                pass

            bind = setsockopt

            def sendto(self, request, _):
                server.answer(request, self.far)

            def close(self):
                self.far.close()
                super().close()

        real_pair = socket.socketpair
        monkeypatch.setattr(dhcp, "socket", type("module", (), {**vars(socket), "socket": Client}))

    def answer(self, request, connection):
        self.requests.append(now())
        options = self.replies.pop(0) if len(self.replies) > 1 else self.replies[0]
        if options is not None:
            transaction = self.transaction or request[4:8]
            connection.send(b"\x02" + request[1:4] + transaction + request[8:240] + options + b"\xff")

    def times(self):
        return [round(time - self.requests[0]) for time in self.requests]


@pytest.fixture
def server(monkeypatch):
    return Server(monkeypatch)


@in_virtual_time
async def test_a_lease_is_renewed_at_half_of_its_time_until_it_is_given_up(server):
    server.replies = [ACK + lasting(600), b"\0\0" + lasting(100) + ACK, ACK + lasting(0), ACK + lasting(0xFFFFFFFF)]
    renewals = dhcp.Renewals(pytest.fail)
    for _ in range(2):
        renewals.keep([LEASE])
        await asyncio.sleep(50_000)
    renewals.keep([])
    await asyncio.sleep(1_000_000)
    assert server.times() == [0, 300, 350, 351, 86_751]


@pytest.mark.parametrize(
    ("reply", "transaction", "words"),
    [
        (NAK, None, "refuses"),
        (None, None, "no server answers"),
        (ACK, None, "no server answers"),
        (ACK + lasting(600), b"else", "no server answers"),
    ],
    ids=["refused", "silent", "no lease time", "another client's"],
)
@in_virtual_time
async def test_no_other_reply_counts_as_a_renewal(server, reply, transaction, words):
    server.replies, server.transaction = [reply], transaction
    with pytest.raises(dhcp.NotRenewed, match=words):
        await dhcp.renew(LEASE)


@in_virtual_time
async def test_each_series_of_failures_is_reported_once(server):
    server.replies = [None, ACK + lasting(200), NAK, NAK, ACK + lasting(200), NAK]
    warnings = []
    dhcp.Renewals(lambda _: warnings.append(round(now() - server.requests[0]))).keep([LEASE])
    await asyncio.sleep(400)
    assert server.times() == [0, 4, 104, 164, 224, 324, 384]
    assert warnings == [104, 324]
