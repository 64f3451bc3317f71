"""Records the schemas with which the offline commands validate Kubernetes' own kinds. Needs `make kube`.

They come from a running kube-apiserver, because only the document that it serves lists the enumerations.

    python tools/generate_schemas.py
"""

from __future__ import annotations

import asyncio
import gzip
import json
import tempfile
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

from generate_openapi import reachable, reduce_schema
from ovnbridge_lab.kubernetes import RealControlPlane

from ovnbridge.features import FEATURES

OUTPUT = Path(__file__).parent.parent / "ovnbridge/operations/sources/validation/kubernetes.json.gz"
WORKLOADS = {("apps/v1", "DaemonSet"), ("batch/v1", "Job"), ("batch/v1", "CronJob")}
"""The kinds that the commands read for their pod template, although the controller does not watch them."""
BUILT_IN = ("v1", "apps/v1", "batch/v1", "discovery.k8s.io/v1", "networking.k8s.io/v1")
KEYWORDS = ("$ref", "type", "enum", "required", "oneOf")


def essentials(schema: dict[str, Any]) -> dict[str, Any]:
    """Return a schema without descriptions, defaults and merge rules."""
    kept = {keyword: schema[keyword] for keyword in KEYWORDS if keyword in schema}
    if "properties" in schema:
        kept["properties"] = {name: essentials(field) for name, field in schema["properties"].items()}
    for keyword in ("items", "additionalProperties"):
        if keyword in schema:
            kept[keyword] = essentials(schema[keyword])
    return kept


async def record(kubectl: Callable[..., Awaitable[str]]) -> dict[str, Any]:
    """Return the definition of each kind by `apiVersion kind`, and all definitions that those refer to."""
    wanted = WORKLOADS | {(kind.resource.api_version, kind.resource.kind) for kind in FEATURES.kinds}
    definitions: dict[str, Any] = {}
    kinds: dict[str, str] = {}
    for api_version in BUILT_IN:
        path = f"/openapi/v3/{'apis' if '/' in api_version else 'api'}/{api_version}"
        for name, schema in json.loads(await kubectl("get", "--raw", path))["components"]["schemas"].items():
            definitions[name] = essentials(reduce_schema(schema))
            for served in schema.get("x-kubernetes-group-version-kind", ()):
                if (api_version, served["kind"]) in wanted:
                    kinds[f"{api_version} {served['kind']}"] = name
    return {"kinds": kinds, "definitions": reachable(definitions, sorted(kinds.values()))}


async def main() -> None:
    with tempfile.TemporaryDirectory() as directory:
        async with RealControlPlane(directory=Path(directory), controller_manager=False, scheduler=False) as plane:
            document = await record(plane.kubectl)
    text = json.dumps(document, separators=(",", ":"), sort_keys=True)
    OUTPUT.write_bytes(gzip.compress(text.encode(), 9, mtime=0))


if __name__ == "__main__":
    asyncio.run(main())
