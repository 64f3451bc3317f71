"""Reads the messages that `compile/messages.py` publishes."""

from __future__ import annotations

from typing import Final

from ovnbridge.engine.feature import Kind
from ovnbridge.engine.reader import Reader
from ovnbridge.engine.world import World
from ovnbridge.model.crd.message import NodeMessage, message_name
from ovnbridge.model.resource import NODE_MESSAGE

MESSAGES: Final = Kind(NODE_MESSAGE, NodeMessage, optional=True)


def message_text(objects: Reader | World, annotation: str, join_subnet: str) -> str:
    """Return a message from its NodeMessage. Without that object, return the annotation of the join Subnet, or ""."""
    if (message := objects.get(NODE_MESSAGE.kind, message_name(annotation))) is not None:
        return str(message.spec.text)
    join = objects.get("Subnet", join_subnet)
    return str(join.metadata.annotation(annotation)) if join is not None else ""
