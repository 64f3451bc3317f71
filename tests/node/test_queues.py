"""Queueing disciplines of a pod's interface, under a running connection."""

from __future__ import annotations

import socket
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import suppress

import pytest
from rig import Sandbox, inside, run

from ovnbridge.node.linux.tc import Rate, Shape, counters, shape

pytestmark = pytest.mark.root
MEGABIT = 125_000


@pytest.fixture
def pair(sandboxes: Callable[[], Sandbox]) -> Iterator[Sandbox]:
    """A pod's namespace whose interface has its other end here, in a node's."""
    node, pod = sandboxes(), sandboxes()
    run("ip", "-n", node.name, "link", "add", "host", "type", "veth", "peer", "name", "eth0", "netns", pod.name)
    for name, link, address in ((node.name, "host", "10.0.0.1/24"), (pod.name, "eth0", "10.0.0.2/24")):
        run("ip", "-n", name, "addr", "add", address, "dev", link)
        run("ip", "-n", name, "link", "set", link, "up")
    with inside(node.name):
        yield pod


@pytest.mark.parametrize(("before", "direction"), [(40, "ingress"), (4000, "egress")])
def test_a_busy_connection_follows_a_lower_rate(pair: Sandbox, before: int, direction: str) -> None:
    """The kernel's bucket stops for ever when something waits that is larger than the new one."""

    def limit(megabits: int) -> None:
        shape("host", pair.path, Shape(**{direction: Rate(megabits * MEGABIT)}))

    limit(before)
    with inside(pair.name):
        server = socket.create_server(("10.0.0.2", 9000))
    client = socket.create_connection(("10.0.0.2", 9000))
    inner, _ = server.accept()
    source, target = (client, inner) if direction == "ingress" else (inner, client)
    target.settimeout(5)

    def send() -> None:
        with suppress(OSError):
            while True:
                source.send(bytes(1 << 18))

    def passed(seconds: float) -> float:
        """Bytes a second on the wire meanwhile."""
        begin, before = counters()
        while time.monotonic() < begin + seconds:
            target.recv(1 << 20)
        end, after = counters()
        way = ("egress", "ingress").index(direction)
        return (after["host"][way] - before["host"][way]) / (end - begin)

    sender = threading.Thread(target=send)
    sender.start()
    try:
        assert passed(0.5)
        limit(2)
        passed(1)
        assert passed(1) < 2 * MEGABIT * 1.2
        limit(1)
        passed(1)
        assert passed(1) < MEGABIT * 1.2
    finally:
        for end in (source, target):
            end.shutdown(socket.SHUT_RDWR)
            end.close()
        sender.join()
        server.close()
