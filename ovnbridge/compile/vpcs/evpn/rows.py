"""The rows of NB for a VNI.

A VPC gets a switch with the VNI, and a gateway port on it. A subnet's own switch gets the VNI, and a router that exists
only for its gateway port. Both routers advertise one route of that port into the VNI's routing table. ovn-controller
does that only on the node that has the port, so the speaker knows within milliseconds that its node is active.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from ovnbridge.compile import priorities, rows
from ovnbridge.compile.options import router_mac
from ovnbridge.compile.vpcs import external
from ovnbridge.compile.vpcs.evpn import gateways, records
from ovnbridge.compile.vpcs.evpn.owners import VNI_OPTION, Owner, membership
from ovnbridge.compile.vpcs.mtu import smallest
from ovnbridge.engine.items import Item, Row
from ovnbridge.engine.reader import Reader
from ovnbridge.model import address
from ovnbridge.model.evpn import FIRST_OVN_TABLE, fabric_port, fabric_switch, fabric_uplink, links_of, segment_router
from ovnbridge.model.ovn import Columns, Ref

MARK: Final = "evpn"
_REDISTRIBUTE: Final = "dynamic-routing-redistribute"
_NO_LEARNING: Final = "dynamic-routing-no-learning"
_DUMMY_ADDRESS: Final = "192.0.0.8"
"""RFC 7600. The next hops are IPv4 addresses, so OVN needs an IPv4 address on the port also in a VPC without IPv4."""
_DISCARD_PREFIX: Final = "100::/64"
"""RFC 6666."""
_FORGED, _ADMITTED, _OTHER = 3, 2, 1
"""The priorities of the ACLs between the fabric and the router."""


def _vni_config(vni: int) -> dict[str, str]:
    links = links_of(vni)
    return {
        VNI_OPTION: str(vni),
        "dynamic-routing-bridge-ifname": links.bridge,
        "dynamic-routing-vxlan-ifname": links.vxlan,
        "dynamic-routing-advertise-ifname": links.local,
    }


def _routing_options(vni: int) -> dict[str, str]:
    """Without the last option, each gateway port of the router would learn the routes, also an external one."""
    return {"dynamic-routing": "true", "dynamic-routing-vrf-id": str(FIRST_OVN_TABLE + vni), _NO_LEARNING: "true"}


def router_options(reader: Reader, vpc: str) -> Mapping[str, str]:
    """Return the options that a VPC's router needs for its VRF."""
    joined = membership(reader, Owner("Vpc", vpc))
    return _routing_options(joined.vni) if joined is not None else {}


def switch_config(reader: Reader, subnet: str) -> Mapping[str, str]:
    """Return the `other_config` that a subnet's switch needs for its segment."""
    joined = membership(reader, Owner("Subnet", subnet))
    return {**_vni_config(joined.vni), _REDISTRIBUTE: "fdb,ip"} if joined is not None else {}


def of_vrf(reader: Reader, vpc: str, vni: int) -> Iterator[Item]:
    """Yield a VPC's way to the fabric."""
    switch = fabric_switch(vpc)
    port = fabric_port(vpc)
    config: Columns = {"name": switch, "other_config": _vni_config(vni), "external_ids": rows.marked({MARK: vpc})}
    yield Row("Logical_Switch", switch, config)
    yield from _filter(reader, vpc)
    chassis = reader.query(gateways.group, Owner("Vpc", vpc), vni).chassis
    if not chassis:  # A port without gateway chassis would keep its learnt routes for ever.
        return
    port_options = {_REDISTRIBUTE: "connected", _NO_LEARNING: "false"}
    if mtu := smallest(reader, vpc, ""):
        port_options["gateway_mtu"] = str(mtu)
    columns: Columns = {"networks": _port_networks(reader, vpc), "options": port_options}
    yield rows.router_port(port, vpc, records.fabric_mac(reader, vpc), columns, members=("gateway_chassis",))
    yield rows.uplink_port(fabric_uplink(vpc), switch, port)
    yield from rows.gateway_chassis(port, chassis)
    yield from external.failover_interval(reader, chassis)
    yield rows.router_policy(vpc, priorities.VPC_NAT_ROUTED, f'outport == "{port}"', "allow", ids={MARK: vpc})


def _port_networks(reader: Reader, vpc: str) -> frozenset[str]:
    """Return one gateway address of each family. They are the sources of ICMP errors, which the fabric must route."""
    hosts: dict[int | None, str] = {}
    for view in records.routed_subnets(reader, vpc):
        for _, gateway in view.pairs():
            hosts.setdefault(address.family(gateway), gateway)
    hosts.setdefault(4, _DUMMY_ADDRESS)
    return frozenset(f"{host}/{32 if version == 4 else 128}" for version, host in hosts.items())


def _filter(reader: Reader, vpc: str) -> Iterator[Row]:
    """Admit only packets to the VPC's subnets, and none from their addresses, which policies would take for pods."""
    switch = Ref("Logical_Switch", fabric_switch(vpc))
    to_router = f'outport == "{fabric_uplink(vpc)}"'
    ids = {"parent": str(switch.key)}
    announced = reader.query(records.announced_cidrs, vpc)
    own = (*announced, *reader.query(records.reserved_cidrs, vpc))
    for version in (4, 6):
        for priority, field, cidrs, action in ((_FORGED, "src", own, "drop"), (_ADMITTED, "dst", announced, "pass")):
            if listed := ", ".join(cidr for cidr in cidrs if address.family(cidr) == version):
                match = f"{to_router} && ip{version}.{field} == {{{listed}}}"
                yield rows.acl(switch, "to-lport", priority, match, action, ids=ids)
    yield rows.acl(switch, "to-lport", _OTHER, f"{to_router} && ip", "drop", ids=ids)


def of_segment(reader: Reader, subnet: str, vni: int) -> Iterator[Item]:
    """Yield the router whose gateway port chooses one node for a segment. Its port has no address in the subnet."""
    owner = Owner("Subnet", subnet)
    chassis = reader.query(gateways.group, owner, vni).chassis
    if not chassis:
        return
    router = segment_router(subnet)
    port = gateways.gateway_port(owner)
    mac = router_mac(reader, port, address.derived_mac(str(reader.query(records.origin)), port))
    link_local = address.text_of(address.number_of("fe80::") + int(mac.replace(":", ""), 16), 6)
    columns: Columns = {"networks": frozenset({f"{link_local}/64"}), "options": {_REDISTRIBUTE: "static"}}
    yield rows.logical_router(router, _routing_options(vni))
    yield rows.router_port(port, router, mac, columns, members=("gateway_chassis",))
    yield rows.static_route(router, _DISCARD_PREFIX, "fe80::1", output_port=port)
    uplink: Columns = {"type": "router", "addresses": frozenset({"router"}), "options": {"router-port": port}}
    yield rows.switch_port(f"{router}-uplink", subnet, uplink, {MARK: subnet})
    yield from rows.gateway_chassis(port, chassis)
    yield from external.failover_interval(reader, chassis)
