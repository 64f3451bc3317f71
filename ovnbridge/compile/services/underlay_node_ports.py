"""Gives the switches without a router port their own load balancers for node ports with `externalTrafficPolicy: Local`.

A pod on such a switch sends every packet for another subnet to its physical gateway, which has no route to overlay
pods. So the switch must not translate a node port to an overlay endpoint: the packet has to reach the node, which does
that. The switch must translate the port to an underlay endpoint, whose reply would bypass the node.

For example, node2 has the endpoints 10.16.0.2 (overlay) and 172.31.0.130 (underlay). The other switches lead node2's
port to both, and these switches to the second. Without the second, they have no entry for the port.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

import msgspec

from ovnbridge.compile.options import options
from ovnbridge.compile.subnets.view import SubnetView, subnet_view, subnets_of_vpc
from ovnbridge.compile.vpcs.load_balancers import OtherBalancer
from ovnbridge.engine.items import Item, Member
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.model import address

_PURPOSE: Final = "underlay-node-ports"


def counterpart(balancer: OtherBalancer) -> OtherBalancer:
    """Return the load balancer that takes the place of one for node ports on a switch without a router port."""
    return balancer._replace(purpose=_PURPOSE)


def items(reader: Reader, balancer: OtherBalancer, entries: Iterable[Member]) -> Iterator[Item]:
    """Yield the counterpart of a load balancer, with those of its entries that have underlay endpoints."""
    if not reader.query(_has_switch_without_router):
        return
    underlay_balancer = counterpart(balancer)
    yield underlay_balancer.row(reader)
    cidrs = reader.query(_underlay_cidrs)
    for entry in entries:
        backends = [backend for backend in str(entry.entry).split(",") if _is_in(cidrs, backend)]
        if backends:
            yield msgspec.structs.replace(entry, key=underlay_balancer.name, entry=",".join(backends))


def _is_in(cidrs: Iterable[str], backend: str) -> bool:
    host = backend.rpartition(":")[0].strip("[]")
    return any(address.contains(cidr, host) for cidr in cidrs)


@memoised
def _has_switch_without_router(reader: Reader) -> bool:
    return any(not view.needs_router for view in _views(reader))


@memoised
def _underlay_cidrs(reader: Reader) -> tuple[str, ...]:
    """Return the CIDRs whose gateway is not the default VPC's router."""
    return tuple(view.cidr_block for view in _views(reader) if not view.logical)


def _views(reader: Reader) -> Iterator[SubnetView]:
    for name in reader.query(subnets_of_vpc, options(reader).cluster_router):
        view = reader.query(subnet_view, name)
        if view is not None and view.is_ovn:
            yield view
