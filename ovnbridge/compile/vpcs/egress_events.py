"""Edits of a Subnet's `gatewayType` and `gatewayNode` → events with the old and the new value.

Only a process that saw both versions of the object knows of an edit. `observe` puts the last edit of each field into
the World, and the unit reports it. An edit made while no controller runs has no event.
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
"""World table: the message of the last edit, by the reason of its event. Key: the subnet's name."""
_SUBJECTS: Final = {"SubnetGatewayTypeChanged": "subnet gateway type", "SubnetGatewayNodeChanged": "gateway node"}
"""Users of Kube-OVN select events by these reasons and words."""


def observe(world: World, name: str, new: Any | None) -> Any | None:
    """Note how a Subnet differs from the version that the World has. Returns `new`."""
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
