"""Finds the cluster's DNS, and lists the Services that every VPC with cluster access reaches.

Distributions give the DNS Service different names, and the same label. So in `--shared-services`, kubeadm's name stands
for the Services with that label.

The kubelet may name a node-local cache in each pod's resolv.conf. The cache's rules turn conntrack off, without which a
node cannot tell VPCs apart. In a VPC, its address is therefore one more address of the DNS Service.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.compile.options import options, options_of, service_cidrs
from ovnbridge.compile.vpcs.access_options import AccessOptions, is_service_key
from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.items import Event, Item
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import filtered_index
from ovnbridge.model import address
from ovnbridge.model.crd.base import Condition
from ovnbridge.model.dns_cache import DaemonSet, listening_addresses
from ovnbridge.model.kube import Service
from ovnbridge.model.resource import DAEMON_SET
from ovnbridge.model.service import API_SERVICE, cluster_addresses

CONDITION: Final = "DNS"
_SYSTEM: Final = "kube-system"
_USUAL_NAME: Final = f"{_SYSTEM}/kube-dns"


def _has_dns_port(service: Service) -> bool:
    return any(cluster_addresses(service)) and any(port.port == 53 for port in service.spec.ports or ())


def _is_labelled(service: Service) -> bool:
    meta = service.metadata
    return meta.namespace == _SYSTEM and meta.label("k8s-app") == "kube-dns" and _has_dns_port(service)


_LABELLED: Final = filtered_index("dns-services", "Service", _is_labelled)


@memoised
def dns_services(reader: Reader) -> tuple[str, ...]:
    """Return the Services of the cluster's DNS, the main one first."""
    if reader.get(Service, _USUAL_NAME) is not None:
        return (_USUAL_NAME,)
    if labelled := reader.by(_LABELLED.name, ""):
        return tuple(sorted(labelled, key=lambda key: key.endswith("-upstream")))  # A cache forwards to that one.
    named = filter(None, (reader.get(Service, key) for key in options_of(reader, AccessOptions).shared_services))
    return tuple(service.metadata.key for service in named if _has_dns_port(service))


@memoised
def shared_services(reader: Reader) -> tuple[str, ...]:
    """Return the Services that every VPC with cluster access reaches."""
    given = options_of(reader, AccessOptions).shared_services
    found = reader.query(dns_services) if _USUAL_NAME in given else ()
    return tuple(dict.fromkeys((*given, *found)))


@memoised
def shared_dns(reader: Reader) -> str:
    """Return the Service that answers the queries of VPCs, or ""."""
    return next((key for key in reader.query(dns_services) if key in reader.query(shared_services)), "")


@memoised
def cache_addresses(reader: Reader) -> tuple[str, ...]:
    """Return the addresses of the node-local cache, other than cluster IPs."""
    return _listening(reader) if reader.query(shared_dns) else ()


@memoised
def cache_problem(reader: Reader) -> str:
    """Return an error if the cluster has a DNS cache, and no DNS Service to answer for it."""
    hosts = () if reader.query(dns_services) else _listening(reader)
    advice = "add the cluster's DNS Service to the controller's flag --shared-services"
    return f"no Service answers for the DNS cache at {hosts[0]}: {advice}" if hosts else ""


def _listening(reader: Reader) -> tuple[str, ...]:
    texts = options(reader).node_local_dns_ip.split(",")
    for daemon_set in reader.all(DaemonSet):
        if daemon_set.metadata.namespace == _SYSTEM:
            texts += listening_addresses(daemon_set)
    hosts = {address.shortest(text) for text in map(str.strip, texts) if address.host_family(text)}
    unusable = (*reader.query(service_cidrs), "0.0.0.0/8", "127.0.0.0/8", "::/127")
    return tuple(sorted(host for host in hosts if not any(address.contains(cidr, host) for cidr in unusable)))


def addresses_in_vpcs(reader: Reader, service: Service) -> list[str]:
    """Return the addresses that a node translates when a pod of another VPC uses a Service."""
    caches = reader.query(cache_addresses) if service.metadata.key == reader.query(shared_dns) else ()
    return [*map(address.shortest, cluster_addresses(service)), *caches]


@memoised
def condition(reader: Reader, versions: frozenset[int]) -> Condition:
    """Return the condition of a VPC with cluster access whose subnets have these IP versions."""
    key = reader.query(shared_dns)
    service = reader.get(Service, key)
    if service is None:
        message = "no DNS Service is shared: an administrator can add it to the controller's flag --shared-services"
    elif versions and versions.isdisjoint(map(address.family, cluster_addresses(service))):
        message = f"Service {key} has no cluster IP in the subnets' family: add a subnet of its family"
    else:
        return Condition(type=CONDITION, status="True", reason="Shared", message=f"Service {key}")
    return Condition(type=CONDITION, status="False", reason="NoDnsService", message=message)


def _missing_services(reader: Reader, _: str) -> Iterator[Item]:
    for key in filter(is_service_key, options_of(reader, AccessOptions).shared_services):
        if key not in (_USUAL_NAME, API_SERVICE) and reader.get(Service, key) is None:
            message = f"Service {key} of --shared-services does not exist: create it, or remove it from the flag"
            yield Event("Vpc", options(reader).cluster_router, "Warning", "SharedServiceMissing", message)


FEATURE: Final = Feature(
    name="cluster-dns",
    # Kube-OVN's own manifests do not let the controller list DaemonSets.
    kinds=(Kind(DAEMON_SET, DaemonSet, optional=True, fields=f"metadata.namespace={_SYSTEM}"),),
    units=(Unit("shared-services", "Options", _missing_services),),
    indexes=(_LABELLED,),
)
