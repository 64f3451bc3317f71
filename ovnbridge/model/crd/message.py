"""NodeMessage, in which the controller tells all agents and speakers one fact about the cluster."""

from __future__ import annotations

from typing import Annotated, Final

from ovnbridge.model.crd.base import Object, Value, doc

MAX_TEXT_BYTES: Final = 512 * 1024
"""JSON's escapes can double a text, and etcd accepts 1.5 MiB."""


class NodeMessageSpec(Value, frozen=True, kw_only=True):
    """The content of a message."""

    text: Annotated[str, doc("A list with commas, or JSON. The name decides which.", maxLength=MAX_TEXT_BYTES)] = ""


class NodeMessage(Object, frozen=True, kw_only=True):
    """One fact that the controller publishes for all nodes. It restores the object after an edit."""

    spec: NodeMessageSpec = NodeMessageSpec()


def message_name(annotation: str) -> str:
    """Return the name of the NodeMessage that has the text of an annotation of the join Subnet."""
    return annotation.rpartition("/")[2]
