"""The nftables table of an egress gateway's pod, as docs/guide/egress-gateway.md describes its effect."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from ovnbridge.egress.rules import Links, table
from ovnbridge.model.egress_plan import Bgp, Evpn, Plan, Side

INTERNAL = Side(addresses=("10.0.0.2", "fd00::2"), cidrs=("10.0.0.0/24", "fd00::/64"), gateways=("10.0.0.1", "fd00::1"))
EXTERNAL = Side(addresses=("192.0.2.2",), cidrs=("192.0.2.0/24",), gateways=("192.0.2.1",))
PLAN = Plan(internal=INTERNAL, external=EXTERNAL)
EVPN = Evpn(vni=1, route_targets=("1:1",), endpoint="192.0.2.2")
BGP = Bgp(local_as=1, neighbour_as=2, neighbours=("192.0.2.1",), router_id="192.0.2.2", prefixes=(), evpn=EVPN)
MASQUERADE = 'iifname "eth0" oifname "net1" masquerade fully-random'


def chain(plan, name):
    body = table(plan, Links("eth0", "net1")).partition(f"chain {name} ")[2]
    return body.partition("\n}")[0].splitlines()[1:]


@pytest.mark.parametrize(
    ("change", "rules"),
    [
        ({}, [MASQUERADE]),
        ({"routed": ("10.1.0.0/24",)}, ["ip saddr @routed4 return", MASQUERADE]),
        (
            {"bgp": BGP},
            [
                'iifname "eth0" oifname "br-vpn" snat ip to 10.0.0.2 fully-random',
                'iifname "eth0" oifname "br-vpn" snat ip6 to fd00::2 fully-random',
            ],
        ),
    ],
    ids=["snat", "routed", "evpn"],
)
def test_every_source_that_is_not_routed_is_translated(change, rules):
    assert chain(replace(PLAN, **change), "postrouting") == rules
