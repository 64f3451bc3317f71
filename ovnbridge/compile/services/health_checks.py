"""Compiles OVN health checks for load balancer rules, so that OVN stops using backends that do not respond.

The probes need a source address in the backend's subnet. That is the address of a Vip named after the subnet, which is
created if missing. OVN probes through a pod's port, so backends that are not pods are always considered healthy.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from ovnbridge.compile.indexes import SLICES_BY_SERVICE
from ovnbridge.compile.lease import vip_lease
from ovnbridge.compile.options import external_id, has_column, unknown
from ovnbridge.compile.services.by_vpc import service_index
from ovnbridge.compile.services.permissions import permitted_service, permitted_slice
from ovnbridge.compile.services.placement import endpoint_port
from ovnbridge.engine.diff import ActualRow
from ovnbridge.engine.items import Absent, Item, Member, Object, Row
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.model.address import host_family
from ovnbridge.model.crd.address import Vip
from ovnbridge.model.kube import Service
from ovnbridge.model.names import annotation
from ovnbridge.model.ovn import Ref, Value
from ovnbridge.model.service import of_rule

CHECKS: Final = "Load_Balancer_Health_Check"
MARK: Final = "switch_lb_subnet"
"""The external_ids key of a health check that names the subnet of its probes."""
NOTE: Final = annotation("service_health_check")
OURS: Final = "ovn.kubernetes.io/switch_lb_health_check"
"""Label of the Vips that this module creates."""
_DECIDING: Final = ("Service", "EndpointSlice")
_OPTIONS: Final = {"timeout": "20", "interval": "5", "success_count": "3", "failure_count": "3"}


def wanted(service: Service) -> bool:
    """Return whether health checks are enabled for a rule's Service."""
    return service.metadata.annotation(NOTE) != "false"


def _delete_unused_vip(reader: Reader, name: str) -> Iterator[Item]:
    """Delete a health check Vip when no Service has a backend to probe in its subnet."""
    vip = reader.get(Vip, name)
    if vip is None or vip.metadata.label(OURS) != "true" or any(unknown(reader, kind) for kind in _DECIDING):
        return
    if not any(name in reader.query(_probed_subnets, key) for key in reader.by(INDEX.name, "")):
        yield Absent("Vip", name)


@memoised
def _probed_subnets(reader: Reader, key: str) -> frozenset[str]:
    """Return the subnets in which a Service needs a health check Vip."""
    service = permitted_service(reader, key)
    if service is None or not (of_rule(service) and wanted(service)):
        return frozenset()
    return frozenset(subnet for _, _, subnet in _backend_pods(reader, service))


def _may_be_of_rule(service: Service) -> bool:
    """Select the Services of rules. Match by name too: under strict tenancy the annotations come from the rule."""
    return of_rule(service) or service.metadata.name.startswith(("slr-", "rlr-"))


INDEX: Final = service_index("rule-services", _may_be_of_rule)
UNIT: Final = Unit("lb-health-vip", "Vip", _delete_unused_vip)


def own(row: ActualRow) -> bool:
    """Return whether a health check row belongs to a load balancer rule."""
    return bool(external_id(row, MARK))


def checks(reader: Reader, service: Service, balancer: str, vips: Iterable[str]) -> Iterator[Item]:
    """Yield the health checks of these VIPs (`address:port`) and the `ip_port_mappings` entry of each backend pod."""
    if not has_column(reader, "Load_Balancer", "health_check"):
        return
    sources: set[str] = set()
    for address, port, subnet in _backend_pods(reader, service):
        vip = reader.get(Vip, subnet)
        if vip is None:
            meta = {"name": subnet, "labels": {OURS: "true"}}
            body = {"apiVersion": "kubeovn.io/v1", "kind": "Vip", "metadata": meta, "spec": {"subnet": subnet}}
            yield Object("Vip", subnet, body)
            continue
        lease = vip_lease(vip)
        if lease is not None and lease.subnet == subnet and lease.v4:
            sources.add(subnet)
            yield Member("Load_Balancer", balancer, "ip_port_mappings", address, entry=f"{port}:{lease.v4}")
    if not sources:
        return
    for vip_port in vips:
        columns: dict[str, Value] = {"vip": vip_port, "options": _OPTIONS, "external_ids": {MARK: min(sources)}}
        yield Row(CHECKS, (balancer, vip_port), columns, parent=Ref("Load_Balancer", balancer))


def _backend_pods(reader: Reader, service: Service) -> Iterator[tuple[str, str, str]]:
    """Yield the address, port name and subnet of each IPv4 backend that is a pod."""
    meta = service.metadata
    for key in reader.by(SLICES_BY_SERVICE, meta.key):
        endpoint_slice = permitted_slice(reader, key)
        if endpoint_slice is None:
            continue
        for endpoint in endpoint_slice.endpoints or ():
            if not endpoint.addresses or host_family(endpoint.addresses[0]) != 4:
                continue
            port = endpoint_port(reader, meta.namespace, endpoint)
            if port is not None:
                yield endpoint.addresses[0], port.name, port.subnet
