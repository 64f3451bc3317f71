"""Emits an event with the old and new value when a Subnet's `gatewayType` or `gatewayNode` changes.

Only a process that saw both versions of the object can detect a change. `observe` stores the last change of each field
in the World, and the unit reports it. A change made while no controller runs causes no event.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from ovnbridge.compile.subnets.spec import DISTRIBUTED
from ovnbridge.engine.feature import Feature
from ovnbridge.engine.items import Event, Item
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.engine.world import World
from ovnbridge.model.crd.subnet import Subnet

_EDITS: Final = "GatewayEdit"
"""World table: the message of the last change, by event reason. Key: subnet name."""
_SUBJECTS: Final = {"SubnetGatewayTypeChanged": "subnet gateway type", "SubnetGatewayNodeChanged": "gateway node"}
"""The reasons and wording match Kube-OVN's, because users filter events by them."""


def observe(world: World, name: str, new: Any | None) -> Any | None:
    """Record how a Subnet differs from its version in the World. Return `new`."""
    old = world.get("Subnet", name)
    if not (isinstance(old, Subnet) and isinstance(new, Subnet) and old.metadata.uid == new.metadata.uid):
        world.put(_EDITS, name, None)
        return new
    edits = dict(world.get(_EDITS, name) or {})
    for (reason, subject), before, after in zip(_SUBJECTS.items(), _values(old), _values(new), strict=True):
        if before != after:
            edits[reason] = f'{subject} changes from "{before}" to "{after}"'
    world.put(_EDITS, name, edits or None)
    return new


def _values(subnet: Subnet) -> tuple[str, str]:
    return subnet.spec.gateway_type or DISTRIBUTED, subnet.spec.gateway_node


def _edits(reader: Reader, name: str) -> Iterator[Item]:
    for reason, message in (reader.get(_EDITS, name) or {}).items():
        yield Event("Subnet", name, "Normal", reason, message)


FEATURE: Final = Feature(name="gateway-edits", units=(Unit("gateway-edits", _EDITS, _edits),))
