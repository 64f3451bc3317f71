"""Declares the feature, and reports a namespace's label that has no effect."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.compile.tenants import (
    classes,
    existing,
    holder_removal,
    holders,
    members,
    objects,
    peerings,
    public_addresses,
    removal,
    status,
    subnets,
)
from ovnbridge.compile.tenants.vpn import design as vpn_design
from ovnbridge.compile.tenants.vpn import status as vpn_status
from ovnbridge.compile.tenants.vpn import workload as vpn_workload
from ovnbridge.compile.vpcs import cluster_ranges
from ovnbridge.compile.workloads import tenant_namespaces, vpn_pods
from ovnbridge.engine.feature import Feature, Kind, Write
from ovnbridge.engine.items import Event, Item
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.ipam.prefixes import EXHAUSTED, POOL_USE
from ovnbridge.model.crd.tenant import NetworkClass, TenantNetwork
from ovnbridge.model.crd.tenant_access import PublicAddress, TenantVPN
from ovnbridge.model.kube import Namespace
from ovnbridge.model.multus import NetworkAttachmentDefinition
from ovnbridge.model.resource import (
    NETWORK_ATTACHMENT_DEFINITION,
    NETWORK_CLASS,
    PUBLIC_ADDRESS,
    TENANT_NETWORK,
    TENANT_VPN,
)
from ovnbridge.model.tenant_objects import NAMESPACE_LABEL, REQUIRED


def _report_label(reader: Reader, name: str) -> Iterator[Item]:
    namespace = reader.get(Namespace, name)
    value = namespace.metadata.all_labels().get(NAMESPACE_LABEL) if namespace is not None else None
    if value is None or reader.query(tenant_namespaces.requires_network, name):
        return
    advice = "the cluster needs these pods in the default VPC" if value == REQUIRED else f"its only value is {REQUIRED}"
    yield Event("Namespace", name, "Warning", "LabelHasNoEffect", f"label {NAMESPACE_LABEL} has no effect: {advice}")


FEATURE: Final = Feature(
    name="tenant-networks",
    # An upgrade may start the controller before it installs these CRDs.
    kinds=(
        Kind(NETWORK_CLASS, NetworkClass, optional=True),
        Kind(TENANT_NETWORK, TenantNetwork, optional=True),
        Kind(PUBLIC_ADDRESS, PublicAddress, optional=True),
        Kind(TENANT_VPN, TenantVPN, optional=True),
        Kind(NETWORK_ATTACHMENT_DEFINITION, NetworkAttachmentDefinition, optional=True),
    ),
    units=(
        Unit("network-class", NETWORK_CLASS.kind, classes.report),
        Unit("tenant-network", TENANT_NETWORK.kind, objects.compile_network),
        Unit("tenant-network-finalizer", TENANT_NETWORK.kind, objects.finalizer),
        Unit("tenant-network-status", TENANT_NETWORK.kind, status.report),
        Unit("tenant-label", "Namespace", _report_label),
        Unit("public-address", PUBLIC_ADDRESS.kind, public_addresses.compile_address),
        Unit("tenant-vpn", TENANT_VPN.kind, vpn_status.compile_vpn),
        *removal.UNITS,
        *holder_removal.UNITS,
    ),
    indexes=(
        *existing.INDEXES,
        *removal.INDEXES,
        *holder_removal.INDEXES,
        *public_addresses.INDEXES,
        *holders.INDEXES,
        peerings.WITH_PEERS,
        vpn_design.INDEX,
        vpn_workload.WITHOUT_KEY,
        vpn_pods.PODS,
        vpn_pods.VIPS,
        members.JOINS,
        cluster_ranges.UNDERLAY_SUBNETS,
        subnets.ATTACHMENT_NAMES,
        tenant_namespaces.PRIMARY_NETWORKS,
    ),
    writes=(
        Write(NETWORK_CLASS, status=True),
        Write(TENANT_NETWORK, ("patch",), status=True),
        Write(PUBLIC_ADDRESS, ("patch",), status=True),
        Write(TENANT_VPN, ("patch",), status=True),
        Write(NETWORK_ATTACHMENT_DEFINITION, ("create", "patch", "delete")),
    ),
    tables=(POOL_USE, EXHAUSTED, vpn_workload.NEW_KEYS),
)
