"""Whether subnet ACLs, security groups, NetworkPolicies and private subnets let a connection pass.

The order is that of docs/reference/policies.md. Replies always pass, so only the first packet is evaluated.
"""

from __future__ import annotations

from tests.combinations.addresses import JOIN, VPC_LINK
from tests.combinations.forwarding import pod_at
from tests.combinations.model import SERVER_PORTS, Direction, NetworkPolicy, Subnet, SubnetAcl

BEFORE_SECURITY_GROUPS = 19000
BEFORE_NETWORK_POLICIES = 2500
BEFORE_PRIVATE_SUBNETS = 1500
ACL_PRIORITIES = (BEFORE_SECURITY_GROUPS, BEFORE_NETWORK_POLICIES, BEFORE_PRIVATE_SUBNETS)


def subnet_lets_out(cluster, pod, address, protocol, port):
    """Apply the `from-lport` ACLs of a pod's subnet. They see the destination before load balancing."""
    acls = cluster.all(SubnetAcl, subnet=pod.subnet, direction=Direction.EGRESS, protocol=protocol)
    return port != SERVER_PORTS[protocol] or not any(address in acl.remote for acl in acls)


def subnet_lets_out_to_router(cluster, pod, destination, protocol):
    """Apply the `to-lport` ACLs of a pod's subnet at the router's port, where no rule of a pod overrides them."""
    acls = cluster.all(SubnetAcl, subnet=pod.subnet, direction=Direction.INGRESS, protocol=protocol)
    source = cluster.address_of(pod, destination.version)
    return destination not in cluster.subnet_of(pod).block or not any(source in acl.remote for acl in acls)


def passes(cluster, pod, direction, remote, protocol, *, own_node):
    """Return whether a pod's rules pass a connection with a remote address. `own_node`: that is the pod's node."""
    acls = cluster.all(SubnetAcl, subnet=pod.subnet, direction=Direction.INGRESS, protocol=protocol)
    dropped_at = {acl.priority for acl in acls if direction is Direction.INGRESS and remote in acl.remote}

    if BEFORE_SECURITY_GROUPS in dropped_at:
        return False
    for rule in cluster[pod.security_group].rules if pod.security_group else ():
        if rule.direction is direction and remote in rule.remote and rule.protocol in (None, protocol):
            return rule.allows
    if own_node:
        return True
    if BEFORE_NETWORK_POLICIES in dropped_at or pod.security_group:
        return False
    policies = cluster.all(NetworkPolicy, namespace=pod.subnet, direction=direction)
    selecting = [policy for policy in policies if policy.app in (None, pod.app)]
    if selecting:
        return any(_matches(cluster, pod, rule, remote, protocol) for policy in selecting for rule in policy.rules)
    if BEFORE_PRIVATE_SUBNETS in dropped_at:
        return False
    return direction is Direction.EGRESS or admits(cluster.subnet_of(pod), remote)


def admits(subnet, remote):
    """Return whether a subnet exchanges packets with an address, as far as `private` decides."""
    return not subnet.private or any(remote in block for block in (subnet.block, JOIN, VPC_LINK, *subnet.allowed))


def _matches(cluster, pod, rule, remote, protocol):
    if rule.protocol not in (None, protocol):
        return False
    if rule.block is not None:
        return remote in rule.block
    # Selectors match the pods of the same VPC and of its peers.
    vpc = cluster.vpc_of(pod)
    subnets = [subnet for subnet in cluster.all(Subnet) if subnet.vpc in (vpc, *cluster.peers_of(vpc))]
    peer = pod_at(cluster, subnets, remote)
    return peer is not None and rule.namespace in (None, peer.subnet) and rule.app in (None, peer.app)
