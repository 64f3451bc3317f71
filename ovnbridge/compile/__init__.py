"""Compiles the World into desired items. The package is pure: no asyncio, I/O, clock or randomness.

A feature is a module that exports `FEATURE` (`engine/feature.py`) and is listed in `ovnbridge.features.BUILT_IN`.
"""

from __future__ import annotations

import importlib
from typing import Any


def __getattr__(name: str) -> Any:
    """Provide `BUILT_IN` on demand, so that importing one module of this package does not load every feature."""
    if name == "BUILT_IN":
        return importlib.import_module("ovnbridge.features").BUILT_IN
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
