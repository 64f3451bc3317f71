"""What random scripts have found, with the few actions that it takes. Paste the lines of a failure's log here."""

from __future__ import annotations

from collections.abc import Sequence

import pytest

from tests.faults.full_cluster import FullCluster
from tests.faults.harness import Action, Harness
from tests.faults.shrink import shrink

_FULL = [("pod", "b", f"p{number}", "node-1") for number in range(12)]

REPLAYS: dict[str, list[Action]] = {
    # The lease of a deleted pod was deleted, and before the controller heard of it, a new pod of that name got it.
    "namesake of a pod whose lease is being deleted": [
        *_FULL,
        ("settle",),
        *[("namesake", "b", f"p{number}", "node-2") for number in range(12)],
        ("settle",),
    ],
}


@pytest.mark.parametrize("name", REPLAYS)
async def test_replay(name: str) -> None:
    async with Harness() as harness:
        await harness.run(REPLAYS[name])


async def test_a_restored_port_without_a_pod_gets_the_address_of_its_ip_object() -> None:
    """The backup has web-0 with the address that web-1 has now."""
    first = [("member", "web", 0, "node-1"), ("settle",)]
    second = [("member", "web", 1, "node-1"), ("settle",)]
    async with FullCluster() as harness:
        await harness.run([("scale", "web", 2), *first, ("backup_nb",), ("scale", "web", 0), ("settle",)])
        await harness.run([("kill", 0), ("scale", "web", 2), *second, *first, ("delete", "d", "web-0"), ("settle",)])
        await harness.run([("restore_nb",), ("settle",)])
        lease = harness.leases()["web-0.d"]
        ports = (await harness.rows("Logical_Switch_Port"))["Logical_Switch_Port"]
        addresses = {port["name"]: port["addresses"] for port in ports}
        assert addresses["web-0.d"] == f"{lease['macAddress']} {lease['v4IpAddress']}"


@pytest.mark.slow
async def test_the_raft_leader_is_killed_during_a_pause() -> None:
    async with Harness(raft=True) as harness:
        await harness.run([("settle",), ("pause_nb", 0.3), ("kill_nb_leader",), *_FULL, ("settle",)])
        assert "p0.b" in harness.leases()


async def test_shrinking_finds_the_culprits() -> None:
    script = [("wait", number) for number in range(40)]

    async def fails(candidate: Sequence[Action]) -> bool:
        return {("wait", 3), ("wait", 31)} <= set(candidate)

    assert await shrink(script, fails) == [("wait", 3), ("wait", 31)]
