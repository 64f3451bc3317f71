"""Rejects a new Vpc whose load balancers could have the names of another Vpc's.

A Vpc has the load balancer `vpc-NAME-tcp-load`, and on demand others such as `vpc-NAME-eips-tcp-load`. The Vpcs `a` and
`a-eips` would therefore share a row, and with it their VIPs. A Vpc that the controller has accepted stays in use.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from ovnbridge.compile.options import options
from ovnbridge.engine.feature import Feature
from ovnbridge.engine.items import Fault
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import Index
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.names import FINALIZER

_PURPOSE: Final = re.compile(r"router|outer|eips|eipservices|(underlay-)?node-ports|affinity-\d+|near[46]|shard\d+")
"""What `vpcs/load_balancers.py` puts between a VPC's name and the protocol."""


def _shorter_names(name: str) -> Iterator[str]:
    """Yield the names of the VPCs that can have a load balancer with the name of this VPC's."""
    for position, character in enumerate(name):
        if character == "-" and _PURPOSE.fullmatch(name, position + 1):
            yield name[:position]


_LONGER: Final = Index("vpcs-by-shorter-name", "Vpc", lambda vpc: tuple(_shorter_names(vpc.metadata.name)))


@memoised
def _rank(reader: Reader, name: str) -> tuple[bool, str, str] | None:
    """Return whether a Vpc is new, its age and its name. The smallest rank wins."""
    vpc = reader.get(Vpc, name)
    if vpc is None:
        return None
    is_new = FINALIZER not in (vpc.metadata.finalizers or ()) and not vpc.status.router
    return is_new, vpc.metadata.creation_timestamp, name


@memoised
def fault(reader: Reader, name: str) -> Fault | None:
    """Return the error of a new Vpc that does not get the names of its load balancers."""
    others = [*_shorter_names(name), *reader.by(_LONGER.name, name)]
    own = reader.query(_rank, name) if others else None
    if own is None or not own[0] or name == options(reader).cluster_router:
        return None
    for other in others:
        rank = reader.query(_rank, other)
        if rank is not None and (rank < own or other == options(reader).cluster_router):
            balancer = f"vpc-{max(name, other, key=len)}-tcp-load"
            message = f"the load balancer name {balancer} is already used by vpc {other}: rename one of them"
            return Fault("metadata.name", message)
    return None


FEATURE: Final = Feature(name="balancer-names", indexes=(_LONGER,))
