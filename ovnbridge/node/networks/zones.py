"""Divides a VPC's limit of conntrack entries among its zones on this node.

**The problem.** OVN gives each port, switch and router a zone, and the datapath can only limit single zones. The same
limit for each would multiply with the pods. An equal part for each would starve one busy pod among many idle ones.

**The invariant.** The limits of a VPC's zones add up to the VPC's limit. Each zone keeps the entries that it has. The
rest is divided again and again, and a busy zone gets more of it.

**Example.** The limit is 1,000, and two pods have 600 and 0 entries. Half of the other 400 is the weight of each, to
which a pod adds its own entries. So the weights are 800 and 200, and the limits become 920 and 80.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from ovnbridge.model.cluster_access import link_switch
from ovnbridge.model.numbers import is_whole
from ovnbridge.node.compile.networks import LocalPort, Network
from ovnbridge.node.ovs import appctl

_PREFIX: Final = "ct-zone-"
_LINE: Final = re.compile(r"zone=(\d+),limit=(\d+),count=(\d+)")
_POD_WEIGHT: Final = 4
"""Most connections are in the zones of pods. Those of switches and routers are needed only for NAT."""


class Use(NamedTuple):
    """The limit of a zone, and its entries."""

    limit: int
    entries: int


def numbers(bridge_ids: Mapping[str, str]) -> dict[str, int]:
    """Return the zones by OVN's name for them, from the external_ids of the integration bridge."""
    found = ((key, text) for key, text in bridge_ids.items() if key.startswith(_PREFIX) and is_whole(text))
    return {key.removeprefix(_PREFIX): int(text) for key, text in found}


def of_network(network: Network, ports: Iterable[LocalPort], zones: Mapping[str, int]) -> dict[int, int]:
    """Return the weight of each zone that a VPC has on this node."""
    link = link_switch(network.vpc)
    weights = {f"{name}_{kind}": 1 for name in (network.vpc, link, *network.subnets) for kind in ("dnat", "snat")}
    weights[link] = 1
    weights |= {port.logical_port: _POD_WEIGHT for port in ports}
    # Zone 0 is the host's, which an administrator can make a router use.
    return {zones[name]: weight for name, weight in weights.items() if zones.get(name)}


def divided(limit: int, weights: Mapping[int, int], entries: Mapping[int, int]) -> dict[int, int]:
    """Return the limit of each zone. It is at least 1, because the datapath takes 0 for no limit."""
    used = {zone: entries.get(zone, 0) for zone in weights}
    total = sum(used.values())
    free = limit - total
    if free <= 0:
        return {zone: max(count * limit // total, 1) for zone, count in used.items()}
    all_weights = sum(weights.values())
    claims = {zone: count + free * weights[zone] / all_weights for zone, count in used.items()}
    return {zone: max(used[zone] + int(free * claim / limit), 1) for zone, claim in claims.items()}


async def read() -> dict[int, Use]:
    """Return the zones that have a limit. Raises OSError."""
    found = _LINE.findall(await appctl("dpctl/ct-get-limits"))
    return {int(zone): Use(int(limit), int(entries)) for zone, limit, entries in found}


async def write(limits: Mapping[int, int], removed: Iterable[int] = ()) -> None:
    """Set the limits of some zones, and remove those of others. Raises OSError."""
    if gone := ",".join(map(str, removed)):
        await appctl("dpctl/ct-del-limits", f"zone={gone}")
    if limits:
        await appctl("dpctl/ct-set-limits", *(f"zone={zone},limit={limit}" for zone, limit in limits.items()))
