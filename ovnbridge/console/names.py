"""Gives the console's answers the tenants' own names for their networks (`model/tenant_names.py`).

The page asks for those names in place of the generated ones. Any other client gets the generated names, and a map.
"""

from __future__ import annotations

from typing import Any, Final

import msgspec

from ovnbridge.model import tenant_names
from ovnbridge.model.tenant_names import Lookup

HEADER: Final = "Ovnbridge-Names"


def in_answer(body: bytes, lookup: Lookup, *, for_page: bool) -> bytes:
    """Return a JSON object with those names."""
    paths = tenant_names.paths_in(body.decode(), lookup)
    if not paths:
        return body
    answer = msgspec.json.decode(body)
    return msgspec.json.encode(_renamed(answer, lookup) if for_page else {**answer, tenant_names.KEY: paths})


def _renamed(value: Any, lookup: Lookup) -> Any:
    if isinstance(value, str):
        return tenant_names.for_people(value, lookup)
    if isinstance(value, list):
        return [_renamed(entry, lookup) for entry in value]
    if isinstance(value, dict):
        return {
            _renamed(key, lookup): entry if key == "manifest" else _renamed(entry, lookup)
            for key, entry in value.items()
        }
    return value
