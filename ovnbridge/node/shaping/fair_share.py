"""Divides this node's share of a Namespace's or Subnet's rate limit among its pod interfaces. Pure.

`shaping/shared` measures each interface once a second. An interface above 88 % of its cap requests 16 times its current
rate. Any other requests its rate plus 20 % headroom. Demands change only in coarse steps, because a new cap changes a
qdisc and a new node demand is a write to Kubernetes.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

import msgspec

from ovnbridge.model.shared_rate import DIRECTIONS, Share, divide

_USED_UP: Final = 0.88
"""The fraction of its cap above which an interface counts as throttled."""
_GROWTH: Final = 16
_HEADROOM: Final = 1.2
_TIGHT = 1.14
_LOOSE = 1.5
"""A demand is unchanged while it is between these multiples of the measured rate."""
_REPORT_HEADROOM: Final = 1.1
_REPORT_SLACK: Final = 1.25
"""The node lowers its reported demand only if that exceeds this multiple of its pods' demands."""
_NEGLIGIBLE: Final = 256
"""A demand below 1/256 of a pool is not reported."""
_DECREASE_AFTER: Final = 5
"""The number of measurements to wait before the node lowers its demand."""
_BEGIN: Final = 32_000
"""The minimum cap of an interface whose demand is met. It can start sending, which the next measurement detects."""
_LEAST = 8_000
_MAX_RATE = 2**32 - 1
"""The range of qdisc rates. Below the minimum, a queued packet would wait long even after the rate is raised."""


class Member(msgspec.Struct, frozen=True):
    """A pod interface that shares a limit."""

    groups: tuple[str, ...]
    """The prefixes of its pool names: `Namespace/NAME` and `Subnet/NAME`."""
    own: Mapping[str, int]
    """The interface's own limits by direction."""


def demand(before: int, used: float, allowed: int) -> int:
    """Estimate an interface's demand from its rate `used` and its cap `allowed`. Keep `before` if it is close."""
    if used > allowed * _USED_UP:
        return max(before, int(used * _GROWTH))
    return before if used * _TIGHT <= before <= used * _LOOSE else int(used * _HEADROOM)


class Division:
    """Tracks the demands of interfaces and computes their caps."""

    def __init__(self) -> None:
        self.caps: dict[str, dict[str, int]] = {}
        """The cap of each interface by direction, in bytes per second."""
        self._demands: dict[str, dict[str, int]] = {}
        self._needs: dict[str, int] = {}
        self._less: dict[str, int] = {}
        """For each pool, the number of consecutive measurements well below the reported demand."""

    def begin(self, interface: str) -> None:
        """Register a new interface with no demand."""
        self._demands.setdefault(interface, {})

    def measured(self, interface: str, used: Mapping[str, float], own: Mapping[str, int]) -> None:
        """Update an interface's demands from its measured rates by direction."""
        before = self._demands.get(interface, {})
        caps = self.caps.get(interface, {})
        self._demands[interface] = {
            way: demand(before.get(way, 0), used[way], min(caps.get(way, 0), own.get(way, _MAX_RATE)))
            for way in DIRECTIONS
        }

    def divide(self, shares: Mapping[str, Share], members: Mapping[str, Member]) -> None:
        """Recompute `caps` for the `members` that are registered or measured."""
        self._demands = {name: by_way for name, by_way in self._demands.items() if name in members}
        self.caps = {name: {} for name in self._demands}
        self._needs = {}
        for pool, share in shares.items():
            group, _, way = pool.rpartition("/")
            demands = {
                name: min(self._demands[name].get(way, 0), _highest_rate(members[name], way, shares))
                for name in self._demands
                if group in members[name].groups
            }
            self._needs[pool] = sum(demands.values())
            for name, rate in divide(share.rate, demands).items():
                least = _BEGIN if demands[name] <= rate else _LEAST
                self.caps[name][way] = min(self.caps[name].get(way, _MAX_RATE), max(rate, least))

    def needs(self, told: Mapping[str, int], shares: Mapping[str, Share]) -> dict[str, int]:
        """Return the node's demand for each pool, given its last report `told`. Call this after each measurement."""
        needs = {}
        for pool, share in shares.items():
            need = self._needs.get(pool, 0)
            before = told.get(pool, 0)
            if before > need * _REPORT_SLACK:
                self._less[pool] = self._less.get(pool, 0) + 1
            else:
                self._less[pool] = 0
            if need > before or self._less[pool] > _DECREASE_AFTER:
                before = min(int(need * _REPORT_HEADROOM), share.total)
            if before * _NEGLIGIBLE > share.total:
                needs[pool] = before
        return needs


def _highest_rate(member: Member, way: str, shares: Mapping[str, Share]) -> int:
    """Return the highest rate that an interface's own limit and its pools' totals allow."""
    pools = (f"{group}/{way}" for group in member.groups)
    totals = [shares[pool].total for pool in pools if pool in shares]
    return min(member.own.get(way, _MAX_RATE), *totals, _MAX_RATE)
