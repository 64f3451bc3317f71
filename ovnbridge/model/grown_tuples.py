"""Lets a named tuple that gained fields between two releases be unpacked with the length of either.

0.3.0 appended fields to some public named tuples. A program for 0.2.0 writes `created, kind, key = user`, one for 0.3.0
has a fourth name, and both must keep working. Python does not tell an iterator how many values the caller wants, so
`__iter__` reads that number from the caller's instruction. Every other use sees all fields.

Do not append a field to a released named tuple. Use a struct for a value that may grow.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from opcode import opmap
from typing import Any, TypeVar

_Tuple = TypeVar("_Tuple", bound=tuple[Any, ...])


def also_unpacks_as(former_length: int) -> Callable[[type[_Tuple]], type[_Tuple]]:
    """Return a class decorator. An assignment to `former_length` names then gets the first fields."""
    former_unpacking = bytes((opmap["UNPACK_SEQUENCE"], former_length))

    def iterate(self: tuple[Any, ...]) -> Iterator[Any]:
        caller = sys._getframe(1)
        if caller.f_code.co_code.startswith(former_unpacking, caller.f_lasti):
            return iter(self[:former_length])
        return tuple.__iter__(self)

    def decorate(named_tuple: type[_Tuple]) -> type[_Tuple]:
        named_tuple.__iter__ = iterate  # type: ignore[method-assign]
        return named_tuple

    return decorate
