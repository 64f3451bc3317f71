"""The recorded connections that need no rule. `policy suggest`, `policy diff` and the console's what-if share this."""

from __future__ import annotations

from ovnbridge.compile.options import service_cidrs
from ovnbridge.engine.reader import Reader
from ovnbridge.model import address
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.flows._traffic import is_gateway_check
from ovnbridge.operations.flows.connections import Seen


def is_exempt(reader: Reader, seen: Seen) -> bool:
    """Return whether a connection is a pod's own through a Service, or a gateway check in a record without a class."""
    source, destination = seen.source, seen.destination
    if not source.subnet and any(address.contains(cidr, source.address) for cidr in reader.query(service_cidrs)):
        return True
    subnet = reader.get(Subnet, destination.subnet or source.subnet)
    gateways = subnet.spec.gateway.split(",") if subnet is not None else []
    return is_gateway_check(seen.protocol, source.address, destination.address, gateways)
