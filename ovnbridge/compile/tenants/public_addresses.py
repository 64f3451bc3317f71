"""Turns a PublicAddress into an OvnEip, and an OvnFip for all ports or an OvnDnatRule for each listed one."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from ovnbridge.compile.tenants import holders, problems
from ovnbridge.compile.tenants.existing import Network
from ovnbridge.compile.tenants.holders import Generated, Grant
from ovnbridge.compile.tenants.problems import Problem
from ovnbridge.engine.items import Annotations, Item, Status
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import Index, IndexName
from ovnbridge.model import address, tenant_objects
from ovnbridge.model.address_record import ADDRESSES, AddressRecord
from ovnbridge.model.crd.address import IP
from ovnbridge.model.crd.tenant_access import (
    MAX_PORTS,
    POD,
    PROTOCOLS,
    VIRTUAL_MACHINE,
    PublicAddress,
    PublicAddressStatus,
    PublicPort,
    PublicTarget,
)
from ovnbridge.model.public_objects import PUBLIC_ADDRESS, Holder, identity

_NO_TARGET: Final = "NoTarget"
_WITH_ALL_PORTS: Final[IndexName[tuple[str, str]]] = IndexName("public-addresses-by-target")


class Design(NamedTuple):
    """What a PublicAddress must have now. `target` has the addresses to which it leads."""

    grant: Grant
    problems: tuple[Problem, ...] = ()
    rules: tuple[Generated, ...] = ()
    target: tuple[str, ...] = ()


@memoised
def design_of(reader: Reader, key: str) -> Design | None:
    """Return the design of a PublicAddress, or None if it is gone."""
    resource = reader.get(PublicAddress, key)
    if resource is None:
        return None
    grant = holders.grant(reader, resource)
    mistakes = tuple(_mistakes(resource))
    found = (*mistakes, *filter(None, [grant.problem]))
    target = resource.spec.target
    if mistakes or target is None:
        return Design(grant, found)
    if conflict := _conflict(reader, resource):
        return Design(grant, (conflict, *found))
    if grant.network is None or not grant.addresses:
        return Design(grant, found)
    hosts = _target_addresses(reader, grant.network, target, grant.addresses)
    if isinstance(hosts, Problem):
        return Design(grant, (*found, hosts))
    vpc = tenant_objects.vpc_name(grant.network.key)
    return Design(grant, found, tuple(_rules(identity(resource), vpc, hosts, resource.spec.ports)), hosts)


def _mistakes(resource: PublicAddress) -> Iterator[Problem]:
    """The schema has these rules too. An API server may have stored the object under another schema."""
    spec = resource.spec
    if spec.target is not None and spec.target.kind not in (POD, VIRTUAL_MACHINE):
        yield problems.rejected(problems.INVALID, "spec.target.kind", f"write {POD} or {VIRTUAL_MACHINE} as the kind")
    is_distinct = len({(entry.protocol, entry.port) for entry in spec.ports}) == len(spec.ports)
    if not is_distinct or len(spec.ports) > MAX_PORTS or not all(map(_is_valid, spec.ports)):
        message = f"list at most {MAX_PORTS} different ports from 1 to 65535, for {', '.join(PROTOCOLS)}"
        yield problems.rejected(problems.INVALID, "spec.ports", message)


def _is_valid(entry: PublicPort) -> bool:
    return entry.protocol in PROTOCOLS and 0 < entry.port <= 65535 and 0 <= entry.target_port <= 65535


def _conflict(reader: Reader, resource: PublicAddress) -> Problem | None:
    """A workload's connections leave with one address, so only the oldest of those with all ports applies."""
    for key, _ in _all_ports_entries(resource):
        _, first = reader.by(_WITH_ALL_PORTS, key)[0]
        if first != resource.metadata.name:
            message = f"PublicAddress {first} leads all ports to the same target: list ports, or choose another target"
            return problems.blocked(problems.CONFLICT, "spec.target", message)
    return None


def _target_addresses(
    reader: Reader, network: Network, target: PublicTarget, public: tuple[str, ...]
) -> tuple[str, ...] | Problem:
    """Return the addresses of the target's interface in the network. The primary subnet comes first."""
    names = reader.by(_WORKLOADS.name, f"{network.owner.namespace}/{target.name}")
    leases = [ip.spec for name in names if (ip := reader.get(IP, name)) and not ip.metadata.deleting]
    subnets = {subnet.metadata.name for subnet in network.subnets.values()}
    is_machine = target.kind == VIRTUAL_MACHINE
    inside = [one for one in leases if one.subnet in subnets and (one.pod_type == VIRTUAL_MACHINE) == is_machine]
    if not inside:
        advice = (
            "start it there" if is_machine else f"start it there, or for a virtual machine, set kind {VIRTUAL_MACHINE}"
        )
        message = f"{target.kind} {target.name} has no address in TenantNetwork {network.key}: {advice}"
        return problems.pending(message, _NO_TARGET)
    primary = network.vpc.spec.default_subnet if network.vpc is not None else ""
    lease = min(inside, key=lambda one: one.subnet != primary)
    families = set(map(address.family, public))
    hosts = tuple(host for host in (lease.v4_ip_address, lease.v6_ip_address) if address.family(host) in families)
    message = f"{target.kind} {target.name} has no address in the family of {public[0]}: choose another target"
    return hosts or problems.blocked(_NO_TARGET, "spec.target", message)


def _rules(holder: Holder, vpc: str, hosts: tuple[str, ...], ports: tuple[PublicPort, ...]) -> Iterator[Generated]:
    common = holders.rule_spec(holder, vpc, *address.split(",".join(hosts)))
    if not ports:
        yield Generated("OvnFip", holder.name, common)
    for entry in ports:
        protocol = entry.protocol.lower()
        numbers = {"externalPort": str(entry.port), "internalPort": str(entry.target_port or entry.port)}
        yield Generated(
            "OvnDnatRule", f"{holder.name}-{protocol}-{entry.port}", {**common, **numbers, "protocol": protocol}
        )


def compile_address(reader: Reader, key: str) -> Iterator[Item]:
    """Yield the objects, the status and the event of one PublicAddress."""
    resource = reader.get(PublicAddress, key)
    design = reader.query(design_of, key)
    if resource is None or design is None:
        return
    holder = identity(resource)
    yield from holders.items(reader, holder, filter(None, (design.grant.request, *design.rules)))
    if design.grant.addresses:
        yield Annotations(PUBLIC_ADDRESS, key, {ADDRESSES: AddressRecord(public=",".join(design.grant.addresses)).text})
    unready = filter(None, (holders.rule_problem(reader, holder, rule) for rule in design.rules))
    found = list(design.problems) or list(unready)[:1]
    reason, remark = ("Published", "") if design.rules else ("Reserved", "the address leads nowhere: set target")
    ready, events = holders.readiness(holder, found, reason, remark)
    yield from events
    status = PublicAddressStatus(conditions=(ready,), addresses=design.grant.addresses, target_addresses=design.target)
    yield Status(PUBLIC_ADDRESS, key, status, after_commit=False)


def _all_ports_entries(resource: PublicAddress) -> Iterator[tuple[str, tuple[str, str]]]:
    metadata, spec = resource.metadata, resource.spec
    if spec.target is not None and not spec.ports:
        key = f"{metadata.namespace}/{spec.network} {spec.target.kind} {spec.target.name}"
        yield key, (metadata.creation_timestamp, metadata.name)


def _workload_keys(ip: IP) -> tuple[str, ...]:
    is_of_tenant = ip.spec.subnet.startswith(tenant_objects.NAME_PREFIX)
    return (f"{ip.spec.namespace}/{ip.spec.pod_name}",) if is_of_tenant else ()


_WORKLOADS: Final = Index("tenant-workload-addresses", "IP", _workload_keys)
INDEXES: Final = (_WORKLOADS, _WITH_ALL_PORTS.catalogue(PUBLIC_ADDRESS, _all_ports_entries))
