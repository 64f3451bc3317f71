"""Limits that are in force on a pod's interface: how they are noted, and which token buckets they need.

`node/shaping` sets limits and notes them as text on the interface in Open vSwitch. The note outlives the agent.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from ovnbridge.engine.items import Row
from ovnbridge.model.shared_rate import DIRECTIONS, MEGABIT
from ovnbridge.node.compile.rows import qdisc

SHARED: Final = "shared"
"""Among the settings that are noted: which rates are parts of a limit that other pods share."""


def buckets(name: str, netns: str, noted: str) -> Iterator[Row]:
    """The row of an interface that has a rate limit. A shared rate changes each second, so it is not compared."""
    settings = from_text(noted)
    if limited := [way for way in DIRECTIONS if f"{way}_rate" in noted]:
        fixed = (way for way in limited if way not in settings.get(SHARED, ""))
        yield qdisc(name, netns, limited, {way: own_rate(settings, way) for way in fixed})


def own_rate(settings: Mapping[str, str], direction: str) -> int:
    """The interface's own limit in bytes a second, 0 for none."""
    return int(settings.get(f"{direction}_rate", 0)) * MEGABIT


def shared(caps: Mapping[str, int]) -> dict[str, str]:
    """What is noted of `caps`: not how much it is, which changes all the time."""
    return {SHARED: ",".join(sorted(f"{direction}_rate" for direction in caps))} if caps else {}


def to_text(settings: Mapping[str, str]) -> str:
    """Settings as they are noted on the interface."""
    return " ".join(f"{name}={text}" for name, text in sorted(settings.items()))


def from_text(text: str) -> dict[str, str]:
    """The reverse of `to_text`."""
    return dict(part.split("=", 1) for part in text.split() if "=" in part)
