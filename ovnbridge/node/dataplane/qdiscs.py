"""Rate limits of pods as rows: the token buckets that the kernel has, and their rates."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Final

from ovnbridge.engine.desired import DesiredStore, RowKey
from ovnbridge.engine.diff import Change
from ovnbridge.model.kernel import QDISC
from ovnbridge.node.compile.rows import qdisc
from ovnbridge.node.dataplane.tables import Rows, wanted_rows
from ovnbridge.node.linux import tc as queues
from ovnbridge.node.linux.executor import Kernel
from ovnbridge.node.linux.netns import NamespaceGone


class Qdiscs:
    """See the module's docstring; a `Facility`."""

    tables: Final = frozenset({QDISC})

    def __init__(self, kernel: Kernel) -> None:
        self._kernel = kernel
        self.restore: Callable[[str], None] = lambda name: None
        """Has the limits of an interface set again. `shaping/pods` is their one writer: it knows the present rates."""

    async def read(self, desired: DesiredStore) -> Rows:
        """Rows of the interfaces that should have limits. Raises OSError."""
        rows: Rows = {}
        for name, wanted in wanted_rows(desired, QDISC).items():
            with suppress(NamespaceGone):
                rates = await self._kernel.run(queues.rates, str(name), wanted["netns"])
                rows[QDISC, name] = dict(qdisc(str(name), wanted["netns"], rates, rates).columns)
        return rows

    async def write(self, changes: Sequence[Change], desired: DesiredStore) -> Mapping[RowKey, str]:
        """Have the limits set again; the writer tries until they are."""
        for change in changes:
            self.restore(str(change.key))
        return {}
