"""Builds the event of a known limit."""

from __future__ import annotations

from typing import Final

from ovnbridge.engine.items import Event

KNOWN_LIMIT: Final = "KnownLimit"


def failure(kind: str, key: str, message: str) -> Event:
    """Return the event for connections that an object is meant to serve, and that fail."""
    return Event(kind, key, "Warning", KNOWN_LIMIT, message)


def remark(kind: str, key: str, message: str) -> Event:
    """Return the event for a limit that affects only particular packets."""
    return Event(kind, key, "Normal", KNOWN_LIMIT, message)
