"""Compiles a Node into its join address, join port, annotations, port group and router policies."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import Final

import msgspec

from ovnbridge.compile import priorities, row_names
from ovnbridge.compile.addresses.claim import claimed
from ovnbridge.compile.lease import GRANT, address_columns, own_lease
from ovnbridge.compile.messages import Message, Text, listing
from ovnbridge.compile.nodes import groups
from ovnbridge.compile.options import Options, options
from ovnbridge.compile.ownership import marked_with
from ovnbridge.compile.rows import router_policy, switch_port
from ovnbridge.compile.subnets.view import SubnetView, subnet_view
from ovnbridge.engine.feature import Feature, Kind, Write
from ovnbridge.engine.items import Annotations, Event, Item
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import Catalogue, Index
from ovnbridge.ipam import AddressRequest, Mode
from ovnbridge.model import address
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.kube import Node
from ovnbridge.model.names import (
    HOST_ADDRESSES,
    LISTENING_PORTS,
    MAX_LISTENING_PORTS,
    NON_TUNNEL_IPS,
    annotation,
    node_group,
    node_port_name,
)
from ovnbridge.model.resource import NODE, SUBNET

_INTERNAL_IPS: Final = "node-internal-ips"
_MOST_REPORTED: Final = 64
_SHORTEST_REPORTED: Final = 8
_PORT: Final = re.compile(r"(TCP|UDP)/[0-9]{1,5}")


class NodeView(msgspec.Struct, frozen=True):
    """The properties of a node that other units read. `internal` and `join` have the form `v4,v6`."""

    name: str
    internal: str
    """The first InternalIP of each family."""
    join: str
    addresses: tuple[str, ...] = ()
    """Every InternalIP and ExternalIP."""


@memoised
def node_names(reader: Reader) -> tuple[str, ...]:
    """Return all node names, sorted."""
    return tuple(reader.keys("Node"))


@memoised
def node_view(reader: Reader, name: str) -> NodeView | None:
    """Return a node's view, or None if the node does not exist."""
    node = reader.get(Node, name)
    if node is None:
        return None
    lease = own_lease(reader, node_port_name(name), "", name)
    join = ""
    if lease is not None:
        join = address.join(lease.spec.v4_ip_address, lease.spec.v6_ip_address)
    return NodeView(name, _first_internal_ips(node), join, _addresses(node, "InternalIP", "ExternalIP"))


def _addresses(node: Node, *types: str) -> tuple[str, ...]:
    hosts = (entry.address for entry in node.status.addresses or () if entry.type in types)
    return tuple(dict.fromkeys(address.shortest(host) for host in hosts if address.host_family(host)))


def _secondary_ips(node: Node) -> list[str]:
    """Return the InternalIPs that are not the first of their family."""
    first = [address.shortest(host) for host in _first_internal_ips(node).split(",")]
    return [host for host in _addresses(node, "InternalIP") if host not in first]


def _unique_secondary_ips(reader: Reader, node: Node) -> list[str]:
    """Return the secondary InternalIPs that are unique to this node. Some, such as docker0's, are on many nodes."""
    return [host for host in _secondary_ips(node) if len(reader.by(_INTERNAL_IPS, host)) == 1]


def _first_internal_ips(node: Node) -> str:
    by_version = {4: "", 6: ""}
    for entry in node.status.addresses or ():
        version = address.host_family(entry.address)
        if entry.type == "InternalIP" and version is not None and not by_version[version]:
            by_version[version] = entry.address
    return address.join(by_version[4], by_version[6])


@memoised
def node_addresses(reader: Reader) -> frozenset[str]:
    """Return the addresses of all nodes. Dynamic allocation in the default VPC skips them."""
    hosts: set[str] = set()
    for name in reader.query(node_names):
        view = reader.query(node_view, name)
        if view is not None:
            hosts.update(view.addresses)
    return frozenset(hosts)


def reported_addresses(reader: Reader) -> list[str]:
    """Return the addresses that the agents have found on their hosts, with their prefix lengths."""
    return reader.by(HOST_ADDRESSES, "")


def _reported(node: Node) -> list[tuple[str, str]]:
    """The limits keep one node from closing the Internet to all tenants, and from filling a message."""
    texts = filter(address.family, node.metadata.annotation(HOST_ADDRESSES).split(",")[:_MOST_REPORTED])
    return [("", text) for text in texts if address.network(text).prefixlen >= _SHORTEST_REPORTED]


@memoised
def listening_ports(reader: Reader) -> frozenset[str]:
    """Return the ports that the agents have reported for the nodes' own processes."""
    return frozenset(reader.by(LISTENING_PORTS, ""))


def _listening(node: Node) -> list[tuple[str, str]]:
    texts = node.metadata.annotation(LISTENING_PORTS).split(",")[:MAX_LISTENING_PORTS]
    return [("", text) for text in texts if _PORT.fullmatch(text)]


def _node(reader: Reader, name: str) -> Iterator[Item]:
    """Compile a node's group, its port on the join subnet, and the router policies for its addresses."""
    node = reader.get(Node, name)
    if node is None:
        return
    opts = options(reader)
    join = reader.query(subnet_view, opts.node_switch)
    group = node_group(name)
    port = node_port_name(name)
    yield from row_names.report("Node", reader, name)
    yield from groups.rows(opts, group, name, {"node": name, "np": f"node/{name}"})
    joined = claimed(reader, ("Node", name), port, _join_request(node, join, opts))
    # Emit no warning while the join subnet does not exist, which is normal when a cluster starts.
    yield from (item for item in joined.items if join is not None or not isinstance(item, Event))
    if joined.lease is None:
        return
    join_ip = address.join(joined.lease.v4, joined.lease.v6)
    yield switch_port(port, opts.node_switch, {"addresses": address_columns(joined.lease)})
    if join is not None and reader.get(GRANT, port) is None:  # A grant is about to change the IP object's address.
        yield Annotations(
            "Node",
            name,
            {
                annotation("allocated"): "true",
                annotation("ip_address"): join_ip,
                annotation("mac_address"): joined.lease.mac,
                annotation("cidr"): join.cidr_block,
                annotation("gateway"): join.gateway,
                annotation("logical_switch"): opts.node_switch,
                annotation("port_name"): port,
            },
        )
    internal = [*_first_internal_ips(node).split(","), *_unique_secondary_ips(reader, node)]
    yield from _policies(reader, name, internal, join_ip, opts)


def _join_request(node: Node, join: SubnetView | None, opts: Options) -> AddressRequest:
    """Return the request for a node's join address.

    The IP object is authoritative. The annotations are only a preference, used if the IP object is lost or its address
    belongs to another owner. If each were copied from the other, the two could swap values forever.
    """
    meta = node.metadata
    hosts: list[str] = []
    mac = ""
    if meta.annotation(annotation("allocated")) == "true":
        mac = meta.annotation(annotation("mac_address"))
        annotated = address.split(meta.annotation(annotation("ip_address")))
        if join is not None:
            hosts = [host for host in annotated if host and address.contains(join.cidr_block, host)]
    return AddressRequest(
        subnets=(opts.node_switch,),
        addresses=(",".join(hosts), "") if hosts else (),
        mac=mac if address.valid_mac(mac) else "",
        mode=Mode.AMEND,
        pod=meta.name,
        node=meta.name,
    )


def _policies(reader: Reader, name: str, internal: Iterable[str], join: str, opts: Options) -> Iterator[Item]:
    """Yield policies that reroute to the node: traffic to its addresses, and its pods' traffic to node-local DNS.

    As in Kube-OVN, a family gets no policy if the node has no address of that family.
    """
    hops: dict[int, str] = dict(zip((4, 6), address.split(join)))
    group = node_group(name)
    wanted: dict[str, tuple[int, dict[str, str]]] = {}
    known = set()
    for part in internal:
        if version := address.family(part):
            known.add(version)
            wanted[f"ip{version}.dst == {part}"] = (version, {})
    for part in opts.node_local_dns_ip.split(","):
        version = address.host_family(part.strip())
        if version in known:
            match = f"ip{version}.src == ${group}_ip{version} && ip{version}.dst == {part.strip()}"
            wanted[groups.from_node(reader, name, match)] = (version, {"isLocalDnsCache": "true"})
    for match, (family, ids) in wanted.items():
        if hops[family]:
            ids = {"node": name, "address-family": str(family), **ids}
            yield router_policy(opts.cluster_router, priorities.NODE, match, "reroute", {hops[family]}, ids)


def _non_tunnel_ips(node: Node) -> list[tuple[str, str]]:
    current = node.metadata.annotation(NON_TUNNEL_IPS).split(",")
    first = [("", host) for host in _first_internal_ips(node).split(",") if host and host in current]
    return [*first, *(("secondary", host) for host in _secondary_ips(node))]


@memoised
def _non_tunnel_text(reader: Reader, most_bytes: int) -> Text:
    """Return the node addresses that are not tunnel endpoints. Agents do not watch other Nodes."""
    secondary = reader.by(NON_TUNNEL_IPS, "secondary")
    hosts = reader.by(NON_TUNNEL_IPS, "")
    hosts += [host for host in secondary if len(reader.by(_INTERNAL_IPS, host)) == 1]
    warning = "agents take some addresses of other nodes for outside hosts, because the list of them is full"
    return listing(reader, hosts, most_bytes, "TooManyNodeAddresses", warning)


MESSAGE = Message(NON_TUNNEL_IPS, _non_tunnel_text)
FEATURE = Feature(
    name="node",
    kinds=(Kind(NODE, Node), Kind(SUBNET, Subnet)),
    units=(Unit("node", "Node", _node),),
    indexes=(
        groups.FORWARDING_NAMESPACES,
        Catalogue(HOST_ADDRESSES, "Node", _reported),
        Catalogue(LISTENING_PORTS, "Node", _listening),
        Catalogue(NON_TUNNEL_IPS, "Node", _non_tunnel_ips),
        Index(_INTERNAL_IPS, "Node", lambda node: _addresses(node, "InternalIP")),
    ),
    owns={"Port_Group": marked_with("node"), "Logical_Router_Policy": marked_with("node")},
    writes=(Write(NODE, ("patch",)),),
    not_in_kube_ovn=(),
)
