"""Checks, renames and creates the physical interface of a provider network. Blocking.

Each change is recorded in the link's alias, so that a later run can undo it. `provider-name:eth1` has the original
name, and `provider-vlan:NETWORK` marks a VLAN interface that was created for that network.
"""

from __future__ import annotations

import errno
from collections.abc import Collection, Iterator
from typing import Any, Final

from pyroute2.netlink.rtnl import RTM_NEWLINK

from ovnbridge.former import former_names
from ovnbridge.model.numbers import is_whole
from ovnbridge.node.linux import link_move, netlink, netlink_socket
from ovnbridge.node.linux.netlink_socket import Netlink, NetlinkError
from ovnbridge.node.linux.veth import read_addresses, read_link, to_link
from ovnbridge.node.plan import HostLink

_NAMED: Final = "provider-name:"
_MADE: Final = "provider-vlan:"
ON_BRIDGE: Final = "provider-bridged"
REPLACES: Final = "provider-replaces:"
"""These two mark the VLAN interfaces of `host_vlans.py`."""
_LOWER_UP: Final = 0x10000
_BRIDGES: Final = ("tun", "openvswitch")
"""The link kinds that Open vSwitch creates."""


def vlan_tag(message: Any, parent: int) -> int | None:
    """Return the tag of the link in a netlink message, or None unless it is a VLAN interface of `parent`."""
    info = message.get_attr("IFLA_LINKINFO")
    if not info or info.get_attr("IFLA_INFO_KIND") != "vlan" or message.get_attr("IFLA_LINK") != parent:
        return None
    return int(info.get_attr("IFLA_INFO_DATA").get_attr("IFLA_VLAN_ID"))


def attach_error(interface: HostLink, tags: Collection[int]) -> str:
    """Return why an interface cannot be attached to an OVS bridge, or "" if it can.

    The host's VLAN interfaces on top of it keep their traffic, because the kernel delivers to them before any bridge.
    """
    with Netlink() as sock:
        for message in sock.dump(netlink.get_links(), reply=RTM_NEWLINK):
            if message["index"] == interface.index and message.get_attr("IFLA_MASTER"):
                return f"interface {interface.name} is a member of a host bond or bridge: specify that instead"
            tag = vlan_tag(message, interface.index)
            if tag in tags:
                name = message.get_attr("IFLA_IFNAME")
                conflict = f"host VLAN interface {name} receives all frames with tag {tag}, so pods would get none"
                shared = "with the kernel datapath, preserveVlanInterfaces lets both use the tag"
                return f"{conflict}: remove it, or the Vlan with this id; {shared}"
    return ""


def spare_error(name: str, node_addresses: Collection[str]) -> str:
    """Return why an interface cannot be given to the external gateway, or "". The node must not depend on it."""
    with Netlink() as sock:
        link = read_link(sock, name)
        if link is None:
            return f"interface {name} does not exist on this node"
        of_node = [text for text in read_addresses(sock, link.index) if text.partition("/")[0] in node_addresses]
    return f"interface {name} has the node's own address {of_node[0]}" if of_node else ""


def has_carrier(name: str) -> bool:
    """Return whether an interface exists, is up, and has a link."""
    with Netlink() as sock:
        message = netlink_socket.one(sock, netlink.get_link(name))
    return message is not None and bool(message["flags"] & _LOWER_UP)


def exchange(name: str, port: str) -> str:
    """Rename the interface `name` to `port`, so that the bridge can take its name. Return "" if nothing changed."""
    with Netlink() as sock:
        link = read_link(sock, name)
        renamed = read_link(sock, port)
        if renamed is not None:
            if not renamed.alias:  # Kube-OVN renamed it
                sock.apply([netlink.change_link(renamed.index, ifalias=f"{_NAMED}{name}")])
            return ""
        if link is None or link.kind in _BRIDGES:
            return ""
        rename_link(sock, link, port, alias=f"{_NAMED}{name}")
    return f"{name} renamed to {port}"


def restore(in_use: Collection[str]) -> tuple[list[str], bool]:
    """Restore the names of interfaces, and delete the created VLAN interfaces, that are not `in_use`.

    Returns the actions taken and whether the work is complete. A bridge may still have an original name.
    """
    done = []
    complete = True
    with Netlink() as sock:
        for link in _marked_links(sock):
            kind, _, before = link.alias.partition(":")
            if f"{kind}:" == _MADE and before not in in_use:
                sock.apply([netlink.delete_link(link.name)])
                done.append(f"{link.name} removed")
            elif f"{kind}:" == _NAMED and link.name not in in_use:
                if read_link(sock, before) is not None:
                    complete = False
                    continue
                rename_link(sock, link, before, alias="")
                done.append(f"{link.name} renamed back to {before}")
    return done, complete


def has_moved_vlans() -> bool:
    with Netlink() as sock:
        aliases = [message.get_attr("IFLA_IFALIAS") for message in sock.dump(netlink.get_links(), reply=RTM_NEWLINK)]
    return any(alias.startswith((ON_BRIDGE, REPLACES)) for alias in aliases if alias)


def _marked_links(sock: Netlink) -> Iterator[HostLink]:
    for message in sock.dump(netlink.get_links(), reply=RTM_NEWLINK):
        if (message.get_attr("IFLA_IFALIAS") or "").startswith((_NAMED, _MADE)):
            yield to_link(message)


def rename_link(sock: Netlink, link: HostLink, name: str, *, alias: str) -> None:
    """Rename a link. Before Linux 6.2 it must be down, so its addresses and routes are restored afterwards."""

    def change() -> Any:  # a message object can be sent only once
        return netlink.change_link(link.index, ifname=name, ifalias=alias)

    try:
        sock.apply([change()])
    except NetlinkError as error:
        if error.errno != errno.EBUSY:
            raise
        things = link_move.snapshot(link.index)
        link_down = netlink.change_link(link.index, down=True)
        link_up = netlink.change_link(link.index, up=True)
        sock.apply([link_down, change(), link_up])
        link_move.restore(link.index, things)


def make_vlan(name: str, network: str) -> str:
    """Create a VLAN interface such as `eth1.10`. Return "" if the name or its parent is invalid. Raises OSError."""
    below, _, tag = name.rpartition(".")
    if not below or not is_whole(tag, 1, 4094):
        return ""
    with Netlink() as sock:
        lower = read_link(sock, below)
        if lower is None:
            return ""
        sock.apply([netlink.new_vlan(name, lower=lower.index, tag=int(tag))])
        if (made := read_link(sock, name)) is not None:  # the alias cannot be set at creation
            sock.apply([netlink.change_link(made.index, ifalias=f"{_MADE}{network}")])
    return f"{name} created on {below}"


former_names(__name__, refusal="attach_error")
