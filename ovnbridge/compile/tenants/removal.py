"""Deletes generated objects that no TenantNetwork wants.

The units run for the generated objects and not for their networks, so they also find an object whose creation was in
flight when its network went. A Subnet goes before its rule, its attachment and its Vpc. So running pods keep their
egress until they end.

| the Subnet's TenantNetwork | the Subnet is deleted |
|---|---|
| is being deleted | at once, unless `succession` keeps it. Its finalizer then waits for the last address |
| no longer lists it | when it is empty. Until then the tenant can undo the edit |
| is gone | when all Subnets of the network are empty. After a restore or a migration, they may be all that pods have |
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from ovnbridge.compile.options import unknown
from ovnbridge.compile.subnets.spec import described
from ovnbridge.compile.tenants import classes, existing, objects, routes, succession
from ovnbridge.compile.tenants.design import design_of
from ovnbridge.compile.tenants.existing import ATTACHMENT, KIND, RULE, Network
from ovnbridge.engine.items import Absent, Annotations, Event, Item
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import Index
from ovnbridge.model import address, tenant_objects
from ovnbridge.model.cluster_access import IMPORTS, entries
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.crd.tenant import DEDICATED_EGRESS
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import Namespace
from ovnbridge.model.names import abridged
from ovnbridge.model.tenant_objects import Owner, owner_of


@memoised
def _can_decide(reader: Reader) -> bool:
    """Return whether there are generated objects, and their networks can be listed."""
    return existing.any_generated(reader) and not unknown(reader, KIND)


def _settled_owner(reader: Reader, value: Any | None) -> Owner | None:
    """Return the owner of an object, or None while a network takes over those of its predecessor."""
    owner = owner_of(value)
    return None if owner is None or reader.query(succession.predecessor, owner.key) else owner


def _living(reader: Reader, owner: Owner) -> Network | None:
    network = reader.query(existing.network_of, owner.key)
    return network if network is not None and network.owner == owner else None


def _delete(kind: str, key: str) -> Absent:
    return Absent(kind, key, keeps_finalizers=True)


def _has_addresses(reader: Reader, owner: Owner) -> bool:
    subnets = existing.subnets_of(reader, owner).values()
    return any(reader.query(existing.is_in_use, subnet.metadata.name) for subnet in subnets)


def _subnet(reader: Reader, name: str) -> Iterator[Item]:
    subnet = reader.query(described, name)
    owner = _settled_owner(reader, subnet)
    if subnet is None or owner is None:
        return
    network = _living(reader, owner)
    if network is None:
        is_unwanted = not _has_addresses(reader, owner)
    elif network.resource.metadata.deleting:
        is_unwanted = not succession.leaves_objects(reader, network)
    elif subnet.metadata.annotation(tenant_objects.SUBNET_NAME) in reader.query(design_of, owner.key).removed:
        is_unwanted = not reader.query(existing.is_in_use, name)
    else:
        yield from _resolve_overlap(reader, subnet)
        return
    if is_unwanted:
        yield _delete("Subnet", name)


def _vpc(reader: Reader, name: str) -> Iterator[Item]:
    vpc = reader.get(Vpc, name)
    owner = _settled_owner(reader, vpc)
    if vpc is None or owner is None:
        return
    network = _living(reader, owner)
    if network is not None and not network.resource.metadata.deleting:
        return
    if not reader.any("subnet-vpc", name):
        yield _delete("Vpc", name)
        return
    yield from routes.withdrawn(vpc)
    # The class governs the Vpc for as long as that exists.
    imports = entries(vpc.metadata.annotation(IMPORTS))
    class_name = vpc.metadata.annotation(tenant_objects.CLASS_NAME)
    yield Annotations("Vpc", name, classes.governed(reader, class_name, imports, vpc))
    if network is None:
        yield from _abandoned(reader, vpc, owner)
    elif succession.leaves_objects(reader, network):
        yield from objects.bindings(vpc, network.subnets.values(), vpc.spec.default_subnet, ())


def _abandoned(reader: Reader, vpc: Vpc, owner: Owner) -> Iterator[Item]:
    """Report a Vpc that has outlived its network. A later namespace of the same name must not get into it."""
    namespaces = (reader.get(Namespace, name) for name in vpc.spec.namespaces)
    remaining = tuple(one.metadata.name for one in namespaces if one is not None and not one.metadata.deleting)
    yield from objects.bindings(vpc, existing.subnets_of(reader, owner).values(), vpc.spec.default_subnet, remaining)
    if _has_addresses(reader, owner):
        subnets = existing.subnets_of(reader, owner).values()
        holders = [words for subnet in subnets for words in existing.holder_names(reader, subnet.metadata.name)]
        message = (
            f"TenantNetwork {owner.key} is gone, and its VPC goes after {abridged(holders, existing.MAX_HOLDERS)}:"
            f" to keep it, create the network again, or remove the label {tenant_objects.OWNER_UID} of all its objects"
        )
        yield Event("Vpc", vpc.metadata.name, "Warning", "TenantNetworkGone", message)


def _lacks_subnet(reader: Reader, value: Any, owner: Owner) -> bool:
    """Return whether the Subnet of a rule or an attachment is gone, or is that of a later network."""
    name = tenant_objects.subnet_name(owner.key, value.metadata.annotation(tenant_objects.SUBNET_NAME))
    subnet = reader.query(described, name)
    return subnet is None or owner_of(subnet) not in (None, owner)


def _rule(reader: Reader, name: str) -> Iterator[Item]:
    rule = reader.get(RULE, name)
    owner = _settled_owner(reader, rule)
    if owner is None:
        return
    network = _living(reader, owner)
    is_designed = network is not None and network.vpc is not None and not network.resource.metadata.deleting
    is_turned_off = is_designed and reader.query(design_of, owner.key).egress.mode != DEDICATED_EGRESS
    if is_turned_off or _lacks_subnet(reader, rule, owner):
        yield _delete(RULE, name)


def _attachment(reader: Reader, key: str) -> Iterator[Item]:
    attachment = reader.get(ATTACHMENT, key)
    owner = _settled_owner(reader, attachment)
    if owner is not None and _lacks_subnet(reader, attachment, owner):
        yield _delete(ATTACHMENT, key)


# -- Allocated CIDRs that overlap


def _resolve_overlap(reader: Reader, subnet: Subnet) -> Iterator[Item]:
    """Give up an allocated CIDR that an older Subnet has too, so that the network gets another.

    A restored backup can cause that, or a request of a killed controller that the API server completes late.
    """
    name = subnet.metadata.name
    others: set[str] = set()
    for *supernets, itself in _allocated_prefixes(subnet):
        others.update(reader.by(_WITHIN.name, itself))
        for supernet in supernets:
            others.update(reader.by(_EXACT.name, supernet))
    rivals = filter(None, (reader.query(described, other) for other in sorted(others - {name})))
    older = next((rival for rival in rivals if _age(rival) < _age(subnet)), None)
    if older is None:
        return
    if reader.query(existing.is_in_use, name):
        message = f"subnet {older.metadata.name} has an overlapping CIDR: this one gets another when it is empty"
        yield Event("Subnet", name, "Warning", "AllocatedTwice", message)
    else:
        yield _delete("Subnet", name)


def _age(subnet: Subnet) -> tuple[str, str]:
    return subnet.metadata.creation_timestamp, subnet.metadata.name


def _allocated_prefixes(subnet: Subnet) -> list[list[str]]:
    """Return, for each allocated CIDR of a Subnet, the index keys of its supernets from /0 to the CIDR itself."""
    request = tenant_objects.request_of(subnet) if owner_of(subnet) is not None else None
    if request is None or request.cidr:
        return []
    keys = []
    for network in map(address.network, filter(None, address.split(subnet.spec.cidr_block))):
        first = int(network.network_address)
        lengths = range(network.prefixlen + 1)
        keys.append([f"{network.version}|{first >> (network.max_prefixlen - n):x}/{n}" for n in lengths])
    return keys


_EXACT: Final = Index("allocated-cidr", "Subnet", lambda subnet: [keys[-1] for keys in _allocated_prefixes(subnet)])
_WITHIN: Final = Index(
    "allocated-within", "Subnet", lambda subnet: [k for keys in _allocated_prefixes(subnet) for k in keys]
)
INDEXES: Final = (_EXACT, _WITHIN)
UNITS: Final = (
    Unit("tenant-vpc", "Vpc", _vpc, _can_decide),
    Unit("tenant-subnet", "Subnet", _subnet, _can_decide),
    Unit("tenant-rule", RULE, _rule, _can_decide),
    Unit("tenant-attachment", ATTACHMENT, _attachment, _can_decide),
)
