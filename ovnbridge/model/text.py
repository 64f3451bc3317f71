"""Escapes control characters in logs, events, conditions and command output."""

from __future__ import annotations


def printable(text: str) -> str:
    """A text on one line, with control characters written out: whoever may name an object, or write an annotation, must
    neither forge a line of a log nor speak to the terminal of whoever reads it."""
    if text.isprintable():
        return text
    return "".join(c if c.isprintable() else repr(c)[1:-1] for c in text)
