"""Describes a node's kernel state as tables: links, routes, ip rules, nftables objects, sysctls, qdiscs and more.

The descriptions have the same form as those of OVN's tables (`model/ovn.py`), so that units, the differ and `explain`
handle both. `node/compile/rows.py` builds the rows, and `node/dataplane/` reads and writes them.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

from ovnbridge.model.ovn import TableFacts

NFT_SET: Final = "NftSet"
NFT_MAP: Final = "NftMap"
NFT_CHAIN: Final = "NftChain"
NFT_COUNTER: Final = "NftCounter"
LINK: Final = "Link"
QDISC: Final = "Qdisc"
STATIC_MAC: Final = "StaticMac"
BRIDGE_FLOW: Final = "BridgeFlow"
FLOW_COOKIE: Final = "0x1079"
"""The first digits of the cookie of each `BridgeFlow`."""
ROUTE: Final = "Route"
RULE: Final = "Rule"
HOST_CHAIN: Final = "HostChain"
UDP_SERVICE: Final = "UdpService"
ANY_ADDRESS: Final = {4: "0.0.0.0", 6: "::"}
"""By IP version, the address in the key of a `UdpService` row for a NodePort."""
LOCAL_ADDRESS: Final = "LocalAddress"
SYSCTL: Final = "Sysctl"
HEALTH_PORT: Final = "HealthPort"
GUARDS: Final = "guards"
"""A column of a desired `NftChain` that the kernel does not store. Each line has the fields of a `Guard`."""
OPTIONAL: Final = "optional"
"""Another such column. It is true for a chain that admits nothing, and so may stay empty if the kernel rejects it."""


class Guard(NamedTuple):
    """Packets to drop while a check is incomplete. Guards with the same name apply together."""

    name: str
    hook: str
    priority: int
    match: str


_TABLES: Final = (
    TableFacts(name=NFT_COUNTER, key=("name",), columns=(), rank=5),
    TableFacts(name=NFT_SET, key=("name",), columns=("definition", "elements"), rank=10),
    TableFacts(name=NFT_MAP, key=("name",), columns=("definition", "elements"), rank=20),
    TableFacts(name=NFT_CHAIN, key=("name",), columns=("hook", "rules"), rank=30),
    TableFacts(
        name=LINK,
        key=("name",),
        columns=("mac", "mtu", "queue_length", "up", "addresses", "link_local", "tx_checksum"),
        inserted=False,
        rank=35,
    ),
    TableFacts(
        name=ROUTE,
        key=("table", "prefix"),
        columns=("table", "gateway", "source", "scope", "protocol", "metric", "link", "mtu"),
        rank=40,
    ),
    TableFacts(
        name=RULE, key=("priority", "source", "table"), columns=("protocol", "mark", "mask", "skip_to"), rank=50
    ),
    TableFacts(name=HOST_CHAIN, key=("family", "table", "name"), columns=("accepted",), inserted=False, rank=60),
    TableFacts(name=UDP_SERVICE, key=("address", "port"), columns=("backends",), rank=70),
    TableFacts(name=LOCAL_ADDRESS, key=("address",), columns=(), rank=80),
    TableFacts(name=HEALTH_PORT, key=("port",), columns=("service", "endpoints"), rank=90),
    TableFacts(
        name=QDISC,
        key=("name",),
        columns=("netns", "limited", "ingress_rate", "egress_rate"),
        inserted=False,
        rank=100,
    ),
    TableFacts(name=STATIC_MAC, key=("bridge", "vlan", "mac"), columns=("port",), rank=110),
    TableFacts(name=BRIDGE_FLOW, key=("bridge", "cookie"), columns=("flow",), rank=115),
    TableFacts(name=SYSCTL, key=("name",), columns=("value",), inserted=False, rank=120),
)

KERNEL: Final[Mapping[str, TableFacts]] = {table.name: table for table in _TABLES}
"""Tables of the kernel, by name."""

NFTABLES: Final = frozenset({NFT_COUNTER, NFT_SET, NFT_MAP, NFT_CHAIN})
"""The tables whose rows are in ovnbridge's nftables table."""


def udp_service_keys(host: str, port: int) -> tuple[tuple[str, int], ...]:
    """Return the keys of the `UdpService` rows that can have a dialled address. That of a node port comes last."""
    return (host, port), (ANY_ADDRESS[6 if ":" in host else 4], port)
