"""Checks the items of other packages' units, so that a malformed one fails only its unit."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

import msgspec

from ovnbridge.engine.desired import identity
from ovnbridge.engine.feature import Feature
from ovnbridge.engine.items import Item, Member, Row
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.model.ovn import NORTHBOUND, SOUTHBOUND


def checked(feature: Feature) -> Feature:
    """Return a feature whose units raise for an item that the engine could not store."""
    units = (msgspec.structs.replace(unit, run=partial(_checked_items, unit)) for unit in feature.units)
    return msgspec.structs.replace(feature, units=tuple(units))


def _checked_items(unit: Unit, reader: Reader, key: str) -> Iterator[Item]:
    for item in unit.run(reader, key):
        if not isinstance(item, Item):
            raise TypeError(f"a {type(item).__name__} is not an item")
        if isinstance(item, Row | Member) and item.table not in NORTHBOUND and item.table not in SOUTHBOUND:
            raise ValueError(f"the controller does not write the table {item.table}")
        hash(identity(item))
        yield item
