"""Kills the controller at random points, while the API server and the databases fail too."""

from __future__ import annotations

import os
import random
import time

import pytest

from tests.faults.full_cluster import SETS, FullCluster
from tests.faults.full_cluster_scripts import change
from tests.faults.plan_harness import PlanHarness
from tests.faults.scripts import draw


def _seed(usual: int | None = None) -> int:
    return int(os.environ.get("OVNBRIDGE_SEED") or usual or random.SystemRandom().randrange(1 << 32))


async def _run(seed: int, kills: int, *, raft: bool = False, everything: bool = False) -> None:
    print(f"OVNBRIDGE_SEED={seed}")
    started = time.monotonic()
    async with (FullCluster if everything else PlanHarness)(raft=raft) as harness:
        await harness.run(draw(seed, kills, raft=raft, more=change if everything else None))
        if not raft:
            await _compare_with_rebuilt(harness)
        print(f"{harness.kills} kills, {harness.observer.seen} writes seen, {time.monotonic() - started:.1f} s")
        assert harness.kills == kills


async def _compare_with_rebuilt(harness: PlanHarness) -> None:
    """What many half-done runs have left is what one makes from nothing."""
    if isinstance(harness, FullCluster):
        # Nothing could recreate these: the DHCP options that a set's port keeps of its last pod until the next one
        # comes, and the rows of a subnet whose VPC is gone.
        await harness.run([("put", "subnets", SETS, {"enableDHCP": False})])
        await harness.run([*(("put", "vpcs", f"v{number}", {}) for number in (1, 2, 3)), ("settle",)])
    before = await harness.snapshot()
    await harness.run([("empty_nb",), ("settle",)])
    assert await harness.snapshot_when(before) == before


@pytest.mark.parametrize(("kills", "everything", "usual"), [(12, True, 12)])
async def test_kills(kills: int, everything: bool, usual: int) -> None:
    """The same script in each run, though not the same moments; the slow ones draw others."""
    await _run(_seed(usual), kills, everything=everything)


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize("part", range(6))
async def test_a_thousand_kills(part: int) -> None:
    """More than 1,500: odd parts with all kinds of objects."""
    await _run(_seed() + part, 260, everything=bool(part % 2))


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize("everything", [False, True])
async def test_kills_with_raft(everything: bool) -> None:
    await _run(_seed(), 100, raft=True, everything=everything)


async def test_emptied_database_is_rebuilt() -> None:
    """NB is lost while the controller runs: the same rows come back without any restart."""
    async with PlanHarness() as harness:
        await harness.run([("pod", ns, f"p{n}", f"node-{n % 3 + 1}") for ns in "ab" for n in range(10)])
        await harness.run([("settle",)])
        before, leases = await harness.snapshot(), harness.leases()
        pid = harness.controller_pid
        await harness.run([("empty_nb",), ("settle",)])
        assert await harness.snapshot_when(before) == before
        assert harness.leases() == leases
        assert harness.controller_pid == pid
