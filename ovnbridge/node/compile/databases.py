"""Drops connections from pods to the OVN database ports on any node, unless their namespace has a grant.

Such a packet enters a host through `ovn0`. That is the destination node or, for a node address that OVN does not know,
the pod's own node, which would forward it. The controller publishes the addresses of the pods with a grant
(`compile/database_clients.py`).
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.engine.feature import Feature
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.model.address import host_family
from ovnbridge.model.grants import DATABASE_CLIENTS
from ovnbridge.node.compile.options import OPTIONS, message, options
from ovnbridge.node.compile.rows import chain, element, member, nft_set
from ovnbridge.node.compile.subnets import FAMILIES, family
from ovnbridge.node.names import NODE_INTERFACE

_PORTS: Final = f'iifname "{NODE_INTERFACE}" tcp dport {{ 6641-6648, 16642 }}'
"""The client and Raft ports of OVN and OVN-IC, and the SB port for nodes with certificates (`ovn/databases.py`)."""
_DROP: Final = 'counter drop comment "databases of OVN are not for pods"'
_CLIENT_PORTS: Final = f'iifname "{NODE_INTERFACE}" tcp dport {{ 6641, 6642 }}'
_CLIENTS: Final = "database-clients"


def _clients(reader: Reader) -> tuple[str, ...]:
    """Return the addresses of the pods that have a grant. This is a memoised query."""
    return tuple(filter(host_family, message(reader, DATABASE_CLIENTS).split(",")))


def _databases(reader: Reader, _: str) -> Iterator[Item]:
    granted = []
    if clients := reader.query(_clients):
        for ending, word in FAMILIES:
            yield nft_set(f"{_CLIENTS}{ending}", f"typeof {word} saddr;")
            granted.append(f"{_CLIENT_PORTS} {word} saddr @{_CLIENTS}{ending} accept")
        for address in clients:
            yield member(f"{_CLIENTS}{family(address)}", element(address))
    yield chain("databases", [*granted, f"{_PORTS} {_DROP}"], hook="filter input -150")
    if options(reader).primary:  # the `nodes` sets exist only on a primary network
        others = [f"{_PORTS} {word} daddr @nodes{ending} {_DROP}" for ending, word in FAMILIES]
        yield chain("databases-elsewhere", [*granted, *others], hook="filter forward -150")


FEATURE = Feature(name="databases", units=(Unit("databases", OPTIONS, _databases),))
