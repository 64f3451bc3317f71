"""A node sends neighbour advertisements each time that an IPv6 EIP arrives on it, and none after it has left."""

from __future__ import annotations

import asyncio
import ipaddress

from ovnbridge.model.crd.codec import convert
from ovnbridge.model.external_gateway import RESIDENTS, Resident, Residents, to_text
from ovnbridge.model.kube import Node
from ovnbridge.model.resource import NODE
from ovnbridge.node.cluster import ClusterView
from ovnbridge.node.provider import neighbours
from tests.support.virtual_time import in_virtual_time

STAYS, MOVES = "fd00::1", "fd00::2"
TARGET_ADDRESS = slice(62, 78)
"""After the headers of Ethernet and IPv6, and eight bytes of the advertisement (RFC 4861, 4.4)."""


@in_virtual_time
async def test_an_eip_that_returns_is_advertised_again(monkeypatch):
    cluster = ClusterView("n1")
    advertised = []

    async def send(link, frames, **_):
        advertised.extend(str(ipaddress.ip_address(frame[TARGET_ADDRESS])) for frame in frames)

    async def advertised_with(*eips, seconds=60):
        residents = Residents(tuple(Resident("external", "02:00:00:00:00:01", eip) for eip in eips))
        metadata = {"name": "n1", "annotations": {RESIDENTS: to_text(residents)}}
        advertised.clear()
        cluster.apply(NODE, "n1", convert({"metadata": metadata}, Node))
        await asyncio.sleep(seconds)
        return set(advertised)

    monkeypatch.setattr(neighbours, "_send", send)
    monkeypatch.setattr(neighbours.Neighbours, "_link", lambda _, name: neighbours._Link(name, "br-net1", 0, 2))
    task = asyncio.create_task(neighbours.Neighbours(cluster).run())
    assert await advertised_with(STAYS, MOVES) == {STAYS, MOVES}
    assert await advertised_with(STAYS) == set()
    assert await advertised_with(STAYS, MOVES, seconds=0.5) == {MOVES}
    assert await advertised_with(STAYS) == set()
    assert await advertised_with() == set()
    assert await advertised_with(STAYS) == {STAYS}
    assert task.cancel()
