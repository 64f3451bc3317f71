"""Health checks of load-balancer rules (spec D.9): OVN asks the backends, and leaves out those that do not answer.

The questions come from an address of the backend's subnet that nobody else has: a Vip with the subnet's name, made here
when there is none. Only backends that are pods are asked, since OVN asks through their ports; others always count.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from ovnbridge.compile.lease import lease_of, vip_lease
from ovnbridge.compile.options import external_id, has_column, unknown
from ovnbridge.compile.service_tenancy import permitted_slice
from ovnbridge.engine.diff import ActualRow
from ovnbridge.engine.items import Absent, Item, Member, Object, Row
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.model.address import host_family
from ovnbridge.model.crd.address import Vip
from ovnbridge.model.kube import Service
from ovnbridge.model.names import annotation, port_name
from ovnbridge.model.ovn import Ref, Value

CHECKS: Final = "Load_Balancer_Health_Check"
MARK: Final = "switch_lb_subnet"
"""external_ids of a health check: the subnet that it asks from."""
NOTE: Final = annotation("service_health_check")
OURS: Final = "ovn.kubernetes.io/switch_lb_health_check"
"""Label of a Vip that was made here."""
_RULES: Final = ("SwitchLBRule", "RouterLBRule")
_OPTIONS: Final = {"timeout": "20", "interval": "5", "success_count": "3", "failure_count": "3"}


def wanted(service: Service) -> bool:
    """Whether a rule's backends are asked."""
    return service.metadata.annotation(NOTE) != "false"


def _vip(reader: Reader, name: str) -> Iterator[Item]:
    """An address that was taken to ask from goes with the last rule."""
    vip = reader.get(Vip, name)
    if vip is None or vip.metadata.label(OURS) != "true" or any(unknown(reader, kind) for kind in _RULES):
        return
    if not any(reader.keys(kind) for kind in _RULES):
        yield Absent("Vip", name)


UNIT: Final = Unit("lb-health-vip", "Vip", _vip)


def own(row: ActualRow) -> bool:
    """Health checks of rules; those of other load balancers have no mark."""
    return bool(external_id(row, MARK))


def checks(reader: Reader, service: Service, balancer: str, vips: Iterable[str]) -> Iterator[Item]:
    """The health checks of these VIPs (`address:port`), and from where each pod is asked."""
    if not has_column(reader, "Load_Balancer", "health_check"):
        return
    asking: set[str] = set()
    for address, port, subnet in _pods(reader, service):
        vip = reader.get(Vip, subnet)
        if vip is None:
            meta = {"name": subnet, "labels": {OURS: "true"}}
            body = {"apiVersion": "kubeovn.io/v1", "kind": "Vip", "metadata": meta, "spec": {"subnet": subnet}}
            yield Object("Vip", subnet, body)
            continue
        lease = vip_lease(vip)
        if lease is not None and lease.subnet == subnet and lease.v4:
            asking.add(subnet)
            yield Member("Load_Balancer", balancer, "ip_port_mappings", address, entry=f"{port}:{lease.v4}")
    for vip_port in vips if asking else ():
        columns: dict[str, Value] = {"vip": vip_port, "options": _OPTIONS, "external_ids": {MARK: min(asking)}}
        yield Row(CHECKS, (balancer, vip_port), columns, parent=Ref("Load_Balancer", balancer))


def _pods(reader: Reader, service: Service) -> Iterator[tuple[str, str, str]]:
    """Address, port and subnet of each backend that is a pod, IPv4 only."""
    meta = service.metadata
    for key in reader.by("service-slices", meta.key):
        found = permitted_slice(reader, key)
        for endpoint in (found.endpoints or ()) if found is not None else ():
            target = endpoint.target_ref
            if target is None or target.kind != "Pod" or host_family(endpoint.addresses[0]) != 4:
                continue
            name = port_name(target.name, target.namespace or meta.namespace)
            if (lease := lease_of(reader, name)) is not None:
                yield endpoint.addresses[0], name, lease.spec.subnet
