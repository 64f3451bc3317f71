"""Routes a platform's connections to the pods of tenant networks.

**The problem.** An ingress controller, Prometheus and an operator dial pods. A peering would give each of their nodes
the OpenFlow rules of every tenant.

**The invariant.** The default router only brings such a packet to the node of its pod, which has the VPC's link anyway.
That node checks each packet against the grant (`node/compile/access/platform.py`). No source is translated, so the
pod's ACLs judge the client itself. Another node has one address of a set for each such pod, and nothing else.

**Example.** Prometheus, at 10.16.0.7, scrapes 10.128.1.5 on node2. A policy reroutes the packet to the join address of
node2, which marks the connection for the link. The VPC's router sends the reply to the link, although it has SNAT.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from typing import Final

import msgspec

from ovnbridge.compile import priorities
from ovnbridge.compile.access.replies import MARK
from ovnbridge.compile.indexes import SUBNETS_IN_USE_BY_NAMESPACE
from ovnbridge.compile.lease import lease_of
from ovnbridge.compile.messages import Message, Text
from ovnbridge.compile.nodes import groups
from ovnbridge.compile.nodes.node import node_view
from ovnbridge.compile.options import options, service_cidrs
from ovnbridge.compile.policies.matches import fewest_cidrs, ranges_of
from ovnbridge.compile.rows import address_set, router_policy
from ovnbridge.compile.subnets.spec import NO_EFFECT
from ovnbridge.compile.subnets.view import subnet_view, subnets_of_vpc
from ovnbridge.compile.vpcs import cluster_access, platform
from ovnbridge.compile.vpcs.cluster_ranges import overlapping
from ovnbridge.compile.workloads import platform_pods
from ovnbridge.engine.feature import Feature
from ovnbridge.engine.items import Event, Fault, Item, Member, warning
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.stored import policies_at
from ovnbridge.engine.world import filtered_index
from ovnbridge.model import address
from ovnbridge.model.access_messages import PLATFORMS, PlatformClients, Platforms
from ovnbridge.model.cluster_access import PLATFORM
from ovnbridge.model.crd.vpc import Vpc

_CLIENTS: Final = "clients"
_SERVERS: Final = "servers"
_SUBNETS: Final = "subnets"
"""The three kinds of address set. The last has the subnets in which clients may be."""
_ANNOTATED: Final = filtered_index("vpcs-with-platform", "Vpc", lambda vpc: vpc.metadata.annotation(PLATFORM))


def _set_name(kind: str, version: int | None, node: str = "") -> str:
    on_node = f".h{hashlib.blake2s(node.encode(), digest_size=8).hexdigest()}" if node else ""
    return f"platform_{kind}{on_node}.v{version}"


def _set(kind: str, version: int, node: str = "") -> Item:
    ids = {"selects": f"{kind} of platforms on {node or 'all nodes'}"}
    return address_set(_set_name(kind, version, node), ids | {MARK: kind} if kind == _SUBNETS else ids)


def _member(kind: str, cidr: str, node: str = "") -> Member:
    return Member("Address_Set", _set_name(kind, address.family(cidr), node), "addresses", cidr)


def _cidrs(reader: Reader, subnet: str) -> tuple[str, ...]:
    view = reader.query(subnet_view, subnet)
    return address.prefixes(view.cidr_block) if view is not None else ()


# -- In OVN


def _cluster(reader: Reader, _: str) -> Iterator[Item]:
    opts = options(reader)
    for version in reader.query(cluster_access.node_families):
        yield _set(_CLIENTS, version)
        yield _set(_SUBNETS, version)
    for name in reader.query(subnets_of_vpc, opts.cluster_router):
        if platform_pods.is_behind_default_router(reader, name):
            yield from (_member(_SUBNETS, cidr) for cidr in _cidrs(reader, name))
    if any(granted.nodes for granted in reader.query(platform.platforms).values()):
        yield from (_member(_CLIENTS, cidr) for cidr in _cidrs(reader, opts.node_switch))


def _node(reader: Reader, name: str) -> Iterator[Item]:
    view = reader.query(node_view, name)
    router = options(reader).cluster_router
    for version, hop in zip((4, 6), address.split(view.join if view is not None else "")):
        if not hop:
            continue
        yield _set(_SERVERS, version, name)
        yield _set(_CLIENTS, version, name)
        ids = {"node": name, "address-family": str(version)}
        from_clients = f"ip{version}.src == ${_set_name(_CLIENTS, version)}"
        to_its_pods = f"ip{version}.dst == ${_set_name(_SERVERS, version, name)}"
        yield router_policy(router, priorities.PLATFORM, f"{from_clients} && {to_its_pods}", "reroute", {hop}, ids)
        # The client's own node translates a cluster IP, whichever gateway the client has.
        from_its_clients = f"ip{version}.src == ${_set_name(_CLIENTS, version, name)}"
        for cidr in reader.query(service_cidrs):
            if address.family(cidr) == version:
                match = groups.from_node(reader, name, f"{from_its_clients} && ip{version}.dst == {cidr}")
                yield router_policy(router, priorities.PLATFORM, match, "reroute", {hop}, ids)


def _clients(reader: Reader, namespace: str) -> Iterator[Item]:
    if not reader.query(platform_pods.selectors_in, namespace):
        return
    for pod in sorted(reader.query(platform_pods.in_namespace, namespace)):
        yield _member(_CLIENTS, pod.address)
        yield _member(_CLIENTS, pod.address, pod.node)
    subnets = reader.by(SUBNETS_IN_USE_BY_NAMESPACE, namespace)
    if subnets and not any(platform_pods.is_behind_default_router(reader, subnet) for subnet in subnets):
        message = (
            "a platform selects the namespace, but counts only pods behind the default VPC's router: move them there"
        )
        yield warning("Namespace", namespace, NO_EFFECT, Fault("metadata.labels", message, waits=True))


def _server(reader: Reader, name: str) -> Iterator[Item]:
    """The IP object follows a machine that migrates."""
    lease = lease_of(reader, name)
    if lease is not None and lease.spec.node_name and reader.query(platform.class_of_subnet, lease.spec.subnet):
        for host in filter(None, (lease.spec.v4_ip_address, lease.spec.v6_ip_address)):
            yield _member(_SERVERS, host, lease.spec.node_name)


def _replies(reader: Reader, vpc: str) -> Iterator[Item]:
    if reader.query(platform.class_of_vpc, vpc):
        for link in reader.query(cluster_access.routed_links, vpc):
            match = f"ip{link.version}.dst == ${_set_name(_SUBNETS, link.version)}"
            yield router_policy(vpc, priorities.PLATFORM, match, "reroute", {link.node}, {MARK: vpc})


def _report(reader: Reader, name: str) -> Iterator[Item]:
    vpc = reader.get(Vpc, name)
    condition = platform.condition(reader, vpc) if vpc is not None and vpc.metadata.annotation(PLATFORM) else None
    if condition is not None and condition.status == "False":
        fault = Fault(f"metadata.annotations[{PLATFORM}]", condition.message, yields=True)
        yield warning("Vpc", name, "PlatformAccessFailed", fault)


# -- For the nodes


@memoised
def _pools(reader: Reader) -> tuple[str, ...]:
    """Return the pools of the classes with a platform, without what the cluster itself uses."""
    cidrs: list[str] = []
    for pool in reader.query(platform.pools):
        used = reader.query(overlapping, pool)
        if all(entry.is_skipped_in_pools for entry in used):  # Otherwise the class is invalid.
            version = address.network(pool).version
            skipped = ranges_of((str(entry.network) for entry in used), version)
            cidrs += fewest_cidrs(ranges_of([pool], version) - skipped, version)
    return tuple(cidrs)


@memoised
def _cidrs_outside_pools(reader: Reader, subnet: str) -> tuple[str, ...]:
    if not reader.query(platform.class_of_subnet, subnet):
        return ()
    pools = reader.query(_pools)
    versions = {cidr: address.network(cidr).version for cidr in _cidrs(reader, subnet)}
    return tuple(cidr for cidr, version in versions.items() if ranges_of([cidr], version) - ranges_of(pools, version))


@memoised
def _ranges(reader: Reader) -> tuple[str, ...]:
    """Nodes route whole pools, so that a new tenant changes nothing there."""
    others = (cidr for name in reader.keys("Subnet") for cidr in reader.query(_cidrs_outside_pools, name))
    return tuple(sorted({*reader.query(_pools), *others}))


@memoised
def _selected_namespaces(reader: Reader) -> tuple[str, ...]:
    return tuple(name for name in reader.keys("Namespace") if reader.query(platform_pods.selectors_in, name))


@memoised
def _text(reader: Reader, most_bytes: int) -> Text:
    platforms = reader.query(platform.platforms)
    if not platforms:
        return Text("")
    pods: dict[str, dict[str, str]] = {name: {} for name in platforms}
    for namespace in reader.query(_selected_namespaces):
        for pod in reader.query(platform_pods.in_namespace, namespace):
            pods[pod.class_name][pod.address] = pod.node
    classes = {name: PlatformClients(granted.nodes, pods[name]) for name, granted in platforms.items()}
    warnings: list[Event] = []
    while classes:
        text = msgspec.json.encode(Platforms(reader.query(_ranges), classes), order="sorted").decode()
        if len(text) <= most_bytes:
            return Text(text, tuple(warnings))
        largest = max(classes, key=lambda name: len(pods[name]))
        del classes[largest]
        message = "the platform reaches nothing, because the list of its pods is full: select fewer"
        warnings.append(Event("NetworkClass", largest, "Warning", "PlatformNotPublished", message))
    return Text("", tuple(warnings))


MESSAGE: Final = Message(PLATFORMS, _text, is_for_old_agents=False)
FEATURE: Final = Feature(
    name="platform",
    units=(
        Unit("platform-sets", "Options", _cluster, platform.any_platform),
        Unit("platform-routes", "Node", _node, platform.any_platform),
        Unit("platform-clients", "Namespace", _clients, platform.any_platform),
        Unit("platform-server", "IP", _server, platform.any_platform),
        Unit("platform-replies", "Vpc", _replies, platform.any_platform),
        Unit("platform-of-vpc", "Vpc", _report, lambda reader: reader.any(_ANNOTATED.name, "")),
    ),
    indexes=(_ANNOTATED,),
    not_in_kube_ovn=(policies_at(priorities.PLATFORM),),
)
