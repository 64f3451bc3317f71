"""Adds each pod to the port groups and address sets of the policies that select it.

Policies of all kinds register their selections in the indexes `TARGETS` and `PEERS` (`compile/selector.py`). Equal
selections share one set. Each set belongs to one VPC, because VPCs can reuse addresses. Pods of peered VPCs are added
to each other's address sets.
"""

from __future__ import annotations

import contextlib
import hashlib
from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from itertools import product
from typing import Final, NamedTuple

from ovnbridge.compile.indexes import SUBNETS_IN_USE_BY_NAMESPACE, VIPS_BY_SUBNET
from ovnbridge.compile.lease import eip_lease, own_lease, vip_lease
from ovnbridge.compile.options import options
from ovnbridge.compile.policies.matches import EGRESS, INGRESS, Way, fewest_cidrs, ranges_of
from ovnbridge.compile.rows import address_set, port_group
from ovnbridge.compile.selector import Selection, Terms, memberships
from ovnbridge.compile.subnets.view import HOLDERS, SubnetView, subnet_view
from ovnbridge.compile.vpcs import platform
from ovnbridge.compile.workloads import platform_pods, vpn_pods
from ovnbridge.compile.workloads.gateway_pods import is_egress_pod, is_nat_pod
from ovnbridge.compile.workloads.holder import alive, holder
from ovnbridge.compile.workloads.namespace import namespace_subnets
from ovnbridge.compile.workloads.networks import Net, pod_nets
from ovnbridge.compile.workloads.tenancy import is_excluded
from ovnbridge.engine.items import Item, Member
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import Catalogue, IndexName
from ovnbridge.model import address
from ovnbridge.model.crd.address import IP, Vip
from ovnbridge.model.crd.ovn_nat import OvnEip
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import Container, Pod, PodSpec
from ovnbridge.model.names import port_name
from ovnbridge.model.ovn import Ref

TARGETS: Final = "policy-targets"
"""Index of the selections that policies apply to. Their pods are in port groups."""
PEERS: Final = "policy-peers"
"""Index of the selections that are peers in rules. Their pods are in address sets."""
KINDS: Final = ("NetworkPolicy", "AdminNetworkPolicy", "BaselineAdminNetworkPolicy", "ClusterNetworkPolicy")
"""Kinds whose policies select pods by their labels."""
_PORTS: Final[IndexName[int]] = IndexName("policy-ports")
_EVERY_POD: Final = Selection(objects=())


class Narrowed(NamedTuple):
    """Criteria of a selection other than labels.

    `networks` lists the providers to include, or is empty for all. `port`, such as `TCP/http`, selects pods with that
    named port, with one set per port number. `owner` is a policy that does not share its set.
    """

    networks: tuple[str, ...] = ()
    port: str = ""
    owner: str = ""


def selection(
    objects: Terms, namespace: str = "", namespaces: Terms = (), narrowed: Narrowed | None = None
) -> Selection:
    """Return a `Selection` in canonical form, so that equal selections compare equal."""
    return Selection(objects, namespace, namespaces, narrowed if narrowed and any(narrowed) else ())


def narrowing(selected: Selection) -> Narrowed:
    """Return a selection's criteria other than labels."""
    return Narrowed(*selected.narrowed)  # type: ignore[arg-type]


@lru_cache(maxsize=65536)  # Every member pod needs the name.
def set_of(selected: Selection, vpc: str, number: int = 0) -> str:
    """Return the name of a selection's port group in a VPC. It is also the prefix of its address sets.

    `vpc` is "" for the default VPC. `number` is the port number for a selection by named port.
    """
    name = f"{selected.name}.{number}" if number else selected.name
    return f"{name}.{hashlib.blake2s(vpc.encode(), digest_size=6).hexdigest()}" if vpc else name


def address_set_of(name: str, version: int) -> str:
    """Return the name of a selection's address set for one family."""
    return f"{name}.v{version}"


def peer_sets(selections: Iterable[Selection], vpc: str, version: int, items: list[Item], number: int = 0) -> list[str]:
    """Return the names of the selections' address sets, and append their rows to `items`."""
    names = []
    for selected in dict.fromkeys(selections):
        names.append(address_set_of(set_of(selected, vpc, number), version))
        items.append(address_set(names[-1], {"selects": selected.description}))
    return names


# -- Peers across a platform's grant

_PLATFORM_SIDE: Final = "the platform"
_TENANT_SIDE: Final = "all tenants"
"""These stand in the place of a VPC. So a platform's pod joins one set, and not one for each tenant."""


def other_side(reader: Reader, vpc: str, way: Way) -> str:
    """Return the side whose pods a VPC's rules also select, or "". The platform is always the client."""
    if not reader.query(platform.any_platform):
        return ""
    if not vpc:
        return _TENANT_SIDE if way is EGRESS else ""
    return _PLATFORM_SIDE if way is INGRESS and reader.query(platform.class_of_vpc, vpc) else ""


def sets_on_side(
    selections: Iterable[Selection], side: str, version: int, items: list[Item], number: int = 0
) -> list[str]:
    """Return `peer_sets` for the result of `other_side`. The policy's own namespace has no pods there."""
    across = (selected for selected in selections if side and not selected.namespace)
    return peer_sets(across, side, version, items, number)


def _side_of(reader: Reader, pod: Pod, subnet: str) -> tuple[str, ...]:
    if not reader.query(platform.any_platform):
        return ()
    if reader.query(platform.class_of_subnet, subnet):
        return (_TENANT_SIDE,)
    is_client = platform_pods.classes_of(reader, pod) and platform_pods.is_behind_default_router(reader, subnet)
    return (_PLATFORM_SIDE,) if is_client else ()


# -- VPCs and address families of pods


class Place(NamedTuple):
    """A VPC ("" for the default one) and the address families that pods have in it."""

    vpc: str
    families: tuple[int, ...]


@memoised
def subnet_place(reader: Reader, name: str) -> Place:
    """Return a subnet's VPC and address families, even if the subnet is invalid."""
    subnet = reader.get(Subnet, name)
    if subnet is None:
        return Place("", ())
    vpc = "" if subnet.spec.vpc == options(reader).cluster_router else subnet.spec.vpc
    families = map(address.family, subnet.spec.cidr_block.split(","))
    return Place(vpc, tuple(filter(None, families)))


@memoised
def places(reader: Reader, namespace: str) -> tuple[Place, ...]:
    """Return the VPCs and families in which a namespace's pods have addresses. "" means all namespaces.

    The namespace's default subnet is always included, so that its policies exist before its first pod.
    """
    families_by_vpc: dict[str, set[int]] = {}
    default_subnet = reader.query(namespace_subnets, namespace)[:1] if namespace else ()
    for subnet in (*reader.by(SUBNETS_IN_USE_BY_NAMESPACE, namespace), *default_subnet):
        place = reader.query(subnet_place, subnet)
        families_by_vpc.setdefault(place.vpc, set()).update(place.families)
    by_name = sorted(families_by_vpc.items())
    return tuple(Place(vpc, tuple(sorted(families))) for vpc, families in by_name)


def sets_of_failed_policy(
    reader: Reader, namespace: str, targets: Iterable[Selection], peers: Iterable[Selection]
) -> list[Item]:
    """Return the sets that a failed policy's ACLs may name, so that their members stay current.

    The selections come from the functions that index the policy. If they raise, that failure is recorded already.
    """
    items: list[Item] = []
    vpcs = reader.query(places, namespace)
    with contextlib.suppress(Exception):
        for selected in targets:
            for place, number in product(vpcs, port_numbers(reader, selected) or (0,)):
                items.append(port_group(set_of(selected, place.vpc, number), {"selects": selected.description}))
        for selected in peers:
            for place, number in product(vpcs, port_numbers(reader, selected) or (0,)):
                for version in place.families:
                    peer_sets([selected], place.vpc, version, items, number)
                    for way in (INGRESS, EGRESS):
                        sets_on_side([selected], other_side(reader, place.vpc, way), version, items, number)
    return items


def _subnet_by_namespace(ip: IP) -> tuple[tuple[str, str], ...]:
    if not ip.spec.namespace:
        return ()
    return (ip.spec.namespace, ip.spec.subnet), ("", ip.spec.subnet)


@memoised
def _listing_vpcs(reader: Reader, vpc: str) -> tuple[str, ...]:
    """Return the VPCs whose address sets include this VPC's pods: itself and its peers."""
    default = options(reader).cluster_router
    resource = reader.get(Vpc, vpc or default)
    vpcs = [vpc]
    if resource is not None:
        for peering in resource.spec.vpc_peerings:
            vpcs.append("" if peering.remote_vpc == default else peering.remote_vpc)
    return tuple(dict.fromkeys(vpcs))


# -- named ports


def named_ports(spec: PodSpec) -> dict[str, int]:
    """Return a pod's port numbers by `PROTOCOL/name`. If a name is repeated, the first one wins."""
    numbers: dict[str, int] = {}
    sidecars = [container for container in spec.init_containers or () if container.restart_policy == "Always"]
    for container in (*(spec.containers or ()), *sidecars):
        for port in container.ports or ():
            if port.name:
                numbers.setdefault(f"{port.protocol or 'TCP'}/{port.name}", port.container_port)
    return numbers


def names_of_port(spec: PodSpec, protocol: str, port: int) -> tuple[str, ...]:
    """Return the names that a pod has for a port, as `PROTOCOL/name`."""
    return tuple(name for name, number in named_ports(spec).items() if number == port and name.startswith(protocol))


def _port_numbers(pod: Pod) -> tuple[tuple[str, int], ...]:
    spec = pod.spec
    if spec.host_network:
        return ()
    return _template_ports(pod.metadata.namespace, spec.containers, spec.init_containers)


@lru_cache(maxsize=1024)  # Pods of one template are adjacent in a list.
def _template_ports(
    namespace: str, containers: tuple[Container, ...] | None, init_containers: tuple[Container, ...] | None
) -> tuple[tuple[str, int], ...]:
    ports = named_ports(PodSpec(containers=containers, init_containers=init_containers))
    entries: list[tuple[str, int]] = []
    for name, number in ports.items():
        entries += ((f";{name}", number), (f"{namespace};{name}", number))
    return tuple(entries)


def port_numbers(reader: Reader, selected: Selection) -> tuple[int, ...]:
    """Return the numbers of a selection's named port. Pods outside the selection can contribute extra numbers."""
    return tuple(reader.by(_PORTS, f"{selected.namespace};{narrowing(selected).port}"))


# -- pods


@memoised
def any_policy(reader: Reader) -> bool:
    """Return whether any policy that selects pods exists."""
    return any(reader.keys(kind) for kind in KINDS)


def pod_sets(reader: Reader, key: str) -> list[Item]:
    """Return a pod's memberships in the port groups and address sets of policies."""
    if not reader.query(any_policy):
        return []
    pod = reader.get(Pod, key)
    if pod is None or pod.spec.host_network or not alive(pod):
        return []
    namespace = pod.metadata.namespace
    labels = tuple(sorted(pod.metadata.all_labels().items()))
    targets = reader.query(memberships, TARGETS, namespace, labels)
    peers = reader.query(memberships, PEERS, namespace, labels)
    if not (targets or peers):
        return []
    if targets and (is_egress_pod(reader, pod) or is_nat_pod(reader, pod) or vpn_pods.vip_of(reader, pod)):
        # A policy would filter the packets that the pod forwards for others. It must ask for that by a label.
        targets = tuple(selected for selected in targets if not _is_namespace_default(selected))
    return _memberships(reader, pod, targets, peers)


def leased_ports(reader: Reader, pod: Pod) -> Iterator[tuple[Net, Ref, IP]]:
    """Yield each network in which a pod has a switch port, with that port and its IP object."""
    namespace = pod.metadata.namespace
    holder_name, _ = holder(reader, pod)
    nets, _ = pod_nets(reader, pod)
    for net in nets:
        name = port_name(holder_name, namespace, net.provider)
        if net.is_ovn and (lease := own_lease(reader, name, namespace, holder_name)) is not None:
            yield net, Ref("Logical_Switch_Port", name), lease


def _memberships(reader: Reader, pod: Pod, targets: tuple[Selection, ...], peers: tuple[Selection, ...]) -> list[Item]:
    """Return the memberships of a pod's ports in the sets of `targets`, and of its addresses in those of `peers`."""
    items: list[Item] = []
    ports = named_ports(pod.spec)
    for net, port, lease in leased_ports(reader, pod):
        place = reader.query(subnet_place, lease.spec.subnet)
        for name in _set_names(targets, net, ports, (place.vpc,)):
            items.append(Member("Port_Group", name, "ports", port))
        own_vpc, *peered_vpcs = reader.query(_listing_vpcs, place.vpc)
        peered_vpcs += _side_of(reader, pod, lease.spec.subnet)
        for version, host in ((4, lease.spec.v4_ip_address), (6, lease.spec.v6_ip_address)):
            if not host:
                continue
            listing = _listing_peers(reader, peers, lease.spec.subnet, host)
            for name in (*_set_names(listing, net, ports, (own_vpc,)), *_set_names(peers, net, ports, peered_vpcs)):
                items.append(Member("Address_Set", address_set_of(name, version), "addresses", host))
    return items


def _listing_peers(reader: Reader, peers: tuple[Selection, ...], subnet: str, host: str) -> tuple[Selection, ...]:
    """Return the peers whose address sets must list a pod's address, because no CIDR there includes it."""
    if _EVERY_POD in peers and _is_in_cidrs(reader, subnet, host):
        return tuple(selected for selected in peers if selected != _EVERY_POD)
    return peers


@memoised
def has_wide_peer(reader: Reader) -> bool:
    """Return whether a policy has the peer "all pods of all namespaces"."""
    return _EVERY_POD in reader.query(memberships, PEERS, "", ())


def subnet_sets(reader: Reader, subnet: str) -> Iterator[Item]:
    """Yield a subnet's CIDRs as members of its VPC's address sets of all pods."""
    place = reader.query(subnet_place, subnet)
    for version in place.families:
        name = address_set_of(set_of(_EVERY_POD, place.vpc), version)
        yield from (Member("Address_Set", name, "addresses", cidr) for cidr in _cidrs_of_pods(reader, subnet, version))


def _is_namespace_default(selected: Selection) -> bool:
    """Return whether a selection is a NetworkPolicy's, and requires no label of its pods."""
    requires_label = any(term.operator in ("In", "Exists") for term in selected.objects)
    return bool(selected.namespace) and not requires_label


def _set_names(
    selections: tuple[Selection, ...], net: Net, ports: dict[str, int], vpcs: Sequence[str]
) -> Iterator[str]:
    for selected in selections:
        number = 0
        if selected.narrowed:
            narrowed = narrowing(selected)
            if narrowed.networks and net.subnet_provider not in narrowed.networks:
                continue
            if narrowed.port:
                number = ports.get(narrowed.port, 0)
                if not number:
                    continue
        for vpc in vpcs:
            yield set_of(selected, vpc, number)


@memoised
def _subnet_of_pods(reader: Reader, name: str) -> SubnetView | None:
    """Return a subnet if CIDRs stand for its pods. An underlay subnet has hosts too, and the join subnet has nodes."""
    opts = options(reader)
    view = reader.query(subnet_view, name)
    if not opts.large or view is None or not view.is_ovn or view.vlan or name == opts.node_switch:
        return None
    return view


def _is_in_cidrs(reader: Reader, subnet: str, host: str) -> bool:
    """Return whether the subnet's CIDRs include a pod's address. That of a Vip, or in `excludeIps`, is not there."""
    view = reader.query(_subnet_of_pods, subnet)
    return view is not None and not is_excluded(view, host) and host not in reader.query(_other_addresses, subnet)


def _cidrs_of_pods(reader: Reader, subnet: str, version: int) -> tuple[str, ...]:
    """Return the CIDRs that replace a subnet's pods in the set of all pods of all namespaces, in the large layout.

    ovn-controller installs OpenFlow rules for each entry of an address set, on each switch that has a selected pod. In
    an overlay subnet, only pods have addresses outside `excludeIps`, Vips and OvnEips. So a few CIDRs select the same
    traffic. That is true only in the subnet's own VPC: for a peer, the range may be that of outside hosts.
    """
    view = reader.query(_subnet_of_pods, subnet)
    if view is None:
        return ()
    whole = ranges_of((cidr for cidr, _ in view.pairs()), version)
    others = ranges_of((*view.exclude_ips, *reader.query(_other_addresses, subnet)), version)
    return fewest_cidrs(whole - others, version)


@memoised
def _other_addresses(reader: Reader, subnet: str) -> frozenset[str]:
    """Return the addresses of a subnet's Vips and OvnEips. `excludeIps` has its gateway."""
    vips = (reader.get(Vip, name) for name in reader.by(VIPS_BY_SUBNET, subnet))
    eips = (reader.get(OvnEip, name) for name in reader.by(HOLDERS["OvnEip"], subnet))
    leases = [*map(vip_lease, filter(None, vips)), *map(eip_lease, filter(None, eips))]
    hosts = (host for lease in filter(None, leases) for host in (lease.v4, lease.v6) if host)
    return frozenset(map(address.canonical, hosts))


INDEXES: Final = (
    Catalogue(SUBNETS_IN_USE_BY_NAMESPACE, "IP", _subnet_by_namespace),
    _PORTS.catalogue("Pod", _port_numbers),
)
