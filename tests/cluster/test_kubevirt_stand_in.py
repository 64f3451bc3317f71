"""The lab's stand-in takes KubeVirt's objects through the states that the real one recorded."""

import asyncio
import itertools
from contextlib import asynccontextmanager, suppress
from functools import partial

import pytest
from machines import defined, definition
from ovnbridge_lab.kubevirt.machine import Cancelled, Failed, Machine
from ovnbridge_lab.kubevirt.objects import MIGRATION, install

from ovnbridge.model.resource import POD, VIRTUAL_MACHINE_INSTANCE
from tests.kubevirt.recordings import INSTANCE, Event, events, is_ready
from tests.support.labs import chart_lab
from tests.support.waiting import until

pytestmark = pytest.mark.features

RESULTS = ("startTimestamp", "targetNodeDomainReadyTimestamp", "endTimestamp", "completed", "failed", "abortRequested")


def state(event):
    status = event.object.get("status") or {}
    if event.type == "DELETED":
        return "deleted"
    if event.kind != INSTANCE:
        return status.get("phase"), is_ready(event.object)
    migration = status.get("migrationState") or {}
    results = [name for name in RESULTS if migration.get(name)]
    has_arrived = bool(migration) and status["nodeName"] == migration.get("targetNode")
    return status.get("phase"), is_ready(event.object), has_arrived, results, migration.get("abortStatus")


def histories(changes):
    """Return the states of each object that changes. Separate watches do not tell the order between objects."""
    states = {}
    for event in changes:
        if event.kind in (INSTANCE, "Pod", MIGRATION.kind) and (event.object.get("status") or {}).get("phase"):
            states.setdefault((event.kind, event.object["metadata"]["uid"]), []).append(state(event))
    distinct = [(kind, [key for key, _ in itertools.groupby(values)]) for (kind, _), values in states.items()]
    return sorted(((kind, values) for kind, values in distinct if len(values) > 1), key=str)


@asynccontextmanager
async def compared_with(lab, step):
    async def follow(resource, version):
        async for kind, changed in client.watch(resource, version):
            seen.append(Event(step, kind, resource.kind, changed))

    client = await lab.client()
    seen = []
    watches = []
    for resource in (POD, VIRTUAL_MACHINE_INSTANCE, MIGRATION):
        listed = await client.list(resource)
        seen += [Event(step, "EXISTING", resource.kind, item) for item in listed["items"]]
        watches.append(asyncio.create_task(follow(resource, listed["metadata"]["resourceVersion"])))
    try:
        yield
        with suppress(AssertionError, TimeoutError):
            await until(lambda: histories(seen) == histories(events(step)), "the last events", 10)
        assert histories(seen) == histories(events(step))
    finally:
        for watch in watches:
            watch.cancel()


async def test_a_start_and_each_end_of_a_migration_have_the_recorded_states(monkeypatch):
    monkeypatch.setattr(Machine, "release", (1, 7))

    async def end(error, phase):
        if phase == "Running":
            raise error

    async with chart_lab(nodes=2) as lab:
        await install(lab, restart=True)
        async with defined(lab, definition()) as machine:
            async with compared_with(lab, "database-01-start"):
                await machine.start("node2")
            async with compared_with(lab, "database-02-migrate"):
                await machine.migrate("node1")
            async with compared_with(lab, "database-04-migrate-cancelled"):
                await machine.migrate("node2", partial(end, Cancelled))
        async with defined(lab, definition()) as machine:
            await machine.start("node2")
            async with compared_with(lab, "t1-2-migrate-tenant-failed"):
                await machine.migrate("node1", partial(end, Failed))
