"""Moves the host's VLAN interfaces between a provider NIC and its bridge.

The kernel gives a tagged frame to a VLAN interface of the NIC before any bridge sees it. So a VLAN interface can share
its tag with pods only on top of the bridge. The kernel cannot change a link's parent, so a new link gets the addresses,
the routes and then the name of the old one. Aliases record each step, so that a later pass completes it.
"""

from __future__ import annotations

import errno
import re
from collections.abc import Callable, Collection, Iterable, Iterator
from functools import partial
from typing import NamedTuple

from pyroute2.netlink.rtnl import RTM_NEWLINK

from ovnbridge.node.compile.provider_network import Uplink
from ovnbridge.node.linux import link_move, netlink
from ovnbridge.node.linux.executor import Kernel
from ovnbridge.node.linux.netlink_socket import Netlink
from ovnbridge.node.linux.veth import read_link, to_link
from ovnbridge.node.ovs import LocalSwitch
from ovnbridge.node.plan import HostLink
from ovnbridge.node.provider.uplink import ON_BRIDGE, REPLACES, has_moved_vlans, rename_link, vlan_tag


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
        return await self._kernel.run(_movable_tags, interface.index, uplink.is_preserved)

    async def move_to_bridge(self, uplink: Uplink, interface: HostLink, bridge: HostLink) -> list[str]:
        """Move the VLAN interfaces whose tags the network uses, and return their names."""
        if not self._may_move(uplink):
            return []
        move = partial(_move_to_bridge, interface.index, bridge.index, uplink.tags, uplink.is_preserved)
        return await self._kernel.run(move)


def move_back(bridge: HostLink, interface: HostLink, staying_tags: tuple[int, ...]) -> list[str]:
    """Move the host's VLAN interfaces from a bridge back to its interface, and return their names. Blocking."""
    if bridge.kind != "openvswitch" or not has_moved_vlans():
        return []
    return _move_back(bridge.index, interface.index, staying_tags)


def kube_ovn_tags(bridge: str, ports: Iterable[str]) -> set[int]:
    """Return the tags of a bridge's internal ports into which Kube-OVN has turned the host's VLAN interfaces."""
    pattern = re.compile(rf"{re.escape(bridge)}-vlan(\d+)|kv(\d+)-[a-z2-7]+")
    return {int(match[1] or match[2]) for match in map(pattern.fullmatch, ports) if match}


class _Vlan(NamedTuple):
    link: HostLink
    tag: int
    has_master: bool


def _movable_tags(interface: int, is_preserved: Callable[[str], bool]) -> set[int]:
    """Return the tags of the NIC's VLAN interfaces that may move to the bridge."""
    with Netlink() as sock:
        preserved = (vlan for vlan in _vlans(sock, interface) if is_preserved(vlan.link.name))
        return {vlan.tag for vlan in preserved if not vlan.has_master}


def _move_to_bridge(
    interface: int, bridge: int, tags: Collection[int], is_preserved: Callable[[str], bool]
) -> list[str]:
    """Move the NIC's preserved VLAN interfaces that have one of the tags. Return their names. Raises OSError."""
    with Netlink() as sock:
        moved = _complete(sock, bridge, ON_BRIDGE)
        for vlan in list(_vlans(sock, interface)):
            if vlan.tag in tags and is_preserved(vlan.link.name) and not vlan.has_master:
                _create_replacement(sock, vlan, bridge)
        return moved + _complete(sock, bridge, ON_BRIDGE)


def _move_back(bridge: int, interface: int, staying_tags: Collection[int] = ()) -> list[str]:
    """Move VLAN interfaces back to the NIC, except those with these tags. Return their names. Raises OSError."""
    with Netlink() as sock:
        moved = _complete(sock, interface, "")
        _complete(sock, bridge, ON_BRIDGE)
        for vlan in list(_vlans(sock, bridge)):
            if vlan.link.alias == ON_BRIDGE and vlan.tag not in staying_tags:
                _create_replacement(sock, vlan, interface)
        return moved + _complete(sock, interface, "")


def _vlans(sock: Netlink, parent: int) -> Iterator[_Vlan]:
    for message in sock.dump(netlink.get_links(), reply=RTM_NEWLINK):
        tag = vlan_tag(message, parent)
        if tag is not None:
            yield _Vlan(to_link(message), tag, bool(message.get_attr("IFLA_MASTER")))


def _create_replacement(sock: Netlink, vlan: _Vlan, parent: int) -> None:
    name = f"v{vlan.tag}-{parent}"
    old = vlan.link
    sock.apply([netlink.new_vlan(name, lower=parent, tag=vlan.tag)], tolerate=(errno.EEXIST,))
    new = read_link(sock, name)
    if new is None:
        raise OSError(errno.EEXIST, f"{old.name} cannot move, because another VLAN interface there has its tag")
    sock.apply([netlink.change_link(new.index, address=old.mac, mtu=old.mtu, ifalias=f"{REPLACES}{old.name}")])


def _complete(sock: Netlink, parent: int, alias: str) -> list[str]:
    """Let each replacement on a parent take the place of its original. Return their names."""
    names = []
    for new, _, _ in list(_vlans(sock, parent)):
        if not new.alias.startswith(REPLACES):
            continue
        name = new.alias.removeprefix(REPLACES)
        if old := read_link(sock, name):
            link_move.move(old.index, new.index)
            sock.apply([netlink.delete_link(name)])
        rename_link(sock, new, name, alias=alias)
        names.append(name)
    return names
