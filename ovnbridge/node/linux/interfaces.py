"""Reads the interfaces of the calling thread's network namespace, and keeps its addresses, routes and sysctls.

A metric marks floating addresses, and a protocol number marks routes. Only what has the mark is removed, so the caller
needs no memory across restarts, and what a CNI plug-in added stays. All functions block, and raise OSError.
"""

from __future__ import annotations

import re
import socket
from collections.abc import Mapping, Set
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, NamedTuple

from pyroute2.netlink.rtnl import RTM_NEWADDR, RTM_NEWLINK, RTM_NEWNEIGH, RTM_NEWROUTE

from ovnbridge.node.linux import netlink
from ovnbridge.node.linux.netlink_socket import Netlink

FLOATING_METRIC: Final = 1033
_PROTOCOL: Final = 133
_PROTOCOL_BYTE: Final = 5
"""The offset of `rtm_protocol` in a route message."""
_ON_LINK: Final = 4
_DEPRECATED: Final = {"ifa_preferred": 0, "ifa_valid": 2**32 - 1}
_BATCH: Final = 100
"""The acknowledgements of a batch must fit into the socket's buffer."""
_SAFE_NAME: Final = re.compile(r"[A-Za-z0-9_.-]{1,15}")


class Interface(NamedTuple):
    """A link. `own` has its unmarked global addresses, and `floating` the marked ones with their prefix lengths."""

    name: str
    ifindex: int
    mac: str
    own: list[str]
    floating: set[str]


def read() -> dict[str, Interface]:
    """Return the interfaces by name. One whose name is not safe in a command is left out."""
    with Netlink() as sock:
        links = sock.dump(netlink.get_links(), reply=RTM_NEWLINK)
        addresses = sock.dump(netlink.get_addresses(), reply=RTM_NEWADDR)
    by_index = {
        link["index"]: Interface(link.get_attr("IFLA_IFNAME"), link["index"], link.get_attr("IFLA_ADDRESS"), [], set())
        for link in links
    }
    for message in addresses:
        interface = by_index.get(message["index"])
        if interface is None or message["scope"]:
            continue
        if message.get_attr("IFA_RT_PRIORITY") == FLOATING_METRIC:
            interface.floating.add(netlink.address_of(message))
        else:
            interface.own.append(netlink.address_of(message).partition("/")[0])
    return {interface.name: interface for interface in by_index.values() if _SAFE_NAME.fullmatch(interface.name)}


def set_floating(interface: Interface, addresses: Set[str]) -> None:
    """Make these the only floating addresses of an interface. Each has a prefix length."""
    requests = [netlink.delete_address(interface.ifindex, text) for text in sorted(interface.floating - addresses)]
    for text in sorted(addresses - interface.floating):
        is_ipv6 = ":" in text
        flags = netlink.IFA_F_NODAD if is_ipv6 else 0
        request = netlink.new_address(interface.ifindex, text, flags=flags)
        request["attrs"].append(("IFA_RT_PRIORITY", FLOATING_METRIC))
        if is_ipv6:  # Linux does not choose a deprecated address as the source of a connection.
            request["attrs"].append(("IFA_CACHEINFO", _DEPRECATED))
        requests.append(request)
    _apply(requests)


def set_routes(routes: Mapping[str, tuple[str, int]]) -> None:
    """Make these the only marked routes. Each CIDR has a gateway and an ifindex, and replaces an unmarked route."""
    present = {}
    with Netlink() as sock:
        for family, everything in ((socket.AF_INET, "0.0.0.0"), (socket.AF_INET6, "::")):
            dump = netlink.get_routes(family)
            for route in sock.dump(dump, reply=RTM_NEWROUTE, keep=lambda data: data[_PROTOCOL_BYTE] == _PROTOCOL):
                cidr = f"{route.get_attr('RTA_DST') or everything}/{route['dst_len']}"
                present[cidr] = route.get_attr("RTA_GATEWAY"), route.get_attr("RTA_OIF")
    requests = [netlink.delete_route(0, cidr) for cidr in present if cidr not in routes]
    for cidr, (gateway, ifindex) in routes.items():
        if present.get(cidr) != (gateway, ifindex):
            requests.append(netlink.replace_route(ifindex, cidr, gateway=gateway))
            requests[-1]["flags"] = _ON_LINK
    for request in requests:
        request["proto"] = _PROTOCOL
    _apply(requests)


def is_resolved(host: str) -> bool:
    """Return whether ARP or neighbour discovery has found a neighbour's MAC address."""
    with Netlink() as sock:
        neighbours = sock.dump(netlink.get_neighbours(netlink.family(host)), reply=RTM_NEWNEIGH)
    of_host = (entry for entry in neighbours if entry.get_attr("NDA_DST") == host)
    return any(entry.get_attr("NDA_LLADDR") for entry in of_host)


def set_sysctls(values: Mapping[str, str]) -> None:
    """Write the files below /proc/sys/net that differ, in order. A kernel without IPv6 lacks some of them."""
    for name, value in values.items():
        path = Path("/proc/sys/net", name)
        with suppress(FileNotFoundError):
            if path.read_text(encoding="ascii").strip() != value:
                path.write_text(value, encoding="ascii")


def _apply(requests: list[Any]) -> None:
    with Netlink() as sock:
        for start in range(0, len(requests), _BATCH):
            sock.apply(requests[start : start + _BATCH])
