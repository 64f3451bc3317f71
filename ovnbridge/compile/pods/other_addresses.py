"""Lets a port send from the addresses that its workload has on other ports in the same VPC.

Linux chooses the interface of a reply by its destination. A workload in `apps` and `db` therefore answers a client in
`apps` through that interface, also from its address in `db`.

Such a packet passes the rules of the port that it leaves through. So an address stays on its own port if that port can
have other rules: security groups, ACLs of its subnet, or a NetworkPolicy for some networks only.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.compile.lease import own_lease
from ovnbridge.compile.pods.context import PodContext
from ovnbridge.compile.pods.request import PodNetwork
from ovnbridge.compile.policies.network_policy import NETWORKS
from ovnbridge.compile.subnets.view import SubnetView, checked
from ovnbridge.compile.workloads.holder import is_holder
from ovnbridge.compile.workloads.networks import pod_nets
from ovnbridge.compile.workloads.tenancy import denied_groups
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import Index
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.names import annotation, port_name

PARTIAL_POLICIES: Final = Index(
    "policies-for-some-networks",
    "NetworkPolicy",
    lambda policy: (policy.metadata.namespace,) if policy.metadata.annotation(NETWORKS) else (),
)


def other_addresses(reader: Reader, context: PodContext, network: PodNetwork, view: SubnetView) -> Iterator[str]:
    """Yield the further source addresses of a port."""
    meta = context.pod.metadata
    if not context.has_several_networks or network.requested.get("port_security") == "true":
        return
    if reader.any(PARTIAL_POLICIES.name, meta.namespace) or not reader.query(_vpc_without_acls, view.name):
        return
    groups = network.requested.get("security_groups", "")
    if denied_groups(reader, meta.namespace, groups):  # Each port then keeps the memberships that it had.
        return
    nets, _ = pod_nets(reader, context.pod)
    for net in nets:
        has_same_groups = meta.annotation(annotation("security_groups", net.provider)) == groups
        if net.provider == network.net.provider or not net.is_ovn or not has_same_groups:
            continue
        name = port_name(context.holder_name, meta.namespace, net.provider)
        lease = own_lease(reader, name, meta.namespace, context.holder_name)
        if lease is None or lease.metadata.deleting or not is_holder(reader, context.pod, lease):
            continue
        if reader.query(_vpc_without_acls, lease.spec.subnet) == view.vpc:
            yield from filter(None, (lease.spec.v4_ip_address, lease.spec.v6_ip_address))


@memoised
def _vpc_without_acls(reader: Reader, name: str) -> str:
    """Return the VPC of an overlay subnet that has no ACLs and no route table of its own, or ""."""
    view = reader.query(checked, name)
    subnet = reader.get(Subnet, name)
    if subnet is None or not isinstance(view, SubnetView) or not view.is_ovn:
        return ""
    return "" if view.vlan or view.route_table or subnet.spec.private or subnet.spec.acls else view.vpc
