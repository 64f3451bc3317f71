"""Decides which VLAN interfaces of the host move between a provider NIC and its bridge.

`_host_vlans` moves them. Few nodes need that module, so it is imported on first use.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from functools import partial

from ovnbridge.node.compile.provider_network import Uplink
from ovnbridge.node.linux.executor import Kernel
from ovnbridge.node.ovs import LocalSwitch
from ovnbridge.node.plan import HostLink
from ovnbridge.node.provider.uplink import has_moved_vlans


class VlanMoves:
    """Moves the VLAN interfaces that a provider network preserves to its bridge."""

    def __init__(self, switch: LocalSwitch, kernel: Kernel) -> None:
        self._switch = switch
        self._kernel = kernel

    def _may_move(self, uplink: Uplink) -> bool:
        """VLAN interfaces would vanish with the link of a userspace bridge."""
        return bool(uplink.preserves_all or uplink.preserved) and not self._switch.userspace

    async def movable_tags(self, uplink: Uplink, interface: HostLink) -> set[int]:
        """Return the tags of the interface's VLAN interfaces that may move to the bridge."""
        if not self._may_move(uplink):
            return set()
        from ovnbridge.node.provider import host_vlans

        return await self._kernel.run(host_vlans.movable_tags, interface.index, uplink.is_preserved)

    async def move_to_bridge(self, uplink: Uplink, interface: HostLink, bridge: HostLink) -> list[str]:
        """Move the VLAN interfaces whose tags the network uses, and return their names."""
        if not self._may_move(uplink):
            return []
        from ovnbridge.node.provider import host_vlans

        move = partial(host_vlans.move_to_bridge, interface.index, bridge.index, uplink.tags, uplink.is_preserved)
        return await self._kernel.run(move)


def move_back(bridge: HostLink, interface: HostLink, staying_tags: tuple[int, ...]) -> list[str]:
    """Move the host's VLAN interfaces from a bridge back to its interface, and return their names. Blocking."""
    if bridge.kind != "openvswitch" or not has_moved_vlans():
        return []
    from ovnbridge.node.provider import host_vlans

    return host_vlans.move_back(bridge.index, interface.index, staying_tags)


def kube_ovn_tags(bridge: str, ports: Iterable[str]) -> set[int]:
    """Return the tags of a bridge's internal ports into which Kube-OVN has turned the host's VLAN interfaces."""
    pattern = re.compile(rf"{re.escape(bridge)}-vlan(\d+)|kv(\d+)-[a-z2-7]+")
    return {int(match[1] or match[2]) for match in map(pattern.fullmatch, ports) if match}
