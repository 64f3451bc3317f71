"""Lists the pods with a TCP `hostPort` on their centralized subnet. Agents do not watch the pods of other nodes.

Only the pod's node can undo the DNAT of a `hostPort`. After a change of the gateway node, it may not masquerade the
clients yet. The gateway node must then drop the replies (`node/compile/untranslated.py`).
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.compile.options import options
from ovnbridge.compile.subnets import records
from ovnbridge.compile.subnets.spec import described
from ovnbridge.compile.subnets.view import CENTRALIZED, has_gateways, subnet_view
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.engine.world import Catalogue
from ovnbridge.model import address
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.kube import Pod
from ovnbridge.model.names import HOST_PORT_PODS, annotation

_MAX_LISTED: Final = 2000
"""With more addresses, the annotation has the subnet's CIDRs. The API server limits its size."""
_INDEX: Final = "host-port-addresses"
_IN_USE: Final = ("", "")
"""The entry of the index that exists while the unit has anything to write or to remove."""


def _addresses_by_subnet(pod: Pod) -> list[tuple[str, str]]:
    containers = (*(pod.spec.containers or ()), *(pod.spec.init_containers or ()))
    ports = (port for container in containers for port in container.ports or ())
    if pod.spec.host_network or not any(port.host_port and port.protocol in ("", "TCP") for port in ports):
        return []
    if pod.status.phase in ("Succeeded", "Failed"):
        return []
    subnet = pod.metadata.annotation(annotation("logical_switch"))
    return [_IN_USE, *((subnet, entry.ip) for entry in pod.status.pod_ips or ())]


def _annotated(subnet: Subnet) -> list[tuple[str, str]]:
    return [_IN_USE] if subnet.metadata.annotation(HOST_PORT_PODS) else []


def _subnet(reader: Reader, name: str) -> Iterator[Item]:
    subnet = reader.query(described, name)
    view = reader.query(subnet_view, name)
    if subnet is None or view is None:
        return
    listed = ""
    if view.nat_outgoing and view.gateway_type == CENTRALIZED and has_gateways(view, options(reader)):
        hosts = sorted(host for host in reader.by(_INDEX, name) if address.contains(view.cidr_block, host))
        listed = ",".join(hosts) if len(hosts) <= _MAX_LISTED else view.cidr_block
    yield from records.record(reader, name, HOST_PORT_PODS, listed)


INDEXES: Final = (Catalogue(_INDEX, "Pod", _addresses_by_subnet), Catalogue(_INDEX, "Subnet", _annotated))
UNIT: Final = Unit("host-port-pods", "Subnet", _subnet, needed=lambda reader: reader.any(_INDEX, ""))
