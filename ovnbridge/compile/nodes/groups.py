"""Builds the groups of a node's pods, whose addresses ACLs and router policies match as `$NAME_ip4` and `$NAME_ip6`.

In the standard layout, a group is a port group, from which ovn-northd derives those two sets. It parses the addresses
of all members of all port groups again whenever any port or load balancer changes. The large layout writes the two
address sets themselves, which ovn-northd only compares.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from ovnbridge.compile.options import Options
from ovnbridge.compile.rows import address_set, port_group
from ovnbridge.engine.items import STANDS, Member, Row
from ovnbridge.model.crd.address import IP
from ovnbridge.model.names import node_port_name
from ovnbridge.model.ovn import Ref


def rows(opts: Options, name: str, node: str, ids: Mapping[str, str]) -> Iterator[Row]:
    """Yield a group's rows. `ids` are the external_ids of a port group."""
    if not opts.large:
        yield port_group(name, ids)
        return
    for version in (4, 6):  # Every release deletes unused sets that have `selects`, so a rollback leaves none.
        yield address_set(f"{name}_ip{version}", {"selects": f"pods of node {node}"})


def members(opts: Options, name: str, lease: IP, port: Ref, *, keep_only: bool = False) -> list[Member]:
    """Return a port's memberships in a group. With `keep_only`, existing ones stay and none is added."""
    entry = STANDS if keep_only else None
    if not opts.large:
        return [Member("Port_Group", name, "ports", port, entry)]
    hosts = (("_ip4", lease.spec.v4_ip_address), ("_ip6", lease.spec.v6_ip_address))
    return [Member("Address_Set", name + suffix, "addresses", host, entry) for suffix, host in hosts if host]


def on_node(opts: Options, node: str, match: str) -> str:
    """Return a match about a node's own pods. In the large layout, other nodes install no OpenFlow rules for it."""
    return f'is_chassis_resident("{node_port_name(node)}") && {match}' if opts.large else match
