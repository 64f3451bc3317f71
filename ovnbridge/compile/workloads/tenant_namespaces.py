"""Decides whether a namespace's pods belong to a tenant network, and whether they must wait for it.

A pod must not start in the default subnet only because it was created a moment before its network. So it waits while
its namespace has a TenantNetwork that asks to be the primary one. The controller may see the pod first, so only the
namespace's label is a guarantee. `compile/tenants` creates the networks.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.compile.indexes import VPCS_BY_NAMESPACE
from ovnbridge.compile.options import options, unknown
from ovnbridge.compile.subnets.spec import described
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import IndexName
from ovnbridge.model.crd.tenant import TenantNetwork
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import Namespace
from ovnbridge.model.tenant_objects import NAMESPACE_LABEL, REQUIRED, owner_of


def wants_primary(network: TenantNetwork) -> bool:
    """Return whether a TenantNetwork asks for the first interface of its namespace's pods."""
    spec = network.spec
    return spec.join.primary if spec.join is not None else any(subnet.primary for subnet in spec.subnets)


def _by_namespace(network: TenantNetwork) -> Iterator[tuple[str, tuple[bool, str, str]]]:
    metadata = network.metadata
    if wants_primary(network):
        yield metadata.namespace, (metadata.deleting, metadata.creation_timestamp, metadata.name)


_PRIMARY: Final[IndexName[tuple[bool, str, str]]] = IndexName("primary-tenant-networks")
PRIMARY_NETWORKS: Final = _PRIMARY.catalogue("TenantNetwork", _by_namespace)


@memoised
def first_primary(reader: Reader, namespace: str) -> str:
    """Return the name of a namespace's oldest TenantNetwork that `wants_primary`, or "".

    One that is being deleted comes last.
    """
    networks = reader.by(_PRIMARY, namespace)
    return str(networks[0][-1]) if networks else ""


def is_system(reader: Reader, namespace: str) -> bool:
    """Return whether the cluster itself needs a namespace's pods in the default VPC."""
    return namespace in ("kube-system", options(reader).namespace)


@memoised
def requires_network(reader: Reader, name: str) -> bool:
    """Return whether an administrator has confined a namespace to tenant networks."""
    namespace = reader.get(Namespace, name)
    has_label = namespace is not None and namespace.metadata.label(NAMESPACE_LABEL) == REQUIRED
    return has_label and not is_system(reader, name)


@memoised
def tenant_vpc(reader: Reader, namespace: str) -> tuple[str, str] | None:
    """Return the oldest generated Vpc that lists a namespace, and its primary Subnet."""
    listing = (reader.get(Vpc, name) for name in reader.by(VPCS_BY_NAMESPACE, namespace))
    generated = [vpc for vpc in listing if vpc is not None and owner_of(vpc) is not None]
    if not generated:
        return None
    oldest = min(generated, key=lambda vpc: (vpc.metadata.creation_timestamp, vpc.metadata.name))
    return oldest.metadata.name, oldest.spec.default_subnet


@memoised
def deleted_network(reader: Reader, subnet: str) -> str:
    """Return the TenantNetwork of a generated Subnet if it is deleted or gone, otherwise ""."""
    owner = owner_of(reader.query(described, subnet))
    if owner is None or unknown(reader, TenantNetwork.__name__):
        return ""
    network = reader.get(TenantNetwork, owner.key)
    is_alive = network is not None and network.metadata.uid == owner.uid and not network.metadata.deleting
    return "" if is_alive else owner.key


@memoised
def waiting_reason(reader: Reader, namespace: str) -> str:
    """Return why a namespace's new pods must wait for a tenant network, or ""."""
    bound = reader.query(tenant_vpc, namespace)
    primary = reader.query(described, bound[1]) if bound is not None else None
    if (primary is not None and not primary.metadata.deleting) or is_system(reader, namespace):
        return ""
    if name := reader.query(first_primary, namespace):
        return f"the pod waits for TenantNetwork {name}: see `kubectl describe tenantnetwork -n {namespace} {name}`"
    if bound is not None or reader.query(requires_network, namespace):
        return f"the pods of namespace {namespace} need a tenant network: create a TenantNetwork with a primary subnet"
    return ""
