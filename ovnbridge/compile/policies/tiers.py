"""Tiers and priorities of ACLs: the order in which OVN evaluates the kinds of policy (`docs/policies.md`).

Used by all modules that yield ACLs. An OVN without tiers has one list of priorities; the same numbers give the same
order there, except for what comes last (`LAST`), whose priorities its modules keep below all others.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, Final

from ovnbridge.compile.options import has_column
from ovnbridge.engine.reader import Reader
from ovnbridge.engine.world import Catalogue

ADMIN: Final = 1
"""Tier of cluster-wide policies that come first."""
MIDDLE: Final = 2
"""Tier of subnets' own ACLs, security groups and NetworkPolicies."""
LAST: Final = 3
"""Tier of security groups of tier 1, and of cluster-wide policies that apply where no other does."""

GROUP_ALWAYS: Final = 18485
"""DHCP of pods with security groups, before all rules."""
GROUP_FIRST: Final = 18484
"""Less the priority of a security group's rule, which is 1 to 16384."""
NODE_ACCESS: Final = 3000
"""Between a pod and its own node: probes."""
GROUP_ROUTERS: Final = 2005
GROUP_INSIDE: Final = 2004
GROUP_DROP: Final = 2003
POLICY_ALLOW: Final = 2002
POLICY_LOGGED_DROP: Final = 2001
"""Before the other: a packet that two policies drop is logged if one of them says so."""
POLICY_DROP: Final = 2000
TRIAL_ALLOW: Final = 2
TRIAL_LOG: Final = 1
"""Policies that only say what they would drop, below everything that decides."""


def has_tiers(reader: Reader) -> bool:
    """Whether this OVN has tiers of ACLs."""
    return has_column(reader, "ACL", "tier")


def tier(reader: Reader, wanted: int) -> int:
    """The tier that rows say."""
    return wanted if has_tiers(reader) else 0


_LAST_FIRST: Final = 900
"""Highest priority of the last tier where there are no tiers: below subnets' own rows."""


def last_priority(reader: Reader, priority: int) -> int:
    """The priority of a row in the last tier. Without tiers all of them are moved together below those of the others,
    in the order that they have among themselves."""
    if has_tiers(reader):
        return priority
    return max(TRIAL_ALLOW + 1, _LAST_FIRST - reader.query(_last_priorities).index(priority))


def last_priorities(table: str, priorities: Callable[[Any], Iterable[int]]) -> Catalogue:
    """Declares which priorities the values of a table have in the last tier."""
    return Catalogue("last-priorities", table, lambda value: [("", priority) for priority in priorities(value)])


def _last_priorities(reader: Reader) -> tuple[int, ...]:
    """All priorities of the last tier, the first one first (memoised question)."""
    return tuple(reversed(reader.by("last-priorities", "")))
