"""Decides which namespaces belong to a network: its own, and the guests that have joined it.

A guest needs three consents: the network lists it in `sharedWith`, its own TenantNetwork names the network in `join`,
and the class selects it. Either tenant can withdraw at any time. The class counts only at the moment of joining.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from ovnbridge.compile.indexes import SUBNETS_BY_NAMESPACE, SUBNETS_WITH_SELECTORS, VPCS_BY_NAMESPACE
from ovnbridge.compile.selector import matches
from ovnbridge.compile.subnets.spec import described
from ovnbridge.compile.tenants import classes, existing, problems
from ovnbridge.compile.tenants.existing import Network
from ovnbridge.compile.tenants.problems import ASK, Problem
from ovnbridge.compile.workloads import tenant_namespaces
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import Index
from ovnbridge.model.crd.tenant import Join, TenantNetwork, TenantNetworkSpec
from ovnbridge.model.kube import Namespace


class Membership(NamedTuple):
    """What a TenantNetwork with `join` gets. A guest whose edit is refused keeps what it has."""

    is_guest: bool = False
    is_primary: bool = False
    problem: Problem | None = None


def host_key(join: Join) -> str:
    """Return the key of the TenantNetwork that `join` names."""
    return f"{join.namespace}/{join.name}"


def _join_keys(network: TenantNetwork) -> tuple[str, ...]:
    join = network.spec.join
    return (f"{host_key(join)} {network.metadata.namespace}",) if join is not None else ()


JOINS: Final = Index("tenant-joins", existing.KIND, _join_keys)
"""The key includes the guest's namespace, so that an uninvited one causes no work for the network."""


def primary_problem(reader: Reader, network: TenantNetwork, vpc: str, field: str) -> Problem | None:
    """Return why a Vpc cannot have the first interfaces of the pods in a TenantNetwork's namespace."""
    namespace = network.metadata.namespace
    bound = reader.query(tenant_namespaces.tenant_vpc, namespace)
    if bound is not None and bound[0] == vpc:
        return None
    if tenant_namespaces.is_system(reader, namespace):
        message = f"the cluster needs the pods of namespace {namespace} in the default VPC: use another namespace"
        return problems.rejected(problems.NOT_PERMITTED, field, message)
    first = reader.query(tenant_namespaces.first_primary, namespace)
    if first not in ("", network.metadata.name):
        message = f"TenantNetwork {first} is this namespace's primary network: set primary on only one"
        return problems.rejected(problems.CONFLICT, field, message)
    if bound is not None:
        message = "the namespace is still in another tenant network: delete that, and the pods and machines in it"
        return problems.blocked(problems.CONFLICT, field, message)
    # The pods would leave the network that the administrator chose, and a Subnet that lists them would be invalid.
    if _is_bound_by_administrator(reader, namespace):
        message = f"a Vpc or Subnet of the administrator has namespace {namespace}: remove primary, or {ASK}"
        return problems.rejected(problems.NOT_PERMITTED, field, message)
    return None


def _is_bound_by_administrator(reader: Reader, name: str) -> bool:
    if reader.any(VPCS_BY_NAMESPACE, name) or reader.any(SUBNETS_BY_NAMESPACE, name):
        return True
    namespace = reader.get(Namespace, name)
    if namespace is None or reader.query(tenant_namespaces.requires_network, name):
        return False
    selecting = filter(None, (reader.query(described, subnet) for subnet in reader.by(SUBNETS_WITH_SELECTORS, "")))
    labels = namespace.metadata.all_labels()
    return any(matches(selector, labels) for subnet in selecting for selector in subnet.spec.namespace_selectors)


@memoised
def membership(reader: Reader, key: str) -> Membership:
    """Decide about a TenantNetwork with `join`."""
    guest = reader.query(existing.network_of, key)
    join = guest.resource.spec.join if guest is not None else None
    if guest is None or join is None or not guest.is_guest or guest.resource.metadata.deleting:
        return Membership()
    namespace = guest.resource.metadata.namespace
    invalid = _spec_problem(guest.resource, join)
    host = reader.query(existing.network_of, host_key(join))
    if host is None or namespace not in host.resource.spec.shared_with or join.namespace == namespace:
        # One message for both cases, so that a tenant cannot find out which networks another one has.
        message = (
            f"TenantNetwork {host_key(join)} does not exist or is not shared: its sharedWith must list {namespace}"
        )
        return Membership(problem=invalid or problems.blocked(problems.NOT_SHARED, "spec.join", message))
    if host.vpc is None:
        return Membership(problem=invalid or problems.pending(f"TenantNetwork {host.key} has no VPC yet"))
    has_joined = namespace in host.guests
    if not has_joined and (problem := invalid or _admission_problem(reader, host, namespace)):
        return Membership(problem=problem)
    if not join.primary:
        return Membership(is_guest=True, problem=invalid)
    if host.vpc.spec.default_subnet:
        problem = primary_problem(reader, guest.resource, host.vpc.metadata.name, "spec.join.primary")
    else:
        message = f"TenantNetwork {host.key} has no primary subnet: set join.primary to false"
        problem = problems.blocked(problems.NOT_SHARED, "spec.join.primary", message)
    return Membership(has_joined or problem is None, problem is None, invalid or problem)


def _spec_problem(guest: TenantNetwork, join: Join) -> Problem | None:
    if join.namespace == guest.metadata.namespace:
        message = "join names this namespace, whose pods already use its networks: name another namespace"
    elif guest.spec != TenantNetworkSpec(join=join):
        message = "join excludes all other fields, because the other network decides them: remove them"
    else:
        return None
    return problems.rejected(problems.INVALID, "spec.join", message)


def _admission_problem(reader: Reader, host: Network, namespace: str) -> Problem | None:
    """Return why a network takes no new guest, or not this one."""
    if host.resource.metadata.deleting:
        return problems.blocked(problems.NOT_SHARED, "spec.join", f"TenantNetwork {host.key} is being deleted")
    spec = reader.query(classes.permitted, host.class_name, namespace)
    if isinstance(spec, Problem):
        if spec.reason != problems.NOT_PERMITTED:
            return spec
        message = f"namespace {namespace} may not use NetworkClass {host.class_name} of that network: {ASK}"
        return problems.rejected(problems.NOT_PERMITTED, "spec.join", message)
    if len(host.resource.spec.shared_with) >= spec.max_namespaces:
        message = f"TenantNetwork {host.key} is shared with more namespaces than its class allows: ask its owner"
        return problems.blocked(problems.NOT_PERMITTED, "spec.join", message)
    return None


def guests_of(reader: Reader, network: Network) -> Iterator[tuple[str, bool]]:
    """Yield each namespace that joins a network, and whether its pods have their first interface there."""
    for namespace in sorted(set(network.resource.spec.shared_with)):
        decisions = [reader.query(membership, key) for key in reader.by(JOINS.name, f"{network.key} {namespace}")]
        if any(decision.is_guest for decision in decisions):
            yield namespace, any(decision.is_primary for decision in decisions)


def sharing_problems(reader: Reader, network: Network) -> Iterator[Problem]:
    """Yield the problems of `sharedWith`."""
    invited = network.resource.spec.shared_with
    if network.resource.metadata.namespace in invited:
        yield problems.rejected(problems.INVALID, "spec.sharedWith", "sharedWith lists this namespace: remove it")
    spec = reader.query(classes.spec_of, network.class_name) if set(invited) - set(network.guests) else None
    if spec is not None and len(invited) >= spec.max_namespaces:
        limit = f"NetworkClass {network.class_name} has maxNamespaces {spec.max_namespaces}"
        message = f"{limit}: list at most {spec.max_namespaces - 1} in sharedWith"
        yield problems.rejected(problems.NOT_PERMITTED, "spec.sharedWith", message)
