"""Finds the objects that a TenantNetwork has, and decides whether it may get more."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Any, Final, NamedTuple

import msgspec

from ovnbridge.compile.indexes import IPS_BY_SUBNET
from ovnbridge.compile.subnets.spec import described
from ovnbridge.compile.subnets.view import holders_of
from ovnbridge.compile.tenants import classes, problems
from ovnbridge.compile.tenants.problems import Problem
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import Catalogue, IndexName
from ovnbridge.former import former_names
from ovnbridge.ipam import SubnetUsage
from ovnbridge.model import address, tenant_objects
from ovnbridge.model.crd.address import IP
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.crd.tenant import NetworkClassSpec, TenantNetwork, TenantNetworkStatus
from ovnbridge.model.crd.vpc import Vpc, VpcStatus
from ovnbridge.model.names import abridged
from ovnbridge.model.tenant_objects import Owner, owner_of

KIND: Final = "TenantNetwork"
ATTACHMENT: Final = "NetworkAttachmentDefinition"
RULE: Final = "OvnSnatRule"
MAX_HOLDERS: Final = 10
GENERATED_KINDS: Final = ("Vpc", "Subnet", RULE, ATTACHMENT)

_OBJECTS: Final[IndexName[tuple[str, str]]] = IndexName("tenant-objects")
"""The kind and key of each generated object by `Owner.text`. The key "" has an entry if there is any."""
_OWNERS: Final[IndexName[Owner]] = IndexName("tenant-owners")
"""By namespace, the owners of generated Vpcs and Subnets."""
_NETWORKS: Final[IndexName[Owner]] = IndexName("tenant-networks")
"""By namespace, the owners that exist."""
_USERS: Final = "tenant-subnet-users"
"""By Subnet, the namespaces that have IP objects in it."""


class Network(NamedTuple):
    """A TenantNetwork and the objects that it has, all without their statuses. `subnets` are by entry name."""

    resource: TenantNetwork
    vpc: Vpc | None
    subnets: dict[str, Subnet]

    @property
    def key(self) -> str:
        """The World key of the TenantNetwork."""
        return self.resource.metadata.key

    @property
    def owner(self) -> Owner:
        """The identity that the network's objects have in their marks."""
        return _identity(self.resource)

    @property
    def is_guest(self) -> bool:
        """Whether it only joins another network. One that has a Vpc stays a network of its own."""
        return self.resource.spec.join is not None and self.vpc is None

    @property
    def class_name(self) -> str:
        """The class with which the network was created, or will be."""
        return self.recorded(tenant_objects.CLASS_NAME) or self.resource.spec.class_name

    @property
    def guests(self) -> tuple[str, ...]:
        """The namespaces that the Vpc records as joined."""
        return tuple(filter(None, self.recorded(tenant_objects.GUESTS).split(",")))

    @property
    def cidrs(self) -> tuple[str, ...]:
        """The CIDRs of its Subnets."""
        return tuple(sorted(address.prefixes(",".join(subnet.spec.cidr_block for subnet in self.subnets.values()))))

    def recorded(self, annotation: str) -> str:
        """Return an annotation of the Vpc, or ""."""
        return self.vpc.metadata.annotation(annotation) if self.vpc is not None else ""


def _identity(network: TenantNetwork) -> Owner:
    return Owner(network.metadata.key, network.metadata.uid)


@memoised
def network_of(reader: Reader, key: str) -> Network | None:
    """Return a TenantNetwork with its objects, or None."""
    resource = reader.get(TenantNetwork, key)
    if resource is None:
        return None
    owner = _identity(resource)
    vpc = reader.get(Vpc, tenant_objects.vpc_name(key))
    return Network(
        msgspec.structs.replace(resource, status=TenantNetworkStatus()),
        msgspec.structs.replace(vpc, status=VpcStatus()) if vpc is not None and owner_of(vpc) == owner else None,
        subnets_of(reader, owner),
    )


def objects_of(reader: Reader, owner: Owner) -> list[tuple[str, str]]:
    """Return the kind and key of each object that was generated for an owner."""
    return reader.by(_OBJECTS, owner.text)


def subnets_of(reader: Reader, owner: Owner) -> dict[str, Subnet]:
    """Return the Subnets of an owner without their statuses, by entry name."""
    subnets = (reader.query(described, key) for kind, key in objects_of(reader, owner) if kind == "Subnet")
    return {subnet.metadata.annotation(tenant_objects.SUBNET_NAME): subnet for subnet in subnets if subnet is not None}


def any_generated(reader: Reader) -> bool:
    """Return whether the cluster has any generated object."""
    return reader.any(_OBJECTS, "")


@memoised
def is_in_use(reader: Reader, subnet: str) -> bool:
    """Return whether any object has an address in a Subnet."""
    return reader.any(IPS_BY_SUBNET, subnet) or bool(holders_of(reader, subnet))


def users_of(reader: Reader, subnet: str) -> list[str]:
    """Return the namespaces that have addresses in a generated Subnet."""
    return reader.by(_USERS, subnet)


def holder_names(reader: Reader, subnet: str) -> list[str]:
    """Name the objects that have addresses in a Subnet. Many are named by namespace, so that each is not read."""
    usage = reader.get(SubnetUsage, subnet)
    if usage is not None and usage.using > MAX_HOLDERS and (namespaces := users_of(reader, subnet)):
        return [f"the pods and machines of namespace {namespace}" for namespace in namespaces]
    return [_holder(reader, kind, key) for kind, keys in holders_of(reader, subnet).items() for key in keys]


def _holder(reader: Reader, kind: str, key: str) -> str:
    ip = reader.get(IP, key) if kind == "IP" else None
    if ip is None or not ip.spec.namespace:
        return f"{kind} {key}"
    noun = {"": "pod", "StatefulSet": "StatefulSet pod"}.get(ip.spec.pod_type, ip.spec.pod_type)
    return f"{noun} {ip.spec.namespace}/{ip.spec.pod_name}"


@memoised
def _former_networks(reader: Reader, namespace: str) -> tuple[str, ...]:
    """Return the names of a namespace's TenantNetworks that are gone and have left objects."""
    former = set(reader.by(_OWNERS, namespace)).difference(reader.by(_NETWORKS, namespace))
    return tuple(sorted(owner.key.partition("/")[2] for owner in former))


def permit(reader: Reader, network: Network) -> NetworkClassSpec | Problem:
    """Return the class under which a network may get something new, or why it gets nothing."""
    metadata = network.resource.metadata
    if metadata.deleting:
        return problems.pending("the network is being deleted", problems.DELETING)
    spec = reader.query(classes.permitted, network.class_name, metadata.namespace)
    # The networks that a tenant leaves behind must not escape the quota.
    if not isinstance(spec, Problem) and (former := reader.query(_former_networks, metadata.namespace)):
        message = (
            f"the former TenantNetwork {abridged(former)} of this namespace still has subnets:"
            f" delete the pods and machines that use them, create it again with its name and class,"
            f" or {problems.ASK} to assign them to this network"
        )
        return problems.blocked(problems.CONFLICT, "metadata.name", message)
    return spec


def _object_entries(kind: str, value: Any) -> Iterator[tuple[str, tuple[str, str]]]:
    if owner := owner_of(value):
        yield owner.text, (kind, value.metadata.key)
        yield "", ("", "")


def _owner_entries(value: Vpc | Subnet) -> Iterator[tuple[str, Owner]]:
    if owner := owner_of(value):
        yield owner.namespace, owner


def _user_entries(ip: IP) -> tuple[tuple[str, str], ...]:
    spec = ip.spec
    is_relevant = spec.namespace and spec.subnet.startswith(tenant_objects.NAME_PREFIX)
    return ((spec.subnet, spec.namespace),) if is_relevant else ()


INDEXES: Final = (
    *(_OBJECTS.catalogue(kind, partial(_object_entries, kind)) for kind in GENERATED_KINDS),
    *(_OWNERS.catalogue(kind, _owner_entries) for kind in ("Vpc", "Subnet")),
    _NETWORKS.catalogue(KIND, lambda network: ((network.metadata.namespace, _identity(network)),)),
    Catalogue(_USERS, "IP", _user_entries),
)


former_names(__name__, request_of="ovnbridge.model.tenant_objects:request_of")
