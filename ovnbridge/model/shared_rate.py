"""One rate limit for all pods of a Namespace or Subnet: its division, and the Node annotations that carry it.

The controller (`compile/qos/shared_rate`) divides it among the nodes, each node's agent (`node/shaping/fair_share`) its
share among the interfaces of its pods. They speak through annotations of the Node, which both follow anyway. A pool is
one direction of one object's limit, such as `Namespace/team-a/egress`. All rates are bytes a second.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final, TypeVar

import msgspec

T = TypeVar("T")

DIRECTIONS: Final = ("ingress", "egress")
"""Seen from the pod."""
DEMANDS: Final = "ovnbridge.io/rate-demands"
"""Annotation of a Node: what its pods need of each pool. The agent writes it."""
SHARES: Final = "ovnbridge.io/rate-shares"
"""Annotation of a Node: what its pods get of each pool. The controller writes it."""
MEGABIT: Final = 125_000
_START: Final = 128
"""Who asks for nothing gets at least this part of an even share: enough to show that he needs more."""


class Share(msgspec.Struct, frozen=True, array_like=True):
    """A node's part of a pool."""

    rate: int
    total: int
    """What the whole pool has."""


def total_rate(direction: str) -> str:
    """Annotation of a Namespace or Subnet: Mbit/s that all its pods together get."""
    return f"ovnbridge.io/total-{direction}-rate"


def divide(total: int, demands: Mapping[str, int]) -> dict[str, int]:
    """Shares of a rate by name; their sum is never more than it.

    Who asks for less than an even share gets what he asks for, the others get equal shares of the rest. What nobody
    asks for is spread over all, in a power of two, so that a changed demand changes few shares.
    """
    if not demands:
        return {}
    least = _power_of_two(total // (_START * len(demands)))
    shares: dict[str, int] = {}
    rest = total
    for name, wanted in sorted(demands.items(), key=lambda demand: demand[1]):
        shares[name] = min(max(wanted, least), rest // (len(demands) - len(shares)))
        rest -= shares[name]
    spare = _power_of_two(rest // len(demands))
    return {name: rate + spare for name, rate in shares.items()}


def _power_of_two(most: int) -> int:
    """The largest one that is not more."""
    return 1 << most.bit_length() - 1 if most else 0


def to_text(values: Mapping[str, Any]) -> str:
    """Demands or shares by pool as an annotation has them."""
    return msgspec.json.encode(values, order="sorted").decode()


def from_text(text: str, kind: type[T]) -> dict[str, T]:
    """The reverse of `to_text`, for `int` or `Share`; nothing when it cannot be read."""
    try:
        return msgspec.json.decode(text, type=dict[str, kind]) if text else {}  # type: ignore[valid-type]
    except msgspec.DecodeError:
        return {}
