"""Lets a network's objects outlive its TenantNetwork, and gives them to the next one of that name.

**The problem.** GitOps may prune a TenantNetwork by mistake. Kubernetes cannot undo a deletion, and while a finalizer
holds the object, it cannot be applied again.

**The invariant.** While the namespace has addresses in the network, the deletion removes only the namespace's binding.
The pods keep running, and `removal` deletes the objects after the last one. Until then, a new TenantNetwork with the
same name and class takes them over. A later namespace of the same name does not.

**Example.** Flux deletes `shop/main`, and creates it again a minute later. The Subnets, rules and attachments get the
new UID, and then the Vpc. So the Vpc names the former owner until nothing else has its label.
"""

from __future__ import annotations

from collections.abc import Iterator

from ovnbridge.compile.tenants import classes, existing
from ovnbridge.compile.tenants.existing import Network
from ovnbridge.compile.tenants.problems import Problem
from ovnbridge.engine.items import Item, Labels
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.model import tenant_objects
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import Namespace
from ovnbridge.model.tenant_objects import Owner, owner_of


def leaves_objects(reader: Reader, network: Network) -> bool:
    """Return whether a deleted TenantNetwork goes before its objects."""
    namespace = reader.get(Namespace, network.owner.namespace) if network.resource.metadata.deleting else None
    if namespace is None or namespace.metadata.deleting:
        return False
    subnets = (subnet.metadata.name for subnet in network.subnets.values())
    return any(network.owner.namespace in existing.users_of(reader, subnet) for subnet in subnets)


@memoised
def predecessor(reader: Reader, key: str) -> Owner | None:
    """Return the former owner whose objects a TenantNetwork takes over."""
    network = reader.query(existing.network_of, key)
    if network is None or network.vpc is not None or network.is_guest or network.resource.metadata.deleting:
        return None
    vpc = reader.get(Vpc, tenant_objects.vpc_name(key))
    namespace = reader.get(Namespace, network.owner.namespace)
    if vpc is None or namespace is None or vpc.metadata.deleting:
        return None
    is_same_namespace = namespace.metadata.creation_timestamp <= vpc.metadata.creation_timestamp
    is_same_class = vpc.metadata.annotation(tenant_objects.CLASS_NAME) == network.class_name
    is_permitted = not isinstance(reader.query(classes.permitted, network.class_name, network.owner.namespace), Problem)
    return owner_of(vpc) if is_same_namespace and is_same_class and is_permitted else None


def take_over(reader: Reader, network: Network, former: Owner) -> Iterator[Item]:
    """Yield the labels that give a former owner's objects to a network."""
    objects = existing.objects_of(reader, former)
    before_vpc = [(kind, key) for kind, key in objects if kind != "Vpc"]
    for kind, key in before_vpc or objects:
        yield Labels(kind, key, {tenant_objects.OWNER_UID: network.owner.uid})
