"""Counts what the nodes' kernels do for a path. No count depends on the clock."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

from ovnbridge_lab.dataplane.paths import OpenPath
from ovnbridge_lab.dataplane.places import Place
from ovnbridge_lab.dataplane.ring import Ring
from ovnbridge_lab.dataplane.site import Site

_CHUNK_BYTES: Final = 512 << 10
_CHUNKS: Final = 16
CONNECTIONS: Final = 50


def packets_for_a_gib(ring: Ring, opened: OpenPath, sender: Place) -> float:
    """Return how many packets a host sends into the underlay for a GiB of a stream whose window has opened."""
    chunks = opened.burst(_CHUNK_BYTES) * _CHUNKS
    ring.run(chunks)
    before = sender.packets_sent("eth0", "eth1")
    ring.run(chunks)
    return (sender.packets_sent("eth0", "eth1") - before) * (1 << 30) / (_CHUNK_BYTES * _CHUNKS)


def entries_of_a_connection(ring: Ring, opened: OpenPath, nodes: list[Place]) -> float:
    """Return the conntrack entries that a connection leaves on all nodes, with those of its tunnel packets."""
    ports = {opened.path.port, opened.path.server_port, 6081}
    before = _entries(nodes, ports)
    _connect(ring, opened)
    return len(_entries(nodes, ports) - before) / CONNECTIONS


async def upcalls_of_a_connection(ring: Ring, opened: OpenPath, site: Site) -> float:
    """Return the upcalls of each further connection between the same two ends."""
    for _ in range(3):  # A Service has a flow for each bucket of its hash.
        _connect(ring, opened)
    before = await site.upcalls()
    for _ in range(2):
        _connect(ring, opened)
    return (await site.upcalls() - before) / (2 * CONNECTIONS)


def _connect(ring: Ring, opened: OpenPath) -> None:
    with opened.as_client():
        ring.run(opened.connection() * CONNECTIONS)


def _entries(nodes: Iterable[Place], ports: set[int]) -> set[tuple[object, ...]]:
    found = set()
    for node in nodes:
        for line in node.read("nf_conntrack").splitlines():
            if not ports.isdisjoint(map(int, re.findall(r"dport=(\d+)", line)[:1])):
                found.add((node, *re.findall(r"(?:src|dst|port|zone\S*)=\S+", line)))
    return found
