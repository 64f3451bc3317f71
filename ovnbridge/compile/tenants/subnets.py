"""Decides, for each entry of `spec.subnets`, whether its Subnet exists, can be created, or is refused."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final, NamedTuple

from ovnbridge.compile.indexes import SUBNETS_BY_PROVIDER
from ovnbridge.compile.subnets.spec import described
from ovnbridge.compile.tenants import classes, existing, peerings, problems, ranges
from ovnbridge.compile.tenants.existing import Network
from ovnbridge.compile.tenants.problems import ASK, Problem
from ovnbridge.compile.vpcs import platform
from ovnbridge.engine.reader import Reader
from ovnbridge.engine.world import IndexName
from ovnbridge.ipam.prefixes import PrefixChoice
from ovnbridge.model import address, tenant_objects
from ovnbridge.model.address_record import address_record
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.crd.tenant import DNS_LABEL, MAX_SUBNET_NAME_LENGTH, NetworkClassSpec, TenantNetwork, TenantSubnet
from ovnbridge.model.multus import NetworkAttachmentDefinition
from ovnbridge.model.names import abridged
from ovnbridge.model.tenant_objects import owner_of


class NewSubnet(NamedTuple):
    """A Subnet to create: with the CIDRs that the tenant chose, or with one from the pools of each family."""

    entry: TenantSubnet
    cidr_block: str = ""
    families: tuple[tuple[PrefixChoice, ...], ...] = ()


class Subnets(NamedTuple):
    """The decisions about all entries. `primary` is the name of the primary entry, if that is not refused."""

    new: tuple[NewSubnet, ...]
    primary: str
    problems: tuple[Problem, ...]


def decide(reader: Reader, network: Network) -> Subnets:
    """Decide about each entry of a network's `spec.subnets`."""
    entries = network.resource.spec.subnets
    if found := tuple(_list_problems(entries)):
        return Subnets((), "", found)
    new: list[NewSubnet] = []
    refusals: list[Problem] = []
    primary = ""
    for number, entry in enumerate(entries):
        field = f"spec.subnets[{number}]"
        subnet = network.subnets.get(entry.name)
        result = _edit_problem(subnet, entry, field) if subnet else _new_subnet(reader, network, entry, field, new)
        if isinstance(result, Problem):
            refusals.append(result)
            continue
        if result is not None:
            new.append(result)
        if entry.primary:
            primary = entry.name
    return Subnets(tuple(new), primary, tuple(refusals))


def _invalid(field: str, message: str) -> Problem:
    return problems.rejected(problems.INVALID, field, message)


def _not_permitted(field: str, message: str) -> Problem:
    return problems.rejected(problems.NOT_PERMITTED, field, message)


def _list_problems(entries: tuple[TenantSubnet, ...]) -> Iterator[Problem]:
    if not entries:
        yield _invalid("spec.subnets", "the network has no subnet: add one, such as {name: apps, primary: true}")
    if sum(entry.primary for entry in entries) > 1:
        yield _invalid("spec.subnets", "several subnets are primary: set primary on only one")
    if len({entry.name for entry in entries}) < len(entries):
        yield _invalid("spec.subnets", "two subnets have the same name: rename one")
    for number, entry in enumerate(entries):
        if len(entry.name) > MAX_SUBNET_NAME_LENGTH or not re.fullmatch(DNS_LABEL, entry.name):
            advice = f"use at most {MAX_SUBNET_NAME_LENGTH} lower-case letters, digits and dashes"
            yield _invalid(f"spec.subnets[{number}].name", f"{entry.name!r} is not a valid name: {advice}")


def _edit_problem(subnet: Subnet, entry: TenantSubnet, field: str) -> Problem | None:
    """Return why an entry does not describe the Subnet that it already has."""
    if subnet.metadata.deleting:
        return problems.pending(f"subnet {entry.name} is created again when its last address has been released")
    request = tenant_objects.request_of(subnet)
    if request is None or request == entry:
        return None
    # An entry may spell out the CIDR or the size that it was given.
    v4, v6 = (cidr.partition("/")[2] for cidr in address.split(subnet.spec.cidr_block))
    is_accurate = (
        entry.primary == request.primary
        and entry.cidr in (request.cidr, subnet.spec.cidr_block)
        and str(entry.prefix_length) in (str(request.prefix_length), v4)
        and str(entry.ipv6_prefix_length) in (str(request.ipv6_prefix_length), v6)
    )
    if is_accurate:
        return None
    role = "primary" if request.primary else "not primary"
    message = f"subnet {entry.name} has {subnet.spec.cidr_block}, is {role}, and cannot change"
    return _invalid(field, f"{message}: restore its settings, and add a subnet with another name")


def _new_subnet(
    reader: Reader, network: Network, entry: TenantSubnet, field: str, earlier: list[NewSubnet]
) -> NewSubnet | Problem:
    """Return how to create an entry's Subnet, or why not. `earlier` are the network's other new ones."""
    if entry.cidr and (entry.prefix_length or entry.ipv6_prefix_length):
        return _invalid(field, f"subnet {entry.name} has a cidr and a prefix length: set only one of them")
    spec = existing.permit(reader, network)
    if isinstance(spec, Problem):
        return spec
    if problem := _count_problem(network, spec, len(earlier)) or _name_problem(reader, network, entry, field):
        return problem
    if not entry.cidr:
        return _from_pools(network, spec, entry, field)
    chosen = _chosen(entry.cidr)
    if isinstance(chosen, str):
        return _invalid(f"{field}.cidr", chosen)
    for cidr in chosen:
        if message := _range_problem(reader, network.class_name, spec, cidr):
            return _not_permitted(f"{field}.cidr", message)
        if rival := peerings.taken_by_routes(reader, network, str(cidr)):
            return problems.rejected(problems.CONFLICT, f"{field}.cidr", f"{cidr} overlaps {rival}: use another CIDR")
    cidr_block = ",".join(map(str, chosen))
    return _overlap_problem(network, earlier, cidr_block, f"{field}.cidr") or NewSubnet(entry, cidr_block)


def _count_problem(network: Network, spec: NetworkClassSpec, new: int) -> Problem | None:
    limit = f"NetworkClass {network.class_name} has maxSubnets {spec.max_subnets}"
    entries = network.resource.spec.subnets
    if len(entries) > spec.max_subnets:
        return _not_permitted("spec.subnets", f"the network lists {len(entries)} subnets, and {limit}: remove some")
    if len(network.subnets) + new >= spec.max_subnets:
        message = f"{limit}, and removed subnets count until they are gone: delete their pods and machines"
        return problems.blocked(problems.NOT_PERMITTED, "spec.subnets", message)
    return None


def _name_problem(reader: Reader, network: Network, entry: TenantSubnet, field: str) -> Problem | None:
    """Return a problem if another object has a name that the entry needs."""
    name = tenant_objects.subnet_name(network.key, entry.name)
    if reader.query(described, name) is not None:
        message = f"a Subnet named {name} exists that is not this network's: rename the subnet, or {ASK}"
        return problems.rejected(problems.CONFLICT, f"{field}.name", message)
    if entry.primary:
        return None
    key = tenant_objects.attachment_key(network.key, entry.name)
    attachment = reader.get(NetworkAttachmentDefinition, key)
    _, oldest = reader.by(_NAMES, key)[0]
    is_taken = (
        oldest != network.key
        or reader.any(SUBNETS_BY_PROVIDER, tenant_objects.provider_name(network.key, entry.name))
        or (attachment is not None and owner_of(attachment) is None)
    )
    if is_taken:
        message = f"another network has the NetworkAttachmentDefinition {key}: rename the subnet"
        return problems.rejected(problems.CONFLICT, f"{field}.name", message)
    return None


def _attachment_names(network: TenantNetwork) -> Iterator[tuple[str, tuple[str, str]]]:
    """The networks `a` and `a-b` can ask for the same attachment, with the subnets `b-c` and `c`."""
    metadata = network.metadata
    for entry in network.spec.subnets:
        if not entry.primary:
            yield tenant_objects.attachment_key(metadata.key, entry.name), (metadata.creation_timestamp, metadata.key)


_NAMES: Final[IndexName[tuple[str, str]]] = IndexName("tenant-attachment-names")
ATTACHMENT_NAMES: Final = _NAMES.catalogue(existing.KIND, _attachment_names)


def _from_pools(network: Network, spec: NetworkClassSpec, entry: TenantSubnet, field: str) -> NewSubnet | Problem:
    class_name = network.class_name
    recorded = address_record(network.resource).subnets.get(entry.name, "")
    pools = classes.pools_of(spec)
    if not pools:
        advice = f"set cidr to a part of {abridged(spec.allowed_cidrs, 10)}"
        return _not_permitted(f"{field}.cidr", f"NetworkClass {class_name} allocates no CIDRs: {advice}")
    families = []
    for version, name, length in (
        (4, "prefixLength", entry.prefix_length),
        (6, "ipv6PrefixLength", entry.ipv6_prefix_length),
    ):
        of_family = [pool for pool in pools if pool.network.version == version]
        longest = ranges.MAX_PREFIX_LENGTH[version]
        fitting = [pool for pool in of_family if not length or pool.shortest_length <= length <= longest]
        if fitting:
            anywhere = (PrefixChoice(str(pool.network), length or pool.default_length) for pool in fitting)
            families.append((*_former_prefix(recorded, fitting, length), *anywhere))
        elif of_family:
            shortest = min(pool.shortest_length for pool in of_family)
            message = f"NetworkClass {class_name} does not allow {name} {length}: use {shortest} to {longest}"
            return _not_permitted(f"{field}.{name}", message)
        elif length:
            message = f"NetworkClass {class_name} has no IPv{version} pool: remove {name}"
            return _not_permitted(f"{field}.{name}", message)
    return NewSubnet(entry, families=tuple(families))


def _former_prefix(recorded: str, pools: list[classes.Pool], length: int) -> Iterator[PrefixChoice]:
    """Yield the recorded CIDR, if the entry could ask one of these pools for its size."""
    for former in map(ranges.parsed, recorded.split(",")[:2]):
        if isinstance(former, str) or length not in (0, former.prefixlen):
            continue
        if any(ranges.is_inside(former, pool.network) and former.prefixlen >= pool.shortest_length for pool in pools):
            yield PrefixChoice(str(former), former.prefixlen)


def _chosen(text: str) -> list[address.Network] | str:
    """Return the networks of an entry's `cidr`, IPv4 first, or an error message."""
    networks = []
    for part in text.split(","):
        network = ranges.parsed(part.strip())
        if isinstance(network, str):
            return network
        networks.append(network)
    if len({network.version for network in networks}) < len(networks):
        return f"{text} has two CIDRs of one family: add a subnet for each"
    return sorted(networks, key=lambda network: network.version)


def _range_problem(reader: Reader, class_name: str, spec: NetworkClassSpec, cidr: address.Network) -> str | None:
    """Return why a tenant may not choose a CIDR."""
    if not spec.allowed_cidrs:
        return f"NetworkClass {class_name} does not let tenants choose CIDRs: remove cidr, and one is allocated"
    if not any(ranges.is_inside(cidr, address.network(allowed)) for allowed in spec.allowed_cidrs):
        return f"NetworkClass {class_name} does not allow {cidr}: use a part of {abridged(spec.allowed_cidrs, 10)}"
    if reserved := reader.query(ranges.reserved_overlap, cidr):
        return f"{cidr} overlaps {reserved}: use another CIDR"
    # The allocator avoids every Subnet, so one large CIDR in a pool would exhaust it for all tenants.
    for pool in reader.query(classes.all_pools):
        if pool.version == cidr.version and pool.overlaps(cidr):
            return f"{cidr} overlaps {pool}, from which CIDRs are allocated: use another CIDR"
    if platform.may_reach(reader, str(cidr)):
        return f"{cidr} overlaps a network that the platform reaches: use another CIDR"
    return None


def _overlap_problem(network: Network, earlier: list[NewSubnet], cidr_block: str, field: str) -> Problem | None:
    others = {name: subnet.spec.cidr_block for name, subnet in network.subnets.items()}
    others |= {new.entry.name: new.cidr_block for new in earlier}
    listed = {entry.name for entry in network.resource.spec.subnets}
    for name, other in others.items():
        if not address.overlaps(cidr_block, address.join(*address.split(other))):
            continue
        if name in listed:
            return _invalid(field, f"{cidr_block} overlaps {other} of subnet {name}: use another CIDR")
        message = f"{cidr_block} overlaps {other} of the removed subnet {name}: delete its pods and machines"
        return problems.blocked(problems.CONFLICT, field, message)
    return None
