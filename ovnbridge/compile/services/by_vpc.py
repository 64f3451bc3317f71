"""Finds a VPC's Services without reading those of all other VPCs.

The VPC of a Service depends on its pods (`placement.py`), which an index cannot see. Nearly every Service of a custom
VPC is in a namespace of that VPC. Any other is found once the controller has recorded the VPC in its annotation.
"""

from __future__ import annotations

from collections.abc import Callable

from ovnbridge.compile.options import options
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import Index
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import Service
from ovnbridge.model.service import VPC_NOTE


def service_index(name: str, applies: Callable[[Service], object]) -> Index:
    """Return an index for `candidates` of the Services for which `applies` is true. The empty key lists all of them."""

    def keys(service: Service) -> tuple[str, ...]:
        if not applies(service):
            return ()
        return "", f"namespace {service.metadata.namespace}", f"vpc {service.metadata.annotation(VPC_NOTE)}"

    return Index(name, "Service", keys)


def candidates(reader: Reader, index: str, vpc: str) -> list[str]:
    """Return the Services of an index that may be in a VPC. The caller checks their placement."""
    if vpc == options(reader).cluster_router:
        return reader.by(index, "")
    keys = set(reader.by(index, f"vpc {vpc}"))
    for namespace in reader.query(_namespaces, vpc):
        keys.update(reader.by(index, f"namespace {namespace}"))
    return sorted(keys)


@memoised
def _namespaces(reader: Reader, name: str) -> tuple[str, ...]:
    vpc = reader.get(Vpc, name)
    return vpc.spec.namespaces if vpc is not None else ()
