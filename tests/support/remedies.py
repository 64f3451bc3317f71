"""Applies a remedy from the manual's tables of limits and unsupported settings.

A test reaches the limit, and says how to see it. The limit must be there before the remedy, and gone after it:

    with Remedy("Use another EIP").ends(lambda: has_known_limit(cluster, "OvnDnatRule", "d")):
        cluster.apply(eip("own", 101), dnat("d", "own")).run()

`tests/unit/test_remedies.py` reads the arguments of each `Remedy` in the tests, and compares them with the tables.
"""

from __future__ import annotations

import contextlib
from typing import NamedTuple


class Remedy(NamedTuple):
    words: str
    """A part of the column "what to do", without its markup."""
    when: str = ""
    """A part of another column, if several rows have the words."""

    @contextlib.contextmanager
    def ends(self, is_limited):
        assert is_limited(), f"the test has not reached the limit of {self}"
        yield
        assert not is_limited(), f"the limit stays after {self}"

    @contextlib.asynccontextmanager
    async def ends_in_lab(self, is_limited):
        """Like `ends`, for a coroutine function."""
        assert await is_limited(), f"the test has not reached the limit of {self}"
        yield
        assert not await is_limited(), f"the limit stays after {self}"
