"""Makes this node answer for the load balancer addresses that the controller assigns to it.

`compile/services/external_address.py` chooses the node.
"""

from __future__ import annotations

from collections.abc import Iterator

from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.model.address import shortest
from ovnbridge.model.kernel import LOCAL_ADDRESS
from ovnbridge.model.kube import Service
from ovnbridge.model.resource import SERVICE
from ovnbridge.model.service import ANNOUNCED_BY, balancer_addresses
from ovnbridge.node.compile.options import options
from ovnbridge.node.compile.rows import local_address


def _service(reader: Reader, key: str) -> Iterator[Item]:
    service = reader.get(Service, key)
    if service is None or service.metadata.annotation(ANNOUNCED_BY) != options(reader).node_name:
        return
    for address in balancer_addresses(service):
        yield local_address(shortest(address))


FEATURE = Feature(
    name="service-address",
    kinds=(Kind(SERVICE, Service),),
    units=(Unit("service-address", "Service", _service),),
    owns={LOCAL_ADDRESS: lambda row: True},
)
