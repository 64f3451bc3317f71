"""Finds what an API server would reject in a manifest, so that no command evaluates an object that cannot exist."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from ovnbridge.model.crd.kinds import ALL_KINDS
from ovnbridge.operations.sources.validation import network_policy, schemas

_OBJECT_NAME: Final = re.compile(rf"(?=.{{1,253}}$){network_policy.DNS_LABEL}(\.{network_policy.DNS_LABEL})*")
_MAX_ERRORS: Final = 5
_MAX_CHARACTERS: Final = 200


def rejection(manifest: Mapping[str, Any]) -> str:
    """Return the errors of an object, each with its field's path, or "" if it has none or its kind has no schema."""
    try:
        errors = list(_errors(manifest))
    except RecursionError:
        errors = ["nested too deeply"]
    shown = [error[:_MAX_CHARACTERS] for error in errors[:_MAX_ERRORS]]
    if len(errors) > _MAX_ERRORS:
        shown.append(f"and {len(errors) - _MAX_ERRORS} more")
    return "; ".join(shown)


def _errors(manifest: Mapping[str, Any]) -> Iterator[str]:
    # The API server ignores the status of a new object.
    content = _without_nulls({name: value for name, value in manifest.items() if name != "status"})
    errors = list(schemas.errors(content))
    yield from errors
    name = content["metadata"].get("name") if not errors and "metadata" in content else None
    if name and content.get("kind") in (*ALL_KINDS, "NetworkPolicy", "Pod") and not _OBJECT_NAME.fullmatch(str(name)):
        yield "metadata.name: must be a DNS name of at most 253 characters, without a capital, underscore or slash"
    if not errors and network_policy.is_one(content):
        yield from network_policy.errors(content)


def _without_nulls(value: Any) -> Any:
    """Remove null fields, which mean the same as absent ones, and the directives of a strategic merge patch."""
    if isinstance(value, dict):
        fields = ((str(name), field) for name, field in value.items() if field is not None)
        return {name: _without_nulls(field) for name, field in fields if not name.startswith("$")}
    if isinstance(value, list):
        return [_without_nulls(item) for item in value]
    return value
