"""Says who has written a transaction. ovsdb-server stores the comment, and `ovsdb-tool show-log` prints it."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final, TypeAlias

from ovnbridge.model.ovn import Key
from ovnbridge.model.text import printable

Owner: TypeAlias = Callable[[str, Key], str]
"""Returns the unit and the object for which a row is written, or "" if none yields the row."""

_NAMED_ROWS: Final = 3
_MAX_LENGTH: Final = 400


def comment(text: str) -> dict[str, Any]:
    """Return the operation that adds a comment to a transaction."""
    return {"op": "comment", "comment": f"ovnbridge: {printable(text[:_MAX_LENGTH])}"}


def about_rows(keys: Sequence[tuple[str, Key]], owner: Owner) -> dict[str, Any]:
    """Return a comment with the owners of the first rows. Raft replicates it, so it stays short."""
    names = dict.fromkeys(owner(table, key) or f"{table} {key}" for table, key in keys[:_NAMED_ROWS])
    more = f" ({len(keys)} rows)" if len(keys) > _NAMED_ROWS else ""
    return comment(", ".join(names) + more)
