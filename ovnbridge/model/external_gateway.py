"""The annotations with which the controller describes external gateways to node agents and speakers."""

from __future__ import annotations

from typing import Final, NamedTuple, TypeVar

import msgspec

from ovnbridge.model.crd.codec import INVALID_JSON

BRIDGE: Final = "ovnbridge.io/external-bridge"
"""Node annotation with an `ExternalBridge` in JSON."""
NEXT_HOP: Final = "ovnbridge.io/external-next-hop"
"""Node annotation with a `NextHop` in JSON."""
NEXT_HOP_READY: Final = "ovn.kubernetes.io/node-ext-gw"
"""Label that the agent sets to "true" while `ovnext0` forwards packets and answers BFD."""
ROUTER_ADDRESSES: Final = "ovnbridge.io/router-addresses"
"""Annotation of an OvnEip that requests BGP: the addresses of the router port that serves it."""

RESIDENTS: Final = "ovnbridge.io/external-residents"
_Value = TypeVar("_Value", bound=msgspec.Struct)


class ExternalBridge(msgspec.Struct, frozen=True, omit_defaults=True):
    """The provider bridge that the ConfigMap `ovn-external-gw-config` requests on a gateway node."""

    network: str
    interface: str
    vlan: int = 0


class NextHop(msgspec.Struct, frozen=True, rename="camel"):
    """The interface `ovnext0` of a node that has an OvnEip of type `lsp`. The logical port has the node's name.

    `addresses` have prefix lengths. `peers` are the IPv4 addresses of the router ports that may open BFD sessions.
    The BFD intervals are in milliseconds.
    """

    mac: str
    addresses: tuple[str, ...]
    gateways: tuple[str, ...]
    peers: tuple[str, ...]
    min_tx: int
    min_rx: int
    detect_mult: int


class Resident(NamedTuple):
    """An IPv6 EIP for which a node answers on an external subnet. Without `eip`, it is a router port."""

    subnet: str
    mac: str
    eip: str


class Residents(msgspec.Struct, frozen=True):
    """The value of the annotation `RESIDENTS`."""

    entries: tuple[Resident, ...]


def to_text(value: ExternalBridge | NextHop | Residents) -> str:
    """Encode the value of an annotation."""
    return msgspec.json.encode(value).decode()


def from_text(text: str, kind: type[_Value]) -> _Value | None:
    """Decode the value of an annotation. Return None if it is absent or malformed."""
    try:
        return msgspec.json.decode(text, type=kind) if text else None
    except INVALID_JSON:
        return None
