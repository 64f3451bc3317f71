"""Tracks the network and broadcast addresses of a subnet's previous CIDR while running pods still use that CIDR.

A pod keeps its prefix length for as long as it runs. If a /30 grows to a /29, the older pods still treat the fourth
address as broadcast and cannot reach a pod that has it. Dynamic allocation skips such addresses until those pods are
gone. `annotations.py` records the old CIDR on the pod, and `doctor` lists the affected pods.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache
from typing import Final

from ovnbridge.compile.subnets.view import subnet_view
from ovnbridge.compile.workloads.networks import DEFAULT_NETWORK, NETWORKS, allocated_providers
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import Catalogue
from ovnbridge.model import address
from ovnbridge.model.kube import Pod
from ovnbridge.model.names import NODE_ALLOCATED, OVN_PROVIDER, annotation

CONNECTED_CIDR: Final = "connected_cidr"
"""Suffix of the annotation that stores the CIDR a pod started with, if the subnet's `cidrBlock` has changed since."""


@memoised
def borders(reader: Reader, subnet: str) -> frozenset[str]:
    """Return the IPv4 addresses of a subnet that some running pods treat as network or broadcast."""
    view = reader.query(subnet_view, subnet)
    if view is None:
        return frozenset()
    boundaries = frozenset[str]().union(*map(of, reader.by("pod-cidr", subnet)))
    inside = frozenset(text for text in boundaries if address.contains(view.cidr_block, text))
    return inside - of(view.cidr_block)


@lru_cache(maxsize=1024)
def of(cidr_block: str) -> frozenset[str]:
    """Return the IPv4 network and broadcast addresses of a `cidrBlock`. An invalid one has none."""
    if not address.protocol(cidr_block):
        return frozenset()
    nets = [net for net in address.networks(cidr_block) if net.version == 4 and net.num_addresses > 2]
    return frozenset(str(end) for net in nets for end in (net.network_address, net.broadcast_address))


def outgrown(told: Mapping[str, str], provider: str, cidr_block: str) -> dict[str, str]:
    """Return the `connected_cidr` annotation if the pod's CIDR and the subnet's differ in boundary addresses."""
    before = told.get(annotation("cidr", provider), "")
    key = annotation(CONNECTED_CIDR, provider)
    if before == cidr_block or key in told or told.get(annotation("allocated", provider)) != "true":
        return {}
    return {key: before} if of(before) - of(cidr_block) else {}


def _cidrs(pod: Pod) -> list[tuple[str, str]]:
    """Return the (subnet, cidrBlock) pairs in a pod's `cidr` and `connected_cidr` annotations."""
    annotations = pod.metadata.annotations or {}
    if NETWORKS in annotations or DEFAULT_NETWORK in annotations:
        providers = allocated_providers(annotations)
    else:  # Fast path for a pod with one network.
        providers = (OVN_PROVIDER,) if annotations.get(NODE_ALLOCATED) == "true" else ()
    pairs: list[tuple[str, str]] = []
    for provider in providers:
        subnet = annotations.get(annotation("logical_switch", provider), "")
        for suffix in ("cidr", CONNECTED_CIDR):
            cidr_block = annotations.get(annotation(suffix, provider), "")
            if subnet and cidr_block:
                pairs.append((subnet, cidr_block))
    return pairs


INDEXES = (Catalogue("pod-cidr", "Pod", _cidrs),)
