"""The names and records that the controller and the node agents share for the cluster access of a custom VPC.

Such a VPC has a link: a switch of its own between its router and a `localport`. A localport exists on every node that
plugs an interface into it, and a packet to it never enters a tunnel. So a pod's packets for the cluster reach its own
node, and a node without pods of the VPC needs nothing of it. All links have the same addresses, because a node tells
VPCs apart by the interface.

Agents watch neither Vpcs nor Namespaces, and cannot trust what a tenant may write on a Pod or a Service. The controller
therefore writes its decisions where only it may: a `SubnetAccess` on each subnet of such a VPC, and one `ClusterFacts`
in a NodeMessage.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import Final, NamedTuple, TypeVar

import msgspec

from ovnbridge.model import address
from ovnbridge.model.crd.codec import INVALID_JSON
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.kube import Service
from ovnbridge.model.names import ROUTED_FROM_NODES, is_ovn
from ovnbridge.model.service import cluster_addresses

CLUSTER_ACCESS: Final = "ovnbridge.io/cluster-access"
"""Annotation of a Vpc: `true` connects it to the cluster."""
IMPORTS: Final = "ovnbridge.io/imports"
"""Annotation of a Vpc: the Services of other VPCs that its pods may use, each as `namespace/name`."""
EXPORTED_TO: Final = "ovnbridge.io/namespaces"
"""Annotation of a Service: the namespaces in other VPCs that may use it, or `*`."""
TENANT_SERVICES: Final = "ovnbridge.io/tenant-services"
"""Annotation of a Namespace: the labels of the Services in custom VPCs that its pods may use, or `*`."""
HOST_SERVICES: Final = "ovnbridge.io/host-services"
"""Annotation of a Namespace: its Services that lead importers to any endpoint, such as a pod with `hostNetwork`."""
PLATFORM: Final = "ovnbridge.io/platform"
"""Annotation of a Vpc: the NetworkClass whose platform reaches its pods."""
SUBNET_RECORD: Final = "ovnbridge.io/subnet-access"
CLUSTER_RECORD: Final = "ovnbridge.io/access-facts"
ENDPOINT_NODES: Final = "ovnbridge.io/endpoint-nodes"
"""Annotation of a Service: `ADDRESS=NODE` for its endpoints without a `nodeName`."""
SERVED_ENDPOINTS: Final = "ovnbridge.io/served-endpoints"
"""Annotation of a Service: the pods at which it may have open connections."""
CONDITION: Final = "ClusterAccess"
EVERYONE: Final = "*"

CLOSE_CLUSTER: Final = "ovnbridge.io/close-cluster"
"""Annotation of a Vpc: `true` closes the cluster's own ranges at all its exits. That is the default of a tenant's."""
OPEN_CIDRS: Final = "ovnbridge.io/open-cidrs"
"""Annotation of such a Vpc: the addresses and CIDRs that stay open at its exits other than the link."""
METADATA_RANGES: Final = (
    "169.254.0.0/16",
    "fd00:ec2::/32",  # AWS
    "168.63.129.16/32",  # Azure's WireServer
    "100.100.100.200/32",  # Alibaba Cloud
    "fd20:ce::254/128",  # Google Cloud
)
"""The addresses of the clouds' metadata services."""
MAX_SERVICE_PORTS: Final = 2000
"""Each node has rules for each port of a VPC's Service. It serves this many of one namespace."""
MAX_DESTINATIONS: Final = 10_000
"""It also has one for each port of each endpoint. It uses this many of one Service."""
MAX_OPEN_ENDPOINTS: Final = 2000
"""Clients of other VPCs may dial this many ports of one namespace's endpoints themselves."""
CHECKED_TTL: Final = 255
"""The TTL with which a node sends a packet into OVN if the server's policies were applied at the client's port."""

LINK_MAC: Final = "02:00:4f:00:00:02"
"""The MAC address of the localport, and of each node's interface in it."""
SMALLEST_LINK: Final = 8
"""The number of addresses that the CIDR of a link needs."""
_PREFIX: Final = "cluster_access"
"""No Kubernetes name has an underscore, so the rows of a link collide with no other."""


class _Record(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True, rename="camel"):
    """An agent ignores the fields that it does not know, so a record may gain optional ones."""


class SubnetAccess(_Record, frozen=True, kw_only=True):
    """What the nodes do for one subnet of a VPC with cluster access."""

    vpc: str
    cidrs: tuple[str, ...]
    nat_outgoing: bool = False
    namespaces: tuple[str, ...] = ()
    """The namespaces that have addresses in the subnet. A pod or a Service of another one only claims to be there."""
    imports: tuple[str, ...] = ()
    has_own_egress: bool = False
    """Whether replies to outside clients may bypass the link, so that the node must masquerade such clients."""
    returns_tcp: bool = False
    """Whether the replies of the TCP ports of Services take the link despite that (`compile/access/replies.py`)."""
    platform: str = ""
    """The NetworkClass whose platform reaches the subnet."""
    moving: tuple[str, ...] = ()
    """Those of `namespaces` that also have pods in another VPC (`compile/workloads/moving.py`)."""

    def check(self) -> None:
        """Raise ValueError for an address that must not reach a rule."""
        address.networks(",".join(self.cidrs))


class ClusterFacts(_Record, frozen=True, kw_only=True):
    """What the nodes need for all VPCs with cluster access."""

    link_cidrs: tuple[str, ...]
    service_cidrs: tuple[str, ...] = ()
    shared_services: tuple[str, ...] = ()
    platforms: Mapping[str, str] = {}
    """The value of `TENANT_SERVICES` by namespace."""
    nodes: Mapping[str, str] = {}
    """The join addresses by node name, as `v4,v6`."""
    internal_ips: Mapping[str, str] = {}
    """The InternalIPs by node name, as `v4,v6`. A record that would be too large omits them."""
    external_addresses: tuple[str, ...] = ()
    """The addresses of nodes that an agent does not learn from its tunnels."""
    host_services: tuple[str, ...] = ()
    dns_caches: tuple[str, ...] = ()
    dns_service: str = ""
    """The Service that answers at `dns_caches`."""
    closed_cidrs: tuple[str, ...] = ()
    """What the administrator closes beside the cluster's own ranges."""
    ranges: tuple[str, ...] = ()
    """The controller's list of the cluster's addresses, with every network of every node."""
    taken_ports: tuple[str, ...] = ()
    """The node ports on which a process of any node listens, as `TCP/31000`."""

    def check(self) -> None:
        """Raise ValueError for an address that must not reach a rule."""
        address.networks(",".join((*self.service_cidrs, *self.external_addresses, *self.dns_caches)))
        address.networks(",".join((*self.closed_cidrs, *self.ranges)))
        if not all(address.host_family(host) for hosts in self.internal_ips.values() for host in hosts.split(",")):
            raise ValueError("an InternalIP is no address")
        for cidr in self.link_cidrs:
            link_addresses(cidr)


class LinkAddresses(NamedTuple):
    """The addresses of a link in one IP family.

    `node` is the next hop of the VPC's routes, and the source of the connections that a pod's own node opens. Policies
    exempt it. `forwarded` is the source of all other connections through the node, to which policies apply.
    """

    cidr: str
    version: int
    router: str
    node: str
    forwarded: str

    def with_length(self, host: str) -> str:
        """Return one of the addresses with the link's prefix length."""
        return f"{host}/{self.cidr.partition('/')[2]}"


def link_addresses(cidr: str) -> LinkAddresses:
    """Return the addresses of a link with this CIDR. Raises ValueError."""
    network = address.network(cidr)
    if network.num_addresses < SMALLEST_LINK:
        raise ValueError(f"{cidr} has fewer than {SMALLEST_LINK} addresses")
    return LinkAddresses(str(network), network.version, str(network[1]), str(network[2]), str(network[3]))


def link_switch(vpc: str) -> str:
    """Return the name of a VPC's link switch, which is also the name of its localport."""
    return f"{_PREFIX}.{vpc}"


def link_router_port(vpc: str) -> str:
    """Return the name of the router's port on the link."""
    return f"{vpc}-{_PREFIX}"


def link_uplink(vpc: str) -> str:
    """Return the name of the link switch's port to the router."""
    return f"{_PREFIX}-{vpc}"


def vpc_of_link(name: str) -> str:
    """Return the VPC of a link switch or its localport, or "" for any other name."""
    prefix, _, vpc = name.partition(".")
    return vpc if prefix == _PREFIX else ""


def entries(text: str) -> tuple[str, ...]:
    """Return the distinct entries of a comma-separated annotation."""
    return tuple(dict.fromkeys(filter(None, map(str.strip, text.split(",")))))


def endpoint_nodes(service: Service) -> dict[str, str]:
    """Return the nodes in a Service's `ENDPOINT_NODES` by address. A node still checks that it has such a pod."""
    pairs = (entry.partition("=") for entry in entries(service.metadata.annotation(ENDPOINT_NODES)))
    return {host: node for host, _, node in pairs}


def is_exported_to(service: Service, namespace: str) -> bool:
    """Return whether a Service's own annotation admits the pods of a namespace in another VPC."""
    return not {namespace, EVERYONE}.isdisjoint(entries(service.metadata.annotation(EXPORTED_TO)))


def beyond_port_limit(services: Iterable[Service]) -> frozenset[str]:
    """Return those of a namespace's Services for which `MAX_SERVICE_PORTS` has no room. The older ones come first."""
    remaining = MAX_SERVICE_PORTS
    beyond = set()
    for service in sorted(services, key=lambda found: (found.metadata.creation_timestamp, found.metadata.name)):
        ports = len(service.spec.ports or ()) if any(cluster_addresses(service)) else 0
        if ports > remaining:
            beyond.add(service.metadata.key)
        else:
            remaining -= ports
    return frozenset(beyond)


def required_labels(text: str) -> dict[str, str] | None:
    """Parse a value of `TENANT_SERVICES`: `*`, or a list such as `app=importer,tier=upload`. None means invalid."""
    if text.strip() == EVERYONE:
        return {}
    pairs = [entry.split("=") for entry in entries(text)]
    if not pairs or any(len(pair) != 2 or not pair[0] or pair[0].endswith("!") for pair in pairs):
        return None
    return {name.strip(): value.strip() for name, value in pairs}


def is_open_to_platform(service: Service, grant: str) -> bool:
    """Return whether a value of `TENANT_SERVICES` covers a Service."""
    required = required_labels(grant)
    return required is not None and required.items() <= service.metadata.all_labels().items()


def encoded(record: SubnetAccess | ClusterFacts) -> str:
    """Return a record as the value of its annotation."""
    return msgspec.json.encode(record, order="deterministic").decode()


_AnyRecord = TypeVar("_AnyRecord", SubnetAccess, ClusterFacts)


def decoded(text: str, kind: type[_AnyRecord]) -> _AnyRecord | None:
    """Return the record in an annotation, or None if it is absent or malformed."""
    if not text:
        return None
    try:
        record: _AnyRecord = msgspec.json.decode(text, type=kind)
        record.check()
    except INVALID_JSON:
        return None
    return record


def recorded_links(subnet: Subnet) -> tuple[LinkAddresses, ...]:
    """Return the addresses of the links from the record of the join subnet. Any other subnet has none."""
    return links_in(subnet.metadata.annotation(CLUSTER_RECORD))


@lru_cache(maxsize=4)
def links_in(message: str) -> tuple[LinkAddresses, ...]:
    """Return the addresses of the links from the text of a `ClusterFacts`."""
    facts = decoded(message, ClusterFacts)
    return tuple(map(link_addresses, facts.link_cidrs)) if facts is not None else ()


def is_unrouted(subnet: Subnet) -> bool:
    """Return whether nodes have no route to a subnet, if it is in a custom VPC."""
    spec = subnet.spec
    return is_ovn(spec.provider) and not spec.vlan and subnet.metadata.annotation(ROUTED_FROM_NODES) != "true"


def counts_only_in_vpc(subnet: Subnet, default_vpc: str) -> bool:
    """Return whether a subnet's addresses mean nothing outside its custom VPC."""
    return subnet.spec.vpc not in ("", default_vpc) and is_unrouted(subnet)
