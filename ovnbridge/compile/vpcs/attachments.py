"""Decides which external subnets a VPC's router is attached to, and with which addresses and gateway chassis.

A port takes its address from the OvnEip `<vpc>-<subnet>` of type lrp. The default VPC's port can take its address from
the ConfigMap `ovn-external-gw-config` instead.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

import msgspec

from ovnbridge.compile import delays, inherited
from ovnbridge.compile.lease import eip_addresses
from ovnbridge.compile.nodes import gateway_config
from ovnbridge.compile.nodes.chassis import EXTERNAL_GATEWAY, external_chassis, spread
from ovnbridge.compile.nodes.gateway_config import GatewayConfig, enabled_config
from ovnbridge.compile.options import ROUTER_MAC, Options, options
from ovnbridge.compile.subnets.foreign import is_external
from ovnbridge.compile.subnets.spec import described
from ovnbridge.compile.subnets.view import closing_without_ips, subnet_view, subnets_of_vpc
from ovnbridge.compile.vpcs import nat_users
from ovnbridge.engine.feature import Fact
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.ipam import Lease
from ovnbridge.model import address
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.names import router_port_name
from ovnbridge.model.ovn import Key

NETWORKS: Final = "GatewayPortNetworks"
"""World table: the `networks` of each existing router port that has gateway chassis. Key: name."""
_GATEWAYS: Final = "GatewayPortNextHops"
"""World table: the last valid gateways of the ConfigMap's port, which its external IDs record. Key: name."""


class Attachment(msgspec.Struct, frozen=True):
    """The settings of a router port on an external switch. `networks` are addresses with prefix lengths."""

    subnet: str
    networks: tuple[str, ...]
    mac: str
    chassis: tuple[str, ...]
    """The chassis of all gateway nodes, in the VPC's order of preference."""
    gateway: str


def external_subnets(vpc: Vpc, opts: Options) -> tuple[str, ...]:
    """Return the external subnets that the VPC's router should be attached to."""
    if not vpc.spec.enable_external:
        return ()
    if vpc.spec.extra_external_subnets:
        return tuple(dict.fromkeys(vpc.spec.extra_external_subnets))
    return () if vpc.metadata.name == opts.cluster_router else (opts.external_gateway_switch,)


@memoised
def attached_subnets(reader: Reader, name: str) -> tuple[str, ...]:
    """Return `external_subnets`, and for the default VPC also its own external switch."""
    vpc = reader.get(Vpc, name)
    opts = options(reader)
    if vpc is None or reader.query(is_external, name):
        return ()
    if vpc.metadata.deleting and not _has_subnet_in_use(reader, name) and not delays.is_delayed(reader, "Vpc", name):
        return ()
    named = external_subnets(vpc, opts)
    config = reader.query(gateway_config.gateway_config) if name == opts.cluster_router else None
    if config is not None:
        has_default = config.enabled
    else:
        has_default = vpc.spec.enable_external and (not named or _keeps_default_subnet(reader, vpc, named))
    return tuple(dict.fromkeys((opts.external_gateway_switch, *named))) if has_default else named


def _has_subnet_in_use(reader: Reader, vpc: str) -> bool:
    """Return whether a subnet of the VPC has an IP object, or can still get one.

    The other subnets may wait for the OvnEip of an external port. If the port waited for them, no deletion would end.
    """
    return not all(closing_without_ips(reader, subnet) for subnet in reader.query(subnets_of_vpc, vpc))


def _keeps_default_subnet(reader: Reader, vpc: Vpc, named: tuple[str, ...]) -> bool:
    """Return whether a VPC that lists other subnets still uses the port that it had on the default one.

    Kube-OVN never removes that port when `extraExternalSubnets` is set, so users add a network with this edit.
    """
    name = vpc.metadata.name
    subnet = options(reader).external_gateway_switch
    port = router_port_name(name, subnet)
    if subnet in named or not (reader.get(NETWORKS, port) or reader.query(eip_addresses, port)):
        return False
    hops = [route.next_hop_ip for route in vpc.spec.static_routes]
    for policy in vpc.spec.policy_routes:
        hops += map(str.strip, policy.next_hop_ip.split(","))
    network = reader.query(described, subnet)
    cidrs = network.spec.cidr_block if network is not None else ""
    routes_through_it = any(address.host_family(hop) and address.contains(cidrs, hop) for hop in hops)
    return routes_through_it or vpc.spec.enable_bfd or reader.query(nat_users.uses_subnet, name, subnet)


def config_of_port(reader: Reader, vpc: str, subnet: str) -> GatewayConfig | None:
    """Return the ConfigMap if it describes this port."""
    opts = options(reader)
    if vpc != opts.cluster_router or subnet != opts.external_gateway_switch:
        return None
    return enabled_config(reader)


@memoised
def gateways(reader: Reader, vpc: str, subnet: str) -> tuple[str, str]:
    """Return the physical gateways of a port, as (IPv4, IPv6). An invalid edit keeps them."""
    config = config_of_port(reader, vpc, subnet)
    view = reader.query(subnet_view, subnet)
    if config is not None and config.faults:
        return address.split(reader.get(_GATEWAYS, router_port_name(vpc, subnet)) or "")
    resource = reader.query(described, subnet)
    text = ""
    if view is not None:
        text = view.gateway
    elif resource is not None:
        text = resource.spec.gateway
    v4, v6 = address.split(",".join(filter(address.host_family, text.split(","))))
    if config is None:
        return v4, v6
    config_v4, config_v6 = config.gateways
    return config_v4 or v4, config_v6 or v6


def gateway_of_family(reader: Reader, vpc: str, subnet: str, version: int) -> str:
    """Return a port's physical gateway of one IP version, or ""."""
    v4, v6 = reader.query(gateways, vpc, subnet)
    return v6 if version == 6 else v4


@memoised
def attachment(reader: Reader, vpc: str, subnet: str) -> Attachment | str:
    """Return the settings of a port on an external switch, or the reason why it cannot be created."""
    config = config_of_port(reader, vpc, subnet)
    view = reader.query(subnet_view, subnet)
    if config is not None and config.faults:
        return config.faults[0].message
    if config is not None and reader.query(described, subnet) is None:
        if not config.networks:
            return f"the router has no address: set nic-ip in ConfigMap {config.key}, or create the subnet {subnet}"
    elif problem := _subnet_problem(reader, vpc, subnet):
        return problem
    name = router_port_name(vpc, subnet)
    if config is not None and config.networks:
        networks = config.networks
        mac = config.mac
    else:
        cidr_block = view.cidr_block if view is not None else ""
        networks, mac = _eip_networks(reader.query(eip_addresses, name), cidr_block)
    if not networks:
        return f"OvnEip {name} has no address in external subnet {subnet}: see its conditions"
    chassis = reader.query(external_chassis)
    if not chassis:
        return f"no node with label {EXTERNAL_GATEWAY}=true has a chassis: label the gateway nodes"
    order = inherited.in_order(reader, name, spread(vpc, chassis))
    return Attachment(subnet, networks, mac, order, gateway_of_family(reader, vpc, subnet, 4))


def _subnet_problem(reader: Reader, vpc: str, subnet: str) -> str | None:
    view = reader.query(subnet_view, subnet)
    if view is None:
        return f"external subnet {subnet} does not exist or is not valid"
    if not view.is_ovn:
        return f"external subnet {subnet} has no switch, because its provider is {view.provider}: specify an OVN subnet"
    if reader.get(Vpc, view.vpc) is None:
        return f"external subnet {subnet} has no switch: create its vpc {view.vpc}"
    if _is_internal(reader, vpc, subnet):
        return f"subnet {subnet} is already attached to the router as an internal subnet"
    return None


def _is_internal(reader: Reader, vpc: str, subnet: str) -> bool:
    """Return whether a VPC's router is the gateway of a subnet. That port has the name of an external one."""
    view = reader.query(subnet_view, subnet)
    return view is not None and view.needs_router and view.vpc == vpc


def _eip_networks(lease: Lease | None, cidr: str) -> tuple[tuple[str, ...], str]:
    """Return an OvnEip's addresses, with prefix lengths, and its MAC address."""
    if lease is None or not cidr:
        return (), ""
    networks = []
    for network in address.networks(cidr):
        host = lease.v4 if network.version == 4 else lease.v6
        if address.host_family(host) == network.version and address.contains(str(network), host):
            networks.append(f"{host}/{network.prefixlen}")
    return tuple(networks), lease.mac if address.valid_mac(lease.mac) else ""


def attachments(reader: Reader, vpc: Vpc, opts: Options) -> dict[str, Attachment | str]:
    """Return the result of `attachment` for each external subnet of a VPC."""
    name = vpc.metadata.name
    return {subnet: reader.query(attachment, name, subnet) for subnet in reader.query(attached_subnets, name)}


def has_port(reader: Reader, vpc: str, subnet: str) -> bool:
    """Return whether an attached subnet's port is desired, or is held while it cannot be compiled."""
    if isinstance(reader.query(attachment, vpc, subnet), Attachment):
        return True
    exists = reader.get(ROUTER_MAC, router_port_name(vpc, subnet)) is not None
    return exists and not _is_internal(reader, vpc, subnet)


@memoised
def port_networks(reader: Reader, vpc: str, subnet: str) -> tuple[str, ...]:
    """Return the addresses, with prefix lengths, of an external port that is desired or held."""
    port = reader.query(attachment, vpc, subnet)
    if isinstance(port, Attachment):
        return port.networks
    return reader.get(NETWORKS, router_port_name(vpc, subnet)) or ()


def _networks(_uuid: str, key: Key, row: Mapping[str, Any]) -> tuple[str, Any]:
    if not row.get("gateway_chassis"):
        return str(key), None
    return str(key), tuple(sorted(row.get("networks") or ()))


def _gateways(_uuid: str, key: Key, row: Mapping[str, Any]) -> tuple[str, Any]:
    return str(key), (row.get("external_ids") or {}).get("gateways")


FACTS: Final = (Fact("Logical_Router_Port", NETWORKS, _networks), Fact("Logical_Router_Port", _GATEWAYS, _gateways))
