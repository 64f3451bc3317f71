"""Tells units which objects have a change that waits for the recompute budget (`controller/recomputes`)."""

from __future__ import annotations

from typing import Final

from ovnbridge.engine.reader import Reader

TABLE: Final = "Delayed"
"""World table: True for each such object. Key: `delay_key`. Only the leader fills it."""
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
