"""The network and broadcast addresses of a subnet's previous CIDR, which running pods still treat as such.

A pod's interface keeps its prefix for as long as the pod runs. In a /30 that became a /29, its fourth address is the
broadcast address of the pods from before, and they cannot talk to whoever has it: it is not given by chance until they
are gone. `compile/pods/pod.py` notes the old CIDR on such pods, the doctor names them.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache
from typing import Final

from ovnbridge.compile.subnets.view import subnet_view
from ovnbridge.compile.workloads.networks import DEFAULT_NETWORK, NETWORKS, allocated_providers
from ovnbridge.engine.reader import Reader
from ovnbridge.engine.world import Catalogue
from ovnbridge.model import address
from ovnbridge.model.kube import Pod
from ovnbridge.model.names import NODE_ALLOCATED, OVN_PROVIDER, annotation

CONNECTED_CIDR: Final = "connected_cidr"
"""Suffix of the annotation of a running pod whose subnet has another cidrBlock by now: the one that it started with."""


def borders(reader: Reader, subnet: str) -> frozenset[str]:
    """IPv4 addresses of a subnet that some of its running pods cannot talk to (memoised question)."""
    view = reader.query(subnet_view, subnet)
    if view is None:
        return frozenset()
    found = frozenset[str]().union(*map(of, reader.by("pod-cidr", subnet)))
    return frozenset(text for text in found if address.contains(view.cidr_block, text)) - of(view.cidr_block)


@lru_cache(maxsize=1024)
def of(cidr_block: str) -> frozenset[str]:
    """The network's own addresses of an IPv4 CIDR: IPv6 has no broadcast. Empty for what cannot be read."""
    if not address.protocol(cidr_block):
        return frozenset()
    nets = [net for net in address.networks(cidr_block) if net.version == 4 and net.num_addresses > 2]
    return frozenset(str(end) for net in nets for end in (net.network_address, net.broadcast_address))


def outgrown(told: Mapping[str, str], provider: str, cidr_block: str) -> dict[str, str]:
    """The annotation for a pod that runs with a CIDR that its subnet had before, if it has other borders."""
    before, key = told.get(annotation("cidr", provider), ""), annotation(CONNECTED_CIDR, provider)
    if before == cidr_block or key in told or told.get(annotation("allocated", provider)) != "true":
        return {}
    return {key: before} if of(before) - of(cidr_block) else {}


def _cidrs(pod: Pod) -> list[tuple[str, str]]:
    """(subnet, cidrBlock) of a pod's interfaces, as they are and as its subnet was last told to it."""
    notes = pod.metadata.annotations or {}
    if NETWORKS in notes or DEFAULT_NETWORK in notes:
        providers = allocated_providers(notes)
    else:  # as nearly all
        providers = (OVN_PROVIDER,) if notes.get(NODE_ALLOCATED) == "true" else ()
    found: list[tuple[str, str]] = []
    for provider in providers:
        subnet = notes.get(annotation("logical_switch", provider), "")
        for suffix in ("cidr", CONNECTED_CIDR):
            cidr_block = notes.get(annotation(suffix, provider), "")
            if subnet and cidr_block:
                found.append((subnet, cidr_block))
    return found


INDEXES = (Catalogue("pod-cidr", "Pod", _cidrs),)
