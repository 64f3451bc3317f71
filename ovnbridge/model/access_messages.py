"""The messages with which the controller opens pods' own addresses across the border of a VPC.

They change with pods and endpoints, so they are no part of the records in `cluster_access.py`.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Final

import msgspec

from ovnbridge.model import address
from ovnbridge.model.crd.codec import INVALID_JSON

PLATFORMS: Final = "ovnbridge.io/platforms"
OPEN_ENDPOINTS: Final = "ovnbridge.io/open-endpoints"
FORMER: Final = " former"
"""In that message, a Service's key with this ending has the endpoints that keep only their open connections."""
BALANCED_CIDRS: Final = "ovnbridge.io/balanced-cidrs"
"""The Service CIDRs, while OVN's load balancers translate them for pods."""
PUBLIC_ADDRESSES: Final = "ovnbridge.io/public-addresses"
"""The addresses of PublicAddresses and TenantVPNs. They are in a closed subnet, and open to a pod with egress."""


class PlatformClients(msgspec.Struct, frozen=True, omit_defaults=True):
    """Who reaches the networks of one NetworkClass. `pods` has the node of each address."""

    nodes: bool = False
    pods: Mapping[str, str] = {}

    def __post_init__(self) -> None:
        if not all(map(address.host_family, self.pods)):
            raise ValueError("a pod has no address")


class Platforms(msgspec.Struct, frozen=True, omit_defaults=True):
    """The clients by NetworkClass. `ranges` contain all subnets that they reach."""

    ranges: tuple[str, ...] = ()
    classes: Mapping[str, PlatformClients] = {}

    def __post_init__(self) -> None:
        address.networks(",".join(self.ranges))


class OpenEndpoint(msgspec.Struct, frozen=True, order=True, array_like=True):
    """An endpoint that a Service's clients may dial themselves. Only a pod of a custom VPC has `vpc` and `node`."""

    address: str
    protocol: Annotated[str, msgspec.Meta(pattern=r"\A(TCP|UDP|SCTP)\Z")]
    port: Annotated[int, msgspec.Meta(gt=0, lt=65536)]
    port_name: str = ""
    vpc: str = ""
    node: str = ""

    def __post_init__(self) -> None:
        if not address.host_family(self.address):
            raise ValueError("an endpoint has no address")


def platforms_in(message: str) -> Platforms:
    """Parse the message `PLATFORMS`. A malformed one opens nothing."""
    try:
        return msgspec.json.decode(message, type=Platforms)
    except INVALID_JSON:
        return Platforms()


def endpoints_in(message: str) -> Mapping[str, tuple[OpenEndpoint, ...]]:
    """Parse the message `OPEN_ENDPOINTS`, which has the endpoints by Service. A malformed one opens nothing."""
    try:
        return msgspec.json.decode(message, type=dict[str, tuple[OpenEndpoint, ...]])
    except INVALID_JSON:
        return {}
