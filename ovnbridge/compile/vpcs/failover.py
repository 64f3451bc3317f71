"""Orders the gateway chassis of an external port, so that the port ends on a chassis that reaches the external gateway.

OVN moves a port when its chassis is unreachable, but not when that chassis cannot reach the gateway. The BFD session
detects that case. A chassis on which the session goes down, or does not come up in time, moves to the end of the order.

ovn-controller writes the session's status only when its own state changes. A chassis that takes the port over and never
reaches the gateway therefore leaves its predecessor's `up` in the row. After each move of a session that is up, the
controller restarts the session in two phases, while the routes forward without it:

- `RESET`: no route refers to the session, so OVN sets it to `admin_down` and ovn-controller forgets its state.
- `VERIFY`: a route that no packet uses refers to it, so it starts again from `down`.

`session_retry.py` has the phases of a port with a single chassis.

The session's external_ids have the state, so it survives a restart. `controller/session_timers.py` measures the time.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from ovnbridge.compile.vpcs import session_retry

SESSIONS: Final = "ExternalSession"
"""World table: the BFD rows of NB as `Session`. Key: `session_key`."""
TIMED_OUT: Final = "ExternalSessionTimedOut"
"""World table: each `Session` that has stayed unchanged for its `timeout`. Key: `session_key`."""
RESET: Final = "reset"
VERIFY: Final = "verify"
_UP_ON: Final = "up-on"
_LOST_ON: Final = "lost-on"
_TRIED_ON: Final = "tried-on"
_PHASE: Final = "phase"
MARKS: Final = frozenset({_UP_ON, _LOST_ON, _TRIED_ON, _PHASE})
"""The external_ids in which a BFD row stores its failover state."""
NOT_UP: Final = ("down", "init")


class Session(msgspec.Struct, frozen=True):
    """A BFD session's status in OVN, and its failover state. At most one of `up_on` and `tried_on` is set."""

    status: str = ""
    up_on: str = ""
    """The chassis on which the session is known to be up."""
    lost_on: tuple[str, ...] = ()
    """The chassis that did not reach the gateway, oldest first."""
    tried_on: str = ""
    """The chassis on which the session is expected to come up."""
    phase: str = ""
    """`RESET`, `VERIFY`, a phase of `_session_retry`, or "" while the routes depend on the session."""


def session_key(port: str, address: str) -> str:
    """Return the key in `SESSIONS` of the session between a router port and an address."""
    return f"{port} {address}"


def session(row: Mapping[str, Any]) -> Session:
    """Return the `Session` stored in a BFD row."""
    ids = row.get("external_ids") or {}
    return Session(
        status=row.get("status") or "",
        up_on=ids.get(_UP_ON, ""),
        lost_on=tuple(filter(None, ids.get(_LOST_ON, "").split(","))),
        tried_on=ids.get(_TRIED_ON, ""),
        phase=ids.get(_PHASE, ""),
    )


def after(chassis: Sequence[str], found: Session, host: str = "", *, timed_out: bool = False) -> Session:
    """Return the next failover state of a session.

    `chassis` are the port's candidates in their default order. `host` is the chassis that has the port, if OVN reports
    it. `timed_out` means that `found` has not changed for its `timeout`.
    """
    lost_on = tuple(name for name in found.lost_on if name in chassis)
    if host not in chassis:
        host = next(iter(ranked(chassis, lost_on)), "")
    other_losers = tuple(name for name in lost_on if name != host)
    has_moved = host != (found.up_on or found.tried_on or host)

    up = Session(found.status, up_on=host, lost_on=other_losers)
    trying = Session(found.status, lost_on=lost_on, tried_on=host)
    given_up = replace(trying, lost_on=(*other_losers, host))
    resetting = replace(trying, phase=RESET)
    verifying = replace(trying, phase=VERIFY)

    if found.phase == RESET:
        return _after_reset(trying, is_over=timed_out and not has_moved)
    if has_moved and (found.status == "up" or found.phase == VERIFY):
        return resetting
    if found.status == "up":
        return up
    if found.phase in session_retry.PHASES and tuple(chassis) == (found.tried_on,):
        return _after_retry_phase(found) if timed_out else found
    if found.phase == VERIFY:
        # After a chassis' first failure the routes keep forwarding, so the next one need not wait for the session.
        failed = given_up if host in lost_on else replace(given_up, phase=VERIFY)
        return failed if timed_out else verifying
    if found.status not in NOT_UP:  # No route needs the session.
        return Session(found.status, lost_on=lost_on)
    if has_moved:
        return trying
    if timed_out and given_up == found:
        # The port has nowhere to go. The chassis that had it before may have written `down`, or SB has lost an `up`.
        return resetting if len(chassis) > 1 else replace(given_up, phase=session_retry.WITHDRAW)
    return given_up if found.up_on or timed_out else trying


def _after_reset(trying: Session, *, is_over: bool) -> Session:
    """Return the next state of a session in the phase `RESET`. `trying` is its state without a phase."""
    if not is_over:
        return replace(trying, phase=RESET)
    # Another status means that a row of another program still refers to the session.
    return replace(trying, phase=VERIFY) if trying.status == "admin_down" else trying


def _after_retry_phase(expired: Session) -> Session:
    """Return the next state of a session whose phase of `_session_retry` has timed out."""
    if expired.phase == session_retry.WITHDRAW:
        return replace(expired, phase=session_retry.WAIT)
    if expired.status not in NOT_UP:  # No route needs the session.
        return Session(expired.status, lost_on=expired.lost_on)
    return replace(expired, phase=session_retry.WITHDRAW)


def timeout(state: Session, retry_seconds: float) -> float | None:
    """Return for how many seconds a session may stay in a state, or None if it may stay for ever."""
    if not state.tried_on:
        return None
    if state.phase in (RESET, session_retry.WITHDRAW) and state.status == "admin_down":
        return retry_seconds / 3  # ovn-controller only has to see the status.
    if state.phase == session_retry.WAIT:
        return retry_seconds * session_retry.WAIT_INTERVALS
    return retry_seconds


def is_outage(state: Session) -> bool:
    """Return whether a chassis has failed to reach the gateway, and none has reached it since."""
    if not state.tried_on or state.status == "up":
        return False
    if state.phase:  # The routes forward during a restart of the session.
        return state.tried_on in state.lost_on
    return bool(state.lost_on)


def ranked(chassis: Iterable[str], lost: Sequence[str]) -> list[str]:
    """Return the chassis by priority. Those that lost the gateway come last, with the most recent loss at the end."""
    return [*(name for name in chassis if name not in lost), *lost]


def marks(found: Session) -> dict[str, str]:
    """Return the external_ids that store a session's failover state."""
    ids = {_UP_ON: found.up_on, _LOST_ON: ",".join(found.lost_on), _TRIED_ON: found.tried_on, _PHASE: found.phase}
    return {key: value for key, value in ids.items() if value}
