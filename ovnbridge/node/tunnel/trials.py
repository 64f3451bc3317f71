"""Decides from test transfers to one peer which settings of the tunnel work."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final, NamedTuple

from ovnbridge.node.tunnel.probe import Result

_FAILURES_TO_BLAME: Final = 2

Attempt = Callable[[frozenset[str]], Awaitable[Result]]
"""Turns exactly these settings on, and makes a transfer."""


class Verdict(NamedTuple):
    """The settings to have on from now, and those that break the path. An incomplete test must be repeated."""

    on: frozenset[str]
    broken: frozenset[str] = frozenset()
    is_complete: bool = True


async def judge(attempt: Attempt, on: frozenset[str], wanted: frozenset[str]) -> Verdict:
    """Test the settings that are `wanted`. Those in `on` have passed an earlier test."""
    if on:
        result = await attempt(on)
        if result is Result.REFUSED or (result is Result.CLEAN and on == wanted):
            return Verdict(on, is_complete=result is Result.CLEAN)
    working: frozenset[str] = frozenset()
    broken: frozenset[str] = frozenset()
    if await attempt(working) is not Result.CLEAN:
        return Verdict(working, is_complete=False)
    for setting in sorted(wanted):
        works = await _works(attempt, working, setting)
        if works is None:
            return Verdict(frozenset(), broken, is_complete=False)
        if works:
            working |= {setting}
        else:
            broken |= {setting}
    return Verdict(working, broken)


async def _works(attempt: Attempt, working: frozenset[str], setting: str) -> bool | None:
    """Return None if the path also fails without the setting."""
    for _ in range(_FAILURES_TO_BLAME):
        result = await attempt(working | {setting})
        if result is Result.CLEAN:
            return True
        if result is Result.REFUSED or await attempt(working) is not Result.CLEAN:
            return None
    return False
