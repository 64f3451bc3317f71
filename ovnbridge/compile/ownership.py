"""Helpers for declaring which rows a feature owns (`Feature.owns`) and which it can hold (`Feature.scopes`).

A row that no feature owns is foreign: the controller leaves it unchanged, and `plan` reports it. This applies to rows
without the vendor mark and to rows of unimplemented features.
"""

from __future__ import annotations

from collections.abc import Mapping, Set

from ovnbridge.compile.options import external_id, ours
from ovnbridge.engine.desired import DesiredStore
from ovnbridge.engine.diff import ActualRow
from ovnbridge.engine.feature import RowTest
from ovnbridge.model.ovn import Key, same_named


def marked_with(*names: str) -> RowTest:
    """Return a test for rows that have the vendor mark and at least one of these external_ids."""
    return lambda row: ours(row) and any(external_id(row, name) for name in names)


def only_marked(row: ActualRow, ignored: Set[str] = frozenset()) -> bool:
    """Return whether the vendor mark is the row's only external_ids key, apart from `ignored`."""
    ids = row.columns.get("external_ids")
    return ours(row) and isinstance(ids, Mapping) and ids.keys() - ignored == {"vendor"}


def name_of(row: ActualRow) -> str:
    """Return the row's `name` column, or ""."""
    return str(row.columns.get("name", ""))


def subnet_of(row: ActualRow) -> str:
    """Return the subnet named in the row's external_ids, or ""."""
    return external_id(row, "subnet") or external_id(row, "ls")


def router_port_of(row: ActualRow) -> str:
    """Return the router port that a switch port connects to, or ""."""
    options = row.columns.get("options")
    if row.columns.get("type") != "router" or not isinstance(options, Mapping):
        return ""
    return str(options.get("router-port", ""))


def vpc_scope(vpc: str) -> str:
    """Return the hold scope of a VPC's router, routes and policies. `vpcs/router.py` assigns rows to it."""
    return f"vpc:{vpc}"


def acl_scope(parent: str) -> str:
    """Return the hold scope of the ACLs of a switch or port group. `switches/switch.py` assigns rows to it."""
    return f"acl:{parent}"


def port_scope(port: str) -> str:
    """Return the hold scope of a port, its peer and its BFD sessions. `vpcs/external.py` assigns rows to it."""
    return f"port:{port}"


def is_replaced_set(desired: DesiredStore, table: str, key: Key) -> bool:
    """Return whether a port group or an address set has the name, in SB, of a desired row of the other table.

    ovn-northd derives the address sets NAME_ip4 and NAME_ip6 from a port group. While NB also has an address set with
    such a name, SB rejects every transaction of ovn-northd. So the deletion of the replaced row must wait for nothing.
    """
    return any(desired.row(*twin) is not None for twin in same_named(table, str(key)))
