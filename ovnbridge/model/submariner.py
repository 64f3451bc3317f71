"""Submariner's kinds. An Endpoint is the active gateway of one connected cluster, with the CIDRs behind it."""

from __future__ import annotations

from typing import Final

import msgspec

from ovnbridge.model.meta import ObjectMeta
from ovnbridge.model.resource import Resource

ENDPOINT: Final = Resource("submariner.io", "v1", "endpoints", "Endpoint", True)
GATEWAY: Final = Resource("submariner.io", "v1", "gateways", "Gateway", True)
CLUSTER: Final = Resource("submariner.io", "v1", "clusters", "Cluster", True)
GLOBAL_INGRESS_IP: Final = Resource("submariner.io", "v1", "globalingressips", "GlobalIngressIP", True)
COPIED_FROM: Final = "submariner-io/clusterID"
"""Label of an object that has come through the broker."""
REMOTE_CIDRS: Final = "ovnbridge.io/remote-cidrs"
"""Annotation of the join Subnet with the comma-separated CIDRs of other clusters, for the node agents."""


class EndpointSpec(msgspec.Struct, frozen=True, kw_only=True):
    """`spec` of an Endpoint. `private_ip` is deprecated, and empty on a gateway without an IPv4 address."""

    cluster_id: str = ""
    hostname: str = ""
    private_ip: str = ""
    private_ips: tuple[str, ...] | None = msgspec.field(default=None, name="privateIPs")
    subnets: tuple[str, ...] | None = None


class Endpoint(msgspec.Struct, frozen=True, kw_only=True):
    """An Endpoint. Each cluster has its own and a copy of every other cluster's."""

    metadata: ObjectMeta
    spec: EndpointSpec = EndpointSpec()


class _GatewayStatus(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    local_endpoint: EndpointSpec = EndpointSpec()


class Gateway(msgspec.Struct, frozen=True, kw_only=True):
    """A gateway node of this cluster, active or not."""

    metadata: ObjectMeta
    status: _GatewayStatus = _GatewayStatus()


class _ClusterSpec(msgspec.Struct, frozen=True, kw_only=True):
    cluster_id: str = ""
    cluster_cidr: tuple[str, ...] | None = None
    service_cidr: tuple[str, ...] | None = None
    global_cidr: tuple[str, ...] | None = None


class Cluster(msgspec.Struct, frozen=True, kw_only=True):
    """A connected cluster. Unlike its Endpoint, it stays during a failover."""

    metadata: ObjectMeta
    spec: _ClusterSpec = _ClusterSpec()


class _IngressStatus(msgspec.Struct, frozen=True, kw_only=True):
    allocated_ip: str = msgspec.field(default="", name="allocatedIP")


class GlobalIngressIP(msgspec.Struct, frozen=True, kw_only=True):
    """The global address of an exported Service. Globalnet puts it into `externalIPs` of a Service of its own."""

    metadata: ObjectMeta
    status: _IngressStatus = _IngressStatus()
