"""Limits what the routers on one external switch cost each other.

With OVN's defaults, two costs grow with the square of the routers:

- Each router learns every address that another router announces or asks from. Each such MAC binding is four OpenFlow
  rules on every node that has the router. 300 routers have 90,000 bindings.
- The switch floods an ARP request or neighbour solicitation for a foreign address to all routers. Open vSwitch drops a
  frame that needs more than 4,096 resubmits. With OVN 26.03, each router takes 20 to 37.
  `node/compile/many_routers.py` handles the kinds of multicast that OVN always floods.

A switch with few routers keeps the defaults, as in Kube-OVN.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.compile.subnets import records
from ovnbridge.compile.subnets.spec import described
from ovnbridge.compile.vpcs.attachments import attached_subnets
from ovnbridge.compile.vpcs.next_hops import EIPS_BY_TYPE
from ovnbridge.engine.items import Item, Member
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import filtered_index
from ovnbridge.model.names import MANY_ROUTERS

_MAX_LEARNING: Final = 16
"""With more routers, each learns only the neighbours that it talks to. It still updates the bindings that it has."""
_MAX_FLOODED: Final = 100
"""With more routers, flooding a frame to all of them nears the limit of resubmits."""


def has_many_neighbours(reader: Reader, vpc: str) -> bool:
    """Return whether a VPC's router must not learn from every request on its external switches."""
    subnets = reader.query(attached_subnets, vpc)
    return any(reader.query(_has_more_routers, subnet, _MAX_LEARNING) for subnet in subnets)


def misses_broadcasts(reader: Reader, subnet: str) -> bool:
    """Return whether an external switch has too many routers to flood a frame to them."""
    return reader.query(_has_more_routers, subnet, _MAX_FLOODED)


def settings(reader: Reader, subnet: str) -> Iterator[Item]:
    """Yield the settings of an external switch."""
    if misses_broadcasts(reader, subnet):
        yield Member("Logical_Switch", subnet, "other_config", "broadcast-arps-to-all-routers", "false")


def _annotation(reader: Reader, name: str) -> Iterator[Item]:
    if reader.query(described, name) is None:
        return
    has_many = misses_broadcasts(reader, name)
    yield from records.record(reader, name, MANY_ROUTERS, "true" if has_many else "")


@memoised
def _has_more_routers(reader: Reader, subnet: str, limit: int) -> bool:
    return len(reader.by(EIPS_BY_TYPE, f"{subnet} lrp")) > limit


INDEXES: Final = (
    filtered_index("router-eips", "OvnEip", lambda eip: "lrp" in (eip.spec.type, eip.status.type)),
    filtered_index("many-routers", "Subnet", lambda subnet: subnet.metadata.annotation(MANY_ROUTERS)),
)
UNIT: Final = Unit(
    "many-routers", "Subnet", _annotation, lambda reader: any(reader.any(index.name, "") for index in INDEXES)
)
