"""Divides this node's shares of limited Namespaces and Subnets among the interfaces of its pods. Pure.

`shaping/shared` says what each interface has sent and received, once a second. Who uses all that he may have asks for
much more, others for what they use and some room. Demands change in coarse steps only: a changed share is a changed
queue, a changed demand of the node a write to Kubernetes.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

import msgspec

from ovnbridge.model.shared_rate import DIRECTIONS, Share, divide

_USED_UP: Final = 0.88
"""Part of a rate from which on its user counts as held back."""
_GROWTH: Final = 16
_ROOM: Final = 1.2
_TIGHT, _LOOSE = 1.14, 1.5
"""A demand stays while it is between so many times what is used."""
_TOLD_ROOM: Final = 1.1
_TOLD_LOOSE: Final = 1.25
"""The same for what the node asks for, of what its pods do."""
_TRIFLE: Final = 256
"""A demand of less than this part of a pool is not told."""
_PATIENCE: Final = 5
"""Measurements before the node asks for less."""
_BEGIN: Final = 32_000
"""Who needs less than this may use so much at once, even if his part is less: the next measurement shows it."""
_LEAST, _MOST = 8_000, 2**32 - 1
"""Rates of queues. With less a packet would wait for long, even if the rate is raised meanwhile."""


class Member(msgspec.Struct, frozen=True):
    """An interface of a pod."""

    groups: tuple[str, ...]
    """`Namespace/NAME` and `Subnet/NAME`: what the names of its pools begin with."""
    own: Mapping[str, int]
    """Limits of its own by direction."""


def demand(before: int, used: float, allowed: int) -> int:
    """What somebody will need who uses `used` of `allowed`; `before` while that is about right."""
    if used > allowed * _USED_UP:
        return max(before, int(used * _GROWTH))
    return before if used * _TIGHT <= before <= used * _LOOSE else int(used * _ROOM)


class Division:
    """See the module's docstring."""

    def __init__(self) -> None:
        self.caps: dict[str, dict[str, int]] = {}
        """What each interface may use, by direction."""
        self._demands: dict[str, dict[str, int]] = {}
        self._needs: dict[str, int] = {}
        self._less: dict[str, int] = {}
        """By pool: for how many measurements the node has needed less than it asks for."""

    def begin(self, interface: str) -> None:
        """A new interface, which has used nothing yet."""
        self._demands.setdefault(interface, {})

    def measured(self, interface: str, used: Mapping[str, float], own: Mapping[str, int]) -> None:
        """What an interface has used, by direction."""
        before, caps = self._demands.get(interface, {}), self.caps.get(interface, {})
        self._demands[interface] = {
            way: demand(before.get(way, 0), used[way], min(caps.get(way, 0), own.get(way, _MOST))) for way in DIRECTIONS
        }

    def divide(self, shares: Mapping[str, Share], members: Mapping[str, Member]) -> None:
        """Set `caps` anew for those `members` that have begun or been measured."""
        self._demands = {name: found for name, found in self._demands.items() if name in members}
        self.caps = {name: {} for name in self._demands}
        self._needs = {}
        for pool, share in shares.items():
            group, _, way = pool.rpartition("/")
            asked = {
                name: min(self._demands[name].get(way, 0), _most(members[name], way, shares))
                for name in self._demands
                if group in members[name].groups
            }
            self._needs[pool] = sum(asked.values())
            for name, rate in divide(share.rate, asked).items():
                least = _BEGIN if asked[name] <= rate else _LEAST
                self.caps[name][way] = min(self.caps[name].get(way, _MOST), max(rate, least))

    def needs(self, told: Mapping[str, int], shares: Mapping[str, Share]) -> dict[str, int]:
        """What the node asks for of each pool, if it has asked for `told`. Call it after each measurement."""
        found = {}
        for pool, share in shares.items():
            need, before = self._needs.get(pool, 0), told.get(pool, 0)
            self._less[pool] = self._less.get(pool, 0) + 1 if before > need * _TOLD_LOOSE else 0
            if need > before or self._less[pool] > _PATIENCE:
                before = min(int(need * _TOLD_ROOM), share.total)
            if before * _TRIFLE > share.total:
                found[pool] = before
        return found


def _most(member: Member, way: str, shares: Mapping[str, Share]) -> int:
    """What no other limit would let an interface exceed."""
    others = [share.total for group in member.groups if (share := shares.get(f"{group}/{way}")) is not None]
    return min(member.own.get(way, _MOST), *others, _MOST)
