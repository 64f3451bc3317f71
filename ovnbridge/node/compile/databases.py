"""Drops connections from pods to the OVN database ports on any node, with or without TLS.

Such a packet enters a host through `ovn0`. That is the destination node or, for a node address that OVN does not know,
the pod's own node, which would forward it.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.engine.feature import Feature
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.node.compile.options import OPTIONS, options
from ovnbridge.node.compile.rows import chain
from ovnbridge.node.compile.subnets import FAMILIES
from ovnbridge.node.names import NODE_INTERFACE

_PORTS: Final = f'iifname "{NODE_INTERFACE}" tcp dport {{ 6641-6648, 16642 }}'
"""The client and Raft ports of OVN and OVN-IC, and the SB port for nodes with certificates (`ovn/databases.py`)."""
_DROP: Final = 'counter drop comment "databases of OVN are not for pods"'


def _databases(reader: Reader, _: str) -> Iterator[Item]:
    yield chain("databases", [f"{_PORTS} {_DROP}"], hook="filter input -150")
    if options(reader).primary:  # the `nodes` sets exist only on a primary network
        others = [f"{_PORTS} {word} daddr @nodes{ending} {_DROP}" for ending, word in FAMILIES]
        yield chain("databases-elsewhere", others, hook="filter forward -150")


FEATURE = Feature(name="databases", units=(Unit("databases", OPTIONS, _databases),))
