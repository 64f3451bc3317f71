"""Compiles how a pod's port is reached from its node, and how its packets leave the default VPC.

They leave through the subnet's gateway, through the pod's own NAT rules (`nat/pod.py`), or through the next hop in the
annotation `north_gateway`.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from ovnbridge.compile import group_names, priorities
from ovnbridge.compile.nat import pod as pod_nat
from ovnbridge.compile.nodes import groups as node_groups
from ovnbridge.compile.pods.context import PodContext
from ovnbridge.compile.pods.request import PodNetwork
from ovnbridge.compile.rows import router_policy
from ovnbridge.compile.subnets.view import DISTRIBUTED, SubnetView
from ovnbridge.compile.switches.u2o import ungrouped
from ovnbridge.compile.workloads.tenancy import restricted
from ovnbridge.engine.items import Fault, Hold, Item, Member, annotation_fault
from ovnbridge.engine.reader import Reader
from ovnbridge.model import address
from ovnbridge.model.crd.address import IP
from ovnbridge.model.names import annotation, node_group
from ovnbridge.model.ovn import Ref


def add_items(
    reader: Reader,
    context: PodContext,
    network: PodNetwork,
    lease: IP,
    view: SubnetView,
    port: Ref,
    denied: Mapping[str, Fault],
    items: list[Item],
) -> None:
    """Add a port's memberships in its node's groups, and its egress rules, to `items`."""
    opts = context.opts
    requests_nat = network.net.primary and pod_nat.requested(network.requested)
    if requests_nat:
        items += pod_nat.ignored(reader, context.key, view)
    node = context.pod.spec.node_name
    if not node:
        return
    in_default_vpc = view.is_ovn and view.vpc == opts.cluster_router
    if in_default_vpc or view.vlan:  # The node can reach these pods without a custom VPC's router.
        items += node_groups.members(opts, node_group(node), lease, port)
    if not in_default_vpc:
        return
    if not view.logical:
        if ungrouped(view, opts):
            items.append(Member("Port_Group", group_names.group_of(reader, view.name, node), "ports", port))
        return
    # A running pod whose namespace may not use the NAT addresses stays in its gateway's port group.
    if requests_nat and opts.enable_eip_snat and denied.keys().isdisjoint(pod_nat.SUFFIXES):
        items += pod_nat.items(reader, context.pod, lease, view)
    else:
        _add_gateway(reader, context, network, lease, view, port, items)


def _add_gateway(
    reader: Reader, context: PodContext, network: PodNetwork, lease: IP, view: SubnetView, port: Ref, items: list[Item]
) -> None:
    """Send the packets of a port without NAT rules to the gateway on its node, or to the pod's `north_gateway`."""
    opts = context.opts
    north_gateway = address.shortest(context.primary_requested.get("north_gateway", ""))
    is_denied = bool(north_gateway) and reader.query(restricted, context.pod.metadata.namespace)
    # The annotations translate only the primary network. The pod's other ports must not use the node's address.
    primary_has_nat = not network.net.primary and opts.enable_eip_snat and pod_nat.requested(context.primary_requested)
    if view.gateway_type == DISTRIBUTED and not primary_has_nat and (is_denied or not north_gateway):
        group = group_names.gateway_group(reader, view.name, context.pod.spec.node_name)
        items += node_groups.members(opts, group, lease, port, keep_only=is_denied)
    if network.net.primary and north_gateway:
        items += _north_gateway_policy(context, lease, view, north_gateway, is_denied=is_denied)


def _north_gateway_policy(
    context: PodContext, lease: IP, view: SubnetView, gateway: str, *, is_denied: bool
) -> Iterator[Item]:
    """Yield the egress policy of a pod with `north_gateway`, for its address of the gateway's family."""
    spec = lease.spec
    version = address.host_family(gateway)
    if version is None or is_denied:  # The annotation checks report this.
        for source in address.join(spec.v4_ip_address, spec.v6_ip_address).split(","):
            match = f"ip{address.family(source)}.src == {source}"
            yield Hold(Ref("Logical_Router_Policy", (view.vpc, priorities.POD_EGRESS, match)))
        return
    source = spec.v4_ip_address if version == 4 else spec.v6_ip_address
    if source:
        match = f"ip{version}.src == {source}"
        yield router_policy(view.vpc, priorities.POD_EGRESS, match, "reroute", {gateway}, {"subnet": view.name})
    else:
        name = annotation("north_gateway")
        message = f"annotation {name} is {gateway}, and the pod has no IPv{version} address"
        yield context.invalid(annotation_fault(name, message))
