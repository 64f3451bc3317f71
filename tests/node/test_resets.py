"""A client that only waits gets its reset from a real kernel, also if a segment is lost."""

from __future__ import annotations

import asyncio
import re
import socket
from contextlib import ExitStack

import pytest
from rig import inside, run

from ovnbridge.node.compile.machines import ENDED
from ovnbridge.node.handover import resets
from ovnbridge.node.linux import host_conntrack
from ovnbridge.node.linux.conntrack import Ends
from ovnbridge.node.linux.host_conntrack import HostEntry

pytestmark = pytest.mark.root

PORT = 30022
RULES = """table inet node {{
    chain ended {{
        type filter hook prerouting priority -160
        tcp dport {port} ct mark & {ended} != 0 ct state established reject with tcp reset
    }}
    chain loss {{
        type filter hook postrouting priority 0
        tcp sport {port} tcp sequence 1 counter numgen inc mod 100 < {lost} drop
    }}
}}"""
DAY = 24 * 3600


@pytest.fixture
def connect(sandboxes, monkeypatch):
    """Return a function that opens a connection in a node that loses the first segments of the agent."""

    def connected(host, lost):
        run("nft", RULES.format(port=PORT, ended=ENDED, lost=lost))
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        stack.enter_context(socket.create_server((host, PORT), family=family))
        client = stack.enter_context(socket.create_connection((host, PORT), timeout=5))
        ends = Ends(host, client.getsockname()[1], host, PORT)
        return client, HostEntry("tcp", ends, ends, ENDED, is_closed=True)

    monkeypatch.setattr(resets, "_PAUSES", (0, 0, 0))
    with inside(sandboxes().name), ExitStack() as stack:
        run("ip", "link", "set", "lo", "up")
        yield connected


async def end(entry):
    await host_conntrack.replace([(entry, entry)])
    await resets.provoke_clients([entry])


def segments():
    return int(re.search(r"counter packets (\d+)", run("nft", "list chain inet node loss"))[1])


@pytest.mark.parametrize("host", ["127.0.0.1", "::1"])
@pytest.mark.parametrize("lost", [0, 2])
def test_a_waiting_client_is_reset(connect, host, lost):
    client, entry = connect(host, lost)
    asyncio.run(end(entry))
    with pytest.raises(ConnectionResetError):
        client.recv(1)


def test_the_entry_outlasts_lost_segments_and_resets_the_clients_next_packet(connect):
    client, entry = connect("127.0.0.1", lost=3)
    asyncio.run(end(entry))
    assert segments() == 3
    assert int(run("conntrack", "-L", "--mark", str(ENDED)).split()[2]) > DAY
    client.send(b".")
    with pytest.raises(ConnectionResetError):
        client.recv(1)


def test_a_new_connection_from_the_same_port_gets_no_segment(connect):
    _, former = connect("127.0.0.1", lost=0)
    asyncio.run(resets.provoke_clients([former]))
    assert segments() == 0
