"""A queue in which groups take turns, so that one namespace's thousand keys delay another's key by one."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Hashable
from typing import TypeVar

K = TypeVar("K", bound=Hashable)


def namespace_of(key: tuple[str, str]) -> str:
    """Return the namespace in a (kind or unit, object key) pair. All cluster-scoped objects share ""."""
    return key[1].rpartition("/")[0]


class FairQueue(dict[K, None]):
    """A set of keys. Those of one group leave in the order of their arrival.

    It is a dict, because callers ask for membership and length far more often than they add. `pop` removes any key.
    """

    def __init__(self, group_of: Callable[[K], str]) -> None:
        super().__init__()
        self._group_of = group_of
        self._by_group: dict[str, deque[K]] = {}
        self._turns: deque[str] = deque()

    def add(self, key: K, *, front: bool = False) -> None:
        """Queue a key, unless it is queued. With `front`, it is the next of its group."""
        if key in self:
            return
        self[key] = None
        group = self._group_of(key)
        keys = self._by_group.get(group)
        if keys is None:
            keys = self._by_group[group] = deque()
            self._turns.append(group)
        if front:
            keys.appendleft(key)
        else:
            keys.append(key)

    def take(self) -> K:
        """Remove and return the next key. Raises IndexError if there is none."""
        while True:
            keys = self._by_group[self._turns[0]]
            key = keys.popleft()
            is_queued = key in self  # `pop` leaves a key in its group.
            if not keys:
                del self._by_group[self._turns.popleft()]
            elif is_queued:
                self._turns.rotate(-1)
            if is_queued:
                del self[key]
                return key

    def clear(self) -> None:
        """Remove all keys, and release their memory."""
        super().clear()
        self._by_group.clear()
        self._turns.clear()
