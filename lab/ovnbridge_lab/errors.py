"""The exception type for errors that the lab shows to its user."""

from __future__ import annotations


class LabError(RuntimeError):
    """A failed command, a daemon that exited, or a timeout. The message is meant for the user."""
