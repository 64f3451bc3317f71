"""Emits a warning event on an object when the database rejects one of its rows.

The committer isolates the rejected row and commits the others. `roles/controller.py` stores the error in the World. The
event is repeated only if the error changes.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.engine.feature import Feature
from ovnbridge.engine.items import Event, Item
from ovnbridge.engine.reader import Reader, Unit

TABLE: Final = "RowProblem"
"""World table: the database's error for an object's row. Key: `problem_key`."""
REFUSED: Final = "OVNTransactionFailed"
"""Reason of the event and of the condition."""


def problem_key(kind: str, key: str) -> str:
    """Return an object's key in `TABLE`."""
    return f"{kind} {key}"


def _problem(reader: Reader, key: str) -> Iterator[Item]:
    text = reader.get(TABLE, key)
    kind, _, name = key.partition(" ")
    if text is not None and reader.get(kind, name) is not None:
        yield Event(kind, name, "Warning", REFUSED, text)


FEATURE = Feature(
    name="problem",
    units=(Unit("problem", TABLE, _problem),),
)
