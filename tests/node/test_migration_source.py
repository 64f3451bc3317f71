"""The source pod of a migration with `masquerade` sees the acknowledgement of data that left through the target."""

from __future__ import annotations

import contextlib
import select
import socket

import pytest
from rig import inside, run

from ovnbridge.node.cni.migration import translate_any_segment

CLIENT, POD, ROUTER, GUEST = "10.16.0.2", "10.16.0.3", "10.0.2.1", "10.0.2.2"
DNAT = f"table ip nat {{ chain in {{ type nat hook prerouting priority dstnat; ip daddr {POD} dnat to {GUEST}; }}; }}"
UNSEEN_REPLIES = f"""table ip unseen {{
    chain in {{ type filter hook prerouting priority raw; ip saddr {GUEST} notrack; }}
    chain out {{ type filter hook postrouting priority filter; ip saddr {GUEST} ip saddr set {POD}; }}
}}"""


def connect(launcher, own_address, peer, peer_address):
    launcher.ip("link", "add", peer.name, "up", "type", "veth", "peer", "name", "eth0", "netns", peer.name)
    launcher.ip("address", "add", f"{own_address}/24", "dev", peer.name)
    peer.ip("link", "set", "eth0", "up")
    peer.ip("address", "add", f"{peer_address}/24", "dev", "eth0")
    peer.ip("route", "add", "default", "via", own_address)


@pytest.mark.root
@pytest.mark.parametrize("is_prepared", [False, True])
def test_the_pod_resets_the_connection_unless_the_agent_prepared_it(sandboxes, is_prepared):
    client, launcher, guest = sandboxes(), sandboxes(), sandboxes()
    connect(launcher, POD, client, CLIENT)
    connect(launcher, ROUTER, guest, GUEST)
    with inside(launcher.name):
        run("sysctl", "net.ipv4.ip_forward=1")
        run("nft", DNAT)
    if is_prepared:
        translate_any_segment(launcher.path)
    with inside(guest.name):
        server = socket.create_server((GUEST, 7))
    with inside(client.name):
        connection = socket.create_connection((POD, 7), timeout=10)
    with server, connection, server.accept()[0] as accepted:
        with inside(launcher.name):
            run("nft", UNSEEN_REPLIES)
        accepted.send(b"from the target")
        assert connection.recv(99) == b"from the target"
        with contextlib.nullcontext() if is_prepared else pytest.raises(ConnectionError):
            connection.send(b"next")
            (readable,), _, _ = select.select([connection, accepted], [], [], 10)
            assert readable.recv(99) == b"next"
