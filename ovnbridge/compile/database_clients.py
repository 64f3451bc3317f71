"""Publishes the addresses of the pods that may connect to OVN's databases.

A connection is filtered on the database's node (`node/compile/databases.py`), whose agent does not watch the pods of
other nodes. The grant is needed with either value of `--tenancy`.
"""

from __future__ import annotations

from typing import Final

from ovnbridge.compile.indexes import IPS_BY_NAMESPACE
from ovnbridge.compile.lease import lease_of
from ovnbridge.compile.messages import Message, Text
from ovnbridge.compile.options import options
from ovnbridge.compile.subnets.view import subnet_view
from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.items import Event
from ovnbridge.engine.reader import Reader
from ovnbridge.engine.world import Index
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.grants import ALLOW_DATABASES, DATABASE_CLIENTS, NETWORK_ADMIN
from ovnbridge.model.kube import Namespace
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


def _addresses(reader: Reader, namespace: str) -> tuple[str, ...]:
    """Return a namespace's addresses in the default VPC. Memoised query.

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


def _clients(reader: Reader, most_bytes: int) -> Text:
    """Return the addresses that may connect to NB and SB. Memoised query."""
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


MESSAGE: Final = Message(DATABASE_CLIENTS, _clients)
FEATURE: Final = Feature(
    name="database-clients",
    kinds=(Kind(NAMESPACE, Namespace), Kind(SUBNET, Subnet)),
    indexes=(Index(_GRANTED, "Namespace", _by_grant),),
)
