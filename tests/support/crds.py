"""The CRD manifests, as the selected version of Kubernetes takes them."""

from __future__ import annotations

import functools
import json

import yaml
from ovnbridge_lab.kubernetes import selected_version
from ovnbridge_lab.objects import crd_directory

from ovnbridge.model.crd.older_servers import for_version


def _crd_texts():
    return [for_version(path.read_text(), selected_version()) for path in sorted(crd_directory().glob("*.yaml"))]


def crd_objects():
    """Return new copies of the definitions. Many tests install them, so their YAML is parsed only once."""
    return [json.loads(_as_json(text)) for text in _crd_texts()]


@functools.cache
def _as_json(text):
    return json.dumps(yaml.load(text, yaml.CSafeLoader))


def crd_stream():
    return "---\n".join(_crd_texts())
