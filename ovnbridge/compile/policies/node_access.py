"""Traffic that NetworkPolicies, SecurityGroups and private subnets do not deny.

A pod and its node reach each other, and a pod reaches itself through a Service. Only a cluster-wide policy can keep
pods from their node. These ACLs turn connection tracking on, so they exist only while some other ACL may drop packets.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

from ovnbridge.compile.nodes.node import node_view
from ovnbridge.compile.options import service_cidrs
from ovnbridge.compile.policies.matches import EGRESS, INGRESS, Way
from ovnbridge.compile.policies.security_group import DENY_ALL, DENY_LAST
from ovnbridge.compile.policies.sets import any_policy
from ovnbridge.compile.policies.subnet_acls import PRIVATE_DROP, acls_fault
from ovnbridge.compile.policies.tiers import GROUP_ALWAYS, LAST, MIDDLE, NODE_ACCESS, has_tiers, tier
from ovnbridge.compile.rows import acl
from ovnbridge.compile.subnets.view import subnet_view
from ovnbridge.engine.engine import Reader
from ovnbridge.engine.feature import Fact
from ovnbridge.engine.items import Item
from ovnbridge.engine.world import Index
from ovnbridge.model import address
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.names import node_group
from ovnbridge.model.ovn import Key, Ref

SUBNETS_WITH_ACLS: Final = Index(
    "subnets-with-acls", "Subnet", lambda subnet: ("",) if subnet.spec.private or subnet.spec.acls else ()
)
_EXISTING: Final = "SubnetAcl"
"""World table of the ACLs that subnets have asked for. They stay while an invalid edit holds a subnet's rows."""


def _existing(uuid: str, _key: Key, row: Mapping[str, Any]) -> tuple[str, bool | None]:
    of_switch = "subnet" in row["external_ids"] or (row["priority"], row["match"]) == (PRIVATE_DROP, "ip")
    return uuid, of_switch or None


EXISTING: Final = Fact("ACL", _EXISTING, _existing)


def _has_acls(reader: Reader, name: str) -> bool:
    """Whether a subnet is valid, and is private or has valid ACLs (memoised question)."""
    subnet = reader.get(Subnet, name)
    if subnet is None or reader.query(subnet_view, name) is None:
        return False
    return subnet.spec.private or acls_fault(reader, subnet.spec) is None


def any_acl(reader: Reader) -> bool:
    """Whether a policy, a security group or a subnet asks for ACLs (memoised question)."""
    if reader.query(any_policy) or reader.keys("SecurityGroup") or reader.keys(_EXISTING):
        return True
    return any(reader.query(_has_acls, name) for name in reader.by(SUBNETS_WITH_ACLS.name, ""))


def node_access(reader: Reader, name: str) -> Iterator[Item]:
    """The unit of a node."""
    node = reader.query(node_view, name)
    if node is None or not reader.query(any_acl):
        return
    group = node_group(name)
    yield from _itself(reader, group)
    for version, internal, join in zip((4, 6), address.split(node.internal), address.split(node.join)):
        if not join:  # nothing of this family gets from the node to its pods
            continue
        addresses = [one for one in node.addresses if address.family(one) == version]
        for way in (INGRESS, EGRESS):
            pods = "dst" if way is INGRESS else "src"
            # Connections that the node forwards, as from a node port, have the join address as their source. The agent
            # gives the node's own connections its InternalIP, if there is one of this family.
            exempt = addresses if way is INGRESS and internal else [*addresses, join]
            own = f"ip{version}.{way.remote} == {{{', '.join(exempt)}}}"
            match, action = f"{own} && ip{version}.{pods} == ${group}_ip{version}", "allow-related"
            if way is EGRESS and has_tiers(reader):
                action = "pass"  # the baseline decides, which comes next; what security groups drop there does not
                if reader.keys("SecurityGroup"):
                    # Each group has its own ACL: OVN cannot parse a group's name on a switch without its ports.
                    for members in (DENY_ALL, DENY_LAST):
                        rule = f"inport == @{members} && {match}"
                        yield _row(reader, members, way, GROUP_ALWAYS, rule, "allow-related", LAST)
            yield _row(reader, group, way, NODE_ACCESS, match, action, MIDDLE)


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


def _itself(reader: Reader, group: str) -> Iterator[Item]:
    """Packets that load balancing turns back to their sender: OVN gives them the Service's address as their source. The
    flag keeps out others who claim to have it."""
    for version in (4, 6):
        services = [cidr for cidr in reader.query(service_cidrs) if address.family(cidr) == version]
        if services:
            match = f"flags.loopback == 1 && ip{version}.src == {{{', '.join(services)}}}"
            place = tier(reader, MIDDLE)
            parent = Ref("Port_Group", group)
            yield acl(parent, "to-lport", NODE_ACCESS, match, "allow-related", tier=place, ids={"parent": group})
