"""Constructors of the node's rows: nftables sets, maps and chains, routes, ip rules, and OVS bridges and ports.

Everything of nftables is in one table of ours, of family inet. What units yield in one evaluation becomes one atomic
transaction; one changed element becomes one `add element` or `delete element`.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from ovnbridge.engine.items import Member, Row
from ovnbridge.model.kernel import (
    HEALTH_PORT,
    HOST_CHAIN,
    LINK,
    LOCAL_ADDRESS,
    NFT_CHAIN,
    NFT_MAP,
    NFT_SET,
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
"""Protocol of our ip rules, and of our routes outside the main table: that is how we know them again."""
SCOPE_GLOBAL: Final = 0
SCOPE_LINK: Final = 253


def element(*parts: str | int) -> str:
    """An element of a set or map as nft prints it: `element("10.0.0.1", "tcp", 80)` is `10.0.0.1 . tcp . 80`.

    A prefix that is a single address is written without its length.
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
    """The prefixes without those that lie in others, for sets with intervals: nft refuses overlapping ones."""
    networks = sorted({ipaddress.ip_network(cidr, strict=False) for cidr in cidrs}, key=_widest_first)
    found: list[ipaddress.IPv4Network | ipaddress.IPv6Network] = []
    for network in networks:
        last = found[-1] if found else None
        if last is None or last.version != network.version or network.network_address not in last:
            found.append(network)
    return tuple(element(str(network)) for network in found)


def _widest_first(network: ipaddress.IPv4Network | ipaddress.IPv6Network) -> tuple[int, int, int]:
    return network.version, int(network.network_address), network.prefixlen


def nft_set(name: str, definition: str) -> Row:
    """A set that `member` items fill. `definition` is nft's text: `typeof ip saddr; flags interval;`.

    With `flags dynamic` the packets fill it, not we.
    """
    members = () if "dynamic" in definition else ("elements",)
    return Row(NFT_SET, name, {"definition": _readable(definition)}, members=members)


def _readable(definition: str) -> str:
    """The definition, if every nft on the node can read what ours makes of it. Raises ValueError.

    What nft 1.1.2 and newer note of a set with `type` ends older ones with a segmentation fault, kube-proxy's own
    included, which then serves no new Service any more (kubernetes/kubernetes#136786).
    """
    if not definition.startswith("typeof "):
        raise ValueError(f"{definition!r}: say `typeof ip saddr` instead of `type ipv4_addr`")
    return definition


def member(name: str, value: str) -> Member:
    """An element of a set (see `element`)."""
    return Member(NFT_SET, name, "elements", value)


def nft_map(name: str, definition: str) -> Row:
    """A map that `entry` items fill, such as `typeof ip daddr . meta l4proto . th dport : verdict;`."""
    return Row(NFT_MAP, name, {"definition": _readable(definition)}, members=("elements",))


def entry(name: str, value: str, data: str) -> Member:
    """An element of a map: `entry("services", element("10.96.0.1", "tcp", 443), "goto service-1a2b")`.

    Marks are written as decimal numbers.
    """
    return Member(NFT_MAP, name, "elements", value, data)


def chain(name: str, rules: Iterable[str], *, hook: str = "") -> Row:
    """A chain with these rules, in nft's language, in their order.

    `hook` (type, hook, priority as a number: `nat postrouting 95`) makes it a base chain with policy accept. A rule may
    end with `comment "…"`, of at most 100 characters.
    """
    return Row(NFT_CHAIN, name, {"hook": hook, "rules": "\n".join(rules)})


def udp_service(address: str, port: int, backends: Iterable[str]) -> Iterable[Row | Member]:
    """Backends that datagrams to this address and port may reach. Services of several VPCs may share the address."""
    yield Row(UDP_SERVICE, (address, port), {}, members=("backends",))
    yield from (Member(UDP_SERVICE, (address, port), "backends", backend) for backend in backends)


def local_address(address: str) -> Row:
    """An address that this node answers for, although no interface has it."""
    return Row(LOCAL_ADDRESS, address, {})


def health_port(port: int, service: str, endpoints: int) -> Row:
    """A port where load balancers outside learn how many ready endpoints of a Service this node has.

    Without a Service: whether the node is to get connections at all.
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
) -> Row:
    """A route: in the main table over `ovn0`, elsewhere over the link that leads to the gateway."""
    columns: dict[str, Value] = {
        "table": table,
        "gateway": gateway,
        "source": source,
        "scope": scope,
        "protocol": protocol,
        "metric": metric,
    }
    return Row(ROUTE, (table, prefix), columns)


def rule(source: str, *, table: int, priority: int, mark: int = 0) -> Row:
    """An ip rule: what comes from this address or prefix, and has that bit in its mark, looks into that route table."""
    network = ipaddress.ip_network(source, strict=False)
    return Row(RULE, (priority, str(network), table), {"protocol": PROTOCOL, "mark": mark})


def link(name: str, **columns: Value) -> Row:
    """A link, once Open vSwitch has made it, is up and has these columns (`model/kernel.py`)."""
    return Row(LINK, name, {"up": True, **columns})


def sysctl(name: str, value: str) -> Row:
    """A setting of the kernel, where the kernel has it."""
    return Row(SYSCTL, name, {"value": value})


def qdisc(name: str, netns: str, limited: Iterable[str], rates: Mapping[str, int]) -> Row:
    """A pod's interface has token buckets in these directions. `rates`: bytes a second, where they are fixed."""
    columns = {f"{way}_rate": rate for way, rate in rates.items()}
    return Row(QDISC, name, {"netns": netns, "limited": frozenset(limited), **columns})


def static_mac(bridge: str, vlan: int, mac: str, port: str) -> Row:
    """A bridge sends frames for this address to this port, wherever it sees frames from it."""
    return Row(STATIC_MAC, (bridge, vlan, mac.lower()), {"port": port})


def host_chain(family: str, table: str, name: str, accepted: Iterable[str]) -> Row:
    """A chain of somebody else's firewall, if it exists, accepts what matches one of these."""
    return Row(HOST_CHAIN, (family, table, name), {"accepted": frozenset(accepted)})


def switch_settings(entries: Mapping[str, str]) -> Row:
    """Entries in external_ids of the local Open vSwitch, where ovn-controller reads its settings."""
    return Row("Open_vSwitch", (), {"external_ids": entries})


def bridge(name: str, **columns: Value) -> Iterator[Row]:
    """A bridge of the local Open vSwitch; the datapath type of one that exists stands."""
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
    """A port of a bridge, with one interface of that name; `ids` are our entries of the interface's external_ids,
    `more` are columns of the port itself."""
    yield Row("Interface", name, {"name": name, "external_ids": ids, **interface})
    columns: Columns = {"name": name, "interfaces": frozenset({Ref("Interface", name)}), **(more or {})}
    yield Row("Port", name, columns, Ref("Bridge", bridge), initial=("interfaces",))
