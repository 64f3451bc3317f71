"""Constructors for the node's rows: nftables sets, maps and chains, routes, ip rules, and OVS bridges and ports.

All nftables objects are in one `inet` table. The changes of one evaluation form one atomic transaction, and a changed
element costs one `add element` or `delete element`.
"""

from __future__ import annotations

import hashlib
import ipaddress
from collections.abc import Iterable, Iterator, Mapping
from typing import Final, cast

from ovnbridge.engine.items import Member, Row
from ovnbridge.model.kernel import (
    BRIDGE_FLOW,
    FLOW_COOKIE,
    HEALTH_PORT,
    HOST_CHAIN,
    LINK,
    LOCAL_ADDRESS,
    NFT_CHAIN,
    NFT_COUNTER,
    NFT_MAP,
    NFT_SET,
    OPTIONAL,
    QDISC,
    ROUTE,
    RULE,
    STATIC_MAC,
    SYSCTL,
    UDP_SERVICE,
)
from ovnbridge.model.ovn import Columns, Ref, Value
from ovnbridge.node.names import INTEGRATION_BRIDGE

MAIN_TABLE: Final = 254
PROTOCOL_KERNEL: Final = 2
PROTOCOL_STATIC: Final = 4
PROTOCOL: Final = 79
"""The protocol number that identifies ovnbridge's ip rules and its routes outside the main table."""
SCOPE_GLOBAL: Final = 0
SCOPE_LINK: Final = 253
EVERYTHING: Final = {4: "0.0.0.0/0", 6: "::/0"}
PORT: Final = "meta l4proto . th dport"
"""The nft expression for a packet's protocol and destination port, used as a key of sets and maps."""
SKIP_UNTRACKED: Final = "ct state untracked return"
"""The first rule of a chain about connections. Each tunnel packet passes all base chains, and pays for each rule."""


def element(*parts: str | int) -> str:
    """Format a set or map element as nft prints it.

    `element("10.0.0.1", "tcp", 80)` returns `10.0.0.1 . tcp . 80`. A host prefix is written without its length.
    """
    return " . ".join(_canonical(part) if isinstance(part, str) else str(part) for part in parts)


def _canonical(part: str) -> str:
    if "/" not in part and ":" not in part:
        return part
    try:
        network = ipaddress.ip_network(part, strict=False)
    except ValueError:
        return part
    return str(network.network_address if network.prefixlen == network.max_prefixlen else network)


def disjoint(cidrs: Iterable[str]) -> tuple[str, ...]:
    """Drop the prefixes that others contain, because nft rejects overlapping elements in an interval set."""
    networks = sorted({ipaddress.ip_network(cidr, strict=False) for cidr in cidrs}, key=_widest_first)
    widest: list[ipaddress.IPv4Network | ipaddress.IPv6Network] = []
    for network in networks:
        last = widest[-1] if widest else None
        if last is None or last.version != network.version or network.network_address not in last:
            widest.append(network)
    return tuple(element(str(network)) for network in widest)


def _widest_first(network: ipaddress.IPv4Network | ipaddress.IPv6Network) -> tuple[int, int, int]:
    return network.version, int(network.network_address), network.prefixlen


def nft_set(name: str, definition: str) -> Row:
    """Return a set that `member` items fill.

    `definition` is in nft syntax, such as `typeof ip saddr; flags interval;`. A set with `flags dynamic` is filled by
    packets, and its elements are not reconciled.
    """
    members = () if "dynamic" in definition else ("elements",)
    return Row(NFT_SET, name, {"definition": _readable(definition)}, members=members)


def _readable(definition: str) -> str:
    """Return the definition if older nft versions can read the resulting set. Raises ValueError otherwise.

    nft 1.1.2 and later store metadata for a set declared with `type` that crashes older versions. That includes
    kube-proxy's nft, which then stops programming Services (kubernetes/kubernetes#136786).
    """
    if not definition.startswith("typeof "):
        raise ValueError(f"{definition!r}: use `typeof ip saddr` instead of `type ipv4_addr`")
    return definition


def member(name: str, value: str) -> Member:
    """Return an element of a set. `element` formats the value."""
    return Member(NFT_SET, name, "elements", value)


def nft_map(name: str, definition: str) -> Row:
    """Return a map that `entry` items fill, such as `typeof ip daddr . meta l4proto . th dport : verdict;`."""
    return Row(NFT_MAP, name, {"definition": _readable(definition)}, members=("elements",))


def entry(name: str, value: str, data: str) -> Member:
    """Return an element of a map.

    For example: `entry("services", element("10.96.0.1", "tcp", 443), "goto service-1a2b")`. Write marks in decimal.
    """
    return Member(NFT_MAP, name, "elements", value, data)


def chain(name: str, rules: Iterable[str], *, hook: str = "") -> Row:
    """Return a chain with these rules, given in order and in nft syntax.

    `hook` (type, hook and numeric priority, such as `nat postrouting 95`) makes it a base chain with policy accept. A
    rule may end with `comment "…"` of at most 100 characters.
    """
    return Row(NFT_CHAIN, name, {"hook": hook, "rules": "\n".join(rules)})


def optional_chain(name: str, rules: Iterable[str]) -> Row:
    """Return a chain whose packets pass if the kernel rejects its rules."""
    return Row(NFT_CHAIN, name, {**chain(name, rules).columns, OPTIONAL: True})


def counter(name: str) -> Row:
    """Return a named counter. It keeps its value when the rules that use it change."""
    return Row(NFT_COUNTER, name, {})


class _UdpService(Row, frozen=True, gc=False):
    """One Row, as extensions of release 0.1.0 yield it. Iteration gives the items that several Services can share."""

    def __iter__(self) -> Iterator[Row | Member]:
        yield Row(self.table, self.key, {}, members=("backends",))
        for backend in cast(frozenset[str], self.columns["backends"]):
            yield Member(self.table, self.key, "backends", backend)


def udp_service(address: str, port: int, backends: Iterable[str]) -> _UdpService:
    """Return the valid backends of a UDP address and port. Services of several VPCs may share the address."""
    return _UdpService(UDP_SERVICE, (address, port), {"backends": frozenset(backends)})


def local_address(address: str) -> Row:
    """Return an address that the node treats as local, although no interface has it."""
    return Row(LOCAL_ADDRESS, address, {})


def health_port(port: int, service: str, endpoints: int) -> Row:
    """Return a health check port that reports a Service's ready local endpoints to external load balancers.

    With an empty `service`, the port reports whether the node accepts connections at all.
    """
    return Row(HEALTH_PORT, str(port), {"service": service, "endpoints": endpoints})


def route(
    prefix: str,
    *,
    table: int = MAIN_TABLE,
    gateway: str = "",
    source: str = "",
    scope: int = SCOPE_GLOBAL,
    protocol: int = PROTOCOL,
    metric: int = 0,
    link: str = "",
    mtu: int = 0,
) -> Row:
    """Return a route. In the main table it uses `ovn0`; in others, `link` or else the one that reaches the gateway."""
    columns: dict[str, Value] = {
        "table": table,
        "gateway": gateway,
        "source": source,
        "scope": scope,
        "protocol": protocol,
        "metric": metric,
        "mtu": mtu,
    }
    if link:
        columns["link"] = link
    return Row(ROUTE, (table, prefix), columns)


def rule(source: str, *, table: int, priority: int, mark: int = 0, mask: int = 0) -> Row:
    """Return an ip rule that looks up `table` for packets from `source` that have the `mark` bits set.

    With `mask`, those bits of the packet's mark must equal `mark`.
    """
    network = ipaddress.ip_network(source, strict=False)
    masked = {"mask": mask} if mask else {}
    return Row(RULE, (priority, str(network), table), {"protocol": PROTOCOL, "mark": mark, **masked})


def skipping_rule(source: str, *, priority: int, to: int, unless_mark: int, mask: int) -> Row:
    """Return an ip rule that continues at the priority `to` for all packets but those with a mark."""
    return Row(RULE, (priority, source, 0), {"protocol": PROTOCOL, "mark": unless_mark, "mask": mask, "skip_to": to})


def link(name: str, **columns: Value) -> Row:
    """Return the desired state of a link that Open vSwitch creates: up, with these columns (`model/kernel.py`)."""
    return Row(LINK, name, {"up": True, **columns})


def sysctl(name: str, value: str) -> Row:
    """Return a sysctl and its desired value."""
    return Row(SYSCTL, name, {"value": value})


def qdisc(name: str, netns: str, limited: Iterable[str], rates: Mapping[str, int]) -> Row:
    """Return the token buckets of a pod interface. `rates` has the fixed rates in bytes per second."""
    columns = {f"{way}_rate": rate for way, rate in rates.items()}
    return Row(QDISC, name, {"netns": netns, "limited": frozenset(limited), **columns})


def static_mac(bridge: str, vlan: int, mac: str, port: str) -> Row:
    """Return a static FDB entry, which MAC learning does not override."""
    return Row(STATIC_MAC, (bridge, vlan, mac.lower()), {"port": port})


def bridge_flow(bridge: str, flow: str) -> Row:
    """Return an OpenFlow flow of a provider bridge, in the syntax of `ovs-ofctl`."""
    cookie = FLOW_COOKIE + hashlib.blake2s(flow.encode(), digest_size=6).hexdigest()
    return Row(BRIDGE_FLOW, (bridge, cookie), {"flow": flow})


def host_chain(family: str, table: str, name: str, accepted: Iterable[str]) -> Row:
    """Return the accept rules for a chain of the host's firewall, one for each match in `accepted`."""
    return Row(HOST_CHAIN, (family, table, name), {"accepted": frozenset(accepted)})


def switch_settings(entries: Mapping[str, str]) -> Row:
    """Return entries for the external_ids of the local Open_vSwitch row, which configure ovn-controller."""
    return Row("Open_vSwitch", (), {"external_ids": entries})


def bridge(name: str, **columns: Value) -> Iterator[Row]:
    """Yield the rows of an OVS bridge. The datapath type of an existing bridge is left unchanged."""
    yield Row("Bridge", name, {"name": name, **columns}, Ref("Open_vSwitch", ()), initial=("datapath_type",))
    yield from port(name, {}, bridge=name, type="internal")


def port(
    name: str,
    ids: Mapping[str, str],
    more: Columns | None = None,
    *,
    bridge: str = INTEGRATION_BRIDGE,
    **interface: Value,
) -> Iterator[Row]:
    """Yield an OVS port and its interface, both with this name.

    `ids` are ovnbridge's entries in the interface's external_ids. `more` has columns of the Port row.
    """
    yield Row("Interface", name, {"name": name, "external_ids": ids, **interface})
    columns: Columns = {"name": name, "interfaces": frozenset({Ref("Interface", name)}), **(more or {})}
    yield Row("Port", name, columns, Ref("Bridge", bridge), initial=("interfaces",))
