"""Turns the claims of tenant networks for prefixes into Subnets.

The Subnets are the only record of which prefixes are in use, so a new controller has nothing to recover. Between the
choice of a prefix and the appearance of its Subnet, the prefix is reserved in memory. The request may be in flight all
that time. So the reservation outlasts its claim: the Subnet is created in any case, and `compile/tenants/removal.py`
deletes it if no network wants it any more.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Iterable, Mapping
from typing import Any, TypeAlias

from ovnbridge.engine.desired import DesiredStore
from ovnbridge.engine.world import World
from ovnbridge.ipam.prefixes import EXHAUSTED, POOL_USE, PREFIX_OWNER, PrefixChoice, PrefixRequest, PrefixTree
from ovnbridge.model import address

_Choices: TypeAlias = tuple[PrefixChoice, ...]


class PrefixAllocator:
    """Keeps the prefixes of all Subnets, and chooses those of new ones."""

    def __init__(self, *, world: World, desired: DesiredStore, touch: Callable[[str, str], None]) -> None:
        self._world = world
        self._desired = desired
        self._touch = touch
        self._tree = PrefixTree()
        self._in_use: dict[str, tuple[address.Network, ...]] = {}
        """The prefixes of each existing or pending Subnet."""
        self._pending: dict[str, Mapping[str, Any]] = {}
        """The bodies of the Subnets that have yet to appear."""
        self._dirty: OrderedDict[str, None] = OrderedDict()
        self._queues: dict[_Choices, OrderedDict[str, None]] = {}
        """The Subnets that wait for room, in arrival order, by the choices that have none."""
        self._freed: dict[_Choices, None] = {}
        """The queues that may have room now."""
        self._use_is_stale = False

    def observe(self, kind: str, key: str) -> None:
        """Take note of an object that has changed in the World."""
        if kind == "NetworkClass":
            self._use_is_stale = True
        elif kind == "Subnet":
            subnet = self._world.get(kind, key)
            self._pending.pop(key, None)
            self._set_in_use(key, _networks(subnet.spec.cidr_block) if subnet is not None else ())
            if subnet is None:
                self._dirty[key] = None

    def touch_claims(self, owners: Iterable[str]) -> None:
        """Queue added, changed or removed claims. Those for addresses are ignored."""
        for owner in owners:
            if owner.startswith(PREFIX_OWNER):
                self._dirty[owner.removeprefix(PREFIX_OWNER)] = None

    def body(self, name: str) -> Mapping[str, Any] | None:
        """Return the Subnet to create for reserved prefixes, or None."""
        return self._pending.get(name)

    def decide(self, limit: int) -> bool:
        """Process at most `limit` claims, those that have waited for room first. Return whether any are left."""
        for _ in range(limit):
            if self._freed:
                self._retry(next(iter(self._freed)))
            elif self._dirty:
                self._decide(self._dirty.popitem(last=False)[0])
            else:
                return False
        return True

    def publish_use(self) -> None:
        """Store in the World how full each pool is."""
        if not self._use_is_stale:
            return
        self._use_is_stale = False
        classes = filter(None, (self._world.get("NetworkClass", name) for name in self._world.keys("NetworkClass")))
        cidrs = {pool.cidr for network_class in classes for pool in network_class.spec.pools}
        use = {cidr: self._tree.used_percent(address.network(cidr)) for cidr in cidrs if address.family(cidr)}
        self._world.replace(POOL_USE, use)

    def _retry(self, choices: _Choices) -> None:
        """Retry the first claim of a queue. If it fails again, so would the rest."""
        first = next(iter(self._queues.get(choices, ())), None)
        if first is not None:
            self._decide(first)
        if first is None or first in self._queues.get(choices, ()):
            self._freed.pop(choices, None)

    def _decide(self, name: str) -> None:
        self._world.failures.call("Subnet", name, "allocation", self._compare_claim, name, default=None)

    def _compare_claim(self, name: str) -> None:
        claim = self._desired.claim(f"{PREFIX_OWNER}{name}")
        request = claim.request if claim is not None else None
        is_served = name in self._pending or self._world.get("Subnet", name) is not None
        if is_served or not isinstance(request, PrefixRequest):
            self._wait(name, None)
            return
        prefixes: list[address.Network] = []
        skipped = [address.network(cidr) for cidr in request.skipped]
        for choices in request.families:
            found = (self._tree.find_outside(address.network(pool), length, skipped) for pool, length in choices)
            prefix = next((one for one in found if one is not None), None)
            if prefix is None:
                self._wait(name, choices)
                return
            prefixes.append(prefix)
        self._wait(name, None)
        self._set_in_use(name, tuple(prefixes))
        spec = {**request.body["spec"], "cidrBlock": ",".join(map(str, prefixes))}
        self._pending[name] = {**request.body, "spec": spec}
        self._touch("Subnet", name)

    def _wait(self, name: str, choices: _Choices | None) -> None:
        """Put a Subnet into the queue of these choices, or into none. The same failure again keeps its place."""
        before = self._world.get(EXHAUSTED, name)
        if not self._world.put(EXHAUSTED, name, choices):
            return
        if before is not None:
            del self._queues[before][name]
            if not self._queues[before]:
                del self._queues[before]
        if choices is not None:
            self._queues.setdefault(choices, OrderedDict())[name] = None

    def _set_in_use(self, name: str, prefixes: tuple[address.Network, ...]) -> None:
        before = self._in_use.get(name, ())
        if prefixes == before:
            return
        self._use_is_stale = True
        for prefix in prefixes:
            self._tree.add(prefix)
        for prefix in before:
            self._tree.remove(prefix)
        if before:
            self._freed.update(dict.fromkeys(self._queues))
        if prefixes:
            self._in_use[name] = prefixes
        else:
            del self._in_use[name]


def _networks(cidr_block: str) -> tuple[address.Network, ...]:
    """Return the well-formed prefixes of a `cidrBlock`. Those of an invalid Subnet count, because it may have pods."""
    return tuple(map(address.network, filter(None, address.split(cidr_block))))
