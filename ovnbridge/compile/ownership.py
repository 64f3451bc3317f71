"""Words that features share when they say which rows are theirs (`Feature.owns`) and which are held (`Feature.scopes`).

A row that no feature owns is foreign: nobody touches it, and `plan` reports it. This covers all rows without the vendor
mark, and those of features that are not built yet (tests/unit/operations/plans/test_takeover.py has one case for each).
"""

from __future__ import annotations

from collections.abc import Mapping, Set

from ovnbridge.compile.options import external_id, ours
from ovnbridge.engine.diff import ActualRow
from ovnbridge.engine.feature import RowTest


def marked_with(*names: str) -> RowTest:
    """A test for rows that have the vendor mark and at least one of these external ids."""
    return lambda row: ours(row) and any(external_id(row, name) for name in names)


def only_marked(row: ActualRow, ignored: Set[str] = frozenset()) -> bool:
    """Whether the vendor mark is the row's only external id, apart from `ignored`."""
    ids = row.columns.get("external_ids")
    return ours(row) and isinstance(ids, Mapping) and ids.keys() - ignored == {"vendor"}


def name_of(row: ActualRow) -> str:
    """The row's column `name`, "" when it has none."""
    return str(row.columns.get("name", ""))


def subnet_of(row: ActualRow) -> str:
    """The subnet that the row's external ids name, or ""."""
    return external_id(row, "subnet") or external_id(row, "ls")


def router_port_of(row: ActualRow) -> str:
    """The router port that a switch port leads to, or ""."""
    options = row.columns.get("options")
    leads = row.columns.get("type") == "router" and isinstance(options, Mapping)
    return str(row.columns["options"].get("router-port", "")) if leads else ""


def vpc_scope(vpc: str) -> str:
    """Scope of a VPC's router, its routes and its own policies. `vpc` says which rows are in it."""
    return f"vpc:{vpc}"


def acl_scope(parent: str) -> str:
    """Scope of the ACLs of a switch or port group. `switch` says which rows are in it."""
    return f"acl:{parent}"


def port_scope(port: str) -> str:
    """Scope of a port, its counterpart and its BFD sessions. `vpc_external` says which rows are in it."""
    return f"port:{port}"
