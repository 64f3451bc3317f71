"""Checks an object's field names, types and enumerations against the OpenAPI schema of its kind.

`kubernetes.json.gz` has the built-in kinds (`tools/generate_schemas.py`), and `cluster-policies.yaml` those of
network-policy-api. Kube-OVN's kinds have the schemas of their CRDs, without the CEL rules.
"""

from __future__ import annotations

import difflib
import functools
import gzip
import json
from collections.abc import Iterable, Iterator, Mapping
from importlib.resources import files
from typing import Any, Final, TypeAlias

import jsonschema
import yaml
from jsonschema import ValidationError
from jsonschema.protocols import Validator

from ovnbridge.model.crd.kinds import ALL_KINDS
from ovnbridge.model.crd.schema import object_schema

_Schema: TypeAlias = dict[str, Any]
_METADATA: Final = "io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta"
_POLICY_KINDS: Final = ("NetworkPolicy", "SecurityGroup")
"""Only policies must have their required fields. A workload's file can be a patch that kustomize completes."""
_PORT_NAME: Final = {
    "pattern": "^$|^(?=.{1,15}$)(?=.*[a-z])[a-z0-9]+(-[a-z0-9]+)*$",
    "message": "is not a port name, which has a letter and at most 15 characters; write a number without quotes",
}
_PORT_NUMBER: Final = {"minimum": 1, "maximum": 65535}
_QUANTITY: Final = {
    "pattern": r"^\s*[+-]?[0-9.]+([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]+)?\s*$",
    "message": "is not a quantity, such as 100m or 1Gi",
}
_RULES: Final[Mapping[tuple[str, str], _Schema]] = {
    ("io.k8s.api.core.v1.ContainerPort", "name"): _PORT_NAME,
    ("io.k8s.api.core.v1.ContainerPort", "containerPort"): _PORT_NUMBER,
    ("io.k8s.api.core.v1.ServicePort", "port"): _PORT_NUMBER,
    ("io.k8s.api.core.v1.ServicePort", "targetPort"): _PORT_NAME,
    ("io.k8s.api.networking.v1.NetworkPolicyPort", "port"): _PORT_NAME | _PORT_NUMBER,
    ("io.k8s.api.networking.v1.NetworkPolicyPort", "endPort"): _PORT_NUMBER,
    ("io.k8s.apimachinery.pkg.apis.meta.v1.LabelSelectorRequirement", "operator"): {
        "enum": ["DoesNotExist", "Exists", "In", "NotIn"]
    },
}
"""By definition and field, the rules that the API server has in its code and not in its schemas."""


def errors(manifest: Mapping[str, Any]) -> Iterator[str]:
    """Yield the errors of an object, each with its field's path."""
    kind = str(manifest.get("kind"))
    served = _versions().get(kind, ())
    api_version = str(manifest.get("apiVersion") or next(iter(served), ""))
    if api_version in served:
        for error in _validator(api_version, kind).iter_errors(manifest):
            yield from _messages(error)
    elif any(_group(version) == _group(api_version) for version in served):
        yield f"apiVersion: the API server has {kind} only in {' and '.join(served)}"


def _group(api_version: str) -> str:
    return api_version.rpartition("/")[0]


@functools.cache
def _kubernetes() -> _Schema:
    document: _Schema = json.loads(gzip.decompress(files(__package__).joinpath("kubernetes.json.gz").read_bytes()))
    for (definition, field), rules in _RULES.items():
        document["definitions"][definition]["properties"][field].update(rules)
    document["definitions"]["io.k8s.apimachinery.pkg.api.resource.Quantity"].update(_QUANTITY)
    return document


@functools.cache
def _cluster_policies() -> _Schema:
    kinds: _Schema = yaml.safe_load(files(__package__).joinpath("cluster-policies.yaml").read_text())["kinds"]
    return kinds


@functools.cache
def _versions() -> dict[str, list[str]]:
    """Return the API versions of each kind that has a schema."""
    versions = {kind: [info.resource.api_version] for kind, info in ALL_KINDS.items()}
    for name in (*_kubernetes()["kinds"], *_cluster_policies()):
        api_version, kind = name.split()
        versions.setdefault(kind, []).append(api_version)
    return versions


@functools.cache
def _validator(api_version: str, kind: str) -> Validator:
    name = f"{api_version} {kind}"
    if name in _kubernetes()["kinds"]:
        schema = {"$ref": _kubernetes()["kinds"][name]}
    else:
        custom = _cluster_policies().get(name) or object_schema(ALL_KINDS[kind].type)
        common = {"apiVersion": {"type": "string"}, "kind": {"type": "string"}, "metadata": {"$ref": _METADATA}}
        schema = {**custom, "properties": custom["properties"] | common}
    complete = kind in _POLICY_KINDS or name in _cluster_policies()
    return jsonschema.Draft202012Validator(_strict(schema, complete=complete))


def _strict(schema: _Schema, *, complete: bool) -> _Schema:
    """Return the JSON Schema that rejects what kubectl's strict validation does. References are replaced."""
    strict = dict(schema)
    if "$ref" in strict:
        strict = {**_kubernetes()["definitions"][strict.pop("$ref")], **strict}
    if not complete:
        strict.pop("required", None)
        if "enum" in strict:  # The API server replaces an empty string with the default.
            strict["enum"] = [*strict["enum"], ""]
    if strict.get("x-kubernetes-int-or-string"):
        strict["type"] = ["integer", "string"]
    elif "oneOf" in strict and all(set(choice) == {"type"} for choice in strict["oneOf"]):
        strict["type"] = [choice["type"] for choice in strict.pop("oneOf")]
    for keyword in ("items", "additionalProperties"):
        if isinstance(strict.get(keyword), dict):
            strict[keyword] = _strict(strict[keyword], complete=complete)
    if "properties" in strict:
        strict["properties"] = {name: _strict(field, complete=complete) for name, field in strict["properties"].items()}
        preserves_unknown = bool(strict.get("x-kubernetes-preserve-unknown-fields"))
        strict.setdefault("additionalProperties", preserves_unknown)
    return strict


def _messages(error: ValidationError) -> Iterator[str]:
    """Yield the messages for one failed keyword."""
    path = _path_text(error.absolute_path)
    value = error.instance
    schema = error.schema if isinstance(error.schema, Mapping) else {}
    if value is None:
        return  # A null item of a list decodes as an empty one.
    if error.validator == "additionalProperties" and isinstance(value, Mapping):
        for name in sorted(set(value) - set(schema["properties"])):
            similar = difflib.get_close_matches(name, schema["properties"], n=1)
            fields = ", ".join(schema["properties"])
            advice = f"did you mean {similar[0]}?" if similar else f"the fields are {fields}"
            yield f"{_path_text([*error.absolute_path, name])}: unknown field; {advice}"
    elif error.validator == "enum":
        choices = ", ".join(str(choice) for choice in schema["enum"] if choice != "")
        yield f"{path}: {value!r} is not one of {choices}"
    elif error.validator == "pattern" and "message" in schema:
        yield f"{path}: {value!r} {schema['message']}"
    elif error.validator in ("minProperties", "maxProperties") and "properties" in schema:
        yield f"{path}: set exactly one of {', '.join(schema['properties'])}"
    else:
        yield f"{path or 'the object'}: {error.message}"


def _path_text(steps: Iterable[str | int]) -> str:
    parts = (f"[{step}]" if isinstance(step, int) else f".{step}" for step in steps)
    return "".join(parts).removeprefix(".")
