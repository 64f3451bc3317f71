"""Tells units which objects have a change that waits for the recompute budget (`controller/recomputes`)."""

from __future__ import annotations

from typing import Final

from ovnbridge.engine.reader import Reader

TABLE: Final = "Delayed"
"""World table: for each such object, the seconds that it had to wait at first. Key: `delay_key`."""
WAITING_ROWS: Final = "returns-replies"
"""The key in the external_ids of the rows that lead Services' packets to a link. They change only in a batch."""
REASON: Final = "Delayed"
MESSAGE: Final = (
    "this change makes OVN recompute all networks, so it waits for the next batch of such changes: no action is needed"
)


def delay_key(kind: str, key: str) -> str:
    """Return an object's key in `TABLE`."""
    return f"{kind} {key}"


def is_delayed(reader: Reader, kind: str, key: str) -> bool:
    """Return whether an object's costly change must not be compiled yet."""
    return reader.get(TABLE, delay_key(kind, key)) is not None


def message(reader: Reader, kind: str, key: str) -> str:
    """Return `MESSAGE` with the length of a delayed object's wait."""
    seconds = reader.get(TABLE, delay_key(kind, key))
    return f"{MESSAGE}. It waits for about {seconds:.0f} s in all" if seconds else MESSAGE
