"""Compiles the World into desired items. The package is pure: no asyncio, I/O, clock or randomness.

A feature is a module that exports `FEATURE` (`engine/feature.py`) and is listed in `ovnbridge.features.BUILT_IN`.
"""

from ovnbridge.former import former_names

former_names(__name__, BUILT_IN="ovnbridge.features:BUILT_IN")
