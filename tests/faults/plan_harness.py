"""The fault harness for tests that compare all of NB.

`Harness.settle` knows only the switches, the ports and the nodes' groups. The controller can write other rows, such as
a subnet's port groups, in a later transaction. A snapshot between the two would lack them.
"""

from __future__ import annotations

import asyncio

from ovnbridge.controller import NB_COLUMNS, ControllerState
from ovnbridge.operations.dry_run import dry_run
from ovnbridge.operations.sources.files import feed_objects
from ovnbridge.ovsdb.file import FileDatabase
from ovnbridge.roles.controller_flags import FLAGS, compile_options
from ovnbridge.settings import parse
from tests.faults.harness import Harness, Patience, Violation


class PlanHarness(Harness):
    """Settles only when a new controller with the default flags would write nothing, to OVN or to Kubernetes."""

    async def verify(self, patience: Patience) -> None:
        while wrong := await self.planned():
            self._check_alive()
            self.observer.check()
            if patience.over():
                raise Violation(f"not settled: a fresh controller would write {'; '.join(wrong[:6])}")
            await asyncio.sleep(0.1)

    async def planned(self) -> list[str]:
        """What a controller that starts now would write."""
        file = self.cluster.leader().file if self._raft else self.servers[0].file
        state = ControllerState(database := await FileDatabase.read(file, NB_COLUMNS))
        database.publish()
        objects = [
            o for c in self.api._store.collections.values() for e in c.objects.values() if "kind" in (o := e.decode())
        ]
        problems = list(map(str, feed_objects(state, objects)))
        settings, _ = parse(FLAGS, [], prog="planned")
        run = await dry_run(state, compile_options(settings))
        writes = [f"{key} {write.verb} {write.body}" for key, write in run.writes]
        return problems + [f"{row} {change}" for row, change in run.changes] + writes
