"""Reads the controller's records about cluster access, and finds the pods of this node that they cover.

A tenant can write any annotation on its pods and Services, at least until the controller restores it. A claim to be in
a VPC therefore counts only if the record of the subnet lists the namespace, and an address only if a port has it.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from msgspec.structs import replace

from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import Catalogue, Index
from ovnbridge.model import address
from ovnbridge.model.access_messages import BALANCED_CIDRS
from ovnbridge.model.cluster_access import (
    CLUSTER_RECORD,
    SUBNET_RECORD,
    ClusterFacts,
    LinkAddresses,
    SubnetAccess,
    decoded,
    link_addresses,
)
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.kube import Pod, Service
from ovnbridge.model.names import annotated_providers, annotation
from ovnbridge.node.compile.endpoints import moving_cidrs, service_vpc
from ovnbridge.node.compile.options import message, options
from ovnbridge.node.compile.pod_interfaces import interfaces, is_in_subnet

_RECORDS: Final = "access-records"
_IMPORTERS: Final = "access-importers"
_PODS: Final = "access-pods"


class Attachment(NamedTuple):
    """An address of a local pod. `vpc` is "" in the default VPC, and `is_primary` means the pod's `eth0`."""

    vpc: str
    address: str
    is_primary: bool


class Client(NamedTuple):
    """An address of a local pod, with the conntrack zone of its connections and with what a policy selects."""

    zone: int
    vpc: str
    address: str
    namespace: str
    labels: tuple[tuple[str, str], ...]


# -- The cluster


@memoised
def all_facts(reader: Reader) -> ClusterFacts | None:
    """Return the record of the join subnet, or None while no VPC has cluster access."""
    if not options(reader).primary:
        return None
    return decoded(message(reader, CLUSTER_RECORD), ClusterFacts)


@memoised
def facts(reader: Reader) -> ClusterFacts | None:
    """Return `all_facts` without the lists of nodes, so that a new node reruns few units."""
    record = reader.query(all_facts)
    return (
        replace(record, nodes={}, internal_ips={}, external_addresses=(), ranges=(), taken_ports=())
        if record is not None
        else None
    )


@memoised
def published_ranges(reader: Reader) -> tuple[str, ...]:
    """Return the controller's list of the cluster's addresses."""
    record = reader.query(all_facts)
    return record.ranges if record is not None else ()


@memoised
def taken_ports(reader: Reader) -> frozenset[str]:
    """Return the node ports that the controller has closed to VPCs, because a node listens there."""
    record = reader.query(all_facts)
    return frozenset(record.taken_ports if record is not None else ())


@memoised
def internal_ip(reader: Reader, node: str, version: int) -> str:
    """Return a node's InternalIP in one family, or ""."""
    record = reader.query(all_facts)
    hosts = record.internal_ips.get(node, "") if record is not None else ""
    return next((host for host in hosts.split(",") if address.host_family(host) == version), "")


@memoised
def is_in_use(reader: Reader) -> bool:
    """Return whether any VPC has cluster access."""
    return reader.query(facts) is not None


@memoised
def link_families(reader: Reader) -> tuple[LinkAddresses, ...]:
    """Return the addresses of every link, in each family."""
    record = reader.query(facts)
    return tuple(map(link_addresses, record.link_cidrs)) if record is not None else ()


# -- VPCs


@memoised
def subnet_record(reader: Reader, name: str) -> SubnetAccess | None:
    """Return the record of a subnet with cluster access."""
    subnet = reader.get(Subnet, name)
    if subnet is None or not is_in_use(reader):
        return None
    return decoded(subnet.metadata.annotation(SUBNET_RECORD), SubnetAccess)


@memoised
def vpc_records(reader: Reader, vpc: str) -> tuple[SubnetAccess, ...]:
    """Return the records of a VPC's subnets."""
    return tuple(filter(None, (reader.query(subnet_record, name) for name in reader.by(_RECORDS, vpc))))


def balanced_cidrs(reader: Reader, vpc: str) -> list[str]:
    """Return the CIDRs of a VPC's subnets for whose pods OVN translates the VPC's own cluster IPs."""
    names = reader.by(_RECORDS, vpc) if message(reader, BALANCED_CIDRS) else []
    subnets = filter(None, (reader.get(Subnet, name) for name in names))
    return [cidr for subnet in subnets if subnet.spec.enable_lb for cidr in address.prefixes(subnet.spec.cidr_block)]


def importers(reader: Reader, service: str) -> list[str]:
    """Return the VPCs that import a Service."""
    return reader.by(_IMPORTERS, service)


def moving_between(reader: Reader, namespace: str) -> set[str]:
    """Return the custom VPCs that a namespace is entering or leaving."""
    return {vpc for vpc, _ in moving_cidrs(reader, namespace)}


def vpc_of_service(reader: Reader, service: Service) -> str:
    """Return a Service's VPC if that has cluster access and pods of the Service's namespace, otherwise ""."""
    vpc = service_vpc(reader, service)
    return vpc if vpc and reader.query(_has_namespace, vpc, service.metadata.namespace) else ""


@memoised
def _has_namespace(reader: Reader, vpc: str, namespace: str) -> bool:
    return any(namespace in record.namespaces for record in reader.query(vpc_records, vpc))


# -- Pods


@memoised
def vpcs_of_pod(reader: Reader, key: str) -> frozenset[str]:
    """Return the VPCs with cluster access in which a pod has, or is about to have, an interface."""
    pod = reader.get(Pod, key)
    if pod is None or pod.status.phase in ("Succeeded", "Failed"):
        return frozenset()
    providers = annotated_providers("logical_switch", pod.metadata.all_annotations())
    records = (_record_of(reader, pod, provider) for provider in providers)
    return frozenset(record.vpc for record in records if record is not None)


def _record_of(reader: Reader, pod: Pod, provider: str) -> SubnetAccess | None:
    record = reader.query(subnet_record, pod.metadata.annotation(annotation("logical_switch", provider)))
    return record if record is not None and pod.metadata.namespace in record.namespaces else None


@memoised
def attachments(reader: Reader, key: str) -> tuple[Attachment, ...]:
    """Return a connected pod's addresses in the default VPC and in VPCs with cluster access."""
    found: list[Attachment] = []
    for interface in reader.query(interfaces, key):
        record = reader.query(subnet_record, interface.subnet)
        if record is not None and key.partition("/")[0] in record.namespaces:
            vpc = record.vpc
        elif reader.query(_is_in_default_vpc, interface.subnet):
            vpc = ""
        else:
            continue
        hosts = (host for host in interface.addresses if is_in_subnet(reader, interface.subnet, host))
        found += (Attachment(vpc, host, interface.is_primary) for host in hosts)
    return tuple(dict.fromkeys(found))


@memoised
def _is_in_default_vpc(reader: Reader, name: str) -> bool:
    subnet = reader.get(Subnet, name)
    return subnet is not None and subnet.spec.vpc == options(reader).cluster_router


@memoised
def attachments_in(reader: Reader, namespace: str) -> frozenset[tuple[str, str]]:
    """Return the VPC and address of each local pod of a namespace."""
    found = (one for key in reader.by(_PODS, namespace) for one in reader.query(attachments, key))
    return frozenset((one.vpc, one.address) for one in found)


@memoised
def clients_in(reader: Reader, namespace: str, vpc: str, zone: int) -> frozenset[Client]:
    """Return a namespace's local pods in one VPC."""
    return frozenset(
        Client(zone, vpc, one.address, namespace, tuple(sorted(pod.metadata.all_labels().items())))
        for key in reader.by(_PODS, namespace)
        for one in reader.query(attachments, key)
        if one.vpc == vpc and (pod := reader.get(Pod, key)) is not None
    )


@memoised
def local_namespaces(reader: Reader) -> frozenset[str]:
    """Return the namespaces of this node's pods."""
    return frozenset(key.partition("/")[0] for key in reader.keys("Pod"))


def _record_in(subnet: Subnet) -> SubnetAccess | None:
    return decoded(subnet.metadata.annotation(SUBNET_RECORD), SubnetAccess)


def _by_vpc(subnet: Subnet) -> tuple[str, ...]:
    record = _record_in(subnet)
    return (record.vpc,) if record is not None else ()


def _by_import(subnet: Subnet) -> list[tuple[str, str]]:
    record = _record_in(subnet)
    return [(service, record.vpc) for service in record.imports] if record is not None else []


INDEXES: Final = (
    Index(_RECORDS, "Subnet", _by_vpc),
    Catalogue(_IMPORTERS, "Subnet", _by_import),
    Index(_PODS, "Pod", lambda pod: (pod.metadata.namespace,)),
)
