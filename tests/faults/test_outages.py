"""One of the two servers is away for longer than the lease: who writes then, and what is lost (nothing).

Writes are what the servers are sent, seen on the way to them, not what the controller counts.
"""

from __future__ import annotations

import asyncio
import time

import pytest

from tests.faults.candidates import Election, Recorded
from tests.support.ovsdb import eventually, nbctl

LEASE = 6


async def _disturb(election: Election, stop: asyncio.Event) -> None:
    """Give the leader something to write to both servers, again and again."""
    number = 0
    while not stop.is_set():
        number += 1
        nbctl(election.servers[0], "--if-exists", "lsp-del", "before.a")
        election.recreate("a", "restless", f"node-{number % 3 + 1}")
        await asyncio.sleep(0.05)


def _fail_renewals(election: Election, leader: Recorded) -> None:
    election.api.faults.fail(500, None, r"^(PUT|GET) .*/leases/")


def _stop_answering(election: Election, leader: Recorded) -> None:
    leader.kubernetes.deliver_replies = False


@pytest.mark.parametrize("inject_fault", [_fail_renewals, _stop_answering])
async def test_a_leader_that_cannot_renew_stops_writing_within_the_lease(
    election: Election, inject_fault: object
) -> None:
    leader = await election.candidate("first", lease=LEASE)
    await leader.leading()
    election.pod("a", "before", "node-1")
    await election.settle()
    stop = asyncio.Event()
    disturbing = asyncio.create_task(_disturb(election, stop))
    begun = len(leader.written())
    await eventually(lambda: len(leader.written()) > begun + 20, "writing")
    inject_fault(election, leader)  # type: ignore[operator]
    lost = time.monotonic()
    assert await leader.ended() == 3
    # There was work until the end, and longer: 1 s is a third of what is left of the lease then.
    await asyncio.sleep(1.0)
    stop.set()
    await disturbing
    print(f"\nlast write {leader.written()[-1] - lost:.2f} s after the last renewal that could succeed")
    assert leader.written()[-1] > lost
    assert leader.written()[-1] < lost + LEASE
    assert leader.has_logged("LeadershipLost")

    # The kubelet starts it again; nothing is written as long as the server does not answer, and then all of it.
    again = time.monotonic()
    leader.kubernetes.requests = b""
    leader.spawn()
    election.pod("a", "meanwhile", "node-2")
    # It has read all it can get and asks for the lease, or waits for the first reply.
    asked = b"/leases/" if inject_fault is _fail_renewals else b"/pods"
    await eventually(lambda: asked in leader.kubernetes.requests, "an attempt", 60)
    assert leader.written()[-1] < again
    leader.kubernetes.deliver_replies = True
    leader.kubernetes.cut()
    await election.settle()
    await leader.leading()


async def test_nb_is_away_for_longer_than_the_lease(election: Election) -> None:
    """The leader keeps leading and allocating; what waits for NB reports it, and is written when NB is back."""
    leader = await election.candidate("first", lease=LEASE)
    await leader.leading()
    election.pod("a", "before", "node-1")
    await election.settle()
    election.servers[0].kill()
    gone = time.monotonic()
    election.pod("a", "meanwhile", "node-2")
    election.subnet("late", "10.150.0.0/24")
    election.delete("a", "before")
    await eventually(lambda: "meanwhile.a" in election.leases(), "an address", 30)
    await eventually(lambda: leader.kubernetes.renewals[-1] > gone + LEASE, "renewals", 60)

    (late,) = [subnet for subnet in election.objects("kubeovn.io", "subnets") if subnet["metadata"]["name"] == "late"]
    ready = [c for c in late.get("status", {}).get("conditions", ()) if c["type"] == "Ready" and c["status"] == "True"]
    assert not ready
    election.servers[0].start()
    await election.settle()
    assert leader.process.poll() is None
    assert not leader.has_logged("leadership ended")


async def test_a_backup_that_another_leader_wrote(election: Election) -> None:
    """Its epoch is not the leader's, who therefore ends as if deposed; the kubelet starts it again, and it brings the
    database up to date: an administrator only has to put the backup in place."""
    first, second = await election.pair(lease=LEASE)
    election.backup_nb()
    first.process.terminate()
    assert await first.ended() == 0
    election.pod("a", "after", "node-2")
    await election.settle()
    before = await election.snapshot()
    election.restore_nb()
    assert await second.ended() == 3
    assert second.has_logged("NB has a newer leader")
    second.spawn()
    await election.settle()
    assert await election.snapshot() == before
