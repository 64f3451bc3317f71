"""The numbers that identify ovnbridge's ACL samples, and the annotation by which the controller informs the agents.

An IPFIX record of a sample has two numbers. Its observation domain has `APPLICATION` in the top 8 bits, and the
switch's tunnel key in the other 24. Its observation point is the ACL's `rule_number`.
"""

from __future__ import annotations

import hashlib
from typing import Annotated, Final, Literal, TypeAlias

import msgspec

from ovnbridge.model.crd.codec import INVALID_JSON
from ovnbridge.model.meta import ObjectMeta

Verdict: TypeAlias = Literal["allowed", "dropped", "would-drop"]
Direction: TypeAlias = Literal["ingress", "egress"]
VERDICTS: Final[tuple[Verdict, ...]] = ("allowed", "dropped", "would-drop")

APPLICATION: Final = 240
"""The `id` of the Sampling_App."""
COLLECTOR_SET: Final = 240
"""The `id` of each node's Flow_Sample_Collector_Set.

There is only one, because ovs-vswitchd handles the samples of all sets as long as the bridge has any set.
"""

NONE: Final = "none"
POLICIES: Final = "policies"
ALL: Final = "all"
MODES: Final = (NONE, POLICIES, ALL)
MODE: Final = "ovnbridge.io/flow-records"
"""The annotation with which a Subnet selects one of `MODES`."""
SAMPLING: Final = "ovnbridge.io/flow-sampling"
"""The annotation of a Subnet that has its `Sampling`."""

_HASH_BITS: Final = 29


class Sampling(msgspec.Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """How a subnet is sampled. `tunnel_key` is 0 if this OVN has no sampling. One in `drop_one_in` drops is sampled."""

    mode: str
    tunnel_key: int = 0
    drop_one_in: Annotated[int, msgspec.Meta(ge=1)] = 1

    def text(self) -> str:
        """Return the value of the annotation."""
        return msgspec.json.encode(self).decode()


def sampling_of(subnet: ObjectMeta) -> Sampling | None:
    """Return a Subnet's sampling, or None if it has no flow records. The controller restores an invalid value."""
    try:
        return msgspec.json.decode(text, type=Sampling) if (text := subnet.annotation(SAMPLING)) else None
    except INVALID_JSON:
        return None


def rule_number(verdict: Verdict, direction: Direction, identity: str) -> int:
    """Return an ACL's number: 2 bits of verdict, 1 bit of direction, and 29 bits of a hash of `identity`.

    ACLs with equal numbers share one Sample row, so a collision cannot fail a transaction.
    """
    digest = hashlib.blake2s(identity.encode(errors="surrogatepass"), digest_size=4).digest()
    kind = (VERDICTS.index(verdict) + 1) << 1 | (direction == "egress")
    return kind << _HASH_BITS | int.from_bytes(digest) >> (32 - _HASH_BITS)


def is_rule_number(number: int) -> bool:
    """Return whether `rule_number` can return a number."""
    return 0 < number >> (_HASH_BITS + 1) <= len(VERDICTS)


def verdict_of(number: int) -> Verdict:
    """Return the verdict in a rule number."""
    return VERDICTS[(number >> (_HASH_BITS + 1)) - 1]


def direction_of(number: int) -> Direction:
    """Return the direction in a rule number."""
    return "egress" if number >> _HASH_BITS & 1 else "ingress"
