"""Computes the host's network configuration: the tunnel address and MTU, `ovn0`, and host routes. Pure."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final, TypeAlias

import msgspec

from ovnbridge.model.crd.codec import INVALID_JSON
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.kube import Node
from ovnbridge.model.names import annotation, is_ovn

IPInterface: TypeAlias = ipaddress.IPv4Interface | ipaddress.IPv6Interface
IPNetwork: TypeAlias = ipaddress.IPv4Network | ipaddress.IPv6Network

OVERHEAD: Final[Mapping[str, int]] = {"geneve": 100, "vlan": 100, "vxlan": 50, "stt": 72}
_IPV6_OVERHEAD: Final = 20
_ESP_OVERHEAD: Final = {"vxlan": 40, "stt": 40}
"""The overhead of AES-GCM in transport mode: 8 + 8 + 16 bytes and up to 5 of padding. Geneve's 100 include it."""
TUNNEL_INTERFACE: Final = "ovn.kubernetes.io/tunnel_interface"
INTERCONNECTION_GATEWAY: Final = "ovn.kubernetes.io/ic-gw"

PROTO_KERNEL: Final = 2
PROTO_STATIC: Final = 4
SCOPE_GLOBAL: Final = 0
SCOPE_LINK: Final = 253
JOIN_ROUTE_METRIC_V6: Final = 256


class PlanError(Exception):
    """The node cannot be configured yet. The message names what is missing."""


class HostAddress(msgspec.Struct, frozen=True):
    """An address of a host link, as `ip/prefixlen`."""

    link: str
    address: str


class HostLink(msgspec.Struct, frozen=True, kw_only=True):
    """A network interface."""

    name: str
    index: int
    mac: str = ""
    mtu: int = 0
    up: bool = False
    kind: str = ""
    alias: str = ""
    peer_index: int = 0
    queue_length: int = 0


class Route(msgspec.Struct, frozen=True):
    """A route of a pod. An empty `dst` is the default route of the gateway's family."""

    dst: str = ""
    gw: str = ""


class HostRoute(msgspec.Struct, frozen=True, kw_only=True):
    """A route of the main table. An empty gateway is a link-scope route."""

    destination: str
    gateway: str = ""
    source: str = ""
    protocol: int = PROTO_STATIC
    scope: int = SCOPE_GLOBAL
    metric: int = 0


class Encapsulation(msgspec.Struct, frozen=True, kw_only=True):
    """The node's tunnel interface and address, and the resulting pod MTU."""

    interface: str
    ip: str
    mtu: int


class NodePort(msgspec.Struct, frozen=True, kw_only=True):
    """The configuration of `ovn0`, the node's port on the join switch."""

    port: str
    mac: str
    addresses: tuple[str, ...]
    """The addresses as `ip/prefixlen`."""
    gateways: tuple[str, ...]

    @property
    def ips(self) -> tuple[str, ...]:
        """The addresses without prefix lengths."""
        return tuple(address.partition("/")[0] for address in self.addresses)


def tunnel_mtu(link_mtu: int, network_type: str, encap_ip: str, *, encrypted: bool = False) -> int:
    """Return the pod MTU for tunnels over a link with `link_mtu`. Raises PlanError."""
    if network_type not in OVERHEAD:
        raise PlanError(f"invalid network type {network_type}")
    overhead = OVERHEAD[network_type] + (_IPV6_OVERHEAD if ":" in encap_ip else 0)
    return link_mtu - overhead - (_ESP_OVERHEAD.get(network_type, 0) if encrypted else 0)


def internal_ips(node: Node) -> dict[int, str]:
    """Return the node's InternalIP addresses by IP version."""
    by_version: dict[int, str] = {}
    for address in node.status.addresses or ():
        version = _version(address.address)
        if address.type == "InternalIP" and version:
            by_version.setdefault(version, address.address)
    return by_version


def encapsulation(
    node: Node,
    links: Mapping[str, HostLink],
    addresses: Sequence[HostAddress],
    *,
    iface: str = "",
    dpdk_iface: str = "br-phy",
    pod_ip: str = "",
    mtu: int = 0,
    max_mtu: int = 0,
    encrypted: bool = False,
    network_type: str = "geneve",
    bridges: Mapping[str, str] | None = None,
    host_tunnel_source: bool = False,
) -> Encapsulation:
    """Choose the tunnel interface and address. Raises PlanError if there is none.

    `bridges` maps each NIC that is attached to a provider bridge to that bridge, which has its addresses.
    """
    # A labelled node keeps its ordinary interface until DPDK has started and created the bridge.
    uses_dpdk = node.metadata.label("ovn.kubernetes.io/ovs_dp_type") == "userspace" and dpdk_iface in links
    wanted = node.metadata.annotation(TUNNEL_INTERFACE) or (dpdk_iface if uses_dpdk else iface)
    if wanted:
        name = _named_link(wanted, links, bridges or {})
        preferred = frozenset(internal_ips(node).values())
        ip = _tunnel_address(name, addresses, preferred, host_tunnel_source=host_tunnel_source)
    else:
        ip, name = _own_address(node, pod_ip, addresses)
    if name not in links:
        raise PlanError(f"tunnel interface {name} does not exist")
    pod_mtu = mtu or tunnel_mtu(links[name].mtu, network_type, ip, encrypted=encrypted)
    return Encapsulation(interface=name, ip=ip, mtu=min(pod_mtu, max_mtu or pod_mtu))


def _named_link(wanted: str, links: Mapping[str, HostLink], bridges: Mapping[str, str]) -> str:
    choices = [part.strip() for part in wanted.split(",") if part.strip()]
    for choice in choices:
        if choice in links or choice in bridges:
            return bridges.get(choice, choice)
    for choice in choices:
        try:
            pattern = re.compile(f"({choice})")
        except re.error as error:
            raise PlanError(f"invalid interface pattern {choice!r}: {error}") from None
        for name in sorted(links):
            if pattern.search(name):
                return bridges.get(name, name)
    raise PlanError(f"no interface matches {wanted!r}")


def _tunnel_address(
    link: str, addresses: Sequence[HostAddress], preferred: Collection[str], *, host_tunnel_source: bool
) -> str:
    """Return the link's address that is an InternalIP of the node, or else its first usable address."""
    of_link = [entry for entry in addresses if entry.link == link]
    for entry in sorted(of_link, key=lambda entry: entry.address.partition("/")[0] not in preferred):
        address = ipaddress.ip_interface(entry.address)
        if address.is_link_local or address.is_loopback:
            continue
        may_float = address.network.prefixlen == address.max_prefixlen and str(address.ip) not in preferred
        if host_tunnel_source or not may_float:
            return str(address.ip)
    raise PlanError(f"interface {link} has no usable address: for a /32 or /128, set func.HOST_TUNNEL_SRC")


def _own_address(node: Node, pod_ip: str, addresses: Sequence[HostAddress]) -> tuple[str, str]:
    """Return the node's address and its link. POD_IP is fixed at start, so a newer InternalIP is the fallback."""
    internal = internal_ips(node)
    wanted = [ip for ip in (pod_ip, internal.get(4), internal.get(6)) if ip]
    if not wanted:
        raise PlanError("no tunnel address: neither an interface, nor POD_IP, nor a node InternalIP is known")
    links = {entry.address.partition("/")[0]: entry.link for entry in addresses}
    for ip in wanted:
        if ip in links:
            return ip, links[ip]
    raise PlanError(f"no interface of this node has the address {' or '.join(dict.fromkeys(wanted))}")


def node_networks(node: Node | None) -> dict[str, str]:
    """Return the node's additional tunnel addresses by network name, skipping malformed ones."""
    text = node.metadata.annotation(annotation("node_networks")) if node else ""
    try:
        raw = msgspec.json.decode(text, type=dict[str, str]) if text else {}
    except INVALID_JSON:
        return {}
    networks: dict[str, str] = {}
    for name, ip in raw.items():
        try:
            networks[name] = str(ipaddress.ip_address(ip.strip()))
        except ValueError:
            continue
    return networks


def open_vswitch_ids(encap: Encapsulation, networks: Mapping[str, str], *, checksum: bool) -> dict[str, str]:
    """Return the tunnel settings for the external_ids of Open_vSwitch."""
    others = sorted({ip for ip in networks.values() if ip != encap.ip})
    return {
        "ovn-encap-csum": "true" if checksum else "false",
        "ovn-encap-ip": ",".join([encap.ip, *others]),
        "ovn-encap-ip-default": encap.ip,
    }


def gateway_ids(node: Node) -> dict[str, str]:
    """Return the Open_vSwitch external_ids entry that marks the node as an interconnection gateway or not."""
    return {"ovn-is-interconn": str(node.metadata.label(INTERCONNECTION_GATEWAY) == "true").lower()}


def node_port(node: Node) -> NodePort | None:
    """Return the configuration of `ovn0` from the Node's annotations, or None while they are incomplete."""

    def value(name: str) -> str:
        return node.metadata.annotation(annotation(name))

    try:
        cidrs = (ipaddress.ip_network(cidr, strict=False) for cidr in _split(value("cidr")))
        networks = {network.version: network for network in cidrs}
        ips = [ipaddress.ip_address(ip) for ip in _split(value("ip_address"))]
        gateways = [ipaddress.ip_address(ip) for ip in _split(value("gateway"))]
    except ValueError:
        return None
    ips = [ip for ip in ips if ip.version in networks]
    if not ips or not value("mac_address"):
        return None
    families = {ip.version for ip in ips}
    return NodePort(
        port=value("port_name") or f"node-{node.metadata.name}",
        mac=value("mac_address").lower(),
        addresses=tuple(f"{ip}/{networks[ip.version].prefixlen}" for ip in ips),
        gateways=tuple(str(gateway) for gateway in gateways if gateway.version in families),
    )


def link_local(mac: str) -> str:
    """Return the EUI-64 link-local address of a MAC, with its prefix length."""
    octets = [int(part, 16) for part in mac.split(":")]
    octets[0] ^= 2
    low = int.from_bytes(bytes([*octets[:3], 0xFF, 0xFE, *octets[3:]]), "big")
    return f"{ipaddress.IPv6Address((0xFE80 << 112) | low)}/64"


def validated(subnet: Subnet) -> bool:
    """Return whether the controller accepted the subnet."""
    return any(condition.type == "Validated" and condition.status == "True" for condition in subnet.status.conditions)


def routed_cidrs(subnets: Iterable[Subnet], *, cluster_router: str) -> list[str]:
    """Return the CIDRs that this node reaches through `ovn0`."""
    cidrs: set[str] = set()
    for subnet in subnets:
        spec = subnet.spec
        if spec.vpc not in ("", cluster_router) or not validated(subnet):
            continue
        if not is_ovn(spec.provider):
            continue
        interconnected = spec.u2o_interconnection and not spec.enable_lb
        if spec.vlan and not spec.logical_gateway and not interconnected:
            continue
        for cidr in _split(spec.cidr_block):
            try:
                cidrs.add(str(ipaddress.ip_network(cidr, strict=False)))
            except ValueError:
                continue
    return sorted(cidrs)


def host_routes(cidrs: Iterable[str], port: NodePort, node: Node, *, local_ips: Iterable[str]) -> list[HostRoute]:
    """Return the desired routes on `ovn0`."""
    node_ips = internal_ips(node)
    local = frozenset(local_ips)
    join_interfaces = map(ipaddress.ip_interface, port.addresses)
    join = {str(interface.network): interface for interface in join_interfaces}
    gateways = {_version(gateway): gateway for gateway in port.gateways}
    routes = [
        HostRoute(
            destination=cidr,
            source=str(address.ip) if address.version == 4 else "",
            protocol=PROTO_KERNEL,
            scope=SCOPE_LINK if address.version == 4 else SCOPE_GLOBAL,
            metric=JOIN_ROUTE_METRIC_V6 if address.version == 6 else 0,
        )
        for cidr, address in join.items()
    ]
    for cidr in cidrs:
        network = ipaddress.ip_network(cidr)
        node_ip = node_ips.get(network.version, "")
        if cidr in join or network.version not in gateways:
            continue
        if node_ip and ipaddress.ip_address(node_ip) in network:
            continue
        source = node_ip if node_ip in local else ""
        routes.append(HostRoute(destination=cidr, gateway=gateways[network.version], source=source))
    return routes


def _split(text: str) -> list[str]:
    return [part.strip() for part in text.split(",") if part.strip()]


def _version(ip: str) -> int:
    try:
        return ipaddress.ip_address(ip).version
    except ValueError:
        return 0
