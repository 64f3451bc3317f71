"""The doctor's checks of tenant networks. Their conditions and events are reported like those of any kind."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.compile.tenants.existing import GENERATED_KINDS
from ovnbridge.model import address
from ovnbridge.model.tenant_objects import Owner, owner_of
from ovnbridge.operations.findings import Facts, Finding

_FULL_PERCENT: Final = 90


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
    owner = Owner(key, facts.all("TenantNetwork")[key].metadata.uid)
    objects = ((kind, name, value) for kind in GENERATED_KINDS for name, value in facts.all(kind).items())
    return sorted(f"{kind} {name}" for kind, name, value in objects if owner_of(value) == owner)
