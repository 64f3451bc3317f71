"""Divides ovn-northd's time among the tenants. No I/O: all times are seconds on the caller's monotonic clock."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sized
from typing import Final

DEFAULT_SHARE: Final = 0.33
NEGLIGIBLE_SECONDS: Final = 0.2
"""While a recompute is shorter, nothing waits."""
_TENANTS_PART: Final = 0.25
"""The part of the budget that one tenant can use. Another tenant then usually finds the budget free."""
_MOST_PAUSES: Final = 3
"""A tenant owes at most this many recomputes. Only changes that cannot wait lead to more than one."""
_SECONDS_PER_ROW: Final = {"Logical_Router": 0.0006, "Logical_Switch": 0.0006, "Logical_Switch_Port": 0.00005}


def estimated_seconds(rows: Mapping[str, Sized]) -> float:
    """Return about how long a slow core needs for one recompute of an NB with these rows, by table."""
    return sum(seconds * len(rows.get(table, ())) for table, seconds in _SECONDS_PER_ROW.items())


class Budget:
    """`share` is the part of ovn-northd's time that all batches may take."""

    def __init__(self, share: float) -> None:
        self._share = share
        self._next_batch = 0.0
        self._next_by_tenant: dict[str, float] = {}

    def may_start(self, now: float) -> bool:
        """Return whether another batch may start."""
        return now >= self._next_batch

    def may_join(self, tenant: str, now: float) -> bool:
        """Return whether a tenant may take part in a batch."""
        return now >= self._next_by_tenant.get(tenant, 0.0)

    def charge_batch(self, tenants: Collection[str], seconds: float, now: float) -> None:
        """Record the recompute of a batch. Its tenants share the cost."""
        self._next_batch = now + seconds / self._share
        self._next_by_tenant = {tenant: due for tenant, due in self._next_by_tenant.items() if due > now}
        for tenant in tenants:
            self.charge(tenant, seconds / len(tenants), now)

    def charge(self, tenant: str, seconds: float, now: float) -> None:
        """Record time of ovn-northd that one tenant has used. This delays no other tenant."""
        start = max(now, self._next_by_tenant.get(tenant, 0.0))
        pause = seconds / (self._share * _TENANTS_PART)
        self._next_by_tenant[tenant] = max(start, min(start + pause, now + _MOST_PAUSES * pause))

    def seconds_to_wait(self, tenant: str, now: float) -> float:
        """Return for how long a tenant's change waits, unless others start a batch meanwhile."""
        return max(self._next_batch, self._next_by_tenant.get(tenant, 0.0), now) - now
