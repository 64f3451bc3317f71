"""Deployments that the controller creates (`vpc_dns`, `service_pod`), each with a hash of its pod template."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterator, Mapping
from typing import Any, Final

from ovnbridge.engine.feature import Kind
from ovnbridge.engine.items import Absent, Item, Object, Spec
from ovnbridge.engine.reader import Reader
from ovnbridge.model.kube import Deployment
from ovnbridge.model.names import annotation
from ovnbridge.model.resource import DEPLOYMENT

LABEL: Final = "ovn.kubernetes.io/vpc-dns"
"""Of all of them, so that no others are watched. The name is Kube-OVN's, which has it on those of VpcDns."""
KIND: Final = Kind(DEPLOYMENT, Deployment, labels=f"{LABEL}=true")
_HASH: Final = annotation("generate-hash")


def deployment(
    reader: Reader, key: str, template: Mapping[str, Any], selector: Mapping[str, str], replicas: int, **spec: Any
) -> Iterator[Item]:
    """The Deployment `namespace/name`; one with another template goes first. `spec`: further fields."""
    digest = hashlib.blake2s(json.dumps(template, sort_keys=True).encode(), digest_size=8).hexdigest()
    present = reader.get(Deployment, key)
    if present is not None and present.metadata.annotation(_HASH) != digest:
        yield Absent("Deployment", key)
        return
    namespace, _, name = key.partition("/")
    meta = {"name": name, "namespace": namespace, "labels": {LABEL: "true"}, "annotations": {_HASH: digest}}
    wanted = {"replicas": replicas, "selector": {"matchLabels": selector}, "template": template, **spec}
    yield Object("Deployment", key, {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": meta, "spec": wanted})
    yield Spec("Deployment", key, {"replicas": replicas})
