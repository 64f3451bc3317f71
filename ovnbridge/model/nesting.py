"""Limits the nesting of the documents in users' files, because the code that reads them is recursive."""

from __future__ import annotations

from typing import Any, Final

MAX_DEPTH: Final = 150
"""The nesting that Python's stack allows. The schemas in CRDs have about 30 levels."""
TOO_DEEP: Final = f"more than {MAX_DEPTH} levels of nesting"


def is_too_deep(document: Any) -> bool:
    """Return whether a decoded JSON value has more than `MAX_DEPTH` levels."""
    level = [document] if type(document) in (dict, list) else []
    for _ in range(MAX_DEPTH):
        children = (parent.values() if type(parent) is dict else parent for parent in level)
        level = [child for values in children for child in values if type(child) in (dict, list)]
        if not level:
            return False
    return True
