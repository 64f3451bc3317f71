"""On unpatched OVN a static route by source takes only the packets that no route by destination takes."""

from __future__ import annotations

import pytest

from tests.support.cluster import Json, subnet, vpc
from tests.support.trace import OUTSIDE, Ovn, at, cluster_of, needs_ovn

pytestmark = needs_ovn


def by_source(cidr: str, hop: str) -> Json:
    return {"policy": "policySrc", "cidr": cidr, "nextHopIP": hop}


@pytest.mark.parametrize("default_route", [False, True])
def test_destinations_come_before_sources(ovn: Ovn, default_route: bool) -> None:
    routes = [
        by_source("10.50.1.0/24", "10.70.0.11"),
        by_source("10.50.1.12", "10.70.0.12"),
        by_source("fd50::/112", "fd70::11"),
        {"cidr": "172.16.0.0/12", "nextHopIP": "10.70.0.13"},
        *([{"cidr": "0.0.0.0/0", "nextHopIP": "10.70.0.13"}] if default_route else []),
    ]
    cluster_of(
        ovn,
        vpc("v1", staticRoutes=routes),
        subnet("s1", cidrBlock="10.50.1.0/24,fd50::/112", vpc="v1"),
        subnet("wide", cidrBlock="10.60.0.0/16,fd60::/64", vpc="v1"),
        subnet("gateways", cidrBlock="10.70.0.0/24,fd70::/112", vpc="v1"),
        at("a", "s1", "10.50.1.11,fd50::11"),
        at("b", "s1", "10.50.1.12,fd50::12"),
        at("c", "wide", "10.60.0.11,fd60::11"),
        *(at(f"gw{n}", "gateways", f"10.70.0.1{n},fd70::1{n}") for n in (1, 2, 3)),
    )
    assert ovn.trace("a.app", "10.60.0.11").reaches("c.app")
    assert ovn.trace("a.app", "fd60::11").reaches("c.app")
    assert ovn.trace("b.app", "10.60.0.11").reaches("c.app")
    assert ovn.trace("a.app", "172.16.0.1").reaches("gw3.app")
    assert ovn.trace("a.app", OUTSIDE).reaches("gw1.app")
    assert ovn.trace("a.app", "2001:db8::1").reaches("gw1.app")
    assert ovn.trace("b.app", OUTSIDE).reaches("gw2.app")
    assert ovn.trace("c.app", OUTSIDE).ports == (("gw3.app",) if default_route else ())
