"""The physical interface of a provider network: whether it can join the bridge, its name, its VLAN interfaces.
Blocking.

Called by `underlay`. What was changed for a network stands in the link's alias, so that whoever finds it undoes it:
`provider-name:eth1` has had that name before, `provider-vlan:NETWORK` was made for that network.
"""

from __future__ import annotations

import errno
from collections.abc import Collection, Iterator
from typing import Any, Final

from pyroute2.netlink.rtnl import RTM_NEWLINK

from ovnbridge.node.linux import link_move, netlink
from ovnbridge.node.linux.netlink import Netlink, NetlinkError
from ovnbridge.node.linux.veth import read_link, to_link
from ovnbridge.node.plan import HostLink

_NAMED: Final = "provider-name:"
_MADE: Final = "provider-vlan:"
_BRIDGES: Final = ("tun", "openvswitch")
"""Kinds of links that Open vSwitch makes."""


def refusal(interface: HostLink, tags: Collection[int]) -> str:
    """Why an interface that is in no bridge of OVS cannot come into one, empty when it can.

    VLAN interfaces of the host on top of it keep their traffic: the kernel serves them before any bridge.
    """
    with Netlink() as sock:
        for message in sock.dump(netlink.get_links(), reply=RTM_NEWLINK):
            name, info = message.get_attr("IFLA_IFNAME"), message.get_attr("IFLA_LINKINFO")
            if message["index"] == interface.index and message.get_attr("IFLA_MASTER"):
                return f"interface {interface.name} belongs to a bond or bridge of the host: name that one instead"
            kind = info.get_attr("IFLA_INFO_KIND") if info else ""
            if kind == "vlan" and message.get_attr("IFLA_LINK") == interface.index:
                tag = info.get_attr("IFLA_INFO_DATA").get_attr("IFLA_VLAN_ID")
                if tag in tags:
                    own = f"VLAN interface {name} of the host takes all frames with tag {tag}, so that pods get none"
                    return f"{own}: remove it, or the Vlan with this id"
    return ""


def exchange(name: str, port: str) -> str:
    """Give the interface `name` the name `port`, so that a bridge can have its own; "" when that is done already."""
    with Netlink() as sock:
        link, renamed = read_link(sock, name), read_link(sock, port)
        if renamed is not None:
            if not renamed.alias:  # Kube-OVN has done it
                sock.apply([netlink.change_link(renamed.index, ifalias=f"{_NAMED}{name}")])
            return ""
        if link is None or link.kind in _BRIDGES:
            return ""
        _rename(sock, link, port, alias=f"{_NAMED}{name}")
    return f"{name} is called {port}"


def restore(in_use: Collection[str]) -> tuple[list[str], bool]:
    """Give interfaces their own names back, and remove VLAN interfaces that were made for networks not `in_use`.

    Returns what was done, and whether that is all: the name may still be a bridge's.
    """
    done, complete = [], True
    with Netlink() as sock:
        for link in _aliased(sock):
            kind, _, before = link.alias.partition(":")
            if f"{kind}:" == _MADE and before not in in_use:
                sock.apply([netlink.delete_link(link.name)])
                done.append(f"{link.name} removed")
            elif f"{kind}:" == _NAMED and link.name not in in_use:
                if read_link(sock, before) is not None:
                    complete = False
                    continue
                _rename(sock, link, before, alias="")
                done.append(f"{link.name} is called {before} again")
    return done, complete


def _aliased(sock: Netlink) -> Iterator[HostLink]:
    for message in sock.dump(netlink.get_links(), reply=RTM_NEWLINK):
        if (message.get_attr("IFLA_IFALIAS") or "").startswith((_NAMED, _MADE)):
            yield to_link(message)


def _rename(sock: Netlink, link: HostLink, name: str, *, alias: str) -> None:
    """At once where the kernel lets links that are up be renamed (6.2); else with what it loses when it is down."""

    def change() -> Any:  # a message is sent once
        return netlink.change_link(link.index, ifname=name, ifalias=alias)

    try:
        sock.apply([change()])
    except NetlinkError as error:
        if error.errno != errno.EBUSY:
            raise
        things = link_move.snapshot(link.index)
        sock.apply([netlink.change_link(link.index, down=True), change(), netlink.change_link(link.index, up=True)])
        link_move.restore(link.index, things)


def make_vlan(name: str, network: str) -> str:
    """Make `eth1.10` on top of `eth1`; "" when the name says no such thing. Raises OSError."""
    below, _, tag = name.rpartition(".")
    if not below or not tag.isdecimal() or not 0 < int(tag) < 4095:
        return ""
    with Netlink() as sock:
        lower = read_link(sock, below)
        if lower is None:
            return ""
        sock.apply([netlink.new_vlan(name, lower=lower.index, tag=int(tag))])
        if (made := read_link(sock, name)) is not None:  # a new link takes no alias
            sock.apply([netlink.change_link(made.index, ifalias=f"{_MADE}{network}")])
    return f"{name} made on {below}"
