"""Finds the objects that ovnbridge's stricter CRDs would freeze on Kubernetes 1.29.

From 1.30 on, an update may keep an invalid value that it does not change (validation ratcheting). Before, the API
server rejects each update of such an object, so that it can neither get nor lose a finalizer. This covers the keywords
of the schemas, and the one CEL rule whose fields are immutable. Any other object can be corrected afterwards.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

import jsonschema
from jsonschema.protocols import Validator

from ovnbridge.model.crd.kinds import KINDS
from ovnbridge.model.crd.schema import object_schema
from ovnbridge.model.names import abridged
from ovnbridge.operations.installation.cluster import Json, key_of

_RATCHETING_SINCE: Final = 30


def blockers(objects: Sequence[Json], minor: int) -> Iterator[str]:
    """Yield a sentence for each distinct error in the specs, with the objects that have it."""
    if minor >= _RATCHETING_SINCE:
        return
    for kind, info in KINDS.items():
        validator = jsonschema.Draft4Validator(object_schema(info.type)["properties"]["spec"])
        keys_by_error: dict[str, list[str]] = {}
        of_kind = [manifest for manifest in objects if manifest["kind"] == kind and "spec" in manifest]
        for manifest in of_kind:
            for text in _errors(validator, manifest):
                keys_by_error.setdefault(text, []).append(key_of(manifest))
        for text, keys in keys_by_error.items():
            yield f"Kubernetes 1.{minor} would reject each update of {kind} {abridged(keys)}. Correct {text}."


def _errors(validator: Validator, manifest: Json) -> Iterator[str]:
    spec = manifest["spec"]
    for error in validator.iter_errors(spec):
        yield f"spec{error.json_path.removeprefix('$')}: {error.message}"
    if manifest["kind"] == "QoSPolicy" and spec.get("bindingType") == "NATGW" and not spec.get("shared"):
        yield "spec.shared: a policy with bindingType NATGW must be shared"
