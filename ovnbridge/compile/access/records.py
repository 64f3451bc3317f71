"""Writes the records from which the node agents learn about cluster access (`model/cluster_access.py`)."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from msgspec.structs import replace

from ovnbridge.compile.access.replies import Replies, returning
from ovnbridge.compile.indexes import NAMESPACES_BY_SUBNET
from ovnbridge.compile.messages import Message, Text
from ovnbridge.compile.nodes.node import listening_ports, node_names, node_view, reported_addresses
from ovnbridge.compile.options import options, options_of, service_cidrs
from ovnbridge.compile.subnets import records
from ovnbridge.compile.subnets.spec import NO_EFFECT, described
from ovnbridge.compile.subnets.view import CENTRALIZED, SubnetView, subnet_view
from ovnbridge.compile.vpcs import cluster_access, cluster_dns, platform
from ovnbridge.compile.vpcs.access_options import AccessOptions
from ovnbridge.compile.vpcs.cluster_access import has_access
from ovnbridge.compile.vpcs.cluster_ranges import closed_to_links
from ovnbridge.compile.workloads.moving import is_moving
from ovnbridge.compile.workloads.open_endpoints import host_services
from ovnbridge.engine.items import Annotations, Event, Fault, Item, annotation_fault, warning
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import filtered_index
from ovnbridge.model import address
from ovnbridge.model.access_messages import BALANCED_CIDRS
from ovnbridge.model.cluster_access import (
    CLUSTER_RECORD,
    SUBNET_RECORD,
    TENANT_SERVICES,
    ClusterFacts,
    SubnetAccess,
    decoded,
    encoded,
    required_labels,
)
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.kube import Namespace
from ovnbridge.model.tenant_objects import owner_of

_RECORDED: Final = filtered_index(
    "subnets-with-access", "Subnet", lambda subnet: subnet.metadata.annotation(SUBNET_RECORD)
)
PLATFORMS: Final = filtered_index(
    "platform-namespaces", "Namespace", lambda namespace: namespace.metadata.annotation(TENANT_SERVICES)
)


def _has_moving_namespace(subnet: Subnet) -> bool:
    record = decoded(subnet.metadata.annotation(SUBNET_RECORD), SubnetAccess)
    return record is not None and bool(record.moving)


MOVING: Final = filtered_index("subnets-with-moving-namespaces", "Subnet", _has_moving_namespace)


@memoised
def subnet_access(reader: Reader, name: str) -> SubnetAccess | None:
    """Return the record of a valid subnet with cluster access, or None."""
    view = reader.query(subnet_view, name)
    if view is None or not cluster_access.is_served(view) or not reader.query(has_access, view.vpc):
        return None
    replies = reader.query(returning, view.vpc)
    namespaces = reader.by(NAMESPACES_BY_SUBNET, name)
    is_of_tenant = owner_of(reader.query(described, name)) is not None
    return SubnetAccess(
        vpc=view.vpc,
        cidrs=tuple(cidr for cidr, _ in view.pairs()),
        nat_outgoing=view.nat_outgoing,
        namespaces=tuple(namespaces),
        imports=reader.query(cluster_access.imports, view.vpc),
        has_own_egress=replies is not Replies.ALL,
        returns_tcp=replies is Replies.OF_TCP_SERVICES,
        platform=reader.query(platform.class_of_subnet, name),
        moving=tuple(namespace for namespace in namespaces if is_of_tenant and reader.query(is_moving, namespace)),
    )


def _subnet(reader: Reader, name: str) -> Iterator[Item]:
    subnet = reader.query(described, name)
    if subnet is None:
        return
    view = reader.query(subnet_view, name)
    record = reader.query(subnet_access, name)
    if view is not None and record is not None:
        yield Annotations("Subnet", name, {SUBNET_RECORD: encoded(record)})
        if faults := list(_without_effect(view, subnet)):
            yield warning("Subnet", name, NO_EFFECT, *faults)
    elif view is None and reader.query(has_access, subnet.spec.vpc):
        return  # The pods of a subnet with an invalid edit keep what they have.
    else:
        yield from records.record(reader, name, SUBNET_RECORD, "")


def _without_effect(view: SubnetView, subnet: Subnet) -> Iterator[Fault]:
    where = f"in vpc {view.vpc}, whose pods leave through their own nodes"
    if subnet.spec.nat_outgoing_policy_rules:
        message = f"natOutgoingPolicyRules have no effect {where}: use a NetworkPolicy"
        yield Fault("spec.natOutgoingPolicyRules", message, yields=True)
    if view.gateway_type == CENTRALIZED and view.nat_outgoing:
        message = f"gatewayType has no effect {where}: use an OvnSnatRule for a fixed egress address"
        yield Fault("spec.gatewayType", message, yields=True)


@memoised
def cluster_facts(reader: Reader) -> ClusterFacts | None:
    """Return the record of the join subnet, or None while no VPC has cluster access."""
    if not any(reader.query(has_access, name) for name in reader.by(cluster_access.ASKING.name, "")):
        return None
    given = options_of(reader, AccessOptions)
    families = reader.query(cluster_access.node_families)
    nodes = [view for name in reader.query(node_names) if (view := reader.query(node_view, name)) is not None]
    external = {host for view in nodes for host in view.addresses if host not in view.internal.split(",")}
    caches = reader.query(cluster_dns.cache_addresses)
    return ClusterFacts(
        link_cidrs=tuple(cidr for cidr in given.vpc_link_cidr if address.family(cidr) in families),
        service_cidrs=reader.query(service_cidrs),
        shared_services=reader.query(cluster_dns.shared_services),
        platforms=dict(reader.query(platform_grants)),
        nodes={view.name: view.join for view in nodes if view.join},
        internal_ips={view.name: view.internal for view in nodes if view.internal},
        external_addresses=tuple(sorted(external)),
        host_services=reader.query(host_services),
        dns_caches=caches,
        dns_service=reader.query(cluster_dns.shared_dns) if caches else "",
        closed_cidrs=given.closed_cidrs,
        ranges=reader.query(closed_to_links),
        taken_ports=tuple(sorted(reader.query(listening_ports))),
    )


@memoised
def _facts_text(reader: Reader, most_bytes: int) -> Text:
    facts = reader.query(cluster_facts)
    if facts is None:
        return Text("")
    for version in (facts, replace(facts, internal_ips={})):
        if len(text := encoded(version)) <= most_bytes:
            return Text(text)
    message = (
        "the list of nodes is full, so nodes do not reach the Services of custom VPCs on newer nodes:"
        " use fewer nodes, or shorter node names"
    )
    return Text(None, (Event("Subnet", options(reader).node_switch, "Warning", cluster_access.FAILED, message),))


@memoised
def _balanced_text(reader: Reader, _most_bytes: int) -> Text:
    """The message waits for the first agent, so that a takeover from Kube-OVN writes nothing."""
    is_needed = options(reader).enable_lb and bool(reported_addresses(reader))
    return Text(",".join(reader.query(service_cidrs)) if is_needed else "")


MESSAGE: Final = Message(CLUSTER_RECORD, _facts_text)
BALANCED_MESSAGE: Final = Message(BALANCED_CIDRS, _balanced_text, is_for_old_agents=False)


@memoised
def platform_grants(reader: Reader) -> Mapping[str, str]:
    """Return the valid grants of platforms, by namespace."""
    grants = {name: reader.query(_platform_grant, name) for name in reader.by(PLATFORMS.name, "")}
    return {name: grant for name, grant in grants.items() if required_labels(grant) is not None}


@memoised
def _platform_grant(reader: Reader, name: str) -> str:
    namespace = reader.get(Namespace, name)
    return namespace.metadata.annotation(TENANT_SERVICES) if namespace is not None else ""


def _namespace(reader: Reader, name: str) -> Iterator[Item]:
    grant = reader.query(_platform_grant, name)
    if grant and required_labels(grant) is None:
        message = f"{grant!r} in annotation {TENANT_SERVICES} grants nothing: write * or labels such as app=importer"
        yield warning("Namespace", name, "InvalidGrant", annotation_fault(TENANT_SERVICES, message))


@memoised
def _is_in_use(reader: Reader) -> bool:
    return cluster_access.any_asks(reader) or reader.any(_RECORDED.name, "")


UNITS: Final = (
    Unit("access-record", "Subnet", _subnet, _is_in_use),
    Unit("platform-grant", "Namespace", _namespace, lambda reader: reader.any(PLATFORMS.name, "")),
)
INDEXES: Final = (_RECORDED, PLATFORMS, MOVING)
