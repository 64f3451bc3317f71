"""Compiles a VPC's router ports on external switches, with their gateway chassis and BFD sessions.

A port takes its address from the OvnEip `<vpc>-<subnet>` of type lrp, which this module creates if it is absent. The
default VPC's port can take its address from the ConfigMap `ovn-external-gw-config` instead.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final

import msgspec

from ovnbridge.compile.lease import eip_addresses
from ovnbridge.compile.nodes import gateway_config
from ovnbridge.compile.nodes.chassis import EXTERNAL_GATEWAY, external_chassis, is_gateway, spread
from ovnbridge.compile.nodes.gateway_config import GatewayConfig, GatewayOptions, enabled_config
from ovnbridge.compile.nodes.node import node_names
from ovnbridge.compile.options import ROUTER_MAC, Options, external_id, options, options_of, router_mac
from ovnbridge.compile.ownership import name_of, port_scope, router_port_of
from ovnbridge.compile.rows import gateway_chassis, marked, router_port, static_route, switch_port
from ovnbridge.compile.subnets.foreign import _shared_with_neutron, is_external
from ovnbridge.compile.subnets.spec import described
from ovnbridge.compile.subnets.view import _closing_without_ips, closing, subnet_view, subnets_of_vpc
from ovnbridge.compile.vpcs import _gateway_session, _mtu, _nat_users, _session_retry, bfd, failover, next_hops
from ovnbridge.engine.diff import ActualRow
from ovnbridge.engine.engine import Reader
from ovnbridge.engine.feature import Fact, Feature, Kind
from ovnbridge.engine.items import Fault, Hold, Item, Member, Object, Row, presentable
from ovnbridge.ipam import Lease
from ovnbridge.model import address
from ovnbridge.model.crd.base import Condition
from ovnbridge.model.crd.ovn_nat import OvnEip
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import Node
from ovnbridge.model.names import label_value, router_port_name, switch_router_port_name
from ovnbridge.model.ovn import Columns, Key, Ref, Value
from ovnbridge.model.resource import OVN_EIP

CREATED_FOR: Final = "ovnbridge.io/created-for-vpc"
"""Label of an OvnEip that the controller created for a router port. The controller deletes it with the port."""
CONDITION: Final = "ExternalGateway"
_NETWORKS: Final = "GatewayPortNetworks"
"""World table: the `networks` of each existing router port that has gateway chassis. Key: name."""
_GATEWAYS: Final = "GatewayPortNextHops"
"""World table: the last valid gateways of the ConfigMap's port, which its external IDs record. Key: name."""
_UNUSED_TABLE: Final = "bfd_restart"
"""A route table of no port. Its route makes OVN run a BFD session that no other route refers to."""
_MANY_ROUTERS: Final = 100
"""With more routers on a switch, flooding an ARP request to all of them nears Open vSwitch's limit of resubmits."""


class Attachment(msgspec.Struct, frozen=True):
    """The settings of a router port on an external switch. `networks` are addresses with prefix lengths."""

    subnet: str
    networks: tuple[str, ...]
    mac: str
    chassis: tuple[str, ...]
    gateway: str


def external_subnets(vpc: Vpc, opts: Options) -> tuple[str, ...]:
    """Return the external subnets that the VPC's router should be attached to."""
    if not vpc.spec.enable_external:
        return ()
    if vpc.spec.extra_external_subnets:
        return tuple(dict.fromkeys(vpc.spec.extra_external_subnets))
    return () if vpc.metadata.name == opts.cluster_router else (opts.external_gateway_switch,)


def attached_subnets(reader: Reader, name: str) -> tuple[str, ...]:
    """Return `external_subnets`, and for the default VPC also its own external switch. Memoised query."""
    vpc = reader.get(Vpc, name)
    opts = options(reader)
    if vpc is None or reader.query(is_external, name):
        return ()
    if vpc.metadata.deleting and not _has_subnet_in_use(reader, name):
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
    return not all(_closing_without_ips(reader, subnet) for subnet in reader.query(subnets_of_vpc, vpc))


def _keeps_default_subnet(reader: Reader, vpc: Vpc, named: tuple[str, ...]) -> bool:
    """Return whether a VPC that lists other subnets still uses the port that it had on the default one.

    Kube-OVN never removes that port when `extraExternalSubnets` is set, so users add a network with this edit.
    """
    name = vpc.metadata.name
    subnet = options(reader).external_gateway_switch
    port = router_port_name(name, subnet)
    if subnet in named or not (reader.get(_NETWORKS, port) or reader.query(eip_addresses, port)):
        return False
    hops = [route.next_hop_ip for route in vpc.spec.static_routes]
    for policy in vpc.spec.policy_routes:
        hops += map(str.strip, policy.next_hop_ip.split(","))
    network = reader.query(described, subnet)
    cidrs = network.spec.cidr_block if network is not None else ""
    routes_through_it = any(address.host_family(hop) and address.contains(cidrs, hop) for hop in hops)
    return routes_through_it or vpc.spec.enable_bfd or reader.query(_nat_users.uses_subnet, name, subnet)


def _config(reader: Reader, vpc: str, subnet: str) -> GatewayConfig | None:
    """Return the ConfigMap if it describes this port."""
    opts = options(reader)
    if vpc != opts.cluster_router or subnet != opts.external_gateway_switch:
        return None
    return enabled_config(reader)


def gateways(reader: Reader, vpc: str, subnet: str) -> tuple[str, str]:
    """Return the physical gateways of a port, as (IPv4, IPv6). An invalid edit keeps them. Memoised query."""
    config = _config(reader, vpc, subnet)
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


def _gateway_of_family(reader: Reader, vpc: str, subnet: str, version: int) -> str:
    v4, v6 = reader.query(gateways, vpc, subnet)
    return v6 if version == 6 else v4


def attachment(reader: Reader, vpc: str, subnet: str) -> Attachment | str:
    """Return the settings of a port on an external switch, or the reason why it cannot be created. Memoised query."""
    config = _config(reader, vpc, subnet)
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
    return Attachment(subnet, networks, mac, tuple(spread(vpc, chassis)), _gateway_of_family(reader, vpc, subnet, 4))


def _subnet_problem(reader: Reader, vpc: str, subnet: str) -> str | None:
    view = reader.query(subnet_view, subnet)
    if view is None:
        return f"external subnet {subnet} does not exist or is not valid"
    if not view.is_ovn:
        return f"external subnet {subnet} has no switch, because its provider is {view.provider}: specify an OVN subnet"
    if reader.get(Vpc, view.vpc) is None:
        return f"external subnet {subnet} has no switch: create its vpc {view.vpc}"
    if view.needs_router and view.vpc == vpc:
        return f"subnet {subnet} is already attached to the router as an internal subnet"
    return None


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
    desired = isinstance(reader.query(attachment, vpc, subnet), Attachment)
    return desired or reader.get(ROUTER_MAC, router_port_name(vpc, subnet)) is not None


def port_networks(reader: Reader, vpc: str, subnet: str) -> tuple[str, ...]:
    """Return the addresses, with prefix lengths, of an external port that is desired or held. Memoised query."""
    port = reader.query(attachment, vpc, subnet)
    if isinstance(port, Attachment):
        return port.networks
    return reader.get(_NETWORKS, router_port_name(vpc, subnet)) or ()


class _WatchedSession(msgspec.Struct, frozen=True):
    """The BFD session with which a VPC watches the gateway of the default external subnet."""

    row: Ref
    gateway: str
    state: failover.Session


def _gateway_session_of(reader: Reader, name: str) -> _WatchedSession | None:
    """Return a VPC's session with the external gateway, if it has one. Memoised query."""
    vpc = reader.get(Vpc, name)
    opts = options(reader)
    subnet = opts.external_gateway_switch
    if vpc is None or not _wants_bfd(vpc, opts) or subnet not in reader.query(attached_subnets, name):
        return None
    attached = reader.query(attachment, name, subnet)
    if not isinstance(attached, Attachment) or not attached.gateway:
        return None
    port = router_port_name(name, subnet)
    state = _gateway_session.next_state(reader, port, attached.gateway, attached.chassis)
    return _WatchedSession(Ref("BFD", (port, attached.gateway)), attached.gateway, state)


def restarting_gateway(reader: Reader, vpc: str) -> str:
    """Return the next hop whose BFD session is being restarted, or "". No route may depend on the session then."""
    return _gateway_in_phase(reader, vpc, failover.RESET, failover.VERIFY)


def _withdrawn_gateway(reader: Reader, vpc: str) -> str:
    """Return the next hop whose routes with BFD must be absent from NB, or ""."""
    return _gateway_in_phase(reader, vpc, _session_retry.WITHDRAW)


def _gateway_in_phase(reader: Reader, vpc: str, *phases: str) -> str:
    watched = reader.query(_gateway_session_of, vpc)
    if watched is None or watched.state.phase not in phases:
        return ""
    return watched.gateway


def default_subnet(reader: Reader, name: str, version: int) -> str:
    """Return the external subnet that a custom VPC's default route of one family uses, or "". Memoised query.

    Without a default route in `staticRoutes`, that is the first external subnet with a gateway.
    """
    vpc = reader.get(Vpc, name)
    if vpc is None or name == options(reader).cluster_router:
        return ""
    hops = _default_hops(vpc, version)
    for subnet in reader.query(attached_subnets, name):
        view = reader.query(subnet_view, subnet)
        gateway = _gateway_of_family(reader, name, subnet, version)
        in_subnet = view is not None and address.contains(view.cidr_block, ",".join(hops))
        on_link = hops == {gateway} or in_subnet
        if has_port(reader, name, subnet) and (on_link if hops else gateway):
            return subnet
    return ""


def _default_hops(vpc: Vpc, version: int) -> set[str]:
    routes = (route for route in vpc.spec.static_routes if route.policy != "policySrc" and not route.route_table)
    return {
        route.next_hop_ip for route in routes if route.cidr.endswith("/0") and address.family(route.cidr) == version
    }


def default_next_hops(reader: Reader, vpc: Vpc, version: int) -> dict[str, Ref | None]:
    """Return the next hops for a custom VPC without a default route, each with the BFD session that guards it."""
    name = vpc.metadata.name
    opts = options(reader)
    if _default_hops(vpc, version):
        return {}
    subnet = reader.query(default_subnet, name, version)
    if not subnet:
        return {}
    gateway = _gateway_of_family(reader, name, subnet, version)
    if version == 6 or subnet != opts.external_gateway_switch or not _wants_bfd(vpc, opts):
        return {gateway: None}
    if gateway == restarting_gateway(reader, name) and not ecmp_nodes(reader, vpc):
        return {gateway: None}
    hops = ecmp_nodes(reader, vpc) or (gateway,)
    withdrawn = _withdrawn_gateway(reader, name)
    return {hop: Ref("BFD", (router_port_name(name, subnet), hop)) for hop in hops if hop != withdrawn}


def ecmp_nodes(reader: Reader, vpc: Vpc) -> tuple[str, ...]:
    """Return the addresses of the nodes that are the next hops of a VPC (`next_hops.py`)."""
    opts = options(reader)
    if not (_wants_bfd(vpc, opts) and reader.query(next_hops.wants_ecmp, vpc.metadata.name)):
        return ()
    return next_hops.node_addresses(reader, opts.external_gateway_switch)


def obstacles(reader: Reader, vpc: Vpc, opts: Options) -> Iterator[Fault]:
    """Yield the unmet dependencies of the external ports and their BFD sessions."""
    ports = attachments(reader, vpc, opts)
    name = vpc.metadata.name
    named = vpc.spec.extra_external_subnets
    for subnet, port in ports.items():
        if isinstance(port, str):
            field = f"extraExternalSubnets[{named.index(subnet)}]" if subnet in named else "enableExternal"
            yield Fault(f"spec.{field}", port, waits=True)
            continue
        config = _config(reader, name, subnet)
        if config is not None:
            yield from _config_obstacles(reader, config, router_port_name(name, subnet))
    if _wants_bfd(vpc, opts) and opts.external_gateway_switch not in ports:
        message = f"enableBfd needs the router to be attached to {opts.external_gateway_switch}"
        yield Fault("spec.enableBfd", message, waits=True)
    elif _wants_bfd(vpc, opts) and reader.query(next_hops.wants_ecmp, name):
        if _default_hops(vpc, 4):
            message = "enableEcmp of the subnets has no effect while staticRoutes has a default route: remove the route"
            yield Fault("spec.staticRoutes", message, waits=True)
        elif not ecmp_nodes(reader, vpc):
            message = "enableEcmp of the subnets needs next hops: create an OvnEip of type lsp for each gateway node"
            yield Fault("spec.enableBfd", message, waits=True)


def _config_obstacles(reader: Reader, config: GatewayConfig, port: str) -> Iterator[Fault]:
    present = reader.get(ROUTER_MAC, port)
    if config.mac and present and present.lower() != config.mac:
        message = f"the router port keeps its MAC address {present}: to apply nic-mac, disable and enable the gateway"
        yield Fault("spec.enableExternal", message, waits=True)
    yield from reader.query(node_faults)


def has_provider_network(reader: Reader) -> bool:
    """Return whether a Subnet with a Vlan defines the default external switch. Its ProviderNetwork has the NICs."""
    subnet = reader.query(described, options(reader).external_gateway_switch)
    return subnet is not None and bool(subnet.spec.vlan)


def node_faults(reader: Reader) -> tuple[Fault, ...]:
    """Return the problems of the ConfigMap's gateway nodes. Memoised query."""
    config = enabled_config(reader)
    names = reader.query(node_names)
    if config is None:
        return ()
    messages = [f"external-gw-nodes lists {node}, which is no node" for node in config.nodes if node not in names]
    if config.interface and not has_provider_network(reader):
        for node in names:
            if not reader.query(is_gateway, node):
                continue
            if error := reader.query(_bridge_error, node):
                messages.append(f"node {node} has no external bridge: {error}")
    return tuple(Fault("data", message, waits=True) for message in messages)


def _bridge_error(reader: Reader, name: str) -> str | None:
    """Return what a node's agent reports about the bridge that the ConfigMap requests. Memoised query."""
    node = reader.get(Node, name)
    network = options_of(reader, GatewayOptions).external_gateway_net
    if node is None:
        return None
    return node.metadata.annotation(f"{network}.provider-network.kubernetes.io/err_mesg") or None


def _wants_bfd(vpc: Vpc, opts: Options) -> bool:
    return vpc.spec.enable_bfd and vpc.metadata.name != opts.cluster_router


def external_ports(reader: Reader, vpc: Vpc) -> Iterator[Item]:
    """Yield the external ports that can be created, and hold the existing rows of the others."""
    router = vpc.metadata.name
    opts = options(reader)
    ports = attachments(reader, vpc, opts)
    for subnet, port in ports.items():
        name = router_port_name(router, subnet)
        config = _config(reader, router, subnet)
        allocates = reader.query(described, subnet) is not None and not reader.query(closing, subnet)
        if allocates and (config is None or not (config.networks or config.faults)):
            yield Object("OvnEip", name, _eip_body(reader, name, router, subnet))
        is_watched = subnet == opts.external_gateway_switch and _wants_bfd(vpc, opts)
        watched = reader.query(_gateway_session_of, router) if is_watched else None
        if isinstance(port, Attachment):
            lost_on = watched.state.lost_on if watched is not None else ()
            yield from _port(reader, router, name, port, tuple(failover.ranked(port.chassis, lost_on)))
        else:
            yield Hold(port_scope(name))
        if watched is not None:
            yield _session(name, watched.gateway, opts, failover.marks(watched.state))
        if watched is not None and watched.state.phase == failover.VERIFY:
            yield static_route(router, f"{watched.gateway}/32", watched.gateway, table=_UNUSED_TABLE, bfd=watched.row)
        if is_watched and has_port(reader, router, subnet):
            yield from (_session(name, hop, opts, {}) for hop in ecmp_nodes(reader, vpc))


def external_status(reader: Reader, vpc: Vpc, opts: Options) -> dict[str, Any]:
    """Return the status fields `enableExternal`, `extraExternalSubnets` and `enableBfd` as they are in effect."""
    attached = [subnet for subnet, port in attachments(reader, vpc, opts).items() if isinstance(port, Attachment)]
    return {
        "enable_external": bool(attached),
        "extra_external_subnets": tuple(sorted(set(attached).intersection(vpc.spec.extra_external_subnets))),
        "enable_bfd": _wants_bfd(vpc, opts) and opts.external_gateway_switch in attached,
    }


def conditions(reader: Reader, vpc: Vpc, opts: Options) -> tuple[Condition, ...]:
    """Return the Vpc's conditions, with `ExternalGateway` if the VPC has external subnets."""
    others = tuple(condition for condition in vpc.status.conditions if condition.type != CONDITION)
    if not reader.query(attached_subnets, vpc.metadata.name):
        return others
    message = presentable("; ".join(fault.message for fault in obstacles(reader, vpc, opts)))
    watched = reader.query(_gateway_session_of, vpc.metadata.name)
    if message:
        condition = Condition(type=CONDITION, status="False", reason="VpcIncomplete", message=message)
    elif watched is not None and failover.is_outage(watched.state):
        message = (
            f"the BFD session with {watched.gateway} is down, and the controller tries each gateway node in turn:"
            " check the nodes' uplinks, and that the gateway answers BFD"
        )
        condition = Condition(type=CONDITION, status="False", reason="GatewayUnreachable", message=message)
    else:
        condition = Condition(type=CONDITION, status="True", reason="Attached", message=message)
    return (condition, *others)


def _eip_body(reader: Reader, name: str, vpc: str, subnet: str) -> dict[str, Any]:
    """Build the OvnEip of a port. An existing port keeps the addresses that are in the subnet."""
    metadata = {"name": name, "labels": {CREATED_FOR: label_value(vpc)}}
    spec = {"externalSubnet": subnet, "type": "lrp"}
    view = reader.query(subnet_view, subnet)
    for network in reader.get(_NETWORKS, name) or ():
        host = network.partition("/")[0]
        if view is not None and address.contains(view.cidr_block, host) and host not in view.gateway.split(","):
            spec[f"v{address.family(host)}Ip"] = host
    return {"apiVersion": "kubeovn.io/v1", "kind": "OvnEip", "metadata": metadata, "spec": spec}


def _port(reader: Reader, router: str, name: str, port: Attachment, chassis_order: tuple[str, ...]) -> Iterator[Item]:
    """Yield a router's port on an external subnet, its peer, and its gateway chassis in order of priority."""
    mtu = _mtu.smallest(reader, router, port.subnet)
    columns: dict[str, Value] = {
        "networks": frozenset(port.networks),
        "peer": None,
        "options": {"gateway_mtu": str(mtu)} if mtu else {},
        "ipv6_ra_configs": {},
    }
    hops = ""
    if _config(reader, router, port.subnet):
        hops = address.join(*reader.query(gateways, router, port.subnet))
    mac = router_mac(reader, name, port.mac)
    ids = {"gateways": hops} if hops else {}
    yield router_port(name, router, mac, columns, ids, members=("gateway_chassis",))
    # With nat-addresses, the active chassis announces the EIPs with gratuitous ARP.
    peer = {"router-port": name, "nat-addresses": "router"}
    uplink: dict[str, Value] = {"type": "router", "addresses": frozenset({"router"}), "options": peer}
    yield switch_port(switch_router_port_name(port.subnet, router), port.subnet, uplink)
    yield from gateway_chassis(name, chassis_order)
    interval = options_of(reader, GatewayOptions).gateway_failover_interval
    # The two options apply to all gateways of the database, and Neutron sets them too.
    if len(chassis_order) > 1 and interval > 0 and not _shared_with_neutron(reader):
        for key in ("bfd-min-rx", "bfd-min-tx"):
            yield Member("NB_Global", (), "options", key, str(interval))
    if reader.query(_has_many_routers, port.subnet):
        yield Member("Logical_Switch", port.subnet, "other_config", "broadcast-arps-to-all-routers", "false")


def _has_many_routers(reader: Reader, subnet: str) -> bool:
    return len(reader.by(next_hops.EIPS_BY_TYPE, f"{subnet} lrp")) > _MANY_ROUTERS


def _session(port: str, peer: str, opts: Options, ids: dict[str, str]) -> Row:
    timers = {"min_tx": opts.bfd_min_tx, "min_rx": opts.bfd_min_rx, "detect_mult": opts.detect_mult}
    columns: Columns = {"logical_port": port, "dst_ip": peer, **timers, "external_ids": marked(ids)}
    return Row("BFD", (port, peer), columns)


def _networks(_uuid: str, key: Key, row: Mapping[str, Any]) -> tuple[str, Any]:
    if not row.get("gateway_chassis"):
        return str(key), None
    return str(key), tuple(sorted(row.get("networks") or ()))


def _gateways(_uuid: str, key: Key, row: Mapping[str, Any]) -> tuple[str, Any]:
    return str(key), (row.get("external_ids") or {}).get("gateways")


def _switch_port_scopes(row: ActualRow, _: Key) -> tuple[str, ...]:
    return () if external_id(row, "pod") else (port_scope(router_port_of(row) or name_of(row)),)


FEATURE = Feature(
    name="vpc-external",
    kinds=(Kind(OVN_EIP, OvnEip),),
    indexes=(*next_hops.INDEXES, *_nat_users.INDEXES, _mtu.INDEX),
    facts=(
        Fact("Logical_Router_Port", _NETWORKS, _networks),
        Fact("Logical_Router_Port", _GATEWAYS, _gateways),
        _gateway_session.FACT,
        *_nat_users.FACTS,
    ),
    scopes={
        "Logical_Router_Port": lambda row, _: () if row.columns.get("peer") else (port_scope(name_of(row)),),
        "Logical_Switch_Port": _switch_port_scopes,
        "BFD": lambda row, _: (port_scope(str(row.columns.get("logical_port", ""))),),
        "HA_Chassis_Group": lambda row, _: (port_scope(bfd.port_of(row)),),
        "HA_Chassis": lambda row, _: (port_scope(bfd.port_of(row)),),
    },
)
