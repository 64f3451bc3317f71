"""Names of the World indexes that one module declares and others read with `reader.by` or `reader.any`.

The names are here because some readers are in a lower layer than the module that declares the index.
"""

from __future__ import annotations

from typing import Final

from ovnbridge.former import former_names

IPS_BY_SUBNET: Final = "ip-subnet"
"""IP objects by subnet name, except the subnet's own U2O and multicast addresses."""
ADDRESSED_IPS_BY_SUBNET: Final = "ip-addressed"
"""Like `IPS_BY_SUBNET`, but only IP objects that contain an IP address."""
IPS_BY_NAMESPACE: Final = "ip-namespace"
"""IP objects by `spec.namespace`."""
IPPOOLS_BY_SUBNET: Final = "ippool-subnet"
"""IPPools by subnet name."""
SUBNETS_BY_NAMESPACE: Final = "subnet-namespaces"
"""Subnets by each entry of `spec.namespaces`."""
SUBNETS_WITH_SELECTORS: Final = "subnet-selectors"
"""Subnets that have `spec.namespaceSelectors`, all under the empty key."""
SUBNETS_BY_PROVIDER: Final = "subnet-provider"
"""Subnets by `spec.provider`."""
SUBNETS_IN_USE_BY_NAMESPACE: Final = "policy-subnets"
"""Names of the subnets in which a namespace has IP objects, by namespace."""
VLANS_BY_NETWORK: Final = "vlan-network"
"""Vlans by provider network."""
VPCS_BY_NAMESPACE: Final = "vpc-namespaces"
"""Vpcs by each entry of `spec.namespaces`."""
VPC_DNS_BY_SUBNET: Final = "vpc-dns-subnet"
"""VpcDns objects by `spec.subnet`."""
VIPS_BY_SUBNET: Final = "vip-subnet"
"""Allocated Vips by subnet name."""
VIPS_BY_ADDRESS: Final = "vip-address"
"""Vips by `SUBNET|ADDRESS`."""
PODS_BY_ADDRESS_PAIR: Final = "pod-aaps"
"""Pods by `NAMESPACE/VIP`, for each Vip in their `aaps` annotation."""
GATEWAYS_BY_VPC: Final = "gateways-by-vpc"
"""VpcNatGateways and VpcEgressGateways by `spec.vpc`."""
SLICES_BY_SERVICE: Final = "service-slices"
"""EndpointSlices by the `NAMESPACE/NAME` of their Service."""
TOPOLOGY_SERVICES: Final = "near-services"
"""Services that request per-node backends, all under the empty key."""
LOCAL_NODE_PORT_SERVICES: Final = "near-node-ports"
"""Services whose NodePorts use only the backends of the destination node, all under the empty key."""
NAMESPACES_BY_SUBNET: Final = "namespaces-by-subnet"
"""The namespaces that have an IP object in a subnet."""

former_names(__name__, filtered_index="ovnbridge.engine.world:filtered_index")
