"""Keeps the decisions of Kube-OVN on which all nodes must agree.

**The problem.** In a migration, a node keeps its old flows until its turn. If a gateway port or a floating IP moved to
another node meanwhile, the waiting node would neither give it up nor take it. It would have two nodes, or none.

**The invariant.** While a node waits, neither moves. `ovnbridge migrate` leaves two marks in NB for that:

- `GATEWAY_ORDER` on a router port has its chassis under Kube-OVN. They precede all others for as long as the port
  exists, because a later move would end its translated connections.
- `NODES_WAIT` on NB_Global holds each floating IP where it is translated. The migration's last step removes it.

**Example.** A port had node2 before node1, and the hash of its VPC gives node3, node1, node2. It gets node2, node1,
node3.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final

from ovnbridge.engine.feature import Fact
from ovnbridge.engine.reader import Reader
from ovnbridge.model.ovn import GATEWAY_ORDER, NODES_WAIT, Key

_ORDERS: Final = "InheritedGatewayOrder"
"""World table: the mark of a router port. Key: name."""
_WAITING: Final = "NodesWait"
"""World table: the mark of NB_Global, under the key ""."""
_PLACES: Final = "FloatingIpIsDistributed"
"""World table: whether the pod's node translates an existing floating IP. Key: router and external address."""


def in_order(reader: Reader, port: str, chassis: Iterable[str]) -> tuple[str, ...]:
    """Return the chassis of a port, with those that it had under Kube-OVN first."""
    places = {name: place for place, name in enumerate((reader.get(_ORDERS, port) or "").split(","))}
    return tuple(sorted(chassis, key=lambda name: places.get(name, len(places))))


def port_ids(reader: Reader, port: str) -> dict[str, str]:
    """Return the external IDs that a router port keeps."""
    order = reader.get(_ORDERS, port)
    return {GATEWAY_ORDER: order} if order else {}


def is_distributed(reader: Reader, router: str, external: str, *, wanted: bool) -> bool:
    """Return whether the pod's node translates a floating IP now."""
    present = reader.get(_PLACES, f"{router} {external}") if reader.get(_WAITING, "") else None
    return wanted if present is None else bool(present)


def _mark(row: Mapping[str, Any], name: str) -> str | None:
    return (row.get("external_ids") or {}).get(name)


def _place(_uuid: str, key: Key, row: Mapping[str, Any]) -> tuple[str, bool | None]:
    if row.get("type") != "dnat_and_snat":
        return "", None
    return f"{key[0]} {row['external_ip']}", bool(row.get("external_mac"))


FACTS: Final = (
    Fact("Logical_Router_Port", _ORDERS, lambda _uuid, key, row: (str(key), _mark(row, GATEWAY_ORDER))),
    Fact("NB_Global", _WAITING, lambda _uuid, _key, row: ("", _mark(row, NODES_WAIT))),
    Fact("NAT", _PLACES, _place),
)
