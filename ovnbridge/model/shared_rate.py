"""Divides the total rate limit of a Namespace or Subnet, and encodes the Node annotations that carry the shares.

The controller (`compile/qos/shared_rate.py`) divides a limit among the nodes. Each agent (`node/shaping/fair_share.py`)
divides its share among its pods' interfaces. A pool is one direction of one object's limit, such as
`Namespace/team-a/egress`. All rates are in bytes per second.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final, TypeVar

import msgspec

from ovnbridge.model.crd.codec import INVALID_JSON

T = TypeVar("T")

DIRECTIONS: Final = ("ingress", "egress")
"""The directions, from the pod's point of view."""
DEMANDS: Final = "ovnbridge.io/rate-demands"
"""Annotation of a Node: its pods' demand for each pool. The agent writes it."""
SHARES: Final = "ovnbridge.io/rate-shares"
"""Annotation of a Node: its share of each pool. The controller writes it."""
MEGABIT: Final = 125_000
_START: Final = 128
"""An idle consumer gets about 1/128 of an equal share, which is enough to reveal new demand."""


class Share(msgspec.Struct, frozen=True, array_like=True):
    """A node's part of a pool."""

    rate: int
    total: int
    """The rate of the whole pool."""


def total_rate(direction: str) -> str:
    """Return the annotation of a Namespace or Subnet that limits the total rate of its pods, in Mbit/s."""
    return f"ovnbridge.io/total-{direction}-rate"


def divide(total: int, demands: Mapping[str, int]) -> dict[str, int]:
    """Divide a rate by max-min fairness. The shares never add up to more than `total`.

    A demand below an equal share is met in full, and the others share the rest equally. Spare capacity is spread over
    all and rounded down to a power of two, so that a changed demand changes few shares.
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
    """Return the largest power of two that is at most `most`, or 0."""
    return 1 << most.bit_length() - 1 if most else 0


def to_text(values: Mapping[str, Any]) -> str:
    """Encode demands or shares by pool as an annotation value."""
    return msgspec.json.encode(values, order="sorted").decode()


def from_text(text: str, kind: type[T]) -> dict[str, T]:
    """Decode the result of `to_text` into `int` or `Share` values. Return an empty dict if it is malformed."""
    try:
        return msgspec.json.decode(text, type=dict[str, kind]) if text else {}  # type: ignore[valid-type]
    except INVALID_JSON:
        return {}
