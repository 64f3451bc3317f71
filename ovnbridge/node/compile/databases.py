"""Drops pods' connections to the ports of OVN's databases on any node, with or without TLS.

What pods send to a node comes out of its `ovn0`: at the node that is meant, or, for addresses of a node that OVN does
not know, at the pod's own.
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

_PORTS: Final = f'iifname "{NODE_INTERFACE}" tcp dport {{ 6641-6644, 16642 }}'
"""NB and SB for clients, the same for raft members, SB for nodes with certificates (`ovnbridge/ovn/databases.py`)."""
_REFUSED: Final = 'counter drop comment "databases of OVN are not for pods"'


def _databases(reader: Reader, _: str) -> Iterator[Item]:
    yield chain("databases", [f"{_PORTS} {_REFUSED}"], hook="filter input -150")
    if options(reader).primary:  # else there are no such sets
        others = [f"{_PORTS} {word} daddr @nodes{ending} {_REFUSED}" for ending, word in FAMILIES]
        yield chain("databases-elsewhere", others, hook="filter forward -150")


FEATURE = Feature(name="databases", units=(Unit("databases", OPTIONS, _databases),))
