"""Compares what users can set with what the generators emit.

An input is a kind and a path, such as `Subnet spec.acls.priority`, or a kind and the key of an annotation or label.
"""

from __future__ import annotations

import re
from pathlib import Path

import yaml

from ovnbridge.model import inputs
from tests.combinations.manifests import manifests_of, permanent_manifests
from tests.combinations.steps import clusters_of

_CRDS = Path(__file__).resolve().parents[2] / "manifests/crds"
_KUBERNETES_TYPES = re.compile(r".*([sS]electors?|affinity|tolerations|resources)")
"""The fields whose inner fields Kubernetes defines. Each counts as one input."""


def all_inputs():
    """Return each field of a CRD's spec, and each annotation and label that ovnbridge acts on."""
    found = set()
    for path in _CRDS.glob("*.yaml"):
        definition = yaml.load(path.read_text(), yaml.CSafeLoader)["spec"]
        for version in definition["versions"]:
            spec = version["schema"]["openAPIV3Schema"]["properties"]["spec"]
            found.update((definition["names"]["kind"], field) for field in schema_fields(spec, "spec"))
    read = (inputs.Use.INPUT, inputs.Use.RECORD)
    return found | {(entry.kind, entry.name) for entry in (*inputs.ANNOTATIONS, *inputs.LABELS) if entry.use in read}


def schema_fields(schema, path):
    """Yield the paths of a schema's innermost fields."""
    schema = schema.get("items", schema)
    if "properties" not in schema or (_KUBERNETES_TYPES.fullmatch(path) and path != "spec.selectors"):
        yield path
        return
    for name, inner in schema["properties"].items():
        yield from schema_fields(inner, f"{path}.{name}")


def emitted_inputs(scenarios):
    """Return the inputs that the manifests of some scenarios set."""
    found = set()
    for kind, manifest in _manifests(scenarios):
        found.update((kind, path) for path in _paths(manifest.get("spec"), "spec"))
        metadata = manifest.get("metadata", {})
        for key in (*metadata.get("annotations", ()), *metadata.get("labels", ())):
            found.update((kind, form) for form in _forms_in_table(key))
    return found


def _manifests(scenarios):
    pairs = list(permanent_manifests().items())
    for steps in scenarios:
        for step, cluster in zip(steps, clusters_of(steps)):
            pairs += manifests_of(cluster).items()
            pairs += [
                pair for trial in step.trials for part in trial.parts for pair in (*part.objects, *part.additions)
            ]
    return [(key.resource.kind, manifest) for key, manifest in pairs]


def _paths(value, path):
    if isinstance(value, list):
        for member in value:
            yield from _paths(member, path)
    elif value is not None:
        yield path
        for name, member in value.items() if isinstance(value, dict) else ():
            yield from _paths(member, f"{path}.{name}")


def _forms_in_table(key):
    """Return a key as it is, and with the placeholders of the table."""
    with_provider = re.sub(r"^ovn\.", "PROVIDER.", key)
    return key, with_provider, re.sub(r"\.eth0$", ".NIC", with_provider), re.sub(r"^external\.", "NETWORK.", key)
