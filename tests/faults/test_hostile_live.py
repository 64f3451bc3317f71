"""The running controller, a real NB server and the embedded API against hostile objects."""

from __future__ import annotations

import json

import pytest

from tests.faults.commands import command
from tests.faults.harness import Object
from tests.faults.hostile_harness import HostileHarness
from tests.support.cluster import Json, subnet, vpc
from tests.support.hostile_objects import hostile_objects

COUNT = 240


def silent(obj: Json, now: Object, warned: set[tuple[str, str, str]], ports: set[str], routers: set[str]) -> bool:
    """Whether an object neither works nor has an error reported on it."""
    kind, meta, status = obj["kind"], obj["metadata"], now.get("status") or {}
    output = {c["type"]: c["status"] for c in status.get("conditions") or ()} if kind != "Node" else {}
    if (kind, meta.get("namespace", ""), meta["name"]) in warned or output.get("Ready") == "False":
        return False
    if kind == "Pod":
        return f"{meta['name']}.{meta['namespace']}" not in ports
    if kind in ("Subnet", "IPPool"):
        return output.get("Ready") != "True"
    if kind == "Vpc":
        image = meta.get("labels", {}).get("ovn.kubernetes.io/vpc_external") == "true"
        return not image and meta["name"] not in routers
    if kind == "Vip":
        return not (status.get("v4ip") or status.get("v6ip") or status.get("mac"))
    return False


@pytest.mark.parametrize("seed", [1, *(pytest.param(s, marks=pytest.mark.slow) for s in range(2, 8))])
async def test_the_controller_survives_hostile_objects(seed: int) -> None:
    async with HostileHarness() as at:
        healthy = [
            vpc("sane"),
            subnet("healthy", cidrBlock="10.30.0.0/24", namespaces=["a"]),
            subnet("apart", vpc="sane", cidrBlock="10.30.0.0/24", namespaces=["b"]),
        ]
        assert all(map(at.write, healthy))
        for number in range(6):
            at.pod("a", f"p{number}", f"node-{number % 3 + 1}")
        own = {f"p{number}.a" for number in range(6)}

        async def missing() -> list[str]:
            return sorted(own - await at.names("Logical_Switch_Port"))

        await at.eventually(missing, "healthy pods")
        await settled(at)
        before = await at.snapshot()
        taken = [obj for obj in hostile_objects(seed, COUNT) if at.write(obj)]
        assert len(taken) > COUNT // 2, "most of it is well-formed"
        at.pod("a", "canary", "node-1")
        own.add("canary.a")
        await at.eventually(missing, "a healthy pod among them")

        async def unanswered() -> list[str]:
            warned, ports = at.warned(), await at.names("Logical_Switch_Port")
            routers = await at.names("Logical_Router")
            left = [(obj, now) for obj in taken if (now := at.stored(obj)) is not None]
            return [json.dumps(obj)[:300] for obj, now in left if silent(obj, now, warned, ports, routers)]

        await at.eventually(unanswered, "objects of which nothing is said")
        await settled(at)
        after = await at.snapshot()
        for table in ("Logical_Switch_Port", "Logical_Router_Port", "ACL"):
            assert set(before[table]) <= set(after[table]), "what is healthy is as it was"
        assert "Traceback" not in at._controller_log.read_text(errors="replace")
        at.delete("a", "canary")
        for obj in taken:
            at.remove(obj)

        async def left() -> list[str]:
            now = await at.snapshot()
            return [f"{table}: {row}" for table in now for row in sorted({*now[table]} ^ {*before[table]})]

        await at.eventually(left, "rows that are not as before")
        assert at.kills == 0


async def settled(at: HostileHarness) -> None:
    """Until a plan has nothing to write: what is accepted is carried out, and nothing is half made."""

    async def different() -> list[str]:
        status, report, err = await command(at, "plan")
        assert status in (0, 2), err
        return [f"{o['operation']} {o.get('table', o.get('kind'))} {o['key']}" for o in report["operations"]]

    await at.eventually(different, "what a plan would write")
