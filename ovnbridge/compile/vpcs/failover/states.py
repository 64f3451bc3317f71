"""The state machine of the package's table, as pure functions.

IDLE, TRYING and UP have no constants. A session without a `phase` is UP if it has `up_on`, TRYING if it has `tried_on`,
and otherwise IDLE.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from ovnbridge.former import former_parameters

SESSIONS: Final = "ExternalSession"
"""World table: the BFD rows of NB as `Session`. Key: `session_key`."""
TIMED_OUT: Final = "ExternalSessionTimedOut"
"""World table: each `Session` that has stayed unchanged for its `timeout`. Key: `session_key`."""
RESET: Final = "reset"
"""No route refers to the session, so OVN sets it to `admin_down` and ovn-controller forgets its state."""
VERIFY: Final = "verify"
"""Only a route that no packet uses refers to the session, so it starts again from `down`."""
WITHDRAW: Final = "withdraw"
"""NB has none of the routes that depend on the session. The effect on the session is that of `RESET`."""
WAIT: Final = "wait"
"""The routes are back, and depend on the session."""
_WAIT_INTERVALS: Final = 5
"""The length of `WAIT` in retry intervals. A peer with slow timers needs several seconds for the handshake."""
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
    """`RESET`, `VERIFY`, `WITHDRAW`, `WAIT`, or "" while the controller is not restarting the session."""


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


@former_parameters(found="state")
def next_state(chassis: Sequence[str], state: Session, host: str = "", *, timed_out: bool = False) -> Session:
    """Return the next failover state of a session.

    `chassis` are the port's candidates in their default order. `host` is the chassis that has the port, if OVN reports
    it. `timed_out` means that `state` has not changed for its `timeout`.
    """
    lost_on = tuple(name for name in state.lost_on if name in chassis)
    if host not in chassis:
        host = next(iter(ranked(chassis, lost_on)), "")
    lost_elsewhere = tuple(name for name in lost_on if name != host)
    has_moved = host != (state.up_on or state.tried_on or host)

    up = Session(state.status, up_on=host, lost_on=lost_elsewhere)
    trying = Session(state.status, lost_on=lost_on, tried_on=host)
    given_up = replace(trying, lost_on=(*lost_elsewhere, host))
    resetting = replace(trying, phase=RESET)
    verifying = replace(trying, phase=VERIFY)

    if state.phase == RESET:
        return _after_reset(trying, is_over=timed_out and not has_moved)
    if has_moved and (state.status == "up" or state.phase == VERIFY):
        return resetting
    if state.status == "up":
        return up
    if state.phase in (WITHDRAW, WAIT) and tuple(chassis) == (state.tried_on,):
        return _after_retry_phase(state) if timed_out else state
    if state.phase == VERIFY:
        # After a chassis' first failure the routes keep forwarding, so the next one need not wait for the session.
        failed = given_up if host in lost_on else replace(given_up, phase=VERIFY)
        return failed if timed_out else verifying
    if state.status not in NOT_UP:  # No route needs the session.
        return Session(state.status, lost_on=lost_on)
    if has_moved:
        return trying
    if timed_out and given_up == state:
        # The port has nowhere to go. The chassis that had it before may have written `down`, or SB has lost an `up`.
        return resetting if len(chassis) > 1 else replace(given_up, phase=WITHDRAW)
    return given_up if state.up_on or timed_out else trying


def _after_reset(trying: Session, *, is_over: bool) -> Session:
    """Return the next state of a session in the phase `RESET`. `trying` is its state without a phase."""
    if not is_over:
        return replace(trying, phase=RESET)
    # Another status means that a row of another program still refers to the session.
    return replace(trying, phase=VERIFY) if trying.status == "admin_down" else trying


def _after_retry_phase(expired: Session) -> Session:
    """Return the next state of a session whose phase `WITHDRAW` or `WAIT` has timed out."""
    if expired.phase == WITHDRAW:
        return replace(expired, phase=WAIT)
    if expired.status not in NOT_UP:  # No route needs the session.
        return Session(expired.status, lost_on=expired.lost_on)
    return replace(expired, phase=WITHDRAW)


def timeout(state: Session, retry_seconds: float) -> float | None:
    """Return for how many seconds a session may stay in a state, or None if it may stay for ever."""
    if not state.tried_on:
        return None
    if state.phase in (RESET, WITHDRAW) and state.status == "admin_down":
        return retry_seconds / 3  # ovn-controller only has to see the status.
    if state.phase == WAIT:
        return retry_seconds * _WAIT_INTERVALS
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


@former_parameters(found="state")
def marks(state: Session) -> dict[str, str]:
    """Return the external_ids that store a session's failover state."""
    ids = {_UP_ON: state.up_on, _LOST_ON: ",".join(state.lost_on), _TRIED_ON: state.tried_on, _PHASE: state.phase}
    return {key: value for key, value in ids.items() if value}
