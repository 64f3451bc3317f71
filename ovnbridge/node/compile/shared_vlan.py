"""Drops the neighbour advertisements with which a router port answers for the EIPs of another subnet on its VLAN.

OVN answers for a NAT address on every port of a router, and no ACL applies to neighbour discovery. Each subnet has its
own patch port in the provider bridge, so a flow there can tell the wrong answers from the right one. The controller
names the CIDRs in the Subnet's annotation `FOREIGN_EIPS`, and adds the address of an isolated U2O router.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.engine.feature import Feature
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.engine.world import filtered_index
from ovnbridge.model.address import prefixes
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.crd.underlay import Vlan
from ovnbridge.model.names import FOREIGN_EIPS
from ovnbridge.node.compile.provider_network import PATCH_PORTS, ProviderBridge, network_and_tag
from ovnbridge.node.compile.rows import bridge_flow
from ovnbridge.node.compile.subnets import family
from ovnbridge.node.names import localnet_patch_port

_ADVERTISEMENT: Final = "icmp6,icmp_type=136,icmp_code=0"


def _subnet(reader: Reader, name: str) -> Iterator[Item]:
    subnet = reader.get(Subnet, name)
    if subnet is None or not subnet.metadata.annotation(FOREIGN_EIPS):
        return
    vlan = reader.get(Vlan, subnet.spec.vlan)
    bridge = reader.get(ProviderBridge, network_and_tag(vlan)[0]) if vlan is not None else None
    patch = reader.get(PATCH_PORTS, localnet_patch_port(name))
    if bridge is None or not patch:
        return
    for cidr in prefixes(subnet.metadata.annotation(FOREIGN_EIPS)):
        if family(cidr) == "6":
            match = f"in_port={patch},{_ADVERTISEMENT},nd_target={cidr}"
            yield bridge_flow(bridge.name, f"table=0,priority=110,{match},actions=drop")


_SUBNETS: Final = filtered_index(
    "subnets-with-foreign-eips", "Subnet", lambda subnet: subnet.metadata.annotation(FOREIGN_EIPS)
)
FEATURE: Final = Feature(
    name="shared-vlan",
    indexes=(_SUBNETS,),
    units=(Unit("shared-vlan", "Subnet", _subnet, lambda reader: reader.any(_SUBNETS.name, "")),),
)
