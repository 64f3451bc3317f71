"""Lets a named tuple that gained fields between two releases be unpacked with the length of either.

0.3.0 appended fields to some public named tuples. A program for 0.2.0 writes `created, kind, key = user`, one for 0.3.0
has a fourth name, and both must keep working. Python does not tell an iterator how many values the caller wants, so
`__iter__` reads that number from the caller's instruction. Every other use sees all fields.

Do not append a field to a released named tuple. Use a struct for a value that may grow.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from opcode import opmap
from typing import Any


def also_unpack_as(named_tuple: type[tuple[Any, ...]], former_length: int) -> None:
    """Change a named tuple. An assignment to `former_length` names then gets the first fields."""
    former_unpacking = bytes((opmap["UNPACK_SEQUENCE"], former_length))

    def iterate(self: tuple[Any, ...]) -> Iterator[Any]:
        caller = sys._getframe(1)  # noqa: SLF001
        if caller.f_code.co_code.startswith(former_unpacking, caller.f_lasti):
            return iter(self[:former_length])
        return tuple.__iter__(self)

    named_tuple.__iter__ = iterate  # type: ignore[method-assign]
