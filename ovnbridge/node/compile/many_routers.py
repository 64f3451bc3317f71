"""Keeps four kinds of multicast away from an external switch that has too many routers for them.

OVN floods them to every router of a switch, and has no setting against that. Beyond 4,096 resubmits Open vSwitch drops
the frame for all receivers: also for the host, and for the other subnets of the VLAN. Flows in the provider bridge send
the frames to those receivers directly. The controller marks such a Subnet with the annotation `MANY_ROUTERS`.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.engine.feature import Feature
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader, Unit
from ovnbridge.engine.world import Index, filtered_index
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.crd.underlay import Vlan
from ovnbridge.model.names import MANY_ROUTERS
from ovnbridge.node.compile.provider_network import PATCH_PORTS, ProviderBridge, network_and_tag
from ovnbridge.node.compile.rows import bridge_flow
from ovnbridge.node.compile.underlay_addresses import PORT_NUMBERS
from ovnbridge.node.names import localnet_patch_port

_MULTICAST: Final = "dl_dst=01:00:00:00:00:00/01:00:00:00:00:00"
_FLOODED: Final = ("arp,arp_op=2", "icmp6,icmp_type=133", "icmp6,icmp_type=134", "icmp6,icmp_type=136")
"""ARP replies, router solicitations, router advertisements and neighbour advertisements."""
_UNDERLAYS: Final = filtered_index("subnets-with-vlan", "Subnet", lambda subnet: subnet.spec.vlan)
MARKED: Final = filtered_index(
    "subnets-with-many-routers", "Subnet", lambda subnet: subnet.metadata.annotation(MANY_ROUTERS) == "true"
)


def _bridge(reader: Reader, network: str) -> Iterator[Item]:
    bridge = reader.get(ProviderBridge, network)
    nic = reader.get(PORT_NUMBERS, bridge.port) if bridge is not None else None
    if bridge is None or not nic:
        return
    marked = _patch_ports(reader, MARKED, network)
    for tag, crowded in marked.items():
        others = _patch_ports(reader, _UNDERLAYS, network)[tag] - crowded
        # Open vSwitch skips the port on which the frame arrived.
        actions = ",".join(f"output:{port}" for port in ("LOCAL", nic, *sorted(others)))
        vlan = f"dl_vlan={tag}" if tag else "vlan_tci=0/0x1fff"
        for kind in _FLOODED:
            yield bridge_flow(bridge.name, f"table=0,priority=10,{vlan},{_MULTICAST},{kind},actions={actions}")


def _patch_ports(reader: Reader, index: Index, network: str) -> dict[int, set[int]]:
    """Return the patch ports that the subnets of an index have in a network's bridge, by VLAN ID."""
    by_tag: dict[int, set[int]] = {}
    for name in reader.by(index.name, ""):
        subnet = reader.get(Subnet, name)
        vlan = reader.get(Vlan, subnet.spec.vlan) if subnet is not None else None
        patch = reader.get(PATCH_PORTS, localnet_patch_port(name))
        if vlan is not None and patch:
            provider, tag = network_and_tag(vlan)
            if provider == network:
                by_tag.setdefault(tag, set()).add(patch)
    return by_tag


FEATURE: Final = Feature(
    name="many-routers",
    units=(Unit("many-routers", "ProviderBridge", _bridge),),
    indexes=(_UNDERLAYS, MARKED),
)
