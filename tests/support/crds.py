"""The CRD manifests, as the selected version of Kubernetes takes them."""

from __future__ import annotations

from ovnbridge_lab.kubernetes import selected_version
from ovnbridge_lab.objects import crd_directory

from ovnbridge.model.crd.older_servers import for_version


def crd_texts():
    return [for_version(path.read_text(), selected_version()) for path in sorted(crd_directory().glob("*.yaml"))]


def crd_stream():
    return "---\n".join(crd_texts())
