"""The doctor's check for VPCs into which the hosts of a physical network can route."""

from __future__ import annotations

from collections.abc import Iterator

from ovnbridge.model.names import DEFAULT_ISOLATION, ISOLATION, ROUTED_VPCS
from ovnbridge.operations.findings import Facts, Finding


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
