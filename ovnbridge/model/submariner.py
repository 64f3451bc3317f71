"""Submariner's Endpoint: the active gateway of one connected cluster, and the CIDRs behind it."""

from __future__ import annotations

from typing import Final

import msgspec

from ovnbridge.model.meta import ObjectMeta
from ovnbridge.model.resource import Resource

ENDPOINT: Final = Resource("submariner.io", "v1", "endpoints", "Endpoint", True)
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
