"""The doctor's checks of VPCs and tenant networks. Their conditions and events are reported like those of any kind."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.compile.tenants.existing import GENERATED_KINDS
from ovnbridge.model import address
from ovnbridge.model.names import DEFAULT_ISOLATION, ISOLATION, ROUTED_VPCS, abridged
from ovnbridge.model.network_limits import CLASS_LIMITS, LIMITS
from ovnbridge.model.tenant_objects import CLASS_NAME, NAMESPACE_LABEL, REQUIRED, Owner, owner_of
from ovnbridge.operations.findings import Facts, Finding

_FULL_PERCENT: Final = 90
_POD_SECURITY: Final = "pod-security.kubernetes.io/enforce"


def pools_nearly_full(facts: Facts) -> Iterator[Finding]:
    """Report classes in which every pool of a family is at least 90 % in use."""
    for name, network_class in sorted(facts.all("NetworkClass").items()):
        for version in (4, 6):
            pools = [pool for pool in network_class.status.pools if address.family(pool.cidr) == version]
            if pools and all(pool.used_percent >= _FULL_PERCENT for pool in pools):
                message = ", ".join(f"{pool.used_percent} % of {pool.cidr} is in use" for pool in pools)
                yield Finding("pool-nearly-full", "warning", (f"NetworkClass {name}",), message, "add a pool")


def generated_objects(facts: Facts, key: str) -> list[str]:
    """Name the objects that a TenantNetwork has."""
    return _objects_of(facts, Owner(key, facts.all("TenantNetwork")[key].metadata.uid))


def _objects_of(facts: Facts, owner: Owner) -> list[str]:
    objects = ((kind, name, value) for kind in GENERATED_KINDS for name, value in facts.all(kind).items())
    return sorted(f"{kind} {name}" for kind, name, value in objects if owner_of(value) == owner)


def deleted_networks(facts: Facts) -> Iterator[Finding]:
    """Report each deleted TenantNetwork whose Vpc still exists."""
    for name, vpc in sorted(facts.all("Vpc").items()):
        owner = owner_of(vpc)
        if owner is not None and owner.key not in facts.all("TenantNetwork"):
            remaining = _objects_of(facts, owner)[:5]
            message = f"the network is deleted, and these objects remain: {', '.join(remaining)}"
            action = f"delete its pods and machines, or create it again: see `kubectl describe vpc {name}`"
            yield Finding("stuck-deletion", "warning", (f"TenantNetwork {owner.key}", *remaining), message, action)


def exposed_vpcs(facts: Facts) -> Iterator[Finding]:
    """Report each VPC that is not isolated and does not say that it is routed."""
    for vpc, subnets in sorted(facts.exposures.items()):
        message = f"any host on subnet {', '.join(subnets)} can route to every pod of the VPC"
        action = (
            f"annotate the Vpc with {ISOLATION}=true, or with false if hosts are meant to route to it;"
            f" {DEFAULT_ISOLATION}=true on Vpc {facts.options.cluster_router} isolates all others,"
            f" except those that its annotation {ROUTED_VPCS} lists"
        )
        yield Finding("vpc-exposed", "warning", (f"Vpc {vpc}",), message, action)


def privileged_tenants(facts: Facts) -> Iterator[Finding]:
    """Report the tenants' namespaces whose labels admit pods with the host's network or with privileges."""
    generated = (vpc for vpc in facts.all("Vpc").values() if owner_of(vpc) is not None)
    members = {name for vpc in generated for name in vpc.spec.namespaces}
    subjects = []
    for name, namespace in sorted(facts.all("Namespace").items()):
        is_tenants = name in members or namespace.metadata.label(NAMESPACE_LABEL) == REQUIRED
        if is_tenants and namespace.metadata.label(_POD_SECURITY) not in ("baseline", "restricted"):
            subjects.append(f"Namespace {name}")
    if subjects:
        message = "a pod with the host's network or with privileges would be outside its tenant network"
        action = f"label the Namespace with {_POD_SECURITY}=baseline, unless another admission rule rejects such pods"
        yield Finding("tenant-privileged", "warning", tuple(subjects), message, action)


def unlimited_tenants(facts: Facts) -> Iterator[Finding]:
    """Report the classes that have networks without limits, as after an upgrade."""
    networks: dict[str, list[str]] = {}
    for vpc in facts.all("Vpc").values():
        owner = owner_of(vpc)
        if owner is not None and not (vpc.metadata.annotation(CLASS_LIMITS) or vpc.metadata.annotation(LIMITS)):
            networks.setdefault(vpc.metadata.annotation(CLASS_NAME), []).append(owner.key)
    for name, keys in sorted(networks.items()):
        message = (
            f"its networks have no limits, so one pod can use up a node's conntrack table: {abridged(sorted(keys))}"
        )
        patch = """'{"spec": {"limits": {}}}'"""
        action = f"give them the defaults: kubectl patch networkclass {name} --type=merge -p {patch}"
        yield Finding("tenant-unlimited", "warning", (f"NetworkClass {name}",), message, action)
