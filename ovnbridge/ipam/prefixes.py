"""Finds free prefixes in a pool, in a time that depends only on the prefix length.

The prefixes in use form a binary tree, and may overlap. Each node of the tree records the largest free prefix below
it, so a search descends without going back. A node that is missing is entirely free.

Example: with 10.0.0.0/24 in use, the node 10.0.0.0/22 records 23, for 10.0.2.0/23. A request for a /24 goes to the half
with the least room that suffices, and gets 10.0.1.0/24. That keeps the /23 for a larger request.
"""

from __future__ import annotations

import ipaddress
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

import msgspec

from ovnbridge.model.address import Network

PREFIX_OWNER: Final = "prefix/"
"""The owner of a claim for prefixes is this, followed by the name of the Subnet."""
EXHAUSTED: Final = "ExhaustedPools"
"""World table: by the name of a Subnet that cannot be created, the `PrefixChoice`s that have no room."""
POOL_USE: Final = "PrefixPoolUse"
"""World table: by the CIDR of a pool, the percentage of it that is in use."""
_FULL: Final = 129
"""Longer than any prefix."""


class PrefixChoice(NamedTuple):
    """A prefix of this length in this pool."""

    pool: str
    length: int


class PrefixRequest(msgspec.Struct, frozen=True):
    """A request to create a Subnet. `families` has the choices for each CIDR in order. `body` lacks `cidrBlock`."""

    families: tuple[tuple[PrefixChoice, ...], ...]
    body: Mapping[str, Any]
    skipped: tuple[str, ...] = ()
    """CIDRs in the pools that are in use, although no Subnet has them."""


class _Node(NamedTuple):
    """A prefix. `bits` are its leading `length` bits, and `width` is the size of its family's addresses."""

    width: int
    length: int
    bits: int

    @property
    def size(self) -> int:
        return 1 << (self.width - self.length)

    def halves(self) -> tuple[_Node, _Node]:
        return _Node(self.width, self.length + 1, self.bits * 2), _Node(self.width, self.length + 1, self.bits * 2 + 1)

    def upwards(self) -> Iterator[_Node]:
        """Yield the node itself, and then each prefix that contains it."""
        for shift in range(self.length + 1):
            yield _Node(self.width, self.length - shift, self.bits >> shift)


class _Room(NamedTuple):
    shortest: int
    """The length of the largest free prefix."""
    addresses: int


def _node_of(network: Network) -> _Node:
    width = network.max_prefixlen
    return _Node(width, network.prefixlen, int(network.network_address) >> (width - network.prefixlen))


class PrefixTree:
    """The prefixes in use, of both families."""

    def __init__(self) -> None:
        self._users: Counter[_Node] = Counter()
        self._rooms: dict[_Node, _Room] = {}

    def add(self, network: Network) -> None:
        """Count one more user of a prefix."""
        node = _node_of(network)
        self._users[node] += 1
        self._update(node)

    def remove(self, network: Network) -> None:
        """Undo one `add`."""
        node = _node_of(network)
        self._users[node] -= 1
        if not self._users[node]:
            del self._users[node]
        self._update(node)

    def find(self, pool: Network, length: int) -> Network | None:
        """Return a prefix in a pool that overlaps none in use, or None."""
        node = _node_of(pool)
        if self._room_of_pool(node).shortest > length:
            return None
        while node.length < length:
            fitting = (half for half in node.halves() if self._room(half).shortest <= length)
            node = max(fitting, key=lambda half: self._room(half).shortest)
        first = node.bits << (node.width - length)
        return ipaddress.IPv4Network((first, length)) if pool.version == 4 else ipaddress.IPv6Network((first, length))

    def find_outside(self, pool: Network, length: int, skipped: Sequence[Network]) -> Network | None:
        """Return what `find` would if these prefixes were in use too."""
        for network in skipped:
            self.add(network)
        found = self.find(pool, length)
        for network in skipped:
            self.remove(network)
        return found

    def used_percent(self, pool: Network) -> int:
        """Return the share of a pool that is in use, rounded down."""
        node = _node_of(pool)
        return 100 * (node.size - self._room_of_pool(node).addresses) // node.size

    def _room(self, node: _Node) -> _Room:
        return self._rooms.get(node) or _Room(node.length, node.size)

    def _room_of_pool(self, node: _Node) -> _Room:
        is_covered = any(outer in self._users for outer in node.upwards())
        return _Room(_FULL, 0) if is_covered else self._room(node)

    def _update(self, changed: _Node) -> None:
        for node in changed.upwards():
            low, high = node.halves()
            if node in self._users:
                self._rooms[node] = _Room(_FULL, 0)
            elif low in self._rooms or high in self._rooms:
                left, right = self._room(low), self._room(high)
                self._rooms[node] = _Room(min(left.shortest, right.shortest), left.addresses + right.addresses)
            else:
                self._rooms.pop(node, None)
