"""Reads and configures the links that Open vSwitch creates: `ovn0`, the tunnel link and the mirror. Blocking.

`dataplane/routing` handles them together with the routes that depend on them. Only desired links are read.
"""

from __future__ import annotations

import errno
import ipaddress
import socket
from collections.abc import Mapping
from typing import Any, Final

from pyroute2.netlink.rtnl import RTM_NEWADDR

from ovnbridge.engine.diff import Update
from ovnbridge.node.linux import netlink, netns
from ovnbridge.node.linux.netlink_socket import Netlink
from ovnbridge.node.linux.veth import read_link
from ovnbridge.node.plan import link_local

_ATTRIBUTES: Final = {"mac": "address", "mtu": "mtu", "queue_length": "txqlen", "up": "up"}
"""Maps column names to the arguments of `netlink.change_link`."""


def read(sock: Netlink, name: str) -> dict[str, Any] | None:
    """Return the columns of a link, or None if it does not exist. Raises OSError."""
    link = read_link(sock, name)
    if link is None:
        return None
    messages = sock.dump(netlink.get_addresses(), reply=RTM_NEWADDR, keep=lambda p: netlink.index_in(p) == link.index)
    addresses = frozenset(map(netlink.address_of, messages))
    local = {text for text in addresses if ipaddress.ip_interface(text).is_link_local}
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as control:
        return {
            **{column: getattr(link, column) for column in _ATTRIBUTES},
            "addresses": addresses - local,
            "link_local": bool(local),
            "tx_checksum": netns.tx_checksum(control, name),
        }


def write(sock: Netlink, change: Update, wanted: Mapping[str, Any]) -> None:
    """Apply the changed columns to a link. Raises OSError."""
    name = str(change.key)
    changed = change.columns
    index = socket.if_nametoindex(name)
    # Change the link first, because the kernel rejects IPv6 routes on a link that is down.
    requests = [
        netlink.change_link(index, **{word: wanted[column]})
        for column, word in _ATTRIBUTES.items()
        if column in changed
    ]
    lacking = [link_local(wanted["mac"])] if "link_local" in changed else []
    if "addresses" in changed:
        present = change.before["addresses"]
        requests += [netlink.delete_address(index, address) for address in sorted(present - wanted["addresses"])]
        lacking += sorted(wanted["addresses"] - present)
    for address in lacking:
        flags = netlink.IFA_F_NODAD if ":" in address else 0
        requests.append(netlink.new_address(index, address, flags=flags))
    sock.apply(requests, tolerate=(errno.EEXIST, errno.EADDRNOTAVAIL))
    if "tx_checksum" in changed:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as control:
            (netns.enable_tx_checksum if wanted["tx_checksum"] else netns.disable_tx_checksum)(control, name)
