"""Decides whether a role goes on without a kind that it may not list, as under Kube-OVN's RBAC.

Going on is wrong for most kinds: without its policies, for example, the controller would delete their ACLs.
"""

from __future__ import annotations

from typing import Final

import msgspec

from ovnbridge.kube.connection import ApiError, Connection
from ovnbridge.model.resource import Resource

FEATURES: Final = {
    "Cluster": "Submariner",
    "DaemonSet": "finding a node-local DNS cache without --node-local-dns-ip",
    "Endpoint": "Submariner",
    "Endpoints": "the Endpoints objects of load balancer rules",
    "EndpointSlice": "removal of stale UDP connections to Services",
    "Gateway": "Submariner",
    "GlobalIngressIP": "Submariner's Globalnet",
    "NetworkAttachmentDefinition": "secondary networks",
    "NetworkClass": "tenant networks",
    "NodeMessage": "messages for the nodes that exceed the annotations of the join Subnet",
    "PublicAddress": "tenants' public addresses",
    "ReplicaSet": "egress gateways",
    "RouterLBRule": "RouterLBRules",
    "ServiceCIDR": "Service CIDRs beyond --service-cluster-ip-range",
    "ServiceMonitor": "ServiceMonitors of egress gateways",
    "SwitchLBRule": "SwitchLBRules",
    "TenantNetwork": "tenant networks",
    "TenantVPN": "tenants' VPNs",
    "VirtualMachine": "release of virtual machines' addresses",
    "VirtualMachineInstance": "live migration",
    "VpcDns": "VpcDns",
    "VpcEgressGateway": "egress gateways",
    "VpcNatGateway": "NAT gateways",
}
"""The feature that is off without a kind. The units keep what depends on a kind that could not be listed."""


async def is_unserved(connection: Connection, resource: Resource) -> bool:
    """Return whether the cluster lacks a kind. The API server checks permissions first, and answers 403 for it too."""
    if not resource.group:
        return False
    try:
        groups = msgspec.json.decode(await connection.request("GET", "/apis"))["groups"]
        versions = [version for group in groups if group["name"] == resource.group for version in group["versions"]]
        for version in versions:
            served = msgspec.json.decode(await connection.request("GET", f"/apis/{version['groupVersion']}"))[
                "resources"
            ]
            if any(kind["name"] == resource.plural for kind in served):
                return False
    except ApiError:
        return False
    return True
