"""Defines application traffic. The agent classifies each record, and every reader takes the class from there."""

from __future__ import annotations

from collections.abc import Container
from typing import Final, Literal, TypeAlias

Traffic: TypeAlias = Literal["application", "probe", "check"]
"""
- `probe`: an allowed connection from a pod's own node to a port that a kubelet probe of the pod uses.
- `check`: ICMP between a pod and its subnet's gateway, and an allowed connection of ovnbridge's pinger.
- `application`: everything else.
"""
Handshake: TypeAlias = Literal["new", "unanswered", "midstream"]
"""
- `unanswered`: the client repeated its TCP SYN, so the first one got no reply.
- `midstream`: the connection was open before OVN tracked it. Its source may be the server.
- `new`: every other first packet.
"""
APPLICATION: Final = "application"
TRAFFIC: Final[tuple[Traffic, ...]] = ("application", "probe", "check")

TCP: Final = 6
UDP: Final = 17
_NAMES: Final = {1: "icmp", TCP: "tcp", UDP: "udp", 58: "icmp", 132: "sctp"}


def protocol_name(number: int) -> str:
    """Return `tcp`, `udp`, `sctp`, `icmp` (also for IPv6), or else the number."""
    return _NAMES.get(number) or str(number)


def is_gateway_check(protocol: str, source: str, destination: str, gateways: Container[str]) -> bool:
    """Return whether a flow can be the ping with which the agent checks a new pod's gateway, or its reply."""
    return protocol == "icmp" and (source in gateways or destination in gateways)
