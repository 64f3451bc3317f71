"""Defines the ACL tiers and priorities, and so the order in which OVN evaluates the kinds of policy.

An OVN without tiers has a single priority range. The same numbers give the same order there, except that
`last_priority` moves the ACLs of the tier `LAST` below all others. See `docs/reference/policies.md`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, Final

from ovnbridge.compile.options import has_column
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import Catalogue, IndexName

ADMIN: Final = 1
"""Tier of the admin-level cluster-wide policies."""
MIDDLE: Final = 2
"""Tier of subnet ACLs, security groups and NetworkPolicies."""
LAST: Final = 3
"""Tier of tier 1 security groups and of baseline policies."""

GROUP_ALWAYS: Final = 18485
"""Allows DHCP and a pod's connections to itself, ahead of all rules of security groups."""
GROUP_FIRST: Final = 18484
"""A security group rule's ACL priority is this value minus the rule's priority (1 to 16384)."""
NODE_ACCESS: Final = 3000
"""Allows traffic between a pod and its node, such as kubelet probes."""
GROUP_ROUTERS: Final = 2005
GROUP_INSIDE: Final = 2004
GROUP_DROP: Final = 2003
POLICY_ALLOW: Final = 2002
POLICY_LOGGED_DROP: Final = 2001
"""Above `POLICY_DROP`, so that a packet that two policies drop is logged if either one logs."""
POLICY_DROP: Final = 2000
TRIAL_ALLOW: Final = 2
TRIAL_LOG: Final = 1
"""Dry-run policies only log, so they are below every enforcing ACL."""
RECORD_ONLY: Final = 0
"""The ACLs of flow records match only what no other ACL does."""


def has_tiers(reader: Reader) -> bool:
    """Return whether this OVN supports ACL tiers."""
    return has_column(reader, "ACL", "tier")


def tier(reader: Reader, wanted: int) -> int:
    """Return the value for an ACL's `tier` column: `wanted`, or 0 if OVN has no tiers."""
    return wanted if has_tiers(reader) else 0


_LAST_PRIORITIES: Final[IndexName[int]] = IndexName("last-priorities")
_LAST_FIRST: Final = 900
"""Highest priority for the last tier if OVN has no tiers. It is below the ACLs of private subnets."""


def last_priority(reader: Reader, priority: int) -> int:
    """Return the priority for an ACL of the last tier.

    Without tiers, these ACLs are renumbered below the other tiers' ACLs, and keep their relative order.
    """
    if has_tiers(reader):
        return priority
    return max(TRIAL_ALLOW + 1, _LAST_FIRST - reader.query(_last_priorities).index(priority))


def last_priorities(table: str, priorities: Callable[[Any], Iterable[int]]) -> Catalogue:
    """Return an index of the priorities that a table's objects use in the last tier."""
    return _LAST_PRIORITIES.catalogue(table, lambda value: [("", priority) for priority in priorities(value)])


@memoised
def _last_priorities(reader: Reader) -> tuple[int, ...]:
    """Return all priorities in use in the last tier, highest first."""
    return tuple(reversed(reader.by(_LAST_PRIORITIES, "")))
