"""The connections of `verify`, against its own server on a real link with planted faults."""

from __future__ import annotations

import asyncio
import subprocess
import sys

import pytest
from rig import inside, run

from ovnbridge.probe import attempts
from ovnbridge.probe.attempts import LOSSY, OPEN, REFUSED, SILENT, Attempt
from tests.support.waiting import wait_until

pytestmark = pytest.mark.root
SERVER, SERVER_6 = "192.0.2.2", "2001:db8::2"


@pytest.fixture
def link(sandboxes, monkeypatch):
    """Return a function that makes attempts while the server drops some packets."""

    def outcomes(*asked, drops=""):
        with inside(server.name):
            run("nft", "flush ruleset")
            if drops:
                run("nft", f"table inet fault {{ chain in {{ type filter hook input priority 0; {drops} drop; }}; }}")
        with inside(client.name):
            return asyncio.run(attempts.outcomes(asked))

    monkeypatch.setattr(attempts, "_DATAGRAM_SECONDS", 0.2)
    client, server = sandboxes(), sandboxes()
    run(
        "ip",
        "-n",
        client.name,
        "link",
        "add",
        "eth0",
        "mtu",
        "1400",
        "type",
        "veth",
        "peer",
        "eth0",
        "netns",
        server.name,
    )
    for number, end in enumerate((client, server), 1):
        run("ip", "-n", end.name, "address", "add", f"192.0.2.{number}/24", "dev", "eth0")
        run("ip", "-n", end.name, "address", "add", f"2001:db8::{number}/64", "dev", "eth0", "nodad")
        run("ip", "-n", end.name, "link", "set", "eth0", "up", "mtu", "1400")
    with inside(server.name):
        process = subprocess.Popen([sys.executable, "-m", "ovnbridge.probe.answers", "8100", "8101", "a/b", "8102"])
    wait_until(lambda: outcomes(Attempt("udp", SERVER_6, 8101))[0].state == OPEN, "the server answers")
    yield outcomes
    process.kill()
    process.wait()


def test_a_healthy_link_and_each_fault(link, monkeypatch):
    for host in (SERVER, SERVER_6):
        asked = [Attempt("tcp", host, 8102), Attempt("stream", host, 8100), Attempt("large", host, 8101)]
        found = link(*asked, Attempt("connect", host, 8100), Attempt("tcp", host, 1), Attempt("udp", host, 1))
        assert [(one.state, one.answer) for one in found] == [
            *((OPEN, "a/b"),) * 2,
            *((OPEN, ""),) * 2,
            (REFUSED, ""),
            (SILENT, ""),
        ]
    found = link(*(Attempt("large", host, 8101) for host in (SERVER, SERVER_6)), drops="meta length > 1300")
    assert [(one.state, one.answer) for one in found] == [(LOSSY, "1300")] * 2
    monkeypatch.setattr(attempts, "_STREAM_SECONDS", 2.0)
    monkeypatch.setattr(attempts, "SECONDS", 1.0)
    stream, large = link(Attempt("stream", SERVER, 8100), Attempt("large", SERVER, 8101), drops="meta length > 1400")
    assert (stream.state, large.state) == (LOSSY, OPEN), "only offloaded packets are longer than the MTU"
    silent = link(Attempt("tcp", SERVER, 8100), Attempt("large", SERVER, 8101), drops="meta nfproto ipv4")
    assert [one.state for one in silent] == [SILENT] * 2
