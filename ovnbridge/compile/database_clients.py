"""Publishes the addresses of the nodes and pods that may connect to OVN's databases.

A connection is filtered on the database's node (`node/compile/databases.py`), whose agent does not watch the pods of
other nodes. The grant is needed with either value of `--tenancy`.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.compile.indexes import IPS_BY_NAMESPACE
from ovnbridge.compile.lease import lease_of
from ovnbridge.compile.messages import Message, Text
from ovnbridge.compile.nodes.node import node_addresses, reported_addresses
from ovnbridge.compile.options import options
from ovnbridge.compile.subnets.view import node_ready, subnet_view
from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.items import Event, Item, annotation_fault, warning
from ovnbridge.engine.messages import message_text
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import Index, filtered_index
from ovnbridge.model.address import prefixes
from ovnbridge.model.cluster_access import entries
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.grants import ALLOW_DATABASES, DATABASE_CLIENTS, DATABASE_HOSTS, NETWORK_ADMIN, NODE_ADDRESSES
from ovnbridge.model.kube import Namespace, Node
from ovnbridge.model.names import HOST_ADDRESSES, annotation
from ovnbridge.model.resource import NAMESPACE, SUBNET

_GRANTED: Final = "database-namespaces"


def _by_grant(namespace: Namespace) -> tuple[str, ...]:
    """Index a namespace under the name of its grant. The annotation can also withhold what the label includes."""
    given = namespace.metadata.annotation(ALLOW_DATABASES)
    if given == "true":
        return (ALLOW_DATABASES,)
    if not given and namespace.metadata.label(NETWORK_ADMIN) == "true":
        return (NETWORK_ADMIN,)
    return ()


@memoised
def _addresses(reader: Reader, namespace: str) -> tuple[str, ...]:
    """Return a namespace's addresses in the default VPC.

    An address in another VPC, or of another CNI, may equal that of another namespace's pod in the default VPC.
    """
    addresses: set[str] = set()
    for name in reader.by(IPS_BY_NAMESPACE, namespace):
        lease = lease_of(reader, name)
        if lease is None:
            continue
        view = reader.query(subnet_view, lease.spec.subnet)
        if view is not None and view.is_ovn and view.vpc == options(reader).cluster_router:
            addresses.update(filter(None, (lease.spec.v4_ip_address, lease.spec.v6_ip_address)))
    return tuple(sorted(addresses))


@memoised
def _clients(reader: Reader, most_bytes: int) -> Text:
    """Return the addresses that may connect to NB and SB."""
    warnings = []
    clients: list[str] = []
    size = 0
    # Namespaces with the specific grant come first, so that a large one with the label cannot displace them.
    for namespace in (*sorted(reader.by(_GRANTED, ALLOW_DATABASES)), *sorted(reader.by(_GRANTED, NETWORK_ADMIN))):
        addresses = reader.query(_addresses, namespace)
        needed = sum(len(address) + 1 for address in addresses)
        if size + needed <= most_bytes:
            clients += addresses
            size += needed
        else:
            message = (
                "the pods of this namespace cannot reach OVN's databases, because the list of clients is full."
                f" Move the clients to a smaller namespace, and set {ALLOW_DATABASES}=false here"
            )
            warnings.append(Event("Namespace", namespace, "Warning", "GrantsNotPublished", message))
    return Text(",".join(clients), tuple(warnings))


@memoised
def _nodes(reader: Reader, most_bytes: int) -> Text:
    """Return the addresses of all nodes. A part of them would lock the other nodes out."""
    is_published = bool(message_text(reader, NODE_ADDRESSES, options(reader).node_switch))
    if not is_published and not _have_all_reported(reader):
        return Text("")
    reported = (text.partition("/")[0] for text in reported_addresses(reader))
    text = ",".join(sorted({*reader.query(node_addresses), *reported}))
    if len(text) <= most_bytes:
        return Text(text)
    message = "OVN's ports are closed only to pods, because the list of nodes is full: block other hosts in a firewall"
    return Text("", (Event("Subnet", options(reader).node_switch, "Warning", "TooManyNodeAddresses", message),))


def _have_all_reported(reader: Reader) -> bool:
    """A node with an earlier agent may connect from an address that only this release's agent reports."""
    if not reported_addresses(reader):
        return False
    return not any(reader.query(node_ready, name) for name in reader.by(_SILENT.name, ""))


def _has_earlier_agent(node: Node) -> bool:
    return bool(node.metadata.annotation(annotation("chassis"))) and not node.metadata.annotation(HOST_ADDRESSES)


def _report_invalid_hosts(reader: Reader, name: str) -> Iterator[Item]:
    subnet = reader.get(Subnet, name)
    hosts = entries(subnet.metadata.annotation(DATABASE_HOSTS)) if subnet is not None else ()
    join = options(reader).node_switch
    advice = "write an address or a CIDR" if name == join else f"set it on subnet {join}"
    for host in hosts:
        if name != join or not prefixes(host):
            message = f"{host!r} in annotation {DATABASE_HOSTS} grants nothing: {advice}"
            yield warning("Subnet", name, "InvalidGrant", annotation_fault(DATABASE_HOSTS, message))
            return


_HOSTS: Final = filtered_index("database-hosts", "Subnet", lambda subnet: subnet.metadata.annotation(DATABASE_HOSTS))
_SILENT: Final = filtered_index("nodes-with-earlier-agents", "Node", _has_earlier_agent)
NODES_MESSAGE: Final = Message(NODE_ADDRESSES, _nodes, is_for_old_agents=False)
MESSAGE: Final = Message(DATABASE_CLIENTS, _clients)
FEATURE: Final = Feature(
    name="database-clients",
    kinds=(Kind(NAMESPACE, Namespace), Kind(SUBNET, Subnet)),
    units=(Unit("database-hosts", "Subnet", _report_invalid_hosts, lambda reader: reader.any(_HOSTS.name, "")),),
    indexes=(Index(_GRANTED, "Namespace", _by_grant), _HOSTS, _SILENT),
)
