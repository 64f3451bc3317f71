"""Caches the EIPs and rules of the gateways on this node. A node without a gateway watches none."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Callable, Coroutine
from typing import Any, Final, NamedTuple, TypeAlias

from ovnbridge.kube.connection import Connection
from ovnbridge.kube.reflector import Reflector
from ovnbridge.model import resource as resources
from ovnbridge.model.crd.nat_gateway import IptablesDnatRule, IptablesEIP, IptablesFIPRule, IptablesSnatRule
from ovnbridge.model.nat_gateway import GATEWAY, Binding, Plan, Translation, digest, entries, fingerprint
from ovnbridge.model.resource import Resource
from ovnbridge.node.nat_gateway.wanted import Wanted

KINDS: Final[dict[Resource, type[Any]]] = {
    resources.IPTABLES_EIP: IptablesEIP,
    resources.IPTABLES_FIP_RULE: IptablesFIPRule,
    resources.IPTABLES_DNAT_RULE: IptablesDnatRule,
    resources.IPTABLES_SNAT_RULE: IptablesSnatRule,
}
Watch: TypeAlias = Callable[["Objects"], Coroutine[Any, Any, None]]
"""Fills a cache until cancelled."""


class _Kept(NamedTuple):
    """What one object contributes. `unread`: Kube-OVN applied the object, and the controller has not seen it yet."""

    created: str
    name: str
    entries: tuple[Binding | Translation, ...]
    fingerprints: tuple[int, ...]
    unread: bool


class Objects:
    """The sink of the watches for one set of gateways. It calls `changed` with a gateway's name."""

    def __init__(self, gateways: frozenset[str], changed: Callable[[str], None]) -> None:
        self.gateways = gateways
        self._changed = changed
        self._unlisted = set(KINDS)
        self._kept: defaultdict[str, dict[tuple[str, str], _Kept]] = defaultdict(dict)

    def replace(self, resource: Resource, objects: dict[str, Any] | None) -> None:
        """Store the result of a list."""
        known = [name for kept in self._kept.values() for kind, name in kept if kind == resource.kind]
        for name in {*known, *(objects or ())}:
            self.apply(resource, name, (objects or {}).get(name))
        self._unlisted.discard(resource)
        for gateway in self.gateways:
            self._changed(gateway)

    def apply(self, resource: Resource, key: str, obj: Any | None) -> None:
        """Store one change. A change of `ready` alone causes no work."""
        for gateway in self.gateways:
            kept, new = self._kept[gateway], None
            if obj is not None and obj.metadata.label(GATEWAY) == gateway:
                found, meta = entries(obj), obj.metadata
                unread = obj.status.ready and not (found or meta.deleting or obj.status.conditions)
                new = _Kept(meta.creation_timestamp, key, found, tuple(map(fingerprint, found)), unread)
            if kept.pop((resource.kind, key), None) != new:
                self._changed(gateway)
            if new is not None:
                kept[resource.kind, key] = new

    def wanted(self, gateway: str, plan: Plan) -> tuple[Wanted, str] | None:
        """Return a gateway's state and the digest of its entries, or None while that would lack something."""
        kept = sorted(self._kept[gateway].values(), key=lambda one: one[:2])
        if self._unlisted or gateway not in self.gateways or any(one.unread for one in kept):
            return None
        found = [entry for one in kept for entry in one.entries]
        bindings = tuple(entry for entry in found if isinstance(entry, Binding))
        translations = tuple(entry for entry in found if isinstance(entry, Translation))
        return Wanted(plan, bindings, translations), digest({value for one in kept for value in one.fingerprints})


async def watch(connection: Connection, objects: Objects) -> None:
    """List and watch the objects with the gateways' labels until cancelled."""
    selector = f"{GATEWAY} in ({','.join(sorted(objects.gateways))})"
    async with asyncio.TaskGroup() as tasks:
        for resource, decoder in KINDS.items():
            reflector = Reflector(
                connection=connection, resource=resource, decoder=decoder, sink=objects, label_selector=selector
            )
            tasks.create_task(reflector.run(), name=f"reflector {resource.plural}")
