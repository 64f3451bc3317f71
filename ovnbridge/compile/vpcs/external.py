"""Compiles a VPC's router ports on external switches, with their gateway chassis and BFD session.

A port takes its address from the OvnEip `<vpc>-<subnet>` of type lrp. This module creates the OvnEip once the subnet
exists. OvnEip addresses are not allocated, so the user must set one. The rows of the default VPC's own external switch
are left unchanged.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import msgspec

from ovnbridge.compile.lease import eip_lease, eip_owner
from ovnbridge.compile.nodes.chassis import EXTERNAL_GATEWAY, external_chassis, spread
from ovnbridge.compile.options import ROUTER_MAC, Options, external_id, options, router_mac
from ovnbridge.compile.ownership import name_of, port_scope, router_port_of
from ovnbridge.compile.rows import gateway_chassis, marked, router_port, uplink_port
from ovnbridge.compile.subnets.view import subnet_view, subnets_of_vpc
from ovnbridge.compile.vpcs import bfd, failover
from ovnbridge.engine.diff import ActualRow
from ovnbridge.engine.engine import Reader, Unit
from ovnbridge.engine.feature import Feature, Kind, LeaseRecord
from ovnbridge.engine.items import Fault, Hold, Item, Object, Row
from ovnbridge.model import address
from ovnbridge.model.crd.ovn_nat import OvnEip
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.names import router_port_name, switch_router_port_name
from ovnbridge.model.ovn import Key, Value
from ovnbridge.model.resource import OVN_EIP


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


def attachment(reader: Reader, vpc: str, subnet: str) -> Attachment | str:
    """Return the settings of a port on an external switch, or the reason why it cannot be created. Memoised query."""
    view = reader.query(subnet_view, subnet)
    if view is None:
        return f"external subnet {subnet} does not exist or is not valid"
    if not view.is_ovn:
        return f"external subnet {subnet} has no switch, because its provider is {view.provider}: specify an OVN subnet"
    if reader.get(Vpc, view.vpc) is None:
        return f"external subnet {subnet} has no switch: create its vpc {view.vpc}"
    if view.needs_router and view.vpc == vpc:
        return f"subnet {subnet} is already attached to the router as an internal subnet"
    eip = reader.get(OvnEip, router_port_name(vpc, subnet))
    networks, mac = _addresses(eip, view.cidr_block) if eip is not None else ((), "")
    if not networks:
        name = router_port_name(vpc, subnet)
        return f"OvnEip {name} has no address in external subnet {subnet}: set spec.v4Ip or spec.v6Ip"
    chassis = reader.query(external_chassis)
    if not chassis:
        return f"no node with label {EXTERNAL_GATEWAY}=true has a chassis"
    return Attachment(subnet, networks, mac, tuple(spread(vpc, chassis)), address.split(view.gateway)[0])


def _addresses(eip: OvnEip, cidr: str) -> tuple[tuple[str, ...], str]:
    """Return an OvnEip's addresses, with prefix lengths, and its MAC address."""
    lease = eip_lease(eip)
    if lease is None:
        return (), ""
    found = []
    for network in address.networks(cidr):
        own = lease.v4 if network.version == 4 else lease.v6
        if address.host_family(own) == network.version and address.contains(str(network), own):
            found.append(f"{own}/{network.prefixlen}")
    return tuple(found), lease.mac if address.valid_mac(lease.mac) else ""


def attachments(reader: Reader, vpc: Vpc, opts: Options) -> dict[str, Attachment | str]:
    """Return the result of `attachment` for each external subnet of a VPC."""
    name = vpc.metadata.name
    return {subnet: reader.query(attachment, name, subnet) for subnet in external_subnets(vpc, opts)}


def obstacles(reader: Reader, vpc: Vpc, opts: Options) -> Iterator[Fault]:
    """Yield the unmet dependencies of the external ports and their BFD session."""
    made = attachments(reader, vpc, opts)
    named = vpc.spec.extra_external_subnets
    for subnet, found in made.items():
        if isinstance(found, str):
            field = f"extraExternalSubnets[{named.index(subnet)}]" if subnet in named else "enableExternal"
            yield Fault(f"spec.{field}", found, waits=True)
    if _wants_bfd(vpc, opts) and opts.external_gateway_switch not in made:
        message = f"enableBfd needs the router to be attached to {opts.external_gateway_switch}"
        yield Fault("spec.enableBfd", message, waits=True)


def _wants_bfd(vpc: Vpc, opts: Options) -> bool:
    return vpc.spec.enable_bfd and vpc.metadata.name != opts.cluster_router


def external_ports(reader: Reader, vpc: Vpc) -> Iterator[Item]:
    """Yield the external ports that can be created, and hold the existing rows of the others."""
    router, opts = vpc.metadata.name, options(reader)
    made = attachments(reader, vpc, opts)
    for subnet, found in made.items():
        name = router_port_name(router, subnet)
        if reader.get(Subnet, subnet) is not None or reader.get(OvnEip, name) is not None:
            yield Object("OvnEip", name, _eip(name, subnet))
        if isinstance(found, Attachment):
            order = found.chassis
            if subnet == opts.external_gateway_switch and _wants_bfd(vpc, opts):
                order = tuple(failover.ranked(order, _failover_state(reader, router, found).lost_on))
            yield from _port(reader, router, name, found, order)
        else:
            yield Hold(port_scope(name))
    if router == opts.cluster_router and opts.external_gateway_switch not in made:
        yield Hold(port_scope(router_port_name(router, opts.external_gateway_switch)))
    watched = made.get(opts.external_gateway_switch)
    if _wants_bfd(vpc, opts) and isinstance(watched, Attachment) and watched.gateway:
        yield from _session(reader, router, watched, opts)


def external_status(reader: Reader, vpc: Vpc, opts: Options) -> dict[str, Any]:
    """Return the status fields `enableExternal`, `extraExternalSubnets` and `enableBfd` as they are in effect."""
    if vpc.metadata.name == opts.cluster_router and not external_subnets(vpc, opts):
        # This module does not create the default VPC's port, so report whether it exists in NB.
        port = reader.get(ROUTER_MAC, router_port_name(opts.cluster_router, opts.external_gateway_switch))
        return {
            "enable_external": vpc.spec.enable_external and port is not None,
            "enable_bfd": vpc.spec.enable_bfd and vpc.status.enable_bfd,
        }
    made = [subnet for subnet, found in attachments(reader, vpc, opts).items() if isinstance(found, Attachment)]
    return {
        "enable_external": bool(made),
        "extra_external_subnets": tuple(sorted(made)) if vpc.spec.extra_external_subnets else (),
        "enable_bfd": _wants_bfd(vpc, opts) and opts.external_gateway_switch in made,
    }


def _eip(name: str, subnet: str) -> dict[str, Any]:
    spec = {"externalSubnet": subnet, "type": "lrp"}
    return {"apiVersion": "kubeovn.io/v1", "kind": "OvnEip", "metadata": {"name": name}, "spec": spec}


def _port(reader: Reader, router: str, name: str, found: Attachment, chassis_order: tuple[str, ...]) -> Iterator[Item]:
    columns: dict[str, Value] = {
        "networks": frozenset(found.networks),
        "peer": None,
        "options": {},
        "ipv6_ra_configs": {},
    }
    yield router_port(name, router, router_mac(reader, name, found.mac), columns, members=("gateway_chassis",))
    yield uplink_port(switch_router_port_name(found.subnet, router), found.subnet, name)
    yield from gateway_chassis(name, chassis_order)


def _failover_state(reader: Reader, router: str, found: Attachment) -> failover.Session:
    """Return the failover state to store for the BFD session with the external gateway."""
    known = reader.get(failover.SESSIONS, failover.session_key(router_port_name(router, found.subnet), found.gateway))
    return failover.after(found.chassis, known or failover.Session())


def _session(reader: Reader, router: str, found: Attachment, opts: Options) -> Iterator[Item]:
    """Yield the BFD session with the external gateway."""
    port = router_port_name(router, found.subnet)
    views = (reader.query(subnet_view, name) for name in reader.query(subnets_of_vpc, router))
    if any(view.enable_ecmp for view in views if view is not None):
        yield Hold(port_scope(port))  # Keep Kube-OVN's sessions with the nodes' external gateway ports.
    yield Row(
        "BFD",
        (port, found.gateway),
        {
            "logical_port": port,
            "dst_ip": found.gateway,
            "min_tx": opts.bfd_min_tx,
            "min_rx": opts.bfd_min_rx,
            "detect_mult": opts.detect_mult,
            "external_ids": marked(failover.marks(_failover_state(reader, router, found))),
        },
    )


def _eip_port(reader: Reader, name: str) -> Iterator[Item]:
    """Hold the existing switch port of an OvnEip of type lsp, which is not implemented."""
    eip = reader.get(OvnEip, name)
    if eip is not None and eip.spec.type == "lsp":
        yield Hold(port_scope(name))


def _switch_port_scopes(row: ActualRow, _: Key) -> tuple[str, ...]:
    return () if external_id(row, "pod") else (port_scope(router_port_of(row) or name_of(row)),)


FEATURE = Feature(
    name="vpc-external",
    kinds=(Kind(OVN_EIP, OvnEip),),
    units=(Unit("ovn-eip", "OvnEip", _eip_port),),
    scopes={
        "Logical_Router_Port": lambda row, _: () if row.columns.get("peer") else (port_scope(name_of(row)),),
        "Logical_Switch_Port": _switch_port_scopes,
        "BFD": lambda row, _: (port_scope(str(row.columns.get("logical_port", ""))),),
        "HA_Chassis_Group": lambda row, _: (port_scope(bfd.port_of(row)),),
        "HA_Chassis": lambda row, _: (port_scope(bfd.port_of(row)),),
    },
    leases=(LeaseRecord("OvnEip", eip_owner, eip_lease),),
)
