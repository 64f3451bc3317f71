"""Validates a NetworkClass, reports its status, and decides whether a namespace may use it."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

import msgspec

from ovnbridge.compile.selector import NOTHING, Term, matches, terms
from ovnbridge.compile.subnets.view import subnet_view
from ovnbridge.compile.tenants import problems, ranges
from ovnbridge.compile.tenants.problems import ASK, Problem
from ovnbridge.compile.vpcs.cluster_dns import dns_services
from ovnbridge.engine.items import Fault, Item, Status, presentable, warning
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.ipam.prefixes import POOL_USE
from ovnbridge.model import address
from ovnbridge.model.cluster_access import IMPORTS, PLATFORM, entries
from ovnbridge.model.crd.base import Condition
from ovnbridge.model.crd.tenant import (
    DEDICATED_EGRESS,
    DNS_LABEL,
    NetworkClass,
    NetworkClassSpec,
    NetworkClassStatus,
    NetworkLimits,
    PrefixPool,
    PrefixPoolStatus,
)
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import Namespace, Service
from ovnbridge.model.names import abridged
from ovnbridge.model.network_limits import CLASS_LIMITS, Limits, overridden
from ovnbridge.model.service import cluster_addresses

_KIND: Final = "NetworkClass"
_NAME_LABEL: Final = "kubernetes.io/metadata.name"
_DEFAULT_LENGTH: Final = {4: 24, 6: 64}
_IMPORT_PATTERN: Final = re.compile(rf"{DNS_LABEL}/({DNS_LABEL}|\*)")


class Pool(NamedTuple):
    """A pool with its defaults applied."""

    network: address.Network
    default_length: int
    shortest_length: int


@memoised
def spec_of(reader: Reader, name: str) -> NetworkClassSpec | None:
    """Return a class's spec. Its readers do not run again when the status changes."""
    network_class = reader.get(NetworkClass, name)
    return network_class.spec if network_class is not None else None


def _pool(given: PrefixPool) -> Pool | str:
    """Return a pool with its defaults, or an error message."""
    network = ranges.parsed(given.cidr)
    if isinstance(network, str):
        return network
    default = given.default_prefix_length or _DEFAULT_LENGTH[network.version]
    shortest = given.min_prefix_length or default
    longest = ranges.MAX_PREFIX_LENGTH[network.version]
    if network.prefixlen <= shortest <= default <= longest:
        return Pool(network, default, shortest)
    return (
        f"pool {network} has minPrefixLength {shortest} and defaultPrefixLength {default}:"
        f" set both from {network.prefixlen} to {longest}, and the first not above the second"
    )


def pools_of(spec: NetworkClassSpec) -> list[Pool]:
    """Return the well-formed pools of a class."""
    return [pool for pool in map(_pool, spec.pools) if isinstance(pool, Pool)]


@memoised
def all_pools(reader: Reader) -> tuple[address.Network, ...]:
    """Return the pools of all classes."""
    specs = filter(None, (reader.query(spec_of, name) for name in reader.keys(_KIND)))
    return tuple(pool.network for spec in specs for pool in pools_of(spec))


@memoised
def _errors(reader: Reader, name: str) -> tuple[Fault, ...]:
    """Return the errors that keep a class from granting anything."""
    spec = reader.query(spec_of, name)
    return (*_range_errors(reader, spec), *_other_errors(spec)) if spec is not None else ()


def _range_errors(reader: Reader, spec: NetworkClassSpec) -> Iterator[Fault]:
    for number, pool in enumerate(map(_pool, spec.pools)):
        field = f"spec.pools[{number}]"
        if isinstance(pool, str):
            yield Fault(field, pool)
        elif reserved := ranges.pool_overlap(reader, pool.network):
            yield Fault(field, f"pool {pool.network} overlaps {reserved}: use another range")
    for number, network in enumerate(map(ranges.parsed, spec.allowed_cidrs)):
        field = f"spec.allowedCIDRs[{number}]"
        if isinstance(network, str):
            yield Fault(field, network)
        elif any(ranges.is_inside(network, pool.network) for pool in pools_of(spec)):
            yield Fault(field, f"{network} is inside a pool, where tenants may not choose: use another range")
    if not (spec.pools or spec.allowed_cidrs or spec.platform):
        yield Fault("spec.pools", "no subnet can get a CIDR: set pools or allowedCIDRs")


def _other_errors(spec: NetworkClassSpec) -> Iterator[Fault]:
    if spec.namespace_selector is None:
        yield Fault("spec.namespaceSelector", "set namespaceSelector: {} selects all namespaces")
    elif terms(spec.namespace_selector) == NOTHING:
        yield Fault("spec.namespaceSelector", "namespaceSelector can match no namespace: correct its expressions")
    if DEDICATED_EGRESS in spec.egress_modes and not spec.external_subnet:
        yield Fault("spec.externalSubnet", "the egress mode Dedicated needs addresses: set externalSubnet")
    elif (spec.public_addresses or spec.vpn) and not spec.external_subnet:
        yield Fault("spec.externalSubnet", "publicAddresses and vpn need addresses: set externalSubnet")
    for number, pattern in enumerate(spec.allowed_imports or ()):
        if not _IMPORT_PATTERN.fullmatch(pattern):
            message = f"{pattern!r} in allowedImports names no Service: write NAMESPACE/NAME or NAMESPACE/*"
            yield Fault(f"spec.allowedImports[{number}]", message)
    for number, server in enumerate(spec.dns_servers):
        if address.host_family(server) is None:
            yield Fault(f"spec.dnsServers[{number}]", f"{server!r} in dnsServers is not an IP address")
    if isinstance(problem := _with_defaults(spec.limits), str):
        yield Fault("spec.limits", problem)


def _with_defaults(given: NetworkLimits | None) -> Limits | str:
    """Return complete limits, or an error message."""
    values = msgspec.to_builtins(given or NetworkLimits())
    try:
        return overridden(Limits(), {name: value for name, value in values.items() if value is not None})
    except ValueError as error:
        return str(error)


@memoised
def limits_of(reader: Reader, name: str) -> Limits | None:
    """Return the limits of a class's networks. With an error in them, the last valid ones stay.

    A class whose status has conditions but no limits is from an earlier release, and its networks stay without limits.
    """
    network_class = reader.get(NetworkClass, name)
    if network_class is None:
        return None
    status = network_class.status
    is_unlimited = bool(status.conditions) and status.limits is None
    if is_unlimited and network_class.spec.limits is None:
        return None
    limits = _with_defaults(network_class.spec.limits)
    if isinstance(limits, str) and not is_unlimited:
        limits = _with_defaults(status.limits)
    return limits if isinstance(limits, Limits) else None


def allows_import(reader: Reader, name: str, in_force: str, service: str) -> bool:
    """Return whether a class lets its VPCs import a Service. Without the class, a VPC keeps the imports `in_force`."""
    spec = reader.query(spec_of, name)
    allowed = spec.allowed_imports if spec is not None else entries(in_force)
    return allowed is None or service in allowed or f"{service.partition('/')[0]}/*" in allowed


def governed(reader: Reader, name: str, imports: Iterable[str], vpc: Vpc | None) -> dict[str, str | None]:
    """Return the annotations of a Vpc that follow its class, also when its TenantNetwork is gone."""
    in_force = vpc.metadata.all_annotations() if vpc is not None else {}
    allowed = (key for key in imports if allows_import(reader, name, in_force.get(IMPORTS, ""), key))
    limits = reader.query(limits_of, name)
    return {
        IMPORTS: ",".join(allowed) or None,
        CLASS_LIMITS: limits.text() if limits is not None else in_force.get(CLASS_LIMITS) or None,
    }


@memoised
def permitted(reader: Reader, name: str, namespace: str) -> NetworkClassSpec | Problem:
    """Return the spec of a class that a namespace may use now, or why it may not."""
    spec = reader.query(spec_of, name)
    resource = reader.get(Namespace, namespace)
    if resource is None:
        return problems.pending(f"namespace {namespace} is not known yet")
    if resource.metadata.deleting:
        return problems.pending(f"namespace {namespace} is being deleted", problems.DELETING)
    if spec is None:
        message = f"NetworkClass {name} does not exist: {_alternatives(reader, resource)}"
        return problems.blocked(problems.CLASS_NOT_READY, "spec.className", message)
    if not _selects(spec, resource):
        message = f"namespace {namespace} may not use NetworkClass {name}: {_alternatives(reader, resource)}"
        return problems.rejected(problems.NOT_PERMITTED, "spec.className", message)
    if reader.query(_errors, name):
        message = f"NetworkClass {name} is not valid: {ASK} to correct it"
        return problems.blocked(problems.CLASS_NOT_READY, "spec.className", message)
    return spec


def _selects(spec: NetworkClassSpec | None, namespace: Namespace) -> bool:
    selector = spec.namespace_selector if spec is not None else None
    return selector is not None and matches(selector, namespace.metadata.all_labels())


def _alternatives(reader: Reader, namespace: Namespace) -> str:
    """Name the classes that a namespace may use. Its users cannot list them."""
    names = [name for name in reader.keys(_KIND) if _selects(reader.query(spec_of, name), namespace)]
    return f"the namespace may use {abridged(names, 10)}" if names else f"{ASK} for a class that selects the namespace"


@memoised
def dns_servers(reader: Reader, name: str) -> tuple[str, ...] | None:
    """Return the name servers that DHCP announces, or None if they are not known."""
    spec = reader.query(spec_of, name)
    if spec is None:
        return None
    servers = spec.dns_servers or reader.query(cluster_dns)
    return tuple(map(address.canonical, filter(address.host_family, servers))) or None


@memoised
def cluster_dns(reader: Reader) -> tuple[str, ...]:
    """Return the addresses of the cluster's DNS Service."""
    service = next((reader.get(Service, key) for key in reader.query(dns_services)), None)
    return tuple(cluster_addresses(service)) if service is not None else ()


def _external_subnet_faults(reader: Reader, spec: NetworkClassSpec) -> Iterator[Fault]:
    if spec.external_subnet and not (DEDICATED_EGRESS in spec.egress_modes or spec.public_addresses or spec.vpn):
        message = "externalSubnet has no effect: add Dedicated to egressModes, set publicAddresses or vpn, or remove it"
        yield Fault("spec.externalSubnet", message, yields=True)
    elif spec.external_subnet and reader.query(subnet_view, spec.external_subnet) is None:
        message = f"subnet {spec.external_subnet} does not exist or is not valid: create it, or name another one"
        yield Fault("spec.externalSubnet", message, waits=True)


def _platform_faults(spec: NetworkClassSpec) -> Iterator[Fault]:
    if spec.platform is None:
        return
    if not (spec.platform.nodes or spec.platform.pods):
        yield Fault("spec.platform", "platform grants nothing: set pods or nodes", yields=True)
    for number, entry in enumerate(spec.platform.pods):
        field = f"spec.platform.pods[{number}]"
        namespaces = terms(entry.namespace_selector) if entry.namespace_selector is not None else NOTHING
        if namespaces == NOTHING or (entry.pod_selector is not None and terms(entry.pod_selector) == NOTHING):
            yield Fault(field, f"{field} can match no pod: correct its selectors")
        elif not any(map(_is_protected, namespaces)):
            message = f"any user who may create a namespace can join {field}: select by {_NAME_LABEL}"
            yield Fault(field, f"{message}, or by the label {PLATFORM}", yields=True)


def _is_protected(term: Term) -> bool:
    """Return whether only an administrator can make one more namespace satisfy a term."""
    if term.key == _NAME_LABEL:
        return term.operator == "In"
    return term.key.startswith("ovnbridge.io/") and term.operator in ("In", "Exists")


def report(reader: Reader, name: str) -> Iterator[Item]:
    """Yield the status and the warning of a class."""
    spec = reader.query(spec_of, name)
    if spec is None:
        return
    errors = reader.query(_errors, name)
    faults = errors or tuple(_external_subnet_faults(reader, spec))
    ready = Condition(type="Ready", status="True", reason="Valid")
    if faults:
        event = warning(_KIND, name, problems.INVALID if errors else "ExternalSubnetNotUsed", *faults)
        ready = Condition(type="Ready", status="False", reason=event.reason, message=presentable(event.message))
        yield event
    if doubts := tuple(_platform_faults(spec)):
        yield warning(_KIND, name, "InvalidPlatform", *doubts)
    pools = (PrefixPoolStatus(cidr=pool.cidr, used_percent=reader.get(POOL_USE, pool.cidr) or 0) for pool in spec.pools)
    limits = reader.query(limits_of, name)
    in_force = NetworkLimits(**msgspec.structs.asdict(limits)) if limits is not None else None
    status = NetworkClassStatus(conditions=(ready,), pools=tuple(pools), limits=in_force)
    yield Status(_KIND, name, status, after_commit=False)
