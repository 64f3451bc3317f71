"""Makes a VPC's router translate the fragmented UDP replies of its load balancers' backends.

OVN recognises a backend's reply by its source port, and Open vSwitch sees no ports in a fragment. For a VIP without a
port, OVN sends every packet of the backend to the connection tracker, which reassembles and translates it. So one more
load balancer lists all UDP backends under such a VIP. No packet has that address.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.compile import rows
from ovnbridge.compile.nat import balancers
from ovnbridge.engine.items import Item, Member
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.model import address
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.ovn import Ref

MARK: Final = "fragments-of-vpc"
_UNUSED_VIPS: Final = {4: "0.0.0.1", 6: "100::"}
"""Addresses of "this network" (RFC 1122) and of the discard prefix (RFC 6666)."""


def _balancer(reader: Reader, vpc: str) -> Iterator[Item]:
    backends = balancers.udp_backends(reader, vpc)
    if not backends or reader.get(Vpc, vpc) is None:
        return
    vips = {}
    for version, vip in _UNUSED_VIPS.items():
        if hosts := sorted(host for host in backends if address.family(host) == version):
            vips[vip] = ",".join(hosts)
    # An OvnDnatRule's load balancer has the rule's name, in which `_` cannot occur.
    name = f"fragments_{vpc}"
    yield rows.load_balancer(name, "udp", {"neighbor_responder": "none"}, {MARK: vpc}, complete=False, vips=vips)
    yield Member("Logical_Router", vpc, "load_balancer", Ref("Load_Balancer", name))


UNIT: Final = Unit("udp-fragments", "Vpc", _balancer)
