"""Compiles the ACLs for traffic that NetworkPolicies, SecurityGroups and private subnets must not block.

A pod and its node can reach each other, and a pod can reach itself through a Service. Only a cluster-wide policy can
block traffic between pods and their node. These ACLs enable connection tracking, so they exist only while some other
ACL could drop packets.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from ovnbridge.compile.indexes import SUBNETS_IN_USE_BY_NAMESPACE
from ovnbridge.compile.nodes.groups import on_node
from ovnbridge.compile.nodes.node import node_view
from ovnbridge.compile.options import options, service_cidrs
from ovnbridge.compile.policies.matches import EGRESS, INGRESS, Way
from ovnbridge.compile.policies.security_group import DENY_ALL, DENY_LAST
from ovnbridge.compile.policies.sets import any_policy
from ovnbridge.compile.policies.subnet_acls import PRIVATE_DROP, acls_fault
from ovnbridge.compile.policies.tiers import GROUP_ALWAYS, LAST, MIDDLE, NODE_ACCESS, has_tiers, tier
from ovnbridge.compile.rows import acl, port_group
from ovnbridge.compile.subnets.spec import described
from ovnbridge.compile.subnets.view import SubnetView, subnet_view
from ovnbridge.compile.vpcs.cluster_access import routed_links
from ovnbridge.engine.feature import Fact
from ovnbridge.engine.items import KEEP_ONLY, Item, Member
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.stored import StoredRow
from ovnbridge.engine.world import filtered_index
from ovnbridge.model import address
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.names import localnet_port_name, node_group, switch_router_port_name
from ovnbridge.model.ovn import Key, Ref

SUBNETS_WITH_ACLS: Final = filtered_index(
    "subnets-with-acls", "Subnet", lambda subnet: subnet.spec.private or subnet.spec.acls
)
OWN_NODE_ACL: Final = "own node"
"""The name of the ACLs that admit a pod's node through cluster access."""
_SWITCHES: Final = "node_access"
"""The port group that has the ACLs of all nodes in the large layout, in which a node has no port group."""
_EXISTING: Final = "SubnetAcl"
"""World table: the existing ACLs of subnets. They count while an invalid edit holds a subnet's rows."""


def _existing(uuid: str, _key: Key, row: Mapping[str, Any]) -> tuple[str, bool | None]:
    of_switch = "subnet" in row["external_ids"] or (row["priority"], row["match"]) == (PRIVATE_DROP, "ip")
    return uuid, of_switch or None


EXISTING: Final = Fact("ACL", _EXISTING, _existing)


@memoised
def _has_acls(reader: Reader, name: str) -> bool:
    """Return whether a subnet is valid, and is private or has valid ACLs."""
    subnet = reader.get(Subnet, name)
    if subnet is None or reader.query(subnet_view, name) is None:
        return False
    return subnet.spec.private or acls_fault(reader, subnet.spec) is None


@memoised
def any_acl(reader: Reader) -> bool:
    """Return whether any policy, security group or subnet has ACLs."""
    if reader.query(any_policy) or reader.keys("SecurityGroup") or reader.keys(_EXISTING):
        return True
    return any(reader.query(_has_acls, name) for name in reader.by(SUBNETS_WITH_ACLS.name, ""))


def node_access(reader: Reader, name: str) -> Iterator[Item]:
    """Yield the ACLs that allow traffic between a node and its pods, and the pods' hairpin traffic."""
    node = reader.query(node_view, name)
    if node is None or not reader.query(any_acl):
        return
    opts = options(reader)
    group = node_group(name)
    parent = _SWITCHES if opts.large else group
    if not opts.large:
        yield from _hairpin(reader, parent)
    for version, internal, join in zip((4, 6), address.split(node.internal), address.split(node.join)):
        if not join:  # The node cannot reach its pods in this family.
            continue
        addresses = [host for host in node.addresses if address.family(host) == version]
        for way in (INGRESS, EGRESS):
            pods = "dst" if way is INGRESS else "src"
            # Connections that the node forwards, such as NodePort traffic, have the join address as their source. The
            # node's own connections have its InternalIP, if it has one in this family.
            exempt = addresses if way is INGRESS and internal else [*addresses, join]
            of_node = f"ip{version}.{way.remote} == {{{', '.join(exempt)}}}"
            match = on_node(opts, name, f"{of_node} && ip{version}.{pods} == ${group}_ip{version}")
            action = "allow-related"
            if way is EGRESS and has_tiers(reader):
                action = "pass"  # Skip NetworkPolicies, but let baseline policies apply.
                if reader.keys("SecurityGroup"):
                    # Bypass the drop of tier 1 security groups. Each group needs its own ACL, because OVN cannot
                    # resolve a port group on a switch without its ports.
                    for members in (DENY_ALL, DENY_LAST):
                        rule = f"inport == @{members} && {match}"
                        yield _row(reader, members, way, GROUP_ALWAYS, rule, "allow-related", LAST)
            yield _row(reader, parent, way, NODE_ACCESS, match, action, MIDDLE)


def link_acls(reader: Reader, view: SubnetView) -> Iterator[Item]:
    """Yield the ACLs that admit a pod's own node to a subnet with cluster access, as the kubelet's probes need."""
    if not reader.query(any_acl):
        return
    uplink = switch_router_port_name(view.name, view.vpc)
    switch = Ref("Logical_Switch", view.name)
    ids = {"parent": view.name}
    place = tier(reader, MIDDLE)
    for link in reader.query(routed_links, view.vpc):
        match = f'inport == "{uplink}" && ip{link.version}.src == {link.node}'
        yield acl(switch, "to-lport", NODE_ACCESS, match, "allow-related", tier=place, ids=ids, name=OWN_NODE_ACL)


def _hairpin(reader: Reader, group: str) -> Iterator[Item]:
    return hairpin_acls(reader, Ref("Port_Group", group), reader.query(service_cidrs), "allow-related")


@memoised
def shares_group(reader: Reader) -> bool:
    """Return whether the ACLs of all nodes are on one port group."""
    return options(reader).large and reader.query(any_acl)


def shared_group(reader: Reader, key: str) -> Iterator[Item]:
    """Yield the port group that has the ACLs of all nodes."""
    if reader.get("Options", key) is not None and reader.query(shares_group):
        yield port_group(_SWITCHES, {"selects": "one port of each switch whose pods the nodes can reach"})
        yield from _hairpin(reader, _SWITCHES)


def switch_membership(reader: Reader, name: str) -> Iterator[Item]:
    """Add one port of a subnet's switch to the shared group. OVN applies a group's ACLs to every switch with a port."""
    subnet = reader.query(described, name)
    view = reader.query(subnet_view, name)
    opts = options(reader)
    if subnet is None or name == opts.node_switch or not reader.query(shares_group):
        return
    uplink = switch_router_port_name(name, opts.cluster_router)
    localnet = localnet_port_name(name)
    if view is None:  # The switch of an invalid subnet stays as it is.
        yield _member(uplink, KEEP_ONLY)
        yield _member(localnet, KEEP_ONLY)
    elif view.is_ovn and view.vlan:
        if reader.query(_has_pods, name):  # The ACLs would turn on connection tracking for an external switch.
            yield _member(localnet)
    elif view.is_ovn and view.vpc == opts.cluster_router:
        yield _member(uplink)


def _member(port: str, entry: str | None = None) -> Member:
    return Member("Port_Group", _SWITCHES, "ports", Ref("Logical_Switch_Port", port), entry)


@memoised
def _has_pods(reader: Reader, subnet: str) -> bool:
    return subnet in reader.by(SUBNETS_IN_USE_BY_NAMESPACE, "")


def _row(reader: Reader, group: str, way: Way, priority: int, match: str, action: str, place: int) -> Item:
    return acl(
        Ref("Port_Group", group),
        way.direction,
        priority,
        match,
        action,
        tier=tier(reader, place),
        ids={"parent": group},
        options=way.options,
    )


def hairpin_acls(reader: Reader, parent: Ref, sources: Sequence[str], action: str) -> Iterator[Item]:
    """Yield one ACL per address family that allows hairpin packets from these addresses or CIDRs.

    Matching `flags.loopback` excludes other packets that claim such a source.
    """
    for version in (4, 6):
        of_family = [source for source in sources if address.family(source) == version]
        if of_family:
            match = f"flags.loopback == 1 && ip{version}.src == {{{', '.join(of_family)}}}"
            ids = {"parent": str(parent.key)}
            yield acl(parent, "to-lport", GROUP_ALWAYS, match, action, tier=tier(reader, MIDDLE), ids=ids)


def is_added_acl(row: StoredRow) -> bool:
    """Return whether Kube-OVN lacks an ACL of a node's group. Its own have one address each, and no braces."""
    return row.is_acl_of(lambda group: "node" in group.ids) and "{" in row.match
