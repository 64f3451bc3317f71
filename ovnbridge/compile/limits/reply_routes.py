"""Sends a server's replies back through its floating IP or forwarded port, if a gateway would take them.

A router policy cannot tell a reply from a request. So a floating IP takes all egress of its address, and a forwarded
port all packets from its internal port.
"""

from __future__ import annotations

from collections.abc import Iterator

from ovnbridge.compile import priorities
from ovnbridge.compile.gateways.destinations import outbound
from ovnbridge.compile.lease import eip_addresses
from ovnbridge.compile.limits.replies import PORT_STEP, REPLIES_MARK, Server, WayOut
from ovnbridge.compile.nat import uplinks
from ovnbridge.compile.rows import router_policy
from ovnbridge.engine.items import Row
from ovnbridge.engine.reader import Reader
from ovnbridge.model import address
from ovnbridge.model.crd.nat_gateway import VpcNatGateway


def through_ovn(reader: Reader, server: Server, eip: str) -> Iterator[Row]:
    """Yield the policy that leads to the external port of an OvnEip."""
    lease = reader.query(eip_addresses, eip)
    link = reader.query(uplinks.uplink, server.vpc, lease.subnet) if lease is not None else None
    if link is None or not link.exists:
        return
    version = address.family(server.address) or 4
    if link.is_default[version == 6]:
        yield from _policy(reader, server, priorities.OVN_NAT_REPLIES, [])
    elif gateway := link.gateway(version):
        yield from _policy(reader, server, priorities.OVN_NAT_REPLIES, [gateway])


def through_gateway(reader: Reader, server: Server, gateway: VpcNatGateway) -> Iterator[Row]:
    """Yield the policy that leads to a NAT gateway."""
    hosts = (gateway.status.lan_ip or gateway.spec.lan_ip).split(",")
    if hops := [host for host in hosts if address.host_family(host) == address.family(server.address)]:
        yield from _policy(reader, server, priorities.NAT_GATEWAY_REPLIES, hops[:1])


def yields(way: WayOut, server: Server) -> bool:
    """Return whether a NAT gateway's rule is more specific than a way out, and so takes the replies from it."""
    if way.priority >= priorities.NAT_GATEWAY_REPLIES or way.protocol:
        return False
    return way.is_gateway_pod or "/" in way.source or bool(server.protocol)


def priority_of_gateway(server: Server) -> int:
    """Return the priority of the policy of `through_gateway`."""
    return priorities.NAT_GATEWAY_REPLIES + (PORT_STEP if server.protocol else 0)


def _policy(reader: Reader, server: Server, priority: int, hops: list[str]) -> Iterator[Row]:
    version = address.family(server.address) or 4
    source = f"ip{version}.src == {server.address}"
    if server.protocol:
        source += f" && {server.protocol}.src == {server.port}"
        priority += PORT_STEP
    if match := outbound(reader, server.vpc, version, source):
        yield router_policy(server.vpc, priority, match, "reroute" if hops else "allow", hops, {REPLIES_MARK: "true"})
