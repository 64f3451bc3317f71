"""Escapes control characters in logs, events, conditions and command output."""

from __future__ import annotations


def printable(text: str) -> str:
    """Escape control characters, so that user input cannot forge a log line or send escape codes to a terminal."""
    if text.isprintable():
        return text
    return "".join(c if c.isprintable() else repr(c)[1:-1] for c in text)
