"""Encodes the limits in force on a pod interface, and derives its token bucket row from them.

`node/shaping` records the limits as text in the OVS interface's external_ids, so they survive a restart of the agent.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from ovnbridge.engine.items import Row
from ovnbridge.former import former_parameters
from ovnbridge.model.shared_rate import DIRECTIONS, MEGABIT
from ovnbridge.node.compile.rows import qdisc

SHARED: Final = "shared"
"""The recorded setting that lists which rates are part of a limit shared with other pods."""


@former_parameters(noted="recorded")
def buckets(name: str, netns: str, recorded: str) -> Iterator[Row]:
    """Yield the qdisc row of a rate-limited interface. A shared rate changes every second and is not compared."""
    settings = from_text(recorded)
    if limited := [way for way in DIRECTIONS if f"{way}_rate" in recorded]:
        fixed = (way for way in limited if way not in settings.get(SHARED, ""))
        yield qdisc(name, netns, limited, {way: own_rate(settings, way) for way in fixed})


def own_rate(settings: Mapping[str, str], direction: str) -> int:
    """Return the interface's own limit in bytes per second, or 0 if it has none."""
    return int(settings.get(f"{direction}_rate", 0)) * MEGABIT


def shared(caps: Mapping[str, int]) -> dict[str, str]:
    """Return the setting that records which directions are shared. The rates change too often to record."""
    return {SHARED: ",".join(sorted(f"{direction}_rate" for direction in caps))} if caps else {}


def to_text(settings: Mapping[str, str]) -> str:
    """Encode settings for the interface's external_ids."""
    return " ".join(f"{name}={text}" for name, text in sorted(settings.items()))


def from_text(text: str) -> dict[str, str]:
    """Decode the result of `to_text`."""
    return dict(part.split("=", 1) for part in text.split() if "=" in part)
