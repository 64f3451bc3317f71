"""Writes and removes the annotations of a Subnet in which the controller tells the agents its decisions."""

from __future__ import annotations

from collections.abc import Iterator

from ovnbridge.engine.items import Annotations
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.model.crd.subnet import Subnet


def record(reader: Reader, subnet: str, key: str, text: str) -> Iterator[Annotations]:
    """Yield an annotation, or its removal if `text` is empty. A Subnet that lacks it needs no item for that."""
    if text or reader.query(_is_annotated, subnet, key):
        yield Annotations("Subnet", subnet, {key: text or None})


@memoised
def _is_annotated(reader: Reader, name: str, key: str) -> bool:
    subnet = reader.get(Subnet, name)
    return subnet is not None and bool(subnet.metadata.annotation(key))
