"""Keeps kube-proxy from serving an endpoint that the controller has not approved (`endpoints.py`).

kube-proxy serves whatever is stored. While a Service has such an endpoint, these rules run before kube-proxy's, and
serve the Service with its other endpoints.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.engine.feature import Feature
from ovnbridge.engine.grants import granted_service
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.model.kube import EndpointSlice
from ovnbridge.model.service import OTHER_PROXY, Backend
from ovnbridge.node.compile import service_chains
from ovnbridge.node.compile.endpoints import approved_slice, needs_approvals
from ovnbridge.node.compile.options import OPTIONS
from ovnbridge.node.compile.rows import chain
from ovnbridge.node.compile.service_chains import MASQUERADE, PROTOCOLS, PortRules
from ovnbridge.node.compile.vpc_services import is_out_of_reach

_MAPS: Final = "unapproved-"


class _PortRules(PortRules):
    maps = _MAPS

    def to_backend(self, backend: Backend) -> str:
        """Return the DNAT. kube-proxy's rules, which decide about masquerading, do not see the packet."""
        return f"{MASQUERADE} {super().to_backend(backend)}"


def _rules(_reader: Reader, _: str) -> Iterator[Item]:
    yield from service_chains.maps(_MAPS)
    for name, hook in (("incoming", "prerouting"), ("own", "output")):
        yield chain(f"{_MAPS}refused-{name}", service_chains.rejects(_MAPS), hook=f"filter {hook} -110")
        yield chain(f"{_MAPS}{name}", service_chains.lookups(_MAPS), hook=f"nat {hook} -105")


def _service(reader: Reader, key: str) -> Iterator[Item]:
    slices = reader.by("service-slices", key)
    if all(reader.query(approved_slice, name) == reader.get(EndpointSlice, name) for name in slices):
        return
    service = granted_service(reader, key)
    if service is None or service.metadata.label(OTHER_PROXY) or is_out_of_reach(reader, service):
        return
    everywhere, here = service_chains.endpoints(reader, key)
    for port in service.spec.ports or ():
        if port.protocol in PROTOCOLS:
            for version in (4, 6):
                yield from _PortRules(service, port, version).items(everywhere, here)


FEATURE: Final = Feature(
    name="unapproved-services",
    units=(
        Unit("unapproved-service-rules", OPTIONS, _rules, needs_approvals),
        Unit("unapproved-service", "Service", _service, needs_approvals),
    ),
)
