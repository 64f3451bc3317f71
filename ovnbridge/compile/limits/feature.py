"""Declares the units that report known limits."""

from __future__ import annotations

from typing import Final

from ovnbridge.compile.limits import datapaths, replies, rules, services, subnets
from ovnbridge.engine.feature import Feature

FEATURE: Final = Feature(
    name="known-limits",
    units=(services.UNIT, *rules.UNITS, *subnets.UNITS),
    indexes=(replies.INDEX, subnets.INDEX),
    facts=(replies.FACT, datapaths.FACT),
)
