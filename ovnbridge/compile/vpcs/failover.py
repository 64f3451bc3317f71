"""Orders the gateway chassis of an external port, so that a chassis that lost the external gateway comes last.

OVN moves a port when its chassis is unreachable, but not when that chassis cannot reach the gateway. The BFD session
detects that case. Its external_ids record where it was last up and which chassis lost it, so the order survives a
restart.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

import msgspec

SESSIONS: Final = "ExternalSession"
"""World table: the BFD rows of NB as `Session`. Key: `session_key`."""
_UP_ON: Final = "up-on"
_LOST_ON: Final = "lost-on"
MARKS: Final = frozenset({_UP_ON, _LOST_ON})
"""The external_ids in which a BFD row stores its failover state."""


class Session(msgspec.Struct, frozen=True):
    """A BFD session's OVN status, the chassis on which it was last up, and those that lost it, oldest first."""

    status: str = ""
    up_on: str = ""
    lost_on: tuple[str, ...] = ()


def session_key(port: str, address: str) -> str:
    """Return the key in `SESSIONS` of the session between a router port and an address."""
    return f"{port} {address}"


def session(row: Mapping[str, Any]) -> Session:
    """Return the `Session` stored in a BFD row."""
    ids = row.get("external_ids") or {}
    lost = tuple(filter(None, ids.get(_LOST_ON, "").split(",")))
    return Session(row.get("status") or "", ids.get(_UP_ON, ""), lost)


def after(chassis: Sequence[str], found: Session) -> Session:
    """Return the next failover state of a session. `chassis` are the port's candidates in their default order."""
    lost = [one for one in found.lost_on if one in chassis]
    first = next(iter(ranked(chassis, lost)), "")
    others = [one for one in lost if one != first]
    if found.status == "up":
        return Session("up", first, tuple(others))
    if found.status == "down" and found.up_on == first:
        return Session("down", found.up_on, (*others, first))
    return Session(found.status, found.up_on, tuple(lost))


def ranked(chassis: Iterable[str], lost: Sequence[str]) -> list[str]:
    """Return the chassis by priority. Those that lost the gateway come last, with the most recent loss at the end."""
    return [*(one for one in chassis if one not in lost), *lost]


def marks(found: Session) -> dict[str, str]:
    """Return the external_ids that store a session's failover state."""
    given = {_UP_ON: found.up_on, _LOST_ON: ",".join(found.lost_on)}
    return {key: value for key, value in given.items() if value}
