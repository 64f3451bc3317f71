"""The doctor's checks for settings that ovnbridge does not implement and for the limits of a cluster's size."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import Final

from ovnbridge.compile.policies import match_names
from ovnbridge.compile.vpcs import tunnel_keys
from ovnbridge.model import unsupported
from ovnbridge.operations.findings import Facts, Finding

REASONS: Final = (f"{unsupported.REASON}: ", f"{tunnel_keys.REASON}: ", f"{match_names.REASON}: ")
"""Prefixes of warnings that have their own check. They do not mean that the controller rejected the object."""
LARGE_CLUSTER: Final = 3000
"""The number of ports from which the large layout is advised."""
LARGE_SUBNET: Final = 5000
"""The number of ports from which the deletion of one costs every node about 0.1 s of CPU."""


def unsupported_settings(facts: Facts) -> Iterator[Finding]:
    """Report each unsupported setting once, with all objects that have it."""
    for obstacle in facts.obstacles:
        objects = tuple(f"{obstacle.kind} {key}" for key in obstacle.objects) or (obstacle.kind,)
        yield Finding("not-supported", "note", objects, f"{obstacle.setting}: {obstacle.effect}", obstacle.advice)


def tunnel_keys_low(facts: Facts) -> Iterator[Finding]:
    """Report switches and clusters that have used most of their tunnel keys."""
    prefix = f"{tunnel_keys.REASON}: "
    for (kind, key), warnings in sorted(facts.warnings.items()):
        for text in (text for text in warnings if text.startswith(prefix)):
            message, _, action = text.removeprefix(prefix).partition(". ")
            yield Finding("tunnel-keys-low", "warning", (f"{kind} {key}",), message, action)


def cluster_size(facts: Facts) -> Iterator[Finding]:
    """Report sizes at which OVN becomes slow, and the setting that helps."""
    ports = len(facts.ports())
    if ports >= LARGE_CLUSTER and not facts.options.large:
        message = f"NB has {ports} ports in the standard layout, in which each change costs OVN more CPU"
        action = "Set the chart value ovnbridge.nbLayout to large. See docs/operations/sizing.md"
        yield Finding("cluster-size", "note", ("Vpc " + facts.options.cluster_router,), message, action)
    for switch, count in sorted(Counter(facts.switches.values()).items()):
        if count >= LARGE_SUBNET:
            message = f"the subnet has {count} ports, and every node processes all of them again when one is deleted"
            action = "Divide its namespaces among several subnets. See docs/operations/sizing.md"
            yield Finding("cluster-size", "note", (f"Subnet {switch}",), message, action)
