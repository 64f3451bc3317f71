"""Tracks the free, released, reserved and used addresses of one family in one subnet."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Container, Iterable, Iterator, Mapping
from itertools import islice
from typing import Final, Generic, TypeVar

from ovnbridge.former import former_names
from ovnbridge.ipam.ranges import RangeSet, union
from ovnbridge.model.address import Network, text_of, usable

K = TypeVar("K", int, str)

MAX_RANGES: Final = 4096
"""Maximum number of ranges in a status field. Four such fields fit within etcd's object limit of 1.5 MiB."""
_RAREST_AMONG: Final = 4096
"""Limits the time that `rarest` takes in a large subnet."""


class Holders(Generic[K]):
    """Maps addresses to their owners. If owners conflict, the first one is the holder and the others succeed it."""

    def __init__(self) -> None:
        self._first: dict[K, str] = {}
        self._others: dict[K, list[str]] = {}

    def get(self, key: K) -> str | None:
        """Return the holder of an address, or None if it is free."""
        return self._first.get(key)

    def all(self, key: K) -> tuple[str, ...]:
        """Return all owners of an address, the holder first."""
        first = self._first.get(key)
        return () if first is None else (first, *self._others.get(key, ()))

    def take(self, key: K, owner: str) -> str | None:
        """Add an owner. Return the holder if that is another owner."""
        holder = self._first.setdefault(key, owner)
        if holder == owner:
            return None
        others = self._others.setdefault(key, [])
        if owner not in others:
            others.append(owner)
        return holder

    def give_back(self, key: K, owner: str) -> bool:
        """Remove an owner. Return whether the address is now free."""
        others = self._others.get(key, [])
        if self._first.get(key) != owner:
            if owner in others:
                others.remove(owner)
        elif others:
            self._first[key] = others.pop(0)
        else:
            del self._first[key]
            return True
        if not others:
            self._others.pop(key, None)
        return False


class _Walk:
    """The allocation state of one pool: addresses are allocated in ascending order, released ones last."""

    def __init__(self, members: RangeSet, free: RangeSet) -> None:
        self.members = members
        self.free = free
        self.released = RangeSet()

    def next(self, skip: Container[int]) -> int | None:
        value = self.free.first(skip)
        if value is None and self.released:
            self.free = self.free | self.released
            self.released = RangeSet()
            value = self.free.first(skip)
        return value


class FamilyPool:
    """Allocates in ascending order, and reuses released addresses only when no unused one is left.

    An IPPool's addresses are exclusive to it, and the pool `""` has the rest. Holders are tracked independently of the
    network, so a CIDR change costs time per range and not per address.
    """

    def __init__(self) -> None:
        self.network: Network | None = None
        self.gateway: int | None = None
        self.reserved = RangeSet()
        self.using: Holders[int] = Holders()
        self._range = RangeSet()
        self._taken = RangeSet()
        self._members: dict[str, RangeSet] = {}
        self._walks: dict[str, _Walk] = {}
        self._named: tuple[list[int], list[int], list[str]] = ([], [], [])
        """The first addresses, last addresses and pool names of the IPPools' ranges, in ascending order."""

    def set_network(self, network: Network | None, gateway: int | None, reserved: RangeSet) -> None:
        """Set the subnet's network of this family, or None. After a change, allocation restarts at the beginning."""
        if (self.network, self.gateway, self.reserved) == (network, gateway, reserved):
            return
        self.network = network
        self.gateway = gateway
        self.reserved = reserved
        self._range = RangeSet([usable(network)] if network is not None else ())
        self._walks = {}
        self.set_named(self._members)

    def set_named(self, members: dict[str, RangeSet]) -> None:
        """Set all IPPools. Where pools overlap, the first one gets the addresses.

        A pool whose addresses are unchanged keeps its position. Any other pool, including the default one, restarts at
        its beginning.
        """
        self._members = members
        rest = self._range.copy()
        walks = {}
        for name, wanted in members.items():
            exclusive = rest & wanted
            rest = rest - exclusive
            walks[name] = self._walk(name, exclusive)
        walks[""] = self._walk("", rest)
        self._walks = walks
        spans = []
        for name, walk in walks.items():
            if name:
                spans += [(low, high, name) for low, high in walk.members.ranges()]
        spans.sort()
        lows = [low for low, _, _ in spans]
        highs = [high for _, high, _ in spans]
        self._named = (lows, highs, [name for _, _, name in spans])

    def _walk(self, name: str, members: RangeSet) -> _Walk:
        known = self._walks.get(name)
        if known is not None and known.members == members:
            return known
        free = members - self._taken - self.reserved
        if self.gateway is not None:
            free.discard(self.gateway)
        return _Walk(members, free)

    def inside(self, value: int) -> bool:
        """Return whether an address is a usable address of the network."""
        return value in self._range

    def pool_of(self, value: int) -> str:
        """Return the name of the IPPool that contains an address, or ""."""
        lows, highs, names = self._named
        at = bisect_right(lows, value) - 1
        return names[at] if at >= 0 and value <= highs[at] else ""

    def next(self, skip: Container[int] = (), pool: str = "") -> int | None:
        """Return the next address to allocate from a pool, or None if it is exhausted."""
        walk = self._walks.get(pool)
        return walk.next(skip) if walk is not None else None

    def rarest(self, uses: Mapping[int, int], skip: Container[int] = (), pool: str = "") -> int | None:
        """Like `next`, but return the lowest address among those with the fewest `uses`."""
        if self.next(skip, pool) is None:
            return None
        free = (value for low, high in self._walks[pool].free.ranges() for value in range(low, high + 1))
        candidates = []
        for value in islice((value for value in free if value not in skip), _RAREST_AMONG):
            if not uses.get(value):
                return value
            candidates.append(value)
        return min(candidates, key=uses.__getitem__)

    def take(self, value: int, owner: str) -> str | None:
        """Mark an address as used by `owner`. Return the holder if that is another owner."""
        clash = self.using.take(value, owner)
        self._taken.add(value)
        if value in self._range:
            walk = self._walks[self.pool_of(value)]
            walk.free.discard(value)
            walk.released.discard(value)
        return clash

    def give_back(self, value: int, owner: str) -> None:
        """Release an address if `owner` has it."""
        if not self.using.give_back(value, owner):
            return
        self._taken.discard(value)
        if value in self._range and value not in self.reserved and value != self.gateway:
            self._walks[self.pool_of(value)].released.add(value)

    def users_in(self, ranges: RangeSet) -> Iterator[str]:
        """Yield the owners of the addresses in these ranges."""
        for low, high in (self._taken & ranges).ranges():
            for value in range(low, high + 1):
                yield from self.using.all(value)

    # -- Usage

    def used(self, pool: str | None = None) -> RangeSet:
        """Return the used addresses of one pool, or of the whole network without the excluded ones."""
        if pool is None:
            return (self._taken & self._range) - self.reserved
        walk = self._walks.get(pool)
        return self._taken & walk.members if walk is not None else RangeSet()

    def available(self, pool: str | None = None) -> tuple[int, Iterator[tuple[int, int]]]:
        """Return the number and the ranges of the allocatable addresses, in one pool or in all."""
        walks = self._walks.values() if pool is None else filter(None, [self._walks.get(pool)])
        sets: list[RangeSet] = []
        for walk in walks:
            sets += (walk.free, walk.released)
        return sum(addresses.count() for addresses in sets), union(*sets)

    def text(self, ranges: Iterable[tuple[int, int]]) -> str:
        """Format ranges as `a-b,c`. A list longer than `MAX_RANGES` is truncated with an ellipsis."""
        version = self.network.version if self.network is not None else 4
        first = list(islice(ranges, MAX_RANGES + 1))
        parts = [
            text_of(low, version) if low == high else f"{text_of(low, version)}-{text_of(high, version)}"
            for low, high in first[:MAX_RANGES]
        ]
        return ",".join([*parts, "..."] if len(first) > MAX_RANGES else parts)

    def free(self) -> Iterator[tuple[int, int]]:
        """Return the ranges of all pools that are allocated before any released address is reused."""
        return union(*(walk.free for walk in self._walks.values()))


former_names(__name__, MOST_RANGES="MAX_RANGES")
