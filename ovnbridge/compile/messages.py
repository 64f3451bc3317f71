"""Publishes the facts about the cluster that agents and speakers cannot watch, such as the grants of all namespaces.

**The problem.** Each fact needs an object of its own, so that a change sends only that fact to the nodes. But agents up
to 0.4.0 read annotations of the join Subnet, and Kube-OVN's manifests have no CRD for anything else. All annotations of
an object share 256 KiB, and the API server rejects the whole patch if they need more.

**The invariant.** A feature only composes a text for a given size. This module writes it to a NodeMessage, and shares
one budget among the annotations. `engine/messages.py` reads the NodeMessage if it exists, and otherwise the annotation.

**Example.** The grants need 180 KiB, and the facts of cluster access 100 KiB. Both NodeMessages are complete. The facts
come first in the budget, so the annotation for the grants is composed again for the remaining 140 KiB.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import Annotated, Final

import msgspec

from ovnbridge.compile.options import options, options_of, unknown
from ovnbridge.engine.feature import Feature, Write
from ovnbridge.engine.items import Absent, Annotations, Event, Item, Object, Spec
from ovnbridge.engine.messages import MESSAGES
from ovnbridge.engine.option import Option
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.model.crd.message import MAX_TEXT_BYTES, NodeMessage, message_name
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.resource import NODE_MESSAGE

_ANNOTATIONS_BYTES: Final = 240 * 1024
"""The rest of the Subnet's 256 KiB is for its other annotations."""
_LEAST_BYTES: Final = 64
"""Each message gets this much. Grants without any text would mean that everything is granted."""
_KIND: Final = NODE_MESSAGE.kind


class MessageOptions(msgspec.Struct, frozen=True):
    """The feature's flags."""

    message_annotations: Annotated[
        bool, Option("copy the NodeMessages to annotations of the join Subnet, which agents up to 0.4.0 read")
    ] = True


class Text(msgspec.Struct, frozen=True):
    """A text in ASCII, or None to leave the published one. `warnings` are for what did not fit."""

    value: str | None
    warnings: tuple[Event, ...] = ()


class Message(msgspec.Struct, frozen=True):
    """A fact for the nodes. The query `compose(reader, most_bytes)` returns its text."""

    annotation: str
    compose: Callable[[Reader, int], Text]
    is_for_old_agents: bool = True
    """Whether agents up to 0.4.0 know it. Otherwise only a cluster without the CRD needs the annotation."""


def listing(reader: Reader, entries: Iterable[str], most_bytes: int, reason: str, warning: str) -> Text:
    """Return as many entries as fit, with commas. If that is not all, the join Subnet gets the warning."""
    text = ",".join(entries)
    if len(text) <= most_bytes:
        return Text(text)
    event = Event("Subnet", options(reader).node_switch, "Warning", reason, warning)
    return Text(text[: most_bytes + 1].rpartition(",")[0], (event,))


def fairly_shared(namespaces: Iterable[Mapping[str, object]], most_bytes: int, warning: str) -> Text:
    """Join the namespaces' entries by Service. The shortest come first, so that a tenant displaces only itself."""
    published: dict[str, object] = {}
    warnings: list[Event] = []
    remaining = most_bytes
    for entries in sorted(namespaces, key=_size):
        remaining -= _size(entries)
        if remaining >= 0:
            published |= entries
        else:
            warnings += (Event("Service", key, "Warning", "EndpointsNotPublished", warning) for key in entries)
    return Text(msgspec.json.encode(published, order="deterministic").decode(), tuple(warnings))


def _size(entries: Mapping[str, object]) -> int:
    return len(msgspec.json.encode(entries))


def _object(message: Message, reader: Reader, _: str) -> Iterator[Item]:
    if unknown(reader, _KIND):
        return
    name = message_name(message.annotation)
    text = reader.query(message.compose, MAX_TEXT_BYTES)
    yield from text.warnings
    if text.value is not None and reader.get(NodeMessage, name) is not None:
        # Without the object, the agents would return to an outdated annotation.
        is_needed = text.value or _is_annotated(reader, message)
        yield Spec(_KIND, name, {"text": text.value}) if is_needed else Absent(_KIND, name)
    elif text.value:
        head = {"apiVersion": NODE_MESSAGE.api_version, "kind": _KIND, "metadata": {"name": name}}
        yield Object(_KIND, name, {**head, "spec": {"text": text.value}})


def _is_annotated(reader: Reader, message: Message) -> bool:
    join = reader.get(Subnet, options(reader).node_switch)
    return join is not None and bool(join.metadata.annotation(message.annotation))


def _annotations(messages: Sequence[Message], reader: Reader, _: str) -> Iterator[Item]:
    name = options(reader).node_switch
    join = reader.get(Subnet, name)
    if join is None:
        return
    values: dict[str, str | None] = {}
    remaining = _ANNOTATIONS_BYTES
    for message in messages:
        published = join.metadata.annotation(message.annotation)
        text = _annotation_text(reader, message, max(remaining, _LEAST_BYTES))
        yield from text.warnings
        remaining -= len(published if text.value is None else text.value)
        if text.value is not None and (text.value or published):
            values[message.annotation] = text.value or None
    if values:
        yield Annotations("Subnet", name, values)


def _annotation_text(reader: Reader, message: Message, most_bytes: int) -> Text:
    name = message_name(message.annotation)
    if not message.is_for_old_agents and not unknown(reader, _KIND):
        return Text("")
    if not options_of(reader, MessageOptions).message_annotations and reader.get(NodeMessage, name) is not None:
        return Text("")
    text = complete = reader.query(message.compose, MAX_TEXT_BYTES)
    if len(complete.value or "") > most_bytes:
        text = reader.query(message.compose, most_bytes)
    if unknown(reader, _KIND):
        return text
    if text.value == complete.value:
        return Text(text.value)
    warning = (
        f"agents up to 0.4.0 get only a part of NodeMessage {name}:"
        " upgrade them, and then give the controller --message-annotations=false"
    )
    return Text(text.value, (Event("Subnet", options(reader).node_switch, "Warning", "AnnotationIsFull", warning),))


def unit_of(message: Message) -> Unit:
    """Return the unit that writes a message's NodeMessage."""
    return Unit(message_name(message.annotation), "Options", partial(_object, message))


def publishing(*messages: Message) -> Feature:
    """Return the feature that publishes these messages. Earlier ones come first in the budget of the annotations."""
    return Feature(
        name="messages",
        kinds=(MESSAGES,),
        units=(*map(unit_of, messages), Unit("message-annotations", "Options", partial(_annotations, messages))),
        writes=(Write(NODE_MESSAGE, ("create", "patch", "delete")),),
        options=MessageOptions,
    )
