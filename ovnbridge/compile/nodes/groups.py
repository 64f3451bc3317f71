"""Builds the groups of a node's pods, whose addresses ACLs and router policies match as `$NAME_ip4` and `$NAME_ip6`.

In the standard layout, a group is a port group, from which ovn-northd derives those two sets. It parses the addresses
of all members of all port groups again whenever any port or load balancer changes. The large layout writes the two
address sets themselves, which ovn-northd only compares.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from ovnbridge.compile.options import STRICT, Options, options
from ovnbridge.compile.rows import address_set, port_group
from ovnbridge.engine.items import KEEP_ONLY, Member, Row
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import Catalogue
from ovnbridge.model.crd.address import IP
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.grants import grants_of
from ovnbridge.model.kube import Namespace, Pod
from ovnbridge.model.names import annotated_providers, annotation, node_port_name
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
    entry = KEEP_ONLY if keep_only else None
    if not opts.large:
        return [Member("Port_Group", name, "ports", port, entry)]
    hosts = (("_ip4", lease.spec.v4_ip_address), ("_ip6", lease.spec.v6_ip_address))
    return [Member("Address_Set", name + suffix, "addresses", host, entry) for suffix, host in hosts if host]


def on_node(opts: Options, node: str, match: str) -> str:
    """Return a match about a node's own pods. In the large layout, other nodes install no OpenFlow rules for it."""
    return f'is_chassis_resident("{node_port_name(node)}") && {match}' if opts.large else match


def from_node(reader: Reader, node: str, match: str) -> str:
    """Return the match of a router policy about the packets of a node's pods.

    A packet that another pod forwards enters the router again on that pod's node, which then needs the rule too.
    """
    opts = options(reader)
    return on_node(opts, node, match) if opts.large and not reader.query(_pods_may_forward) else match


@memoised
def _pods_may_forward(reader: Reader) -> bool:
    """Return whether the default VPC can send packets to a pod that passes them on."""
    opts = options(reader)
    if not opts.port_security:  # Any pod can then be the next hop of its neighbours.
        return True
    vpc = reader.get(Vpc, opts.cluster_router)
    if vpc is not None and (vpc.spec.vpc_peerings or any(route.action != "drop" for route in vpc.spec.policy_routes)):
        return True
    namespaces = (reader.get(Namespace, name) for name in reader.by(FORWARDING_NAMESPACES.name, ""))
    return any(opts.tenancy != STRICT or grants_of(namespace).unrestricted for namespace in filter(None, namespaces))


def _forwarding_namespace(pod: Pod) -> tuple[tuple[str, str], ...]:
    annotations = pod.metadata.all_annotations()
    for provider in annotated_providers("layer2_forward", annotations):
        if annotations[annotation("layer2_forward", provider)] == "true":
            return (("", pod.metadata.namespace),)
    return ()


FORWARDING_NAMESPACES: Final = Catalogue("forwarding-namespaces", "Pod", _forwarding_namespace)
"""The namespaces that have a pod with the annotation `layer2_forward`."""
