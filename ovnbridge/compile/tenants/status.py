"""Computes a TenantNetwork's status and events, from its design and the statuses of its objects.

This is a separate unit, so that allocating an address does not compile the network again.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from ovnbridge.compile.access.sharing import IMPORT_FAILED, import_problems
from ovnbridge.compile.addresses.claim import REFUSED
from ovnbridge.compile.indexes import SUBNETS_IN_USE_BY_NAMESPACE
from ovnbridge.compile.options import options, unknown
from ovnbridge.compile.tenants import existing, members, objects, peering_status, problems, succession
from ovnbridge.compile.tenants.design import Design, design_of
from ovnbridge.compile.tenants.existing import ATTACHMENT, KIND, RULE, Network
from ovnbridge.compile.tenants.problems import ASK, Problem
from ovnbridge.compile.vpcs import cluster_dns, external, platform
from ovnbridge.engine.items import Annotations, Event, Fault, Item, Status, presentable, warning
from ovnbridge.engine.reader import Reader
from ovnbridge.ipam.prefixes import EXHAUSTED
from ovnbridge.model import address, cluster_access, tenant_objects
from ovnbridge.model.address_record import ADDRESSES, AddressRecord, address_record
from ovnbridge.model.crd.base import Condition
from ovnbridge.model.crd.ovn_nat import OvnEip
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.crd.tenant import DEDICATED_EGRESS, TenantNetworkStatus, TenantSubnetStatus
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.names import OVN_PROVIDER, abridged
from ovnbridge.model.tenant_objects import owner_of


def report(reader: Reader, key: str) -> Iterator[Item]:
    """Yield the status and the events of one TenantNetwork."""
    network = reader.query(existing.network_of, key)
    if network is None:
        return
    if network.resource.metadata.deleting:
        if not existing.objects_of(reader, network.owner) or succession.leaves_objects(reader, network):
            return
        shown, found = network, [_deletion_problem(reader, network)]
    elif network.is_guest:
        shown, found = _as_guest(reader, network)
    else:
        design = reader.query(design_of, key)
        shown, found = network, [*design.problems, *_pool_problems(reader, network, design)]
        found = found or list(_object_problems(reader, network, design))[:1]
        yield from _remarks(reader, network, design)
        yield from _failed_imports(reader, network)
        yield from peering_status.events(reader, network)
        yield from _record_addresses(reader, network)
    if found:
        event = warning(KIND, key, found[0].reason, *(problem.fault for problem in found))
        ready = Condition(type="Ready", status="False", reason=event.reason, message=event.message)
        yield event
    else:
        ready = Condition(type="Ready", status="True", reason="Provisioned")
        yield from _pods_elsewhere(reader, network, shown)
    yield Status(KIND, key, _status(reader, shown, ready, with_guests=shown is network), after_commit=False)


def _as_guest(reader: Reader, guest: Network) -> tuple[Network, list[Problem]]:
    """Return the network that a guest may see, and its problems. Before it has joined, it sees nothing of its host."""
    decision = reader.query(members.membership, guest.key)
    join = guest.resource.spec.join
    host = reader.query(existing.network_of, members.host_key(join)) if join and decision.is_guest else None
    if decision.problem is not None or host is None or host.vpc is None:
        return host or guest, [decision.problem or problems.pending("the namespace is joining")]
    if host.resource.metadata.deleting:
        message = f"TenantNetwork {host.key} is being deleted: delete the pods and machines that use it"
        return host, [problems.blocked(problems.DELETING, "spec.join", message)]
    namespace = guest.owner.namespace
    if namespace not in host.guests or (decision.is_primary and namespace not in host.vpc.spec.namespaces):
        return host, [problems.pending("the namespace is joining")]
    return host, list(_object_problems(reader, host, reader.query(design_of, host.key)))[:1]


# -- Why a network is not ready


def _pool_problems(reader: Reader, network: Network, design: Design) -> Iterator[Problem]:
    for new in design.new_subnets:
        if choices := reader.get(EXHAUSTED, tenant_objects.subnet_name(network.key, new.entry.name)):
            lack = f"NetworkClass {network.class_name} has no free /{choices[-1].length} for subnet {new.entry.name}"
            message = f"{lack}: request a smaller subnet, or {ASK} for a larger pool"
            yield problems.blocked(problems.POOL_EXHAUSTED, "spec.subnets", message)


def _condition(value: Any | None, condition_type: str) -> Condition | None:
    conditions = value.status.conditions if value is not None else ()
    return next((condition for condition in conditions if condition.type == condition_type), None)


def _unready(value: Any | None, condition_type: str, subject: str) -> Iterator[Problem]:
    """Yield a problem unless an object exists and has a true condition. Pass the message of a false one on."""
    condition = _condition(value, condition_type)
    if condition is None:
        yield problems.pending(f"{subject} is being set up")
    elif condition.status != "True":
        yield problems.pending(f"{subject} is not ready. If this lasts, {ASK}: {condition.message}")


def _object_problems(reader: Reader, network: Network, design: Design) -> Iterator[Problem]:
    """Yield what the network's objects lack, the most basic first."""
    if network.vpc is None or design.new_subnets:
        yield problems.pending(f"the VPC and its subnets are being created. If this lasts, {ASK}")
        return
    vpc = reader.get(Vpc, network.vpc.metadata.name)
    access = _condition(vpc, cluster_access.CONDITION)
    if access is not None and access.status == "False":
        yield problems.blocked(access.reason or "NoClusterAccess", "spec", f"no cluster access: {access.message}")
    yield from _unready(vpc, cluster_access.CONDITION, "cluster access")
    wanted = {name: subnet for name, subnet in network.subnets.items() if name not in design.removed}
    for name, subnet in wanted.items():
        yield from _unready(reader.get(Subnet, subnet.metadata.name), "Ready", f"subnet {name}")
        if subnet.metadata.name == design.primary and subnet.spec.namespaces != design.namespaces:
            yield problems.pending(f"subnet {name} is being bound to its namespaces")
    if network.recorded(tenant_objects.EGRESS) != design.egress.mode:
        yield problems.pending("egress is being changed")
    if design.egress.mode == DEDICATED_EGRESS:
        yield from _address_problems(reader, network, design)
        yield from _unready(vpc, external.CONDITION, "egress")
        for name, subnet in wanted.items():
            yield from _missing(reader, network, RULE, subnet.metadata.name)
            yield from _unready(reader.get(RULE, subnet.metadata.name), "Ready", f"the egress of subnet {name}")
    for name in (name for name, subnet in wanted.items() if subnet.spec.provider != OVN_PROVIDER):
        if unknown(reader, ATTACHMENT):
            message = f"subnet {name} is not primary, so it needs Multus: remove it, or {ASK} to install Multus"
            yield problems.blocked("MultusNotInstalled", "spec.subnets", message)
        yield from _missing(reader, network, ATTACHMENT, tenant_objects.attachment_key(network.key, name))


def _address_problems(reader: Reader, network: Network, design: Design) -> Iterator[Problem]:
    ready = _condition(reader.get(OvnEip, objects.egress_eip(network, design)), "Ready")
    if ready is not None and ready.reason == REFUSED:
        message = f"no egress address is free: use another egress mode, or {ASK} for more addresses"
        yield problems.blocked(problems.POOL_EXHAUSTED, "spec.egress", message)


def _missing(reader: Reader, network: Network, kind: str, key: str) -> Iterator[Problem]:
    value = reader.get(kind, key)
    if value is None:
        yield problems.pending(f"{kind} {key} is being created")
    elif owner_of(value) != network.owner:
        yield problems.blocked(problems.CONFLICT, "spec", f"{kind} {key} exists, and is not this network's: {ASK}")


def _deletion_problem(reader: Reader, network: Network) -> Problem:
    holders = [
        words for subnet in network.subnets.values() for words in existing.holder_names(reader, subnet.metadata.name)
    ]
    if holders:
        users = {
            user for subnet in network.subnets.values() for user in existing.users_of(reader, subnet.metadata.name)
        }
        advice = "delete them, or ask their owners to" if users - {network.owner.namespace} else "delete them"
        message = f"the deletion waits for the addresses of {abridged(holders, existing.MAX_HOLDERS)}: {advice}"
        return problems.blocked(problems.DELETING, "", message)
    remains = [f"{kind} {key}" for kind, key in existing.objects_of(reader, network.owner)]
    return problems.pending(f"the deletion waits for {abridged(remains)}. If this lasts, {ASK}", problems.DELETING)


# -- What works, and may surprise


def _remarks(reader: Reader, network: Network, design: Design) -> Iterator[Event]:
    members_now = {network.owner.namespace, *design.guests}
    former: set[str] = set()
    for name, subnet in network.subnets.items():
        former.update(set(existing.users_of(reader, subnet.metadata.name)) - members_now)
        if name in design.removed and reader.query(existing.is_in_use, subnet.metadata.name):
            holders = abridged(existing.holder_names(reader, subnet.metadata.name))
            message = f"the removed subnet {name} stays while it has the addresses of {holders}: delete them"
            yield warning(KIND, network.key, "SubnetInUse", Fault("spec.subnets", message, yields=True))
    former.discard(options(reader).namespace)  # An administrator's gateway or VpcDns has its pods there.
    if former:
        message = f"namespace {abridged(sorted(former))} has not joined, and has pods or machines in the network"
        yield Event(KIND, network.key, "Warning", "FormerGuest", f"{message}: they stay until they are deleted")


def _failed_imports(reader: Reader, network: Network) -> Iterator[Event]:
    messages = reader.query(import_problems, network.vpc.metadata.name) if network.vpc is not None else ()
    if messages:
        yield warning(KIND, network.key, IMPORT_FAILED, *(Fault("spec.imports", text, waits=True) for text in messages))


def _pods_elsewhere(reader: Reader, network: Network, shown: Network) -> Iterator[Event]:
    namespace = network.owner.namespace
    is_primary = shown.vpc is not None and namespace in shown.vpc.spec.namespaces
    if is_primary and options(reader).default_ls in reader.by(SUBNETS_IN_USE_BY_NAMESPACE, namespace):
        message = "pods that started before this network are still in the cluster's default subnet: recreate them"
        yield Event(KIND, network.key, "Warning", "PodsInDefaultSubnet", message)


# -- The status


def _record_addresses(reader: Reader, network: Network) -> Iterator[Item]:
    """Write the addresses into the annotation that a backup keeps. What is not allocated yet stays as recorded."""
    if network.vpc is None:
        return
    spec = network.resource.spec
    former = address_record(network.resource)
    cidrs = {**former.subnets, **{name: subnet.spec.cidr_block for name, subnet in network.subnets.items()}}
    egress = ",".join(_egress_addresses(reader, network)) or former.egress
    record = AddressRecord(
        subnets={entry.name: cidrs[entry.name] for entry in spec.subnets if entry.name in cidrs},
        egress=egress if spec.egress == DEDICATED_EGRESS else "",
    )
    yield Annotations(KIND, network.key, {ADDRESSES: record.text})


def _status(reader: Reader, network: Network, ready: Condition, *, with_guests: bool) -> TenantNetworkStatus:
    if network.vpc is None:
        return TenantNetworkStatus(conditions=(ready,))
    conditions = [ready]
    for name in (cluster_access.CONDITION, cluster_dns.CONDITION, platform.CONDITION):
        if of_vpc := _condition(reader.get(Vpc, network.vpc.metadata.name), name):
            message = presentable(of_vpc.message)
            conditions.append(Condition(type=name, status=of_vpc.status, reason=of_vpc.reason, message=message))
    if network.recorded(cluster_access.IMPORTS):
        message = presentable("; ".join(reader.query(import_problems, network.vpc.metadata.name)))
        status, reason = ("False", IMPORT_FAILED) if message else ("True", "Imported")
        conditions.append(Condition(type="Imports", status=status, reason=reason, message=message))
    conditions += peering_status.conditions(reader, network)
    primary = network.vpc.spec.default_subnet
    subnets = (_subnet_status(reader, network, name, subnet) for name, subnet in network.subnets.items())
    return TenantNetworkStatus(
        conditions=tuple(conditions),
        vpc=network.vpc.metadata.name,
        subnets=tuple(sorted(subnets, key=lambda subnet: (subnet.subnet != primary, subnet.name))),
        egress_addresses=_egress_addresses(reader, network),
        joined_by=network.guests if with_guests else (),
        peers=peering_status.peers(reader, network),
    )


def _subnet_status(reader: Reader, network: Network, name: str, subnet: Subnet) -> TenantSubnetStatus:
    counted = (reader.get(Subnet, subnet.metadata.name) or subnet).status
    counts = zip(address.split(subnet.spec.cidr_block), (counted.v4_available_ips, counted.v6_available_ips))
    is_primary = subnet.spec.provider == OVN_PROVIDER
    return TenantSubnetStatus(
        name=name,
        cidr=subnet.spec.cidr_block,
        available_ips=min((count for cidr, count in counts if cidr), default=0),
        subnet=subnet.metadata.name,
        attachment="" if is_primary else tenant_objects.attachment_key(network.key, name),
    )


def _egress_addresses(reader: Reader, network: Network) -> tuple[str, ...]:
    design = reader.query(design_of, network.key)
    eip = reader.get(OvnEip, objects.egress_eip(network, design)) if design.egress.external_subnet else None
    if eip is None:
        return ()
    families = [address.split(subnet.spec.cidr_block) for subnet in network.subnets.values()]
    hosts = (eip.status.v4_ip, eip.status.v6_ip)
    return tuple(host for index, host in enumerate(hosts) if host and any(cidrs[index] for cidrs in families))
