"""Routes the default VPC's traffic for other clusters to Submariner's active gateway node.

Requests from other clusters enter at that node, so the replies of every subnet must leave through it. The controller
also publishes the remote CIDRs, which the node agents exempt from SNAT (`node/compile/outgoing.py`).

With Globalnet, all clusters may have equal CIDRs, and an Endpoint lists only its cluster's global one. Submariner's own
routes then lead to the gateway. This cluster's global CIDR counts as remote too, so that tenants keep off it.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated, Final

import msgspec

from ovnbridge.compile import priorities
from ovnbridge.compile.messages import Message, Text, listing
from ovnbridge.compile.nodes.node import NodeView, node_addresses, node_names, node_view
from ovnbridge.compile.options import Options, options, options_of, service_cidrs
from ovnbridge.compile.ownership import marked_with
from ovnbridge.compile.rows import router_policy
from ovnbridge.compile.subnets.view import subnet_view, subnets_of_vpc
from ovnbridge.compile.vpcs.access_options import AccessOptions
from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.items import Event, Item
from ovnbridge.engine.option import Option
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.stored import with_id
from ovnbridge.engine.world import Catalogue
from ovnbridge.model import address
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.meta import ObjectMeta
from ovnbridge.model.submariner import (
    CLUSTER,
    COPIED_FROM,
    ENDPOINT,
    GATEWAY,
    GLOBAL_INGRESS_IP,
    REMOTE_CIDRS,
    Cluster,
    Endpoint,
    Gateway,
    GlobalIngressIP,
)

_MARK: Final = "submariner"
_GLOBAL_IPS: Final = Catalogue(
    "global-ips",
    GLOBAL_INGRESS_IP.kind,
    lambda found: ((found.metadata.namespace, found.status.allocated_ip), ("", found.metadata.namespace)),
)


class SubmarinerOptions(msgspec.Struct, frozen=True):
    """The feature's flags."""

    submariner_namespace: Annotated[
        str, Option("namespace of Submariner's Endpoint objects; those in other namespaces are ignored")
    ] = "submariner-operator"


@memoised
def _own_cidrs(reader: Reader) -> tuple[tuple[str, str], ...]:
    """Return the CIDRs that this cluster routes itself, each with a description."""
    router = options(reader).cluster_router
    cidrs = []
    for name in reader.query(subnets_of_vpc, router):
        view = reader.query(subnet_view, name)
        if view is not None and view.cidr_block:
            cidrs.append((view.cidr_block, f"subnet {view.name}"))
    cidrs += [(cidr, "the Service CIDR") for cidr in reader.query(service_cidrs)]
    cidrs += [(host, "a node's address") for host in sorted(reader.query(node_addresses))]
    return tuple(cidrs)


def _local_overlap(reader: Reader, cidr: str) -> str | None:
    """Return what a valid CIDR overlaps in this cluster."""
    for local_cidr, description in reader.query(_own_cidrs):
        if address.overlaps(local_cidr, cidr):
            return f"{description} ({local_cidr})"
    return None


def _cidrs(endpoint: Endpoint) -> list[str]:
    return [address.normalise(cidr) for cidr in endpoint.spec.subnets or () if address.family(cidr)]


@memoised
def _own_ids(reader: Reader) -> frozenset[str]:
    """Return this cluster's ID, as its Gateways report it."""
    gateways = (gateway for gateway in reader.all(Gateway) if _is_submariners(reader, gateway.metadata))
    return frozenset(gateway.status.local_endpoint.cluster_id for gateway in gateways) - {""}


def _is_submariners(reader: Reader, meta: ObjectMeta) -> bool:
    return meta.namespace == options_of(reader, SubmarinerOptions).submariner_namespace


def _is_copy(reader: Reader, found: Endpoint | Cluster) -> bool:
    """Return whether an object is known to describe another cluster."""
    own_ids = reader.query(_own_ids)
    return found.spec.cluster_id not in own_ids if own_ids else bool(found.metadata.label(COPIED_FROM))


def _clusters_of_set(reader: Reader) -> list[Cluster]:
    return [cluster for cluster in reader.all(Cluster) if _is_submariners(reader, cluster.metadata)]


def namespaces_with_global_ips(reader: Reader) -> list[str]:
    """Return the namespaces that export Services with Globalnet."""
    return reader.by(_GLOBAL_IPS.name, "")


def global_ips(reader: Reader, namespace: str) -> tuple[str, ...]:
    """Return the addresses that Globalnet has allocated to a namespace, which may have them as `externalIPs`."""
    hosts = list(filter(address.host_family, reader.by(_GLOBAL_IPS.name, namespace)))
    own = [cluster for cluster in _clusters_of_set(reader) if not _is_copy(reader, cluster)] if hosts else []
    cidrs = [cidr for cluster in own for cidr in cluster.spec.global_cidr or ()]
    return tuple(host for host in hosts if any(address.valid_and_contains(cidr, host) for cidr in cidrs))


def _gateway_node(reader: Reader, endpoint: Endpoint) -> NodeView | None:
    """Return the node of an Endpoint of this cluster, or None for another cluster's.

    Host names and node addresses can repeat in other clusters, so the Endpoint must also list CIDRs of this one.
    """
    if _is_copy(reader, endpoint) or not any(_local_overlap(reader, cidr) for cidr in _cidrs(endpoint)):
        return None
    views = (reader.query(node_view, name) for name in reader.query(node_names))
    nodes = [node for node in views if node is not None]
    written = (endpoint.spec.private_ip, *(endpoint.spec.private_ips or ()))
    hosts = {address.shortest(host) for host in written}
    by_address = (node for node in nodes if not hosts.isdisjoint(node.addresses))
    by_name = (node for node in nodes if node.name == endpoint.spec.hostname.lower())
    return next(by_address, None) or next(by_name, None)


def _warning(endpoint: Endpoint, reason: str, message: str) -> Event:
    return Event("Endpoint", endpoint.metadata.key, "Warning", reason, message)


def _endpoints(reader: Reader) -> list[Endpoint]:
    endpoints = [endpoint for endpoint in reader.all(Endpoint) if _is_submariners(reader, endpoint.metadata)]
    # After a failover, the previous gateway's Endpoint can exist for a moment. The newest one is active.
    return sorted(endpoints, key=lambda endpoint: endpoint.metadata.creation_timestamp, reverse=True)


@memoised
def _remote_cidrs(reader: Reader) -> tuple[set[str], list[Event]]:
    """Return the CIDRs of Submariner's remote clusters, and the warnings about those that are ignored."""
    endpoints = _endpoints(reader)
    local, _ = _active_gateway(reader, endpoints)
    remote: set[str] = set()
    warnings = []
    for endpoint in endpoints:
        if local is not None and endpoint.spec.cluster_id == local.spec.cluster_id:
            continue
        for text in endpoint.spec.subnets or ():
            if not address.family(text):
                warnings.append(
                    _warning(endpoint, "InvalidCIDR", f"{text!r} in spec.subnets is not a CIDR, and is ignored")
                )
            elif clash := _local_overlap(reader, address.normalise(text)):
                message = f"{text} overlaps {clash}, and is ignored: give each cluster its own CIDRs"
                warnings.append(_warning(endpoint, "OverlappingCIDR", message))
            else:
                remote.add(address.normalise(text))
                warnings += _link_overlaps(reader, endpoint, address.normalise(text))
    return remote.union(_cidrs_in_failover(reader, endpoints)), warnings


def _cidrs_in_failover(reader: Reader, endpoints: list[Endpoint]) -> Iterator[str]:
    """Yield the CIDRs of the clusters without an Endpoint. Submariner deletes the old one before it has a new one."""
    with_gateway = {endpoint.spec.cluster_id for endpoint in endpoints}
    for cluster in _clusters_of_set(reader):
        spec = cluster.spec
        if spec.cluster_id not in with_gateway and (spec.global_cidr or _is_copy(reader, cluster)):
            texts = spec.global_cidr or (*(spec.cluster_cidr or ()), *(spec.service_cidr or ()))
            yield from (cidr for cidr in address.prefixes(",".join(texts)) if not _local_overlap(reader, cidr))


def _link_overlaps(reader: Reader, endpoint: Endpoint, cidr: str) -> Iterator[Event]:
    for link in options_of(reader, AccessOptions).vpc_link_cidr:
        if address.family(link) and address.overlaps(link, cidr):
            message = f"{cidr} overlaps {link}, which a node takes for itself once it has a pod with cluster access"
            yield _warning(endpoint, "OverlapsVpcLink", f"{message}: set --vpc-link-cidr to unused addresses")


def remote_cidrs(reader: Reader) -> list[str]:
    """Return the CIDRs of the connected clusters."""
    remote, _ = reader.query(_remote_cidrs)
    return sorted(remote)


def _clusters(reader: Reader, _: str) -> Iterator[Item]:
    """Reroute the CIDRs of the remote clusters to the active gateway node."""
    opts = options(reader)
    remote, warnings = reader.query(_remote_cidrs)
    yield from warnings
    local, gateway = _active_gateway(reader, _endpoints(reader))
    if local is not None and gateway is not None and reader.get(Vpc, opts.cluster_router) is not None:
        yield from _reroute(opts, local, gateway, remote)
        yield from _unlisted_subnets(reader, local)


def _unlisted_subnets(reader: Reader, local: Endpoint) -> Iterator[Event]:
    opts = options(reader)
    for name in reader.query(subnets_of_vpc, opts.cluster_router):
        view = reader.query(subnet_view, name)
        if view is None or not view.is_ovn or view.vlan or name == opts.node_switch:
            continue
        if not any(address.overlaps(view.cidr_block, cidr) for cidr in _cidrs(local)):
            message = f"Submariner does not connect the subnet: add {view.cidr_block} to `subctl join --clustercidr`"
            yield Event("Subnet", name, "Warning", "NotInClusterSet", message)


def _active_gateway(reader: Reader, endpoints: list[Endpoint]) -> tuple[Endpoint, NodeView] | tuple[None, None]:
    """Return the first Endpoint of this cluster, and its node."""
    for endpoint in endpoints:
        node = _gateway_node(reader, endpoint)
        if node is not None:
            return endpoint, node
    return None, None


def _reroute(opts: Options, local: Endpoint, gateway: NodeView, remote: set[str]) -> Iterator[Item]:
    """Yield the policies that send the packets for the other clusters' CIDRs to the gateway node."""
    hops = dict(zip((4, 6), address.split(gateway.join)))
    if gateway.join and not any(address.overlaps(gateway.join, cidr) for cidr in _cidrs(local)):
        message = f"spec.subnets lacks the join subnet {opts.node_switch}, by which Submariner finds the interface ovn0"
        yield _warning(local, "JoinSubnetMissing", f"{message}: add its CIDR to `subctl join --clustercidr`")
    for cidr in sorted(remote):
        version = address.family(cidr) or 4
        if hops[version]:
            match = f"ip{version}.dst == {cidr}"
            ids = {_MARK: "true"}
            yield router_policy(opts.cluster_router, priorities.SUBMARINER, match, "reroute", {hops[version]}, ids)


@memoised
def _remote_text(reader: Reader, most_bytes: int) -> Text:
    warning = "nodes take some of Submariner's clusters for outside hosts, because the list of their CIDRs is full"
    return listing(reader, remote_cidrs(reader), most_bytes, "TooManyRemoteCIDRs", warning)


MESSAGE: Final = Message(REMOTE_CIDRS, _remote_text)
FEATURE = Feature(
    name="submariner",
    kinds=(
        Kind(ENDPOINT, Endpoint, optional=True),
        Kind(GATEWAY, Gateway, optional=True),
        Kind(CLUSTER, Cluster, optional=True),
        Kind(GLOBAL_INGRESS_IP, GlobalIngressIP, optional=True),
    ),
    indexes=(_GLOBAL_IPS,),
    units=(Unit("submariner", "Options", _clusters),),
    owns={"Logical_Router_Policy": marked_with(_MARK)},
    options=SubmarinerOptions,
    not_in_kube_ovn=(with_id(_MARK),),
)
