"""Compiles an IPPool into a named address range of a subnet, an optional address set, and a status."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

import msgspec

from ovnbridge.compile import deletion
from ovnbridge.compile.indexes import IPPOOLS_BY_SUBNET, IPS_BY_SUBNET, VIPS_BY_SUBNET
from ovnbridge.compile.lease import POOL_SCOPE, lease_of, lease_value, vip_lease, vip_owner
from ovnbridge.compile.options import external_id
from ovnbridge.compile.ownership import marked_with
from ovnbridge.compile.rows import address_set
from ovnbridge.compile.subnets.spec import described
from ovnbridge.compile.subnets.view import subnet_view
from ovnbridge.engine.admission import DELETE, Caution, Check, Denial, Request
from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.items import Fault, Finalizer, Hold, Item, Pool, Status, warning
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import Index
from ovnbridge.ipam import Lease, PoolFacts, PoolUsage, RangeSet
from ovnbridge.model import address
from ovnbridge.model.crd.address import IPPool, IPPoolStatus, Vip
from ovnbridge.model.crd.base import MAX_COUNTED, Condition
from ovnbridge.model.names import FINALIZER, set_name
from ovnbridge.model.resource import IP_POOL

_SET_NAME: Final = re.compile(r"[a-zA-Z_.][a-zA-Z_.0-9]*")


_Span = tuple[int, int, int]
"""IP version, first address and last address."""


def _merged_ranges(entries: Iterable[tuple[str, _Span]], cidr_block: str) -> tuple[_Span, ...]:
    """Return the pool's ranges, merged and sorted. Raise ValueError if one is outside the subnet."""
    sets: dict[int, RangeSet] = {4: RangeSet(), 6: RangeSet()}
    spans: dict[int, tuple[int, int]] = {
        net.version: (int(net.network_address), int(net.broadcast_address)) for net in address.networks(cidr_block)
    }
    for item, (version, low, high) in entries:
        first, last = spans.get(version, (0, -1))
        if not (first <= low and high <= last):
            raise ValueError(f"{item} is not in the subnet's cidrBlock {cidr_block}")
        sets[version].add_range(low, high)
    merged: list[_Span] = []
    for version, members in sets.items():
        merged += [(version, low, high) for low, high in members.ranges()]
    return tuple(merged)


def _parse_entry(item: str) -> _Span:
    if "/" in item:
        net = address.network(item)
        return net.version, int(net.network_address), int(net.broadcast_address)
    low, dots, high = item.partition("..")
    version = address.host_family(low)
    if version is None or (dots and address.host_family(high) != version):
        raise ValueError(f"{item!r} is neither an address, a range first..last nor a CIDR")
    first = address.number_of(low)
    last = address.number_of(high if dots else low)
    if first > last:
        raise ValueError(f"{item} ends before it begins")
    return version, first, last


@memoised
def _parsed_pool(reader: Reader, name: str) -> PoolFacts | Fault | None:
    """Return the parsed pool or its validation error, without regard to other pools."""
    pool = reader.get(IPPool, name)
    if pool is None:
        return None
    view = reader.query(subnet_view, pool.spec.subnet)
    try:  # Report syntax errors before errors that depend on the subnet.
        entries = [(item, _parse_entry(item.strip())) for item in pool.spec.ips]
        if view is None:
            named = pool.spec.subnet
            waits = bool(named) and reader.query(described, named) is None
            return Fault("spec.subnet", f"subnet {named!r} does not exist or is not valid", waits)
        if not view.cidr_block:
            return Fault("spec.subnet", f"subnet {view.name} manages no addresses")
        return PoolFacts(name, view.name, _merged_ranges(entries, view.cidr_block))
    except ValueError as error:
        return Fault("spec.ips", str(error))


@memoised
def _checked_pool(reader: Reader, name: str) -> PoolFacts | Fault | None:
    """Return the effective pool or its validation error. If pools overlap, the oldest one wins."""
    parsed = reader.query(_parsed_pool, name)
    if not isinstance(parsed, PoolFacts):
        return parsed
    for other in reader.query(_pools_by_age, parsed.subnet):
        if other == name:
            return parsed
        older = reader.query(_checked_pool, other)
        if isinstance(older, PoolFacts) and _overlap(parsed, older):
            return Fault("spec.ips", f"addresses are also in ippool {other}")
    return parsed


@memoised
def _pools_by_age(reader: Reader, subnet: str) -> tuple[str, ...]:
    """Return the names of a subnet's pools, oldest first."""
    pools = ((name, reader.get(IPPool, name)) for name in reader.by(IPPOOLS_BY_SUBNET, subnet))
    by_age = [(pool.metadata.creation_timestamp, name) for name, pool in pools if pool is not None]
    return tuple(name for _, name in sorted(by_age))


def _overlap(first: PoolFacts, second: PoolFacts) -> bool:
    return any(_addresses_of(first, version) & _addresses_of(second, version) for version in (4, 6))


def _addresses_of(pool: PoolFacts, version: int) -> RangeSet:
    return RangeSet((low, high) for family, low, high in pool.ranges if family == version)


@memoised
def pool_facts(reader: Reader, name: str) -> PoolFacts | None:
    """Return a pool's ranges, or None if it is missing or invalid."""
    checked = reader.query(_checked_pool, name)
    return checked if isinstance(checked, PoolFacts) else None


@memoised
def namespace_pools(reader: Reader, namespace: str) -> tuple[str, ...]:
    """Return the names of the pools that list a namespace."""
    pools = ((name, reader.get(IPPool, name)) for name in reader.by("ippool-namespaces", namespace))
    return tuple(sorted(name for name, pool in pools if pool is not None and not pool.metadata.deleting))


def pool_scope(name: str) -> str:
    """Return the hold scope of an IPPool's address set."""
    return f"ippool/{name}"


@memoised
def closing_pool(reader: Reader, name: str) -> bool:
    """Return whether a pool is being deleted, and so allocates no new address."""
    pool = reader.get(IPPool, name)
    return pool is not None and pool.metadata.deleting


@memoised
def _can_be_removed(reader: Reader, name: str) -> bool:
    """Return whether a pool is being deleted and none of its addresses is in use."""
    return reader.query(closing_pool, name) and not reader.query(_users, name)


@memoised
def _users(reader: Reader, name: str) -> tuple[str, ...]:
    """Return the IP objects and Vips that have an address in a pool.

    An invalid pool has none. But a pool keeps them while an invalid edit of its subnet lasts.
    """
    config = reader.query(pool_facts, name)
    if config is not None:
        return tuple(_holders(reader, config.subnet, config.ranges))
    pool = reader.get(IPPool, name)
    if pool is None or reader.query(subnet_view, pool.spec.subnet) is not None:
        return ()
    return _holders_in_spec(reader, pool)


def _holders_in_spec(reader: Reader, pool: IPPool) -> tuple[str, ...]:
    """Return the holders of the addresses in `spec.ips`, or none if an entry is malformed."""
    try:
        spans = [_parse_entry(text.strip()) for text in pool.spec.ips]
    except ValueError:
        return ()
    return tuple(_holders(reader, pool.spec.subnet, spans))


def _holders(reader: Reader, subnet: str, spans: Sequence[_Span]) -> Iterator[str]:
    for name in reader.by(IPS_BY_SUBNET, subnet):
        ip = lease_of(reader, name)
        if ip is not None and _has_address_in(lease_value(ip), spans):
            yield name
    for name in reader.by(VIPS_BY_SUBNET, subnet):
        vip = reader.get(Vip, name)
        lease = vip_lease(vip) if vip is not None else None
        if lease is not None and _has_address_in(lease, spans):
            yield vip_owner(name)


def _has_address_in(lease: Lease, spans: Sequence[_Span]) -> bool:
    for host in (lease.v4, lease.v6):
        version = address.host_family(host)
        if version is None:
            continue
        number = address.number_of(host)
        if any(family == version and low <= number <= high for family, low, high in spans):
            return True
    return False


def _ippool(reader: Reader, name: str) -> Iterator[Item]:
    """Give an IPPool to the allocator, and compile its address set. An invalid pool keeps its rows."""
    pool = reader.get(IPPool, name)
    checked = reader.query(_checked_pool, name)
    if pool is None or checked is None:
        return
    if reader.query(_can_be_removed, name):
        yield Finalizer("IPPool", name, FINALIZER, present=False)
        return
    yield Finalizer("IPPool", name, FINALIZER)
    if isinstance(checked, Fault):
        yield Hold(pool_scope(name))
        yield warning("IPPool", name, "UpdateIPAMFailed", checked)
        return
    yield Pool(f"{POOL_SCOPE}{name}", checked)
    if not pool.spec.enable_address_set:
        return
    if not _SET_NAME.fullmatch(set_name(name)):
        message = f"{set_name(name)} cannot be the name of an address set"
        yield warning("IPPool", name, "UpdateAddressSetFailed", Fault("metadata.name", message))
        return
    yield address_set(set_name(name), {"ippool": name}, _cidrs(checked))


def _cidrs(config: PoolFacts) -> Iterator[str]:
    """Yield the fewest CIDRs that cover the pool. A single address has no prefix length."""
    for version, low, high in config.ranges:
        make = ipaddress.IPv4Address if version == 4 else ipaddress.IPv6Address
        for net in ipaddress.summarize_address_range(make(low), make(high)):
            yield str(net.network_address) if net.num_addresses == 1 else str(net)


def _status(reader: Reader, name: str) -> Iterator[Item]:
    """Compile an IPPool's status. An invalid pool keeps its last counts."""
    pool = reader.get(IPPool, name)
    if pool is None or reader.query(_can_be_removed, name):
        return
    if pool.metadata.deleting:
        in_use = deletion.in_use(f"ippool {name}", "ip", reader.query(_users, name))
        yield deletion.waits("IPPool", name, in_use)
    checked = reader.query(_checked_pool, name)
    if isinstance(checked, Fault):
        failed = (
            Condition(type="Ready", status="False", reason="UpdateIPAMFailed", message=checked.message),
            Condition(type="Error", status="True", reason="UpdateIPAMFailed", message=checked.message),
        )
        yield Status("IPPool", name, msgspec.structs.replace(pool.status, conditions=failed))
        return
    usage = reader.get(PoolUsage, name)
    if usage is None:
        return
    yield Status(
        "IPPool",
        name,
        IPPoolStatus(
            v4_available_ips=usage.v4_available,
            v4_available_ip_range=usage.v4_available_range,
            v4_using_ips=usage.v4_using,
            v4_using_ip_range=usage.v4_using_range,
            v6_available_ips=min(usage.v6_available, MAX_COUNTED),
            v6_available_ip_range=usage.v6_available_range,
            v6_using_ips=usage.v6_using,
            v6_using_ip_range=usage.v6_using_range,
            conditions=(Condition(type="Ready", status="True", reason="UpdateIPAMSucceeded"),),
        ),
    )


def _check(reader: Reader, request: Request) -> Iterator[Denial]:
    """Warn that a pool's deletion waits for its addresses, and reject a change of its subnet."""
    subject = request.old if request.operation == DELETE else request.value
    if not isinstance(subject, IPPool):
        return
    subnet = subject.spec.subnet
    if request.operation == DELETE:
        if used := _holders_in_spec(reader, subject):
            yield Caution("", deletion.in_use(f"ippool {request.key}", "ip", used))
        return
    if isinstance(request.old, IPPool) and request.old.spec.subnet != subnet:
        yield Denial("spec.subnet", f"cannot be changed from {request.old.spec.subnet}")


def _by_subnet(pool: IPPool) -> tuple[str, ...]:
    return (pool.spec.subnet,)


def _by_namespace(pool: IPPool) -> tuple[str, ...]:
    return pool.spec.namespaces


INDEXES = (
    Index(IPPOOLS_BY_SUBNET, "IPPool", _by_subnet),
    Index("ippool-namespaces", "IPPool", _by_namespace),
)


FEATURE = Feature(
    name="ippool",
    kinds=(Kind(IP_POOL, IPPool),),
    units=(
        Unit("ippool", "IPPool", _ippool),
        Unit("ippool-status", "IPPool", _status),
    ),
    indexes=INDEXES,
    owns={"Address_Set": marked_with("ippool")},
    scopes={"Address_Set": lambda row, _: (pool_scope(external_id(row, "ippool")),)},
    checks=(Check("IPPool", _check),),
    not_in_kube_ovn=(),
    tables=("PoolUsage",),
)
