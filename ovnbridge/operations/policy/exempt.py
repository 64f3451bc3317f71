"""The recorded connections that need no rule. `policy suggest`, `policy diff` and the console's what-if share this."""

from __future__ import annotations

from ovnbridge.compile.options import service_cidrs
from ovnbridge.engine.reader import Reader
from ovnbridge.model import address
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.flows.flow import Endpoint
from ovnbridge.model.flows.traffic import is_gateway_check
from ovnbridge.operations.flows.tally import Seen


def is_exempt(reader: Reader, seen: Seen) -> bool:
    """Return whether a connection is a pod's own through a Service, or a gateway check in a record without a class."""
    source = seen.source
    destination = seen.destination
    if _is_hairpin_source(reader, source):
        return True
    subnet = reader.get(Subnet, destination.subnet or source.subnet)
    gateways = subnet.spec.gateway.split(",") if subnet is not None else []
    return is_gateway_check(seen.protocol, source.address, destination.address, gateways)


def _is_hairpin_source(reader: Reader, source: Endpoint) -> bool:
    """A deleted Service has no name in the record, so an address in the range of cluster IPs counts too."""
    if source.subnet or source.workload:
        return False
    if source.services:
        return True
    if not any(address.contains(cidr, source.address) for cidr in reader.query(service_cidrs)):
        return False
    cidr_blocks = (subnet.spec.cidr_block for subnet in reader.all(Subnet))
    return not any(address.valid_and_contains(block, source.address) for block in cidr_blocks)
