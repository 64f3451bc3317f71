"""Caches the EIPs and rules of the gateways on this node. A node without a gateway watches none."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any, Final, NamedTuple, TypeAlias

from ovnbridge.gateway.nat.wanted import Wanted
from ovnbridge.kube.connection import Connection
from ovnbridge.kube.reflector import Reflector
from ovnbridge.model import resource as resources
from ovnbridge.model.crd.nat_gateway import IptablesDnatRule, IptablesEIP, IptablesFIPRule, IptablesSnatRule
from ovnbridge.model.nat_gateway import GATEWAY, Binding, Plan, Translation, digest, entries, fingerprint
from ovnbridge.model.resource import Resource

KINDS: Final[dict[Resource, type[Any]]] = {
    resources.IPTABLES_EIP: IptablesEIP,
    resources.IPTABLES_FIP_RULE: IptablesFIPRule,
    resources.IPTABLES_DNAT_RULE: IptablesDnatRule,
    resources.IPTABLES_SNAT_RULE: IptablesSnatRule,
}
Watch: TypeAlias = Callable[["Objects"], Coroutine[Any, Any, None]]
"""Fills a cache until cancelled."""


class _Cached(NamedTuple):
    """What one object contributes. `unread`: Kube-OVN applied the object, and the controller has not seen it yet."""

    age: tuple[str, str]
    entries: dict[int, Binding | Translation]
    """By fingerprint."""
    unread: bool
    is_waiting: bool


class Objects:
    """The sink of the watches for one set of gateways. It calls `changed` with a gateway's name."""

    def __init__(self, gateways: frozenset[str], changed: Callable[[str], None]) -> None:
        self.gateways = gateways
        self._changed = changed
        self._unlisted = set(KINDS)
        self._cached: dict[str, dict[tuple[str, str], _Cached]] = {gateway: {} for gateway in gateways}

    def replace(self, resource: Resource, objects: dict[str, Any] | None) -> None:
        """Store the result of a list."""
        objects = objects or {}
        known = [name for cached in self._cached.values() for kind, name in cached if kind == resource.kind]
        for name in {*known, *objects}:
            self.apply(resource, name, objects.get(name))
        self._unlisted.discard(resource)
        for gateway in self.gateways:
            self._changed(gateway)

    def apply(self, resource: Resource, key: str, obj: Any | None) -> None:
        """Store one change. That an object has become ready causes no work."""
        for gateway, cached in self._cached.items():
            old = cached.pop((resource.kind, key), None)
            if obj is not None and obj.metadata.label(GATEWAY) == gateway:
                new = cached[resource.kind, key] = _contribution(obj)
                if old is None or old._replace(is_waiting=new.is_waiting) != new:
                    self._changed(gateway)
            elif old is not None:
                self._changed(gateway)

    def wanted(self, gateway: str, plan: Plan) -> tuple[Wanted, str] | None:
        """Return a gateway's state and the digest of its entries, or None while that would lack something."""
        objects = self._oldest_first(gateway)
        if self._unlisted or gateway not in self.gateways or any(obj.unread for obj in objects):
            return None
        by_fingerprint = {key: entry for obj in objects for key, entry in obj.entries.items()}
        bindings = tuple(entry for entry in by_fingerprint.values() if isinstance(entry, Binding))
        translations = tuple(entry for entry in by_fingerprint.values() if isinstance(entry, Translation))
        return Wanted(plan, bindings, translations), digest(by_fingerprint)

    def waiting(self, gateway: str) -> list[int]:
        """Return the fingerprints of the entries whose objects wait for this agent, oldest first."""
        return [key for obj in self._oldest_first(gateway) if obj.is_waiting for key in obj.entries]

    def _oldest_first(self, gateway: str) -> list[_Cached]:
        return sorted(self._cached.get(gateway, {}).values(), key=lambda obj: obj.age)


def _contribution(obj: Any) -> _Cached:
    by_fingerprint = {fingerprint(entry): entry for entry in entries(obj)}
    unread = obj.status.ready and not (by_fingerprint or obj.metadata.deleting or obj.status.conditions)
    is_waiting = any(condition.reason == "NotApplied" for condition in obj.status.conditions)
    return _Cached((obj.metadata.creation_timestamp, obj.metadata.name), by_fingerprint, unread, is_waiting)


async def watch(connection: Connection, objects: Objects) -> None:
    """List and watch the objects with the gateways' labels until cancelled."""
    selector = f"{GATEWAY} in ({','.join(sorted(objects.gateways))})"
    async with asyncio.TaskGroup() as tasks:
        for resource, decoder in KINDS.items():
            reflector = Reflector(
                connection=connection, resource=resource, decoder=decoder, sink=objects, label_selector=selector
            )
            tasks.create_task(reflector.run(), name=f"reflector {resource.plural}")
