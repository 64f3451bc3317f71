"""Finds out whether a VPC uses NAT, and on which external subnets."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final

from ovnbridge.compile.lease import eip_addresses
from ovnbridge.compile.options import options
from ovnbridge.engine.feature import Fact
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import Catalogue, Index
from ovnbridge.model.crd.loadbalancer import RouterLBRule
from ovnbridge.model.crd.ovn_nat import OvnDnatRule, OvnFip, OvnSnatRule
from ovnbridge.model.ovn import Key

_EIPS: Final = "eips-by-vpc"
_NAT_ROWS: Final = Index("nat-rows-by-router", "NatRowRouter", lambda router: (router,))
"""The World table has the router of each NAT row. The annotations of pods have no other record."""


@memoised
def uses_nat(reader: Reader, vpc: str) -> bool:
    """Return whether a VPC has a NAT rule, a RouterLBRule or a translated pod."""
    return reader.any(_EIPS, vpc) or reader.any(_NAT_ROWS.name, vpc)


@memoised
def uses_subnet(reader: Reader, vpc: str, subnet: str) -> bool:
    """Return whether a VPC may translate to an address of an external subnet."""
    opts = options(reader)
    pods_can_use_it = (vpc, subnet) == (opts.cluster_router, opts.external_gateway_switch)
    if pods_can_use_it and reader.any(_NAT_ROWS.name, vpc):
        return True
    leases = (reader.query(eip_addresses, name) for name in reader.by(_EIPS, vpc))
    return any(lease is not None and lease.subnet == subnet for lease in leases)


def _eip_of_rule(rule: OvnFip | OvnSnatRule | OvnDnatRule) -> Iterable[tuple[str, str]]:
    return [(rule.status.vpc, rule.spec.ovn_eip)] if rule.status.vpc else []


def _eip_of_balancer(rule: RouterLBRule) -> Iterable[tuple[str, str]]:
    return [(rule.spec.vpc, rule.spec.ovn_eip)] if rule.spec.ovn_eip else []


def _router_of_row(uuid: str, key: Key, _row: Mapping[str, Any]) -> tuple[str, str]:
    return uuid, str(key[0])


INDEXES: Final[tuple[Index | Catalogue, ...]] = (
    *(Catalogue(_EIPS, kind.__name__, _eip_of_rule) for kind in (OvnFip, OvnSnatRule, OvnDnatRule)),
    Catalogue(_EIPS, RouterLBRule.__name__, _eip_of_balancer),
    _NAT_ROWS,
)
FACTS: Final = (Fact("NAT", _NAT_ROWS.table, _router_of_row),)
