"""The reasons for which a tenant's object is not ready. The tenant cannot read other kinds, so each says what to do."""

from __future__ import annotations

from typing import Final, NamedTuple

from ovnbridge.engine.items import Fault

INVALID: Final = "InvalidSpec"
NOT_PERMITTED: Final = "NotPermitted"
CLASS_NOT_READY: Final = "ClassNotReady"
CONFLICT: Final = "Conflict"
NOT_SHARED: Final = "NotShared"
NO_NETWORK: Final = "NoNetwork"
POOL_EXHAUSTED: Final = "PoolExhausted"
PROVISIONING: Final = "Provisioning"
DELETING: Final = "Deleting"

ASK: Final = "ask an administrator"


class Problem(NamedTuple):
    """A fault, with the reason of its condition and its event."""

    reason: str
    fault: Fault


def rejected(reason: str, field: str, message: str) -> Problem:
    """Return a problem for which the webhook rejects the TenantNetwork."""
    return Problem(reason, Fault(field, message))


def blocked(reason: str, field: str, message: str) -> Problem:
    """Return a problem that a change of another object can resolve. The webhook warns about it."""
    return Problem(reason, Fault(field, message, yields=True))


def pending(message: str, reason: str = PROVISIONING) -> Problem:
    """Return a problem that usually resolves by itself. Its event is posted only if it lasts."""
    return Problem(reason, Fault("spec", message, waits=True))
