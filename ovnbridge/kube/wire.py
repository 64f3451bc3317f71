"""Decodes the API server's envelopes: lists, watch events, Status, and the metadata common to all objects.

The objects inside stay raw (msgspec.Raw) and are decoded one by one, so one malformed object does not affect the
others.
"""

from __future__ import annotations

import re
from typing import TypeVar

import msgspec

from ovnbridge.model.numbers import whole

T = TypeVar("T")

UNKNOWN = -1
# The API server accepts JSON nested up to 10,000 levels where a schema preserves unknown fields. Python cannot skip
# such a value, and from 3.12 on, its recursion limit does not change that. No field that ovnbridge reads is this deep.
DEEP = 200
_TOKEN = re.compile(rb'"(?:[^"\\]|\\.)*+"|[][{}]')

UNREADABLE = (msgspec.DecodeError, UnicodeDecodeError, RecursionError)


class ListMeta(msgspec.Struct, frozen=True, gc=False):
    """`metadata` of a list."""

    resource_version: str = msgspec.field(name="resourceVersion", default="")
    continue_token: str = msgspec.field(name="continue", default="")


class Page(msgspec.Struct, gc=False):
    """One page of a list. The items keep the whole reply in memory."""

    items: list[msgspec.Raw] | None = None
    metadata: ListMeta = ListMeta()
    api_version: str = msgspec.field(default="", name="apiVersion")


class WatchEvent(msgspec.Struct, gc=False):
    """One line of a watch."""

    type: str
    object: msgspec.Raw


class HeadMeta(msgspec.Struct, frozen=True, gc=False, rename="camel"):
    """The metadata that identifies one version of an object."""

    name: str = ""
    namespace: str = ""
    uid: str = ""
    resource_version: str = ""


class Head(msgspec.Struct, frozen=True, gc=False):
    """The part of an object that can be decoded even if the rest is malformed."""

    metadata: HeadMeta = HeadMeta()
    kind: str = ""

    @property
    def key(self) -> str:
        """The object's key in the World."""
        meta = self.metadata
        return f"{meta.namespace}/{meta.name}" if meta.namespace else meta.name

    @property
    def version(self) -> int:
        """The resourceVersion as a number, or UNKNOWN."""
        return number(self.metadata.resource_version)


class Cause(msgspec.Struct, gc=False):
    """One of the `causes` of a Status."""

    reason: str = ""


class StatusDetails(msgspec.Struct, gc=False, rename="camel"):
    """The `details` of a Status. `kind` is the plural resource name."""

    retry_after_seconds: float | None = None
    kind: str = ""
    causes: tuple[Cause, ...] = ()


class Status(msgspec.Struct, gc=False):
    """A metav1.Status, which reports a failure in a reply or in an ERROR event."""

    kind: str = ""
    code: int = 0
    reason: str = ""
    message: str = ""
    details: StatusDetails | None = None


def number(version: str) -> int:
    """Parse a resourceVersion. Return UNKNOWN if it is not a number."""
    value = whole(version)
    return UNKNOWN if value is None else value


def decode(decoder: msgspec.json.Decoder[T], data: bytes | msgspec.Raw) -> T:
    """Decode an envelope, however deeply its content is nested. Raises one of UNREADABLE."""
    try:
        return decoder.decode(data)
    except RecursionError:
        return decoder.decode(_pruned(bytes(data)))


def _pruned(data: bytes) -> bytes:
    """Return JSON text with null in place of each array or object that is nested more than `DEEP` levels."""
    parts, depth, start = [], 0, 0
    for token in _TOKEN.finditer(data):
        if token[0] in b"[{":
            depth += 1
            if depth == DEEP + 1:
                parts += [data[start : token.start()], b"null"]
                start = len(data)  # until the value ends
        elif token[0] in b"]}":
            depth -= 1
            if depth == DEEP:
                start = token.end()
    return b"".join((*parts, data[start:]))


pages = msgspec.json.Decoder(Page)
watch_events = msgspec.json.Decoder(WatchEvent)
heads = msgspec.json.Decoder(Head)
statuses = msgspec.json.Decoder(Status)
