"""Compiles a port's allowed address pairs (annotations `port_vips` and `aaps`) and their egress policies.

The policies of distributed gateways match the address sets of port groups, which contain only the ports' own addresses.
Each additional address therefore needs its own policy for egress.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from ovnbridge.compile import priorities
from ovnbridge.compile.bounds import listed
from ovnbridge.compile.lease import lease_of
from ovnbridge.compile.nodes.node import node_view
from ovnbridge.compile.options import options
from ovnbridge.compile.ownership import marked_with
from ovnbridge.compile.rows import router_policy
from ovnbridge.compile.subnets.view import DISTRIBUTED, SubnetView, has_gateways, subnet_view, subnets_of_vpc
from ovnbridge.compile.workloads.holder import alive, holder, is_holder
from ovnbridge.compile.workloads.networks import requested_annotations
from ovnbridge.compile.workloads.tenancy import extra_address_problem, restricted
from ovnbridge.compile.workloads.vip import allowed_pairs
from ovnbridge.engine.feature import Feature
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.stored import policies_at
from ovnbridge.engine.world import Index
from ovnbridge.former import former_names, former_parameters
from ovnbridge.model import address
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import Pod
from ovnbridge.model.names import OVN_PROVIDER, annotated_providers, annotation, port_name

_PAIRS: Final = annotation("aaps")


@former_parameters(wished="requested")
def extra_addresses(
    reader: Reader, pod: Pod, requested: Mapping[str, str], view: SubnetView
) -> tuple[tuple[str, ...], str]:
    """Return a port's additional addresses, and an error message or "". `requested` is from `requested_annotations`."""
    pairs = pod.metadata.annotation(_PAIRS)
    given = listed(requested.get("port_vips", ""))
    if not (pairs or given):
        return (), ""
    namespace = pod.metadata.namespace
    of_vips = dict.fromkeys(allowed_pairs(reader, pairs, namespace, view.name) if pairs else ())
    hosts = tuple(dict.fromkeys(address.canonical(text) for text in given if address.host_family(text)))
    if not hosts:
        return tuple(of_vips), ""
    if problem := extra_address_problem(reader, namespace, view, hosts):
        return tuple(of_vips), problem
    return tuple(dict.fromkeys((*of_vips, *hosts))), ""


def _egress_policies(reader: Reader, name: str) -> Iterator[Item]:
    """Route a distributed subnet's additional pod addresses through the nodes of the pods that have them."""
    hops_by_source = reader.query(_hops_by_source, name)
    view = reader.query(subnet_view, name) if hops_by_source else None
    if view is None:
        return
    for source, hops in sorted(hops_by_source.items()):
        if _routes(reader, view, source):
            match = f"ip{address.host_family(source)}.src == {source}"
            yield router_policy(view.vpc, priorities.ADDRESS_PAIR_EGRESS, match, "reroute", hops, {"subnet": name})


def _routes(reader: Reader, view: SubnetView, source: str) -> bool:
    """Return whether a subnet has the router's one policy for an address that pods of several subnets may list.

    The subnet that contains the address has it, or else the first by name.
    """
    if address.contains(view.cidr_block, source):
        return True
    for name in reader.query(subnets_of_vpc, view.vpc):
        if name == view.name or source not in reader.query(_hops_by_source, name):
            continue
        other = reader.query(subnet_view, name)
        if other is None:
            continue
        if name < view.name or address.contains(other.cidr_block, source):
            return False
    return True


@memoised
def _hops_by_source(reader: Reader, name: str) -> Mapping[str, Mapping[str, None]]:
    """Return the next hops of each additional address in a distributed subnet."""
    keys = reader.by("pod-further", name)
    view = reader.query(subnet_view, name) if keys else None
    if view is None or view.gateway_type != DISTRIBUTED or not has_gateways(view, options(reader)):
        return {}
    if reader.get(Vpc, view.vpc) is None:
        return {}
    hops_by_source: dict[str, dict[str, None]] = {}
    for key in keys:
        pod = reader.get(Pod, key)
        if pod is None or not alive(pod):
            continue
        next_hops = _next_hops(reader, pod)
        if next_hops is None:
            continue
        for source in _addresses_in_subnet(reader, pod, view):
            for hop in filter(None, next_hops):
                if address.host_family(hop) == address.host_family(source):
                    hops_by_source.setdefault(source, {})[hop] = None
    return hops_by_source


def _next_hops(reader: Reader, pod: Pod) -> tuple[str, ...] | None:
    """Return a pod's permitted `north_gateway`, or else its node's join addresses. Return None without a node."""
    node = reader.query(node_view, pod.spec.node_name)
    if node is None:
        return None
    gateway = address.shortest(pod.metadata.annotation(annotation("north_gateway")))
    if address.host_family(gateway) and not reader.query(restricted, pod.metadata.namespace):
        return (gateway,)
    return address.split(node.join)


def _addresses_in_subnet(reader: Reader, pod: Pod, view: SubnetView) -> Iterator[str]:
    """Yield the additional addresses of a pod's ports in a subnet."""
    holder_name, _ = holder(reader, pod)
    for provider in _providers(pod):
        lease = lease_of(reader, port_name(holder_name, pod.metadata.namespace, provider))
        if lease is not None and lease.spec.subnet == view.name and is_holder(reader, pod, lease):
            requested = requested_annotations(pod.metadata.all_annotations(), provider)
            hosts, _ = extra_addresses(reader, pod, requested, view)
            yield from hosts


def _providers(pod: Pod) -> tuple[str, ...]:
    """Return the providers whose ports may have additional addresses. `aaps` applies to all of a pod's networks."""
    annotations = pod.metadata.all_annotations()
    suffix = "logical_switch" if annotations.get(_PAIRS) else "port_vips"
    return annotated_providers(suffix, annotations) or (OVN_PROVIDER,)


def _by_subnet(pod: Pod) -> tuple[str, ...]:
    annotations = pod.metadata.all_annotations()
    if _PAIRS not in annotations and not annotated_providers("port_vips", annotations):
        return ()
    names = (annotations.get(annotation("logical_switch", provider), "") for provider in _providers(pod))
    return tuple(dict.fromkeys(filter(None, names)))


FEATURE = Feature(
    name="address-pairs",
    units=(Unit("address-pairs", "Subnet", _egress_policies),),
    indexes=(Index("pod-further", "Pod", _by_subnet),),
    owns={"Logical_Router_Policy": marked_with("subnet")},
    not_in_kube_ovn=(policies_at(priorities.ADDRESS_PAIR_EGRESS),),
)


former_names(__name__, further_addresses="extra_addresses")
