"""Builds rtnetlink requests with pyroute2's message codecs, and reads fields of the replies.

`netlink_socket.py` sends the requests.
"""

from __future__ import annotations

import socket
import struct
from collections.abc import Callable
from typing import Any, Final

from pyroute2.netlink import NLM_F_CREATE, NLM_F_EXCL, NLM_F_REPLACE
from pyroute2.netlink.rtnl import (
    RTM_DELADDR,
    RTM_DELLINK,
    RTM_DELLINKPROP,
    RTM_DELNEIGH,
    RTM_DELROUTE,
    RTM_DELRULE,
    RTM_GETADDR,
    RTM_GETLINK,
    RTM_GETNEIGH,
    RTM_GETROUTE,
    RTM_GETRULE,
    RTM_NEWADDR,
    RTM_NEWLINK,
    RTM_NEWNEIGH,
    RTM_NEWROUTE,
    RTM_NEWRULE,
)
from pyroute2.netlink.rtnl.fibmsg import fibmsg
from pyroute2.netlink.rtnl.ifaddrmsg import ifaddrmsg
from pyroute2.netlink.rtnl.ifinfmsg import ifinfmsg
from pyroute2.netlink.rtnl.ndmsg import ndmsg
from pyroute2.netlink.rtnl.rtmsg import rtmsg

from ovnbridge.former import former_names

IFF_UP: Final = 1
IFA_F_NODAD: Final = 0x02
IFA_F_DADFAILED: Final = 0x08
IFA_F_TENTATIVE: Final = 0x40
NTF_USE: Final = 0x01
NTF_PROXY: Final = 0x08
NUD_INCOMPLETE: Final = 0x01
NUD_REACHABLE: Final = 0x02
NUD_FAILED: Final = 0x20
NUD_PERMANENT: Final = 0x80
NUD_NONE: Final = 0x00
# Offsets of the one-byte fields of `struct rtmsg` and `struct ifaddrmsg`, for filters that do not decode a message.
FAMILY: Final = 0
ROUTE_TABLE: Final = 4
ROUTE_PROTOCOL: Final = 5
ROUTE_SCOPE: Final = 6
ROUTE_TYPE: Final = 7
ADDRESS_PREFIX_LENGTH: Final = 1
ADDRESS_FLAGS: Final = 2
ADDRESS_SCOPE: Final = 3
MAIN_TABLE: Final = 254
LOCAL_TABLE: Final = 255
_LOCAL: Final = 2
_SCOPE_HOST: Final = 254
_COMPATIBLE_TABLE: Final = 252
"""RT_TABLE_COMPAT: the header value for a table whose number is given in an attribute."""
_LOCK_MTU: Final = 1 << 2  # RTAX_MTU
UNICAST: Final = 1
_TO_TABLE: Final = 1
_GOTO: Final = 2
_INVERTED: Final = 2


def _message(cls: Callable[[], Any], kind: int, flags: int, fields: dict[str, Any], attrs: list[Any]) -> Any:
    message = cls()
    message["header"]["type"] = kind
    message["header"]["flags"] = flags
    for name, value in fields.items():
        message[name] = value
    message["attrs"] = attrs
    return message


def family(ip: str) -> int:
    """Return AF_INET or AF_INET6."""
    return int(socket.AF_INET6 if ":" in ip else socket.AF_INET)


def new_veth(host: str, *, peer: str, netns_fd: int, mac: str, mtu: int, queue_length: int = 1000) -> Any:
    """Build a request for a veth pair: the host end up, and the peer in its namespace with its name and MAC."""
    inside: list[Any] = [("IFLA_IFNAME", peer), ("IFLA_NET_NS_FD", netns_fd)]
    outside: list[Any] = [("IFLA_IFNAME", host), ("IFLA_TXQLEN", queue_length)]
    if mac:
        inside.append(("IFLA_ADDRESS", mac))
    if mtu > 0:
        inside.append(("IFLA_MTU", mtu))
        outside.append(("IFLA_MTU", mtu))
    data = {"attrs": [("VETH_INFO_PEER", {"attrs": inside})]}
    outside.append(("IFLA_LINKINFO", {"attrs": [("IFLA_INFO_KIND", "veth"), ("IFLA_INFO_DATA", data)]}))
    header = {"flags": IFF_UP, "change": IFF_UP}
    return _message(ifinfmsg, RTM_NEWLINK, NLM_F_CREATE | NLM_F_EXCL, header, outside)


def new_vlan(name: str, *, lower: int, tag: int) -> Any:
    """Build a request that creates a VLAN interface and sets it up."""
    info = {"attrs": [("IFLA_INFO_KIND", "vlan"), ("IFLA_INFO_DATA", {"attrs": [("IFLA_VLAN_ID", tag)]})]}
    attrs = [("IFLA_IFNAME", name), ("IFLA_LINK", lower), ("IFLA_LINKINFO", info)]
    header = {"flags": IFF_UP, "change": IFF_UP}
    return _message(ifinfmsg, RTM_NEWLINK, NLM_F_CREATE | NLM_F_EXCL, header, attrs)


def change_link(index: int, *, up: bool = False, down: bool = False, **attributes: Any) -> Any:
    """Build a request that changes a link. `attributes` are IFLA names in lower case, such as `mtu` or `txqlen`."""
    attrs = [(f"IFLA_{name.upper()}", value) for name, value in attributes.items()]
    fields = {"index": index, "flags": IFF_UP if up else 0, "change": IFF_UP if up or down else 0}
    return _message(ifinfmsg, RTM_NEWLINK, 0, fields, attrs)


def delete_altname(index: int, name: str) -> Any:
    """Build a request that deletes an alternative name of a link."""
    names = {"attrs": [("IFLA_ALT_IFNAME", name)]}
    return _message(ifinfmsg, RTM_DELLINKPROP, 0, {"index": index}, [("IFLA_PROP_LIST", names)])


def delete_link(name: str) -> Any:
    """Build a request that deletes a link by name."""
    return _message(ifinfmsg, RTM_DELLINK, 0, {}, [("IFLA_IFNAME", name)])


def get_link(name: str) -> Any:
    """Build a request that reads a link by name. Send it with `one`."""
    return _message(ifinfmsg, RTM_GETLINK, 0, {}, [("IFLA_IFNAME", name), ("IFLA_EXT_MASK", 0)])


def get_links() -> Any:
    """Build a dump request for links."""
    return _message(ifinfmsg, RTM_GETLINK, 0, {}, [("IFLA_EXT_MASK", 0)])


def index_in(payload: bytes, offset: int = 4) -> int:
    """Return the ifindex from a raw link, address or qdisc message."""
    return int(struct.unpack_from("=i", payload, offset)[0]) if len(payload) >= offset + 4 else 0


def address_of(message: Any) -> str:
    """Return `ip/prefixlen` of a decoded address message."""
    return f"{message.get_attr('IFA_LOCAL') or message.get_attr('IFA_ADDRESS')}/{message['prefixlen']}"


def get_addresses() -> Any:
    """Build a dump request for addresses."""
    return _message(ifaddrmsg, RTM_GETADDR, 0, {}, [])


def table_in(payload: bytes) -> int:
    """Return the table of a route message without decoding it. The kernel puts RTA_TABLE first."""
    if payload[ROUTE_TABLE] != _COMPATIBLE_TABLE or len(payload) < 20:
        return payload[ROUTE_TABLE]
    return int(struct.unpack_from("=I", payload, 16)[0])


def get_routes(family_: int) -> Any:
    """Build a dump request for routes."""
    return _message(rtmsg, RTM_GETROUTE, 0, {"family": family_}, [])


def get_neighbours(family_: int) -> Any:
    """Build a dump request for the neighbour table."""
    return _message(ndmsg, RTM_GETNEIGH, 0, {"family": family_}, [])


def _address(kind: int, flags: int, index: int, address: str, address_flags: int) -> Any:
    ip, _, length = address.partition("/")
    attrs: list[Any] = [("IFA_LOCAL", ip), ("IFA_ADDRESS", ip)]
    if address_flags:
        attrs.append(("IFA_FLAGS", address_flags))
    fields = {"family": family(ip), "prefixlen": int(length), "index": index}
    return _message(ifaddrmsg, kind, flags, fields, attrs)


def new_address(index: int, address: str, *, flags: int = 0) -> Any:
    """Build a request that adds or replaces `ip/prefixlen` on a link."""
    return _address(RTM_NEWADDR, NLM_F_CREATE | NLM_F_REPLACE, index, address, flags)


def delete_address(index: int, address: str) -> Any:
    """Build a request that removes an address from a link."""
    return _address(RTM_DELADDR, 0, index, address, 0)


def _route(kind: int, flags: int, index: int, destination: str, fields: dict[str, Any], attrs: list[Any]) -> Any:
    """Build a route request. With `index` 0, the kernel chooses the link."""
    network, _, length = destination.partition("/")
    table = fields.pop("table", MAIN_TABLE)
    fields = {
        "family": family(network),
        "dst_len": int(length),
        "table": min(table, _COMPATIBLE_TABLE),
        "type": UNICAST,
    } | fields
    if int(length):
        attrs.append(("RTA_DST", network))
    if index:
        attrs.append(("RTA_OIF", index))
    attrs.append(("RTA_TABLE", table))
    return _message(rtmsg, kind, flags, fields, attrs)


def replace_route(
    index: int,
    destination: str,
    *,
    gateway: str = "",
    source: str = "",
    protocol: int = 3,
    scope: int = 0,
    metric: int = 0,
    mtu: int = 0,
    table: int = MAIN_TABLE,
) -> Any:
    """Build a request that adds or replaces a route. With `index` 0, the kernel finds the gateway's link."""
    attrs: list[Any] = []
    if gateway:
        attrs.append(("RTA_GATEWAY", gateway))
    if source:
        attrs.append(("RTA_PREFSRC", source))
    if metric:
        attrs.append(("RTA_PRIORITY", metric))
    if mtu:
        # Older kernels forward IPv6 by a route's MTU only if it is locked. For IPv4, a lock would clear the DF bit.
        lock = [("RTAX_LOCK", _LOCK_MTU)] if ":" in destination else []
        attrs.append(("RTA_METRICS", {"attrs": [*lock, ("RTAX_MTU", mtu)]}))
    fields = {"proto": protocol, "scope": scope, "table": table}
    return _route(RTM_NEWROUTE, NLM_F_CREATE | NLM_F_REPLACE, index, destination, fields, attrs)


def local_route(index: int, destination: str, *, protocol: int) -> Any:
    """Build a request for a local route, which makes the kernel treat the address as its own."""
    fields = {"proto": protocol, "scope": _SCOPE_HOST, "table": LOCAL_TABLE, "type": _LOCAL}
    return _route(RTM_NEWROUTE, NLM_F_CREATE | NLM_F_REPLACE, index, destination, fields, [])


def delete_route(index: int, destination: str, *, gateway: str = "", table: int = MAIN_TABLE) -> Any:
    """Build a request that deletes a route of a link, or of any link if `index` is 0."""
    attrs: list[Any] = [("RTA_GATEWAY", gateway)] if gateway else []
    header = {"scope": 255, "type": 0, "table": table}
    return _route(RTM_DELROUTE, 0, index, destination, header, attrs)


def get_rules(family_: int) -> Any:
    """Build a dump request for ip rules."""
    return _message(fibmsg, RTM_GETRULE, 0, {"family": family_}, [])


def _rule(kind: int, options: int, source: str, table: int, priority: int, more: list[Any], **header: int) -> Any:
    network, _, length = source.partition("/")
    attrs = [("FRA_SRC", network), ("FRA_PRIORITY", priority), ("FRA_TABLE", table), *more]
    fields = {"family": family(network), "src_len": int(length), "table": min(table, _COMPATIBLE_TABLE), **header}
    return _message(fibmsg, kind, options, fields, attrs)


def new_rule(
    source: str, *, table: int, priority: int, protocol: int, mark: int = 0, mask: int = 0, skip_to: int = 0
) -> Any:
    """Build a request for an ip rule that looks up `table` for a source prefix and, optionally, mark bits.

    With `skip_to`, the rule instead sends the packets that do not match to the rule with that priority.
    """
    more: list[Any] = [("FRA_PROTOCOL", protocol)] if protocol else []
    if mark:
        more += [("FRA_FWMARK", mark), ("FRA_FWMASK", mask or mark)]
    header = {"action": _TO_TABLE}
    if skip_to:
        more.append(("FRA_GOTO", skip_to))
        header = {"action": _GOTO, "flags": _INVERTED}
    return _rule(RTM_NEWRULE, NLM_F_CREATE | NLM_F_EXCL, source, table, priority, more, **header)


def delete_rule(source: str, *, table: int, priority: int, protocol: int = 0) -> Any:
    """Build a request that deletes an ip rule. The table 0 and the protocol 0 match any."""
    more = [("FRA_PROTOCOL", protocol)] if protocol else []
    return _rule(RTM_DELRULE, 0, source, table, priority, more, action=_TO_TABLE if table else 0)


def use_neighbour(index: int, ip: str) -> Any:
    """Build a request that makes the kernel resolve a neighbour now."""
    fields = {"family": family(ip), "ifindex": index, "state": NUD_NONE, "flags": NTF_USE}
    return _message(ndmsg, RTM_NEWNEIGH, NLM_F_CREATE, fields, [("NDA_DST", ip)])


def forget_neighbour(index: int, ip: str) -> Any:
    """Build a request that deletes a neighbour entry, including a failed or incomplete one."""
    header = {"family": family(ip), "ifindex": index}
    return _message(ndmsg, RTM_DELNEIGH, 0, header, [("NDA_DST", ip)])


def answer_for(index: int, ip: str, *, answer: bool = True) -> Any:
    """Build a request that adds a proxy neighbour entry, or deletes it if `answer` is false."""
    fields = {"family": family(ip), "ifindex": index, "flags": NTF_PROXY}
    if answer:
        return _message(ndmsg, RTM_NEWNEIGH, NLM_F_CREATE | NLM_F_REPLACE, fields, [("NDA_DST", ip)])
    return _message(ndmsg, RTM_DELNEIGH, 0, fields, [("NDA_DST", ip)])


former_names(
    __name__,
    NETFILTER="ovnbridge.node.linux.netlink_socket:NETFILTER",
    NetlinkError="ovnbridge.node.linux.netlink_socket:NetlinkError",
    Netlink="ovnbridge.node.linux.netlink_socket:Netlink",
    split="ovnbridge.node.linux.netlink_socket:split",
    attributes="ovnbridge.node.linux.netlink_socket:attributes",
    decode="ovnbridge.node.linux.netlink_socket:decode",
    describe="ovnbridge.node.linux.netlink_socket:describe",
    one="ovnbridge.node.linux.netlink_socket:one",
    kernel_has_ipv6="ovnbridge.node.linux.netlink_socket:kernel_has_ipv6",
)
