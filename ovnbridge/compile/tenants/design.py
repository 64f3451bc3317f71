"""Joins the decisions about a TenantNetwork into its `Design`, which the three units of this package share."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final, NamedTuple

from ovnbridge.compile import delays
from ovnbridge.compile.tenants import classes, existing, members, peerings, problems, subnets, succession
from ovnbridge.compile.tenants.existing import Network
from ovnbridge.compile.tenants.problems import Problem
from ovnbridge.compile.tenants.subnets import NewSubnet
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.model import tenant_objects
from ovnbridge.model.cluster_access import IMPORTS
from ovnbridge.model.crd import tenant
from ovnbridge.model.crd.tenant import DEDICATED_EGRESS, DNS_LABEL, NO_EGRESS
from ovnbridge.model.crd.vpc import Vpc

_SERVICE_KEY: Final = re.compile(f"{DNS_LABEL}/{DNS_LABEL}")


class Egress(NamedTuple):
    """An egress mode. `Dedicated` has an external subnet."""

    mode: str = NO_EGRESS
    external_subnet: str = ""


class Design(NamedTuple):
    """What a network of its own must have now. The parts that `problems` refuse are as they are in force.

    - `primary`: the name of the primary Subnet, or "".
    - `namespaces`: those whose pods have their first interface in it.
    - `guests`: the namespaces that have joined, with or without their first interface.
    - `removed`: the entry names of the Subnets to delete when they are empty.
    """

    problems: tuple[Problem, ...] = ()
    new_subnets: tuple[NewSubnet, ...] = ()
    removed: tuple[str, ...] = ()
    primary: str = ""
    namespaces: tuple[str, ...] = ()
    guests: tuple[str, ...] = ()
    egress: Egress = Egress()
    imports: tuple[str, ...] = ()


@memoised
def design_of(reader: Reader, key: str) -> Design:
    """Return the design of a TenantNetwork. That of a guest is empty."""
    network = reader.query(existing.network_of, key)
    if network is None or network.is_guest:
        return Design()
    design = _requested_design(reader, network)
    if not delays.is_delayed(reader, existing.KIND, key):
        return design
    return _without_costly_changes(network, design, delays.message(reader, existing.KIND, key))


def _without_costly_changes(network: Network, design: Design, message: str) -> Design:
    """Keep the subnets and the egress that are in force. The end of egress does not wait."""
    egress = design.egress if design.egress.mode == NO_EGRESS else _egress_in_force(network)
    kept = design._replace(new_subnets=(), removed=(), egress=egress)
    if kept == design and network.vpc is not None:
        return design
    if any(new.entry.primary for new in design.new_subnets):
        kept = kept._replace(primary=_primary_in_force(network) or design.primary)
    return kept._replace(problems=(*design.problems, problems.pending(message, delays.REASON)))


def _requested_design(reader: Reader, network: Network) -> Design:
    key = network.key
    spec = network.resource.spec
    found = list(_identity_problems(reader, network))
    if found and network.vpc is None:
        return Design(tuple(found))
    decided = subnets.Subnets((), "", ()) if found else subnets.decide(reader, network)
    egress = _egress_in_force(network) if found else _egress(reader, network)
    found += decided.problems
    listed = {entry.name for entry in spec.subnets}
    # If the spec has an error, a missing entry may be one too, so no subnet is removed. Waiting is no error.
    is_sound = all(problem.fault.yields or problem.fault.waits for problem in found)
    removed = tuple(name for name in network.subnets if name not in listed) if is_sound else ()
    if isinstance(egress, Problem):
        found.append(egress)
        egress = _egress_in_force(network)
    found += [*_import_problems(reader, network), *members.sharing_problems(reader, network)]
    found += peerings.spec_problems(reader, network)

    primary = tenant_objects.subnet_name(key, decided.primary) if decided.primary else _primary_in_force(network)
    new_subnets = decided.new
    guests = dict(members.guests_of(reader, network))
    namespaces = [namespace for namespace, is_primary in guests.items() if is_primary and primary]
    if primary:
        if problem := members.primary_problem(reader, network.resource, tenant_objects.vpc_name(key), "spec.subnets"):
            found.append(problem)
            new_subnets = tuple(new for new in new_subnets if not new.entry.primary)
            primary = _primary_in_force(network)
        else:
            namespaces.append(network.resource.metadata.namespace)
    return Design(
        problems=tuple(dict.fromkeys(found)),
        new_subnets=new_subnets,
        removed=removed,
        primary=primary,
        namespaces=tuple(sorted(namespaces)),
        guests=tuple(guests),
        egress=egress,
        imports=tuple(key for key in filter(_SERVICE_KEY.fullmatch, spec.imports) if _may_import(reader, network, key)),
    )


def _identity_problems(reader: Reader, network: Network) -> Iterator[Problem]:
    """Yield the problems for which the rest of the spec is not examined."""
    spec = network.resource.spec
    name = network.resource.metadata.name
    if len(name) > tenant.MAX_NETWORK_NAME_LENGTH or "." in name:
        yield problems.rejected(problems.INVALID, "metadata.name", tenant.NAME_ADVICE)
    elif network.vpc is not None and (spec.join is not None or spec.class_name != network.class_name):
        message = f"the network has the class {network.class_name}, and can neither change it nor join another"
        yield problems.rejected(problems.INVALID, "spec.className", f"{message}: create another TenantNetwork")
    elif not spec.class_name:
        yield problems.rejected(problems.INVALID, "spec.className", "set className, or join")
    elif network.vpc is not None:
        if network.vpc.metadata.deleting:
            yield problems.pending(f"an administrator has deleted the network's Vpc: {problems.ASK}")
    elif reader.query(succession.predecessor, network.key):
        yield problems.pending("the network takes over the subnets of its predecessor")
    elif isinstance(refusal := existing.permit(reader, network), Problem):
        yield refusal
    elif reader.get(Vpc, vpc := tenant_objects.vpc_name(network.key)) is not None:
        message = f"a Vpc named {vpc} exists that is not this network's: use another name, or {problems.ASK}"
        yield problems.rejected(problems.CONFLICT, "metadata.name", message)


def _primary_in_force(network: Network) -> str:
    """Return the present primary Subnet. It stays that while it exists, unless another takes its place."""
    name = network.vpc.spec.default_subnet if network.vpc is not None else ""
    return name if any(subnet.metadata.name == name for subnet in network.subnets.values()) else ""


def _egress_in_force(network: Network) -> Egress:
    mode = network.recorded(tenant_objects.EGRESS)
    if mode != DEDICATED_EGRESS:
        return Egress(mode) if mode in tenant.EGRESS_MODES else Egress()
    external = network.vpc.spec.extra_external_subnets if network.vpc is not None else ()
    return Egress(mode, external[0]) if external else Egress()


def _egress(reader: Reader, network: Network) -> Egress | Problem:
    wanted = network.resource.spec.egress
    if wanted == NO_EGRESS:
        return Egress()
    in_force = _egress_in_force(network)
    if wanted == in_force.mode:
        return in_force
    spec = existing.permit(reader, network)
    if isinstance(spec, Problem):
        return spec
    if wanted not in spec.egress_modes:
        allowed = " or ".join(dict.fromkeys((NO_EGRESS, *spec.egress_modes)))
        message = f"NetworkClass {network.class_name} does not allow egress {wanted}: use {allowed}"
        return problems.rejected(problems.NOT_PERMITTED, "spec.egress", message)
    return Egress(wanted, spec.external_subnet if wanted == DEDICATED_EGRESS else "")


def _may_import(reader: Reader, network: Network, service: str) -> bool:
    return classes.allows_import(reader, network.class_name, network.recorded(IMPORTS), service)


def _import_problems(reader: Reader, network: Network) -> Iterator[Problem]:
    for number, text in enumerate(network.resource.spec.imports):
        if not _SERVICE_KEY.fullmatch(text):
            message = f"{text!r} in imports names no Service: write NAMESPACE/NAME"
            yield problems.rejected(problems.INVALID, f"spec.imports[{number}]", message)
        elif not _may_import(reader, network, text):
            message = f"NetworkClass {network.class_name} does not allow the import of {text}"
            field = f"spec.imports[{number}]"
            yield problems.rejected(problems.NOT_PERMITTED, field, f"{message}: remove it, or {problems.ASK}")
