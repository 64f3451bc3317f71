"""The view of an NB row with which a feature says whether Kube-OVN has it too (`Feature.not_in_kube_ovn`)."""

from __future__ import annotations

from collections.abc import Callable, Container, Mapping
from typing import TypeAlias

import msgspec

POLICY = "Logical_Router_Policy"


class StoredRow(msgspec.Struct, frozen=True, kw_only=True):
    """A row with the vendor mark. `ids` has its other external_ids, and `routers` the names of all marked routers."""

    table: str
    name: str = ""
    priority: int = 0
    match: str = ""
    action: str = ""
    ids: Mapping[str, str] = {}
    parent: StoredRow | None = None
    routers: Container[str] = ()

    def is_acl_of(self, test: StoredTest) -> bool:
        """Return whether this is an ACL whose switch or port group passes a test."""
        return self.table == "ACL" and self.parent is not None and test(self.parent)

    def is_plain_policy(self, priority: int) -> bool:
        """Return whether this is a router policy without further external_ids, like an entry of `policyRoutes`."""
        return (self.table, self.priority) == (POLICY, priority) and not self.ids


StoredTest: TypeAlias = Callable[[StoredRow], bool]


def with_id(name: str) -> StoredTest:
    """Return a test for the rows that have a key in their external_ids."""
    return lambda row: name in row.ids


def policies_at(*priorities: int) -> StoredTest:
    """Return a test for the controller's router policies of these priorities. An entry of `policyRoutes` fails it."""
    return lambda row: row.table == POLICY and row.priority in priorities and bool(row.ids)
