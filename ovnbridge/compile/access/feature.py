"""Declares the units of this package."""

from __future__ import annotations

from typing import Final

from ovnbridge.compile.access import records, sharing
from ovnbridge.engine.feature import Feature

FEATURE: Final = Feature(
    name="access-records",
    units=(*records.UNITS, *sharing.UNITS),
    indexes=(*records.INDEXES, *sharing.INDEXES),
)
