"""The pauses of the committer in release 0.4.0. The controller itself uses `controller/recomputes`."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final

from ovnbridge.engine.desired import DesiredStore
from ovnbridge.model.ovn import Key
from ovnbridge.ovsdb.client import Database
from ovnbridge.ovsdb.replica import Replica

_TABLES: Final = ("Logical_Router", "Logical_Switch")
_SECONDS_PER_DATAPATH: Final = 0.0001
"""About a tenth of what ovn-northd needs for each router and switch."""
_MIN_DATAPATHS: Final = 1000
"""With fewer, the pause would be too short to gather a VPC."""
_MAX_SECONDS: Final = 1.0


def pauses(desired: DesiredStore, database: Database, replica: Replica) -> dict[str, Callable[[Key], float]]:
    """Return the committer's argument `pauses`."""

    def seconds(table: str, key: Key) -> float:
        datapaths = sum(len(database.rows.get(name, ())) for name in _TABLES)
        is_new = replica.find(table, key) is None and desired.row(table, key) is not None
        if not is_new or datapaths < _MIN_DATAPATHS:
            return 0.0
        return min(datapaths * _SECONDS_PER_DATAPATH, _MAX_SECONDS)

    return {table: partial(seconds, table) for table in _TABLES}
