"""The timers of a NAT replica, with the real election and heartbeats. The test plays the other replica."""

from __future__ import annotations

import asyncio
import itertools
import socket
from contextlib import asynccontextmanager

import pytest

from ovnbridge.gateway.nat import failover, heartbeats
from ovnbridge.gateway.nat.election import Heartbeat
from ovnbridge.model.nat_gateway import Failover, Plan, Replica, ReplicaConfig
from tests.support.virtual_time import CLOCK, in_virtual_time, now

INTERVAL = 0.5
DETECTION = 3 * INTERVAL
KEY = "key"


class Link(socket.socket):
    """One end of a socket pair, in place of a packet socket."""

    def setsockopt(self, *_):
        pass

    def sendto(self, payload, _):
        self.sent.append((now(), heartbeats.decode(payload, KEY)))


class Idle:
    """Stands in for conntrackd and the addresses."""

    problem = ""

    def __init__(self, *_):
        self.commits = []

    async def run(self, *_):
        await asyncio.Event().wait()

    async def commit(self):
        self.commits.append(now())

    async def follow(self, *_, **__):
        return True

    publish = follow


class Scene:
    def __init__(self, monkeypatch):
        self.links, self.far_ends = {}, {}
        self.conntrackd = Idle()
        for module in (failover, heartbeats):
            monkeypatch.setattr(module, "time", CLOCK)
        monkeypatch.setattr(failover, "Conntrackd", lambda: self.conntrackd)
        monkeypatch.setattr(failover, "FloatingAddresses", Idle)
        monkeypatch.setattr(heartbeats.Heartbeats, "_open", lambda beats, link: self.open(beats, link))
        monkeypatch.setattr(socket, "if_nametoindex", lambda _: 1)

    def open(self, beats, name):
        near, self.far_ends[name] = socket.socketpair(type=socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        link = self.links[name] = Link(fileno=near.detach())
        link.setblocking(False)
        link.sent = []
        asyncio.get_running_loop().add_reader(link, beats._read, name)
        return link

    @asynccontextmanager
    async def replica(self):
        replicas = tuple(Replica(pod=str(n), lan=(f"10.0.1.{n}",), mac=f"02:00:00:00:00:0{n}") for n in (1, 2))
        settings = Failover(key=KEY, interval=int(1000 * INTERVAL), multiplier=3, replicas=replicas)
        plan = Plan(workload="g", pod="1", lan=("10.0.1.254",), failover=settings)
        replica = failover.NatFailover(ReplicaConfig(plan=plan, inner="eth0", outer="net1"))
        task = asyncio.create_task(replica.run())
        try:
            yield replica
        finally:
            task.cancel()
            await asyncio.wait([task])
            for end in self.far_ends.values():
                end.close()

    async def other_is_active(self, seconds, term, link="eth0"):
        """Send heartbeats for some time, and return just after the last one."""
        for number in range(round(seconds / INTERVAL) + 1):
            await asyncio.sleep(INTERVAL if number else 0)
            self.far_ends[link].send(heartbeats.encode(Heartbeat(sender=1, active=True, term=term), KEY))
        await asyncio.sleep(0.001)


@pytest.fixture
def scene(monkeypatch):
    return Scene(monkeypatch)


@in_virtual_time
async def test_a_lone_replica_listens_for_three_seconds_and_then_keeps_sending(scene):
    async with scene.replica() as replica:
        await asyncio.sleep(2.9)
        assert not replica.status().active
        await asyncio.sleep(0.1 + INTERVAL)
        assert replica.status().active
        await asyncio.sleep(60)
    for link in scene.links.values():
        times = [time for time, _ in link.sent]
        assert max(later - earlier for earlier, later in itertools.pairwise(times)) < INTERVAL
        assert len(times) < 64 / INTERVAL * 1.2
        assert link.sent[-1][1].leaving


@pytest.mark.parametrize("link", ["eth0", "net1"])
@in_virtual_time
async def test_the_standby_takes_over_after_each_detection_time_with_its_connections_committed(scene, link):
    async with scene.replica() as replica:
        for term in (1, 3, 5):
            await scene.other_is_active(20, term, link)
            assert ("does not hear the other replica in the VPC" in replica.status().warning) == (link == "net1")
            scene.conntrackd.commits.clear()
            await asyncio.sleep(DETECTION - 0.01)
            assert (replica.status().active, len(scene.conntrackd.commits)) == (False, 1)
            await asyncio.sleep(0.02)
            assert (replica.status().active, replica.status().term) == (True, term + 1)


@in_virtual_time
async def test_late_heartbeats_cause_at_most_one_commit_in_fifteen_seconds(scene):
    async with scene.replica() as replica:
        for _ in range(50):
            await scene.other_is_active(0, 1)
            await asyncio.sleep(1)
        assert not replica.status().active
    assert len(scene.conntrackd.commits) == 4


@in_virtual_time
async def test_an_uplink_counts_as_lost_for_five_seconds_after_each_failed_check(scene):
    async with scene.replica() as replica:
        for _ in range(2):
            replica._on_uplink(False)
            await scene.other_is_active(4.5, 1)
            assert "external gateway does not answer" in replica.status().warning
            await scene.other_is_active(1.5, 1)
            assert replica.status().warning == ""
