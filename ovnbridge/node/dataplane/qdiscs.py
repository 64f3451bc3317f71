"""Detects pod rate limits whose token buckets were removed or changed in the kernel."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Final

from ovnbridge.engine.desired import DesiredStore, RowKey
from ovnbridge.engine.diff import Change
from ovnbridge.model.kernel import QDISC
from ovnbridge.node.compile.rows import qdisc
from ovnbridge.node.dataplane.tables import Rows, wanted_rows
from ovnbridge.node.linux import tc
from ovnbridge.node.linux.executor import Kernel
from ovnbridge.node.linux.netns import NamespaceGone


class Qdiscs:
    """The backend for `Qdisc` rows."""

    tables: Final = frozenset({QDISC})

    def __init__(self, kernel: Kernel) -> None:
        self._kernel = kernel
        self.restore: Callable[[str], None] = lambda name: None
        """Asks `shaping/pods` to reapply an interface's limits. It is the only writer, as it knows the current rates.
        """

    async def read(self, desired: DesiredStore) -> Rows:
        """Read the token buckets of the interfaces that should have limits. Raises OSError."""
        rows: Rows = {}
        for name, wanted in wanted_rows(desired, QDISC).items():
            with suppress(NamespaceGone):
                rates = await self._kernel.run(tc.rates, str(name), wanted["netns"])
                rows[QDISC, name] = dict(qdisc(str(name), wanted["netns"], rates, rates).columns)
        return rows

    async def write(self, changes: Sequence[Change], desired: DesiredStore) -> Mapping[RowKey, str]:
        """Ask `shaping/pods` to reapply the limits. It retries until it succeeds."""
        for change in changes:
            self.restore(str(change.key))
        return {}
