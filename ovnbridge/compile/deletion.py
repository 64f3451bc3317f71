"""Builds the message and event for an object whose deletion waits for the objects that use it."""

from __future__ import annotations

from collections.abc import Sequence

from ovnbridge.engine.items import Event
from ovnbridge.model.names import abridged


def in_use(subject: str, user_kind: str, users: Sequence[str]) -> str:
    """Return the message for a blocked deletion. `subject` is a lower-case kind and a name."""
    return f"{subject} is in use by {user_kind} {abridged(users)}: its deletion finishes when they are gone"


def waits(kind: str, name: str, message: str) -> Event:
    """Return the Warning event for an object whose finalizer blocks its deletion."""
    return Event(kind, name, "Warning", f"{kind}InUse", message)
