"""Settles the names of the port groups that a subnet has for each node.

Such a name joins a subnet's name and a node's with a dot, and OVN turns dashes into dots. So Subnet `x` on node `y-z`
and Subnet `x-y` on node `z` both arrive at `x.y.z`. Subnet `node` on node `a` arrives at the node's own group.

The subnet that has the row keeps the name, and a node's or a SecurityGroup's group always does. A new Subnet that does
not get a name is rejected. One that is in use must not stop because a node joins, so its group gets another name.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple

from ovnbridge.compile import row_names
from ovnbridge.compile.options import options
from ovnbridge.engine.feature import Fact, Feature
from ovnbridge.engine.items import Fault
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import Index
from ovnbridge.model import names
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.ovn import Key

_SUBNETS: Final = Index("subnets-by-group-prefix", "Subnet", lambda subnet: (_prefix(subnet.metadata.name),))
_LONGER_SUBNETS: Final = Index(
    "subnets-by-group-prefix-start", "Subnet", lambda subnet: [start for start, _ in _splits(subnet.metadata.name)]
)
_NODES: Final = Index("nodes-by-group-suffix", "Node", lambda node: (names.set_name(node.metadata.name),))
_OTHER_PREFIXES: Final = (names.node_group(""), names.security_group_name(""))
_OWNERS: Final = "SubnetGroupOwner"
"""World table: the subnet of each existing group. Key: name of the group."""


class _Rank(NamedTuple):
    """A subnet that needs a name. The smallest one gets it."""

    lacks_row: bool
    is_new: bool
    created: str
    subnet: str


def _prefix(subnet: str) -> str:
    return names.subnet_node_group(subnet, "")


def _splits(subnet: str, node: str = "") -> Iterator[tuple[str, str]]:
    """Yield each way to read a group's name as a subnet's prefix and a node's suffix."""
    group = names.subnet_node_group(subnet, node)
    for position, character in enumerate(group, start=1):
        if character == ".":
            yield group[:position], group[position:]


def group_of(reader: Reader, subnet: str, node: str) -> str:
    """Return the name of the port group of a subnet's pods on a node."""
    group = names.subnet_node_group(subnet, node)
    if node not in reader.query(_lost_names, subnet):
        return group
    # No Kubernetes name has an underscore, and the subnet's name in hex tells the contenders apart.
    return f"{group}_{subnet.encode().hex()}"


def gateway_group(reader: Reader, subnet: str, node: str) -> str:
    """Return the group whose policy leads the egress of a distributed subnet's pods to their node."""
    return names.distributed_group(node) if options(reader).gateways_by_node else group_of(reader, subnet, node)


def faults(reader: Reader, subnet: str) -> Iterator[Fault]:
    """Yield the error of a new Subnet that does not get the name of a group."""
    lost = reader.query(_lost_names, subnet)
    if lost and reader.query(_rank, subnet).is_new:
        node, user = min(lost.items())
        group = names.subnet_node_group(subnet, node)
        yield Fault("metadata.name", f"the port group name {group} is already used by {user}: rename one of them")


@memoised
def _lost_names(reader: Reader, subnet: str) -> Mapping[str, str]:
    """Return the nodes for which a subnet does not get the usual name, each with its user."""
    if not reader.query(_has_groups, subnet) or not _can_collide(reader, subnet):
        return {}
    users = {node: _other_user(reader, subnet, node) for node in reader.keys("Node")}
    return {node: user for node, user in users.items() if user}


def _can_collide(reader: Reader, subnet: str) -> bool:
    """Return whether one prefix of groups begins with another. Only then does a subnet depend on all nodes."""
    prefix = _prefix(subnet)
    if any(prefix.startswith(other) or other.startswith(prefix) for other in _OTHER_PREFIXES):
        return True
    related = set(reader.by(_LONGER_SUBNETS.name, prefix))
    for start, _ in _splits(subnet):
        related.update(reader.by(_SUBNETS.name, start))
    return bool(related - {subnet})


def _other_user(reader: Reader, subnet: str, node: str) -> str:
    group = names.subnet_node_group(subnet, node)
    if user := row_names.user_of_group(reader, group):
        return user
    rivals: set[str] = set()
    for prefix, suffix in _splits(subnet, node):
        if reader.any(_NODES.name, suffix):
            rivals.update(other for other in reader.by(_SUBNETS.name, prefix) if reader.query(_has_groups, other))
    if not rivals - {subnet}:
        return ""
    owner = reader.get(_OWNERS, group)
    first = min(reader.query(_rank, name)._replace(lacks_row=name != owner) for name in rivals)
    return "" if first.subnet == subnet else f"subnet {first.subnet}"


@memoised
def _rank(reader: Reader, name: str) -> _Rank:
    """The controller gives a Subnet its finalizer when it accepts it."""
    subnet = reader.get(Subnet, name)
    if subnet is None:
        return _Rank(lacks_row=True, is_new=True, created="", subnet=name)
    is_new = names.FINALIZER not in (subnet.metadata.finalizers or ())
    return _Rank(lacks_row=True, is_new=is_new, created=subnet.metadata.creation_timestamp, subnet=name)


@memoised
def _has_groups(reader: Reader, name: str) -> bool:
    """Return whether a Subnet asks for a group on each node (`vpcs/egress.py`, `switches/u2o.py`)."""
    subnet = reader.get(Subnet, name)
    opts = options(reader)
    if subnet is None or name == opts.node_switch:
        return False
    spec = subnet.spec
    if not names.is_ovn(spec.provider) or spec.vpc not in ("", opts.cluster_router):
        return False
    if spec.vlan and not spec.logical_gateway:
        return spec.u2o_interconnection and (spec.enable_lb is False or not opts.enable_lb)
    return spec.gateway_type != "centralized" and not opts.gateways_by_node


def _owner_of_group(_uuid: str, key: Key, row: Mapping[str, Any]) -> tuple[str, str | None]:
    ids = row.get("external_ids") or {}
    return str(key), ids.get("subnet") or ids.get("ls")


FEATURE: Final = Feature(
    name="group-names",
    indexes=(_SUBNETS, _LONGER_SUBNETS, _NODES),
    facts=(Fact("Port_Group", _OWNERS, _owner_of_group),),
)
