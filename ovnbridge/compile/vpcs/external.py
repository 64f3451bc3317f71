"""Compiles the rows and the status of a VPC's router ports on external switches, and creates their OvnEips.

`attachments.py` decides each port's settings, `chassis_group.py` its nodes, and `default_hops.py` its BFD session.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from ovnbridge.compile import inherited
from ovnbridge.compile.nodes.chassis import is_gateway
from ovnbridge.compile.nodes.gateway_config import GatewayConfig, GatewayOptions, enabled_config
from ovnbridge.compile.nodes.node import node_names
from ovnbridge.compile.options import ROUTER_MAC, Options, external_id, options, options_of, router_mac
from ovnbridge.compile.ownership import name_of, port_scope, router_port_of
from ovnbridge.compile.rows import gateway_chassis, marked, router_port, static_route, switch_port
from ovnbridge.compile.subnets.foreign import shared_with_neutron
from ovnbridge.compile.subnets.provider_network import agent_error
from ovnbridge.compile.subnets.spec import described
from ovnbridge.compile.subnets.view import closing, subnet_view
from ovnbridge.compile.vpcs import bfd, chassis_group, nat_users, next_hops, session_states, shared_switch
from ovnbridge.compile.vpcs.attachments import (
    FACTS,
    NETWORKS,
    Attachment,
    attached_subnets,
    attachments,
    config_of_port,
    gateways,
    has_port,
)
from ovnbridge.compile.vpcs.default_hops import (
    ecmp_nodes,
    gateway_session_of,
    static_default_hops,
    wants_bfd,
)
from ovnbridge.compile.vpcs.failover import observed, states
from ovnbridge.compile.vpcs.failover.states import TIMED_OUT
from ovnbridge.compile.vpcs.mtu import INDEX, smallest
from ovnbridge.compile.vpcs.session_start import WRITABLE
from ovnbridge.engine.diff import ActualRow
from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.items import Fault, Hold, Item, Member, Object, Row, presentable
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.former import former_names
from ovnbridge.model import address
from ovnbridge.model.crd.base import Condition
from ovnbridge.model.crd.ovn_nat import OvnEip
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.names import label_value, router_port_name, switch_router_port_name
from ovnbridge.model.ovn import Columns, Key, Value
from ovnbridge.model.resource import OVN_EIP

CREATED_FOR: Final = "ovnbridge.io/created-for-vpc"
"""Label of an OvnEip that the controller created for a router port. The controller deletes it with the port."""
CONDITION: Final = "ExternalGateway"
_UNUSED_TABLE: Final = "bfd_restart"
"""A route table of no port. Its route makes OVN run a BFD session that no other route refers to."""
_RECREATION_SECONDS: Final = 10.0
"""How long the deleted OvnEip of an existing port stays away. Scripts delete it before its Vpc, and poll its name."""


def obstacles(reader: Reader, vpc: Vpc, opts: Options) -> Iterator[Fault]:
    """Yield the unmet dependencies of the external ports and their BFD sessions."""
    ports = attachments(reader, vpc, opts)
    name = vpc.metadata.name
    named = vpc.spec.extra_external_subnets
    reported = set()
    for subnet, port in ports.items():
        if isinstance(port, str):
            field = f"extraExternalSubnets[{named.index(subnet)}]" if subnet in named else "enableExternal"
            if port not in reported:
                reported.add(port)
                yield Fault(f"spec.{field}", port, waits=True)
            continue
        config = config_of_port(reader, name, subnet)
        if config is not None:
            yield from _config_obstacles(reader, config, router_port_name(name, subnet))
    if wants_bfd(vpc, opts) and opts.external_gateway_switch not in ports:
        message = f"enableBfd needs the router to be attached to {opts.external_gateway_switch}"
        yield Fault("spec.enableBfd", message, waits=True)
    elif wants_bfd(vpc, opts) and reader.query(next_hops.wants_ecmp, name):
        if static_default_hops(vpc, 4):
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


@memoised
def node_faults(reader: Reader) -> tuple[Fault, ...]:
    """Return the problems of the ConfigMap's gateway nodes."""
    config = enabled_config(reader)
    names = reader.query(node_names)
    if config is None:
        return ()
    messages = [f"external-gw-nodes lists {node}, which is no node" for node in config.nodes if node not in names]
    if config.interface and not has_provider_network(reader):
        network = options_of(reader, GatewayOptions).external_gateway_net
        for node in names:
            if not reader.query(is_gateway, node):
                continue
            if error := reader.query(agent_error, node, network):
                messages.append(f"node {node} has no external bridge: {error}")
    return tuple(Fault("data", message, waits=True) for message in messages)


@memoised
def uplink_failure(reader: Reader, subnet: str) -> str:
    """Say why no gateway node reaches an external subnet, or return "" if one may."""
    view = reader.query(subnet_view, subnet)
    if view is None or not view.network:
        return ""
    nodes = (node for node in reader.query(node_names) if reader.query(is_gateway, node))
    errors = [reader.query(agent_error, node, view.network) for node in nodes]
    if not errors or not all(errors):
        return ""
    return f"ProviderNetwork {view.network} has failed on each gateway node: its conditions say why"


def external_ports(reader: Reader, vpc: Vpc) -> Iterator[Item]:
    """Yield the external ports that can be created, and hold the existing rows of the others."""
    router = vpc.metadata.name
    opts = options(reader)
    ports = attachments(reader, vpc, opts)
    for subnet, port in ports.items():
        name = router_port_name(router, subnet)
        config = config_of_port(reader, router, subnet)
        allocates = reader.query(described, subnet) is not None and not reader.query(closing, subnet)
        if allocates and (config is None or not (config.networks or config.faults)):
            delay = _RECREATION_SECONDS if reader.get(NETWORKS, name) else 0.0
            yield Object("OvnEip", name, _eip_body(reader, name, router, subnet), delay)
        is_watched = subnet == opts.external_gateway_switch and wants_bfd(vpc, opts)
        watched = reader.query(gateway_session_of, router) if is_watched else None
        if isinstance(port, Attachment):
            lost_on = watched.state.lost_on if watched is not None else ()
            order = tuple(states.ranked(port.chassis, lost_on))
            yield from _port(reader, router, name, port, reader.query(chassis_group.members, name, order))
        else:
            yield Hold(port_scope(name))
        if watched is not None:
            yield _session(name, watched.gateway, opts, states.marks(watched.state))
        if watched is not None and watched.state.phase == states.VERIFY:
            yield static_route(router, f"{watched.gateway}/32", watched.gateway, table=_UNUSED_TABLE, bfd=watched.row)
        if is_watched and has_port(reader, router, subnet):
            yield from (_session(name, hop, opts, {}) for hop in ecmp_nodes(reader, vpc))


def external_status(reader: Reader, vpc: Vpc, opts: Options) -> dict[str, Any]:
    """Return the status fields `enableExternal`, `extraExternalSubnets` and `enableBfd` as they are in effect."""
    attached = [subnet for subnet, port in attachments(reader, vpc, opts).items() if isinstance(port, Attachment)]
    return {
        "enable_external": bool(attached),
        "extra_external_subnets": tuple(sorted(set(attached).intersection(vpc.spec.extra_external_subnets))),
        "enable_bfd": wants_bfd(vpc, opts) and opts.external_gateway_switch in attached,
    }


def conditions(reader: Reader, vpc: Vpc, opts: Options) -> tuple[Condition, ...]:
    """Return the Vpc's conditions, with `ExternalGateway` if the VPC has external subnets."""
    others = tuple(condition for condition in vpc.status.conditions if condition.type != CONDITION)
    if not reader.query(attached_subnets, vpc.metadata.name):
        return others
    message = presentable("; ".join(fault.message for fault in obstacles(reader, vpc, opts)))
    watched = reader.query(gateway_session_of, vpc.metadata.name)
    sessions = reader.query(session_states.of_next_hops, vpc.metadata.name)
    failures = (reader.query(uplink_failure, subnet) for subnet in reader.query(attached_subnets, vpc.metadata.name))
    if message:
        condition = Condition(type=CONDITION, status="False", reason="VpcIncomplete", message=message)
    elif failure := next(filter(None, failures), ""):
        condition = Condition(type=CONDITION, status="False", reason="UplinkFailed", message=failure)
    elif watched is not None and states.is_outage(watched.state):
        message = (
            f"the BFD session with {watched.gateway} is down, and the controller tries each gateway node in turn:"
            " check the nodes' uplinks, and that the gateway answers BFD"
        )
        condition = Condition(type=CONDITION, status="False", reason="GatewayUnreachable", message=message)
    elif sessions.down and not sessions.up:
        condition = Condition(type=CONDITION, status="False", reason="NextHopsUnreachable", message=sessions.message())
    else:
        condition = Condition(type=CONDITION, status="True", reason="Attached", message=sessions.message())
    return (condition, *others)


def _eip_body(reader: Reader, name: str, vpc: str, subnet: str) -> dict[str, Any]:
    """Build the OvnEip of a port. An existing port keeps the addresses that are in the subnet."""
    metadata = {"name": name, "labels": {CREATED_FOR: label_value(vpc)}}
    spec = {"externalSubnet": subnet, "type": "lrp"}
    view = reader.query(subnet_view, subnet)
    for network in reader.get(NETWORKS, name) or ():
        host = network.partition("/")[0]
        if view is not None and address.contains(view.cidr_block, host) and host not in view.gateway.split(","):
            spec[f"v{address.family(host)}Ip"] = host
    return {"apiVersion": "kubeovn.io/v1", "kind": "OvnEip", "metadata": metadata, "spec": spec}


def _port(reader: Reader, router: str, name: str, port: Attachment, chassis_order: tuple[str, ...]) -> Iterator[Item]:
    """Yield a router's port on an external subnet, its peer, and its gateway chassis in order of priority."""
    mtu = smallest(reader, router, port.subnet)
    columns: dict[str, Value] = {
        "networks": frozenset(port.networks),
        "peer": None,
        "options": {"gateway_mtu": str(mtu)} if mtu else {},
        "ipv6_ra_configs": {},
    }
    hops = ""
    if config_of_port(reader, router, port.subnet):
        hops = address.join(*reader.query(gateways, router, port.subnet))
    mac = router_mac(reader, name, port.mac)
    ids = inherited.port_ids(reader, name) | ({"gateways": hops} if hops else {})
    yield router_port(name, router, mac, columns, ids, members=("gateway_chassis",))
    # With nat-addresses, the active chassis announces the EIPs with gratuitous ARP.
    peer = {"router-port": name, "nat-addresses": "router"}
    uplink: dict[str, Value] = {"type": "router", "addresses": frozenset({"router"}), "options": peer}
    yield switch_port(switch_router_port_name(port.subnet, router), port.subnet, uplink)
    yield from gateway_chassis(name, chassis_order)
    yield from failover_interval(reader, chassis_order)
    yield from shared_switch.settings(reader, port.subnet)


def failover_interval(reader: Reader, chassis_order: tuple[str, ...]) -> Iterator[Item]:
    """Yield the interval of the BFD probes between gateway nodes, if a port has a standby."""
    interval = options_of(reader, GatewayOptions).gateway_failover_interval
    # The two options apply to all gateways of the database, and Neutron sets them too.
    if len(chassis_order) > 1 and interval > 0 and not shared_with_neutron(reader):
        for key in ("bfd-min-rx", "bfd-min-tx"):
            yield Member("NB_Global", (), "options", key, str(interval))


def _session(port: str, peer: str, opts: Options, ids: dict[str, str]) -> Row:
    timers = {"min_tx": opts.bfd_min_tx, "min_rx": opts.bfd_min_rx, "detect_mult": opts.detect_mult}
    columns: Columns = {"logical_port": port, "dst_ip": peer, **timers, "external_ids": marked(ids)}
    return Row("BFD", (port, peer), columns)


def _switch_port_scopes(row: ActualRow, _: Key) -> tuple[str, ...]:
    return () if external_id(row, "pod") else (port_scope(router_port_of(row) or name_of(row)),)


FEATURE = Feature(
    name="vpc-external",
    kinds=(Kind(OVN_EIP, OvnEip),),
    units=(shared_switch.UNIT,),
    indexes=(*next_hops.INDEXES, *nat_users.INDEXES, *shared_switch.INDEXES, INDEX),
    facts=(session_states.FACT, *FACTS, observed.FACT, *nat_users.FACTS, *inherited.FACTS),
    scopes={
        "Logical_Router_Port": lambda row, _: () if row.columns.get("peer") else (port_scope(name_of(row)),),
        "Logical_Switch_Port": _switch_port_scopes,
        "BFD": lambda row, _: (port_scope(str(row.columns.get("logical_port", ""))),),
        "HA_Chassis_Group": lambda row, _: (port_scope(bfd.port_of(row)),),
        "HA_Chassis": lambda row, _: (port_scope(bfd.port_of(row)),),
    },
    tables=(WRITABLE, TIMED_OUT),
)


former_names(
    __name__,
    Attachment="ovnbridge.compile.vpcs.attachments:Attachment",
    attached_subnets="ovnbridge.compile.vpcs.attachments:attached_subnets",
    attachment="ovnbridge.compile.vpcs.attachments:attachment",
    attachments="ovnbridge.compile.vpcs.attachments:attachments",
    external_subnets="ovnbridge.compile.vpcs.attachments:external_subnets",
    gateways="ovnbridge.compile.vpcs.attachments:gateways",
    has_port="ovnbridge.compile.vpcs.attachments:has_port",
    port_networks="ovnbridge.compile.vpcs.attachments:port_networks",
    default_next_hops="ovnbridge.compile.vpcs.default_hops:default_next_hops",
    default_subnet="ovnbridge.compile.vpcs.default_hops:default_subnet",
    ecmp_nodes="ovnbridge.compile.vpcs.default_hops:ecmp_nodes",
)
