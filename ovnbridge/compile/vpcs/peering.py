"""Compiles VPC peering into two router ports that are each other's `peer`. Each VPC creates its own port."""

from __future__ import annotations

import re
from collections.abc import Iterator

from ovnbridge.compile import priorities
from ovnbridge.compile.options import options, router_mac
from ovnbridge.compile.rows import router_policy, router_port
from ovnbridge.compile.subnets.view import SubnetView
from ovnbridge.compile.vpcs.routes import route_problem
from ovnbridge.engine.items import Fault, Item
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.stored import StoredRow
from ovnbridge.model.address import contains, family, normalise
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.crd.vpc import Vpc, VpcPeering
from ovnbridge.model.names import router_port_name
from ovnbridge.model.ovn import Value


def peerings(reader: Reader, vpc: Vpc) -> dict[str, VpcPeering]:
    """Return the valid peerings of a VPC, by remote VPC name."""
    valid: dict[str, VpcPeering] = {}
    for peering in vpc.spec.vpc_peerings:
        if not _peering_problem(reader, vpc, peering):
            valid.setdefault(peering.remote_vpc, peering)
    return valid


def faults(reader: Reader, vpc: Vpc) -> Iterator[Fault]:
    """Yield the validation errors of `spec.vpcPeerings`."""
    for number, peering in enumerate(vpc.spec.vpc_peerings):
        if error := _peering_problem(reader, vpc, peering):
            yield Fault(f"spec.vpcPeerings[{number}]", error)
    names = [peering.remote_vpc for peering in vpc.spec.vpc_peerings]
    for name in dict.fromkeys(names):
        if names.count(name) > 1:
            yield Fault("spec.vpcPeerings", f"vpcPeerings names {name} twice")


def obstacles(reader: Reader, vpc: Vpc) -> Iterator[Fault]:
    """Yield an error for each peering that the remote VPC has not declared yet."""
    name = vpc.metadata.name
    for remote, peering in peerings(reader, vpc).items():
        if name not in reader.query(_named_peers, remote):
            wanted = f"until VPC {remote} also lists remoteVpc {name}"
            message = f"vpcPeerings: no traffic passes between {name} and {remote} {wanted}"
            yield Fault(f"spec.vpcPeerings[{vpc.spec.vpc_peerings.index(peering)}]", message, waits=True)


@memoised
def _named_peers(reader: Reader, vpc: str) -> frozenset[str]:
    resource = reader.get(Vpc, vpc)
    if resource is None:
        return frozenset()
    return frozenset(peering.remote_vpc for peering in resource.spec.vpc_peerings)


def _peering_problem(reader: Reader, vpc: Vpc, peering: VpcPeering) -> str | None:
    name = vpc.metadata.name
    remote = peering.remote_vpc
    if not remote or remote == name:
        return f"remoteVpc {remote!r} in vpcPeerings is not another VPC"
    parts = _addresses(peering)
    if not all("/" in part and family(part) for part in parts) or len({family(part) for part in parts}) < len(parts):
        return f"localConnectIP {peering.local_connect_ip!r} in vpcPeerings is not one CIDR for each family"
    subnet = reader.get(Subnet, remote)
    if subnet is not None and (subnet.spec.vpc or options(reader).cluster_router) == name:
        return f"the port to VPC {remote} would have the name of the port to subnet {remote}"
    return None


def _addresses(peering: VpcPeering) -> list[str]:
    return [part.strip() for part in peering.local_connect_ip.split(",")]


def exemptions(vpc: Vpc, peered: dict[str, VpcPeering], subnets: list[SubnetView]) -> Iterator[Item]:
    """Yield the policies that let the default VPC's routes to a peer take effect. Its egress policies override routes.

    A default route gets none, because the router has one of its own to the join subnet.
    """
    router = vpc.metadata.name
    links = [link for peering in peered.values() for link in _addresses(peering)]
    routed = [subnet for subnet in subnets if subnet.is_ovn and subnet.needs_router]
    taken = {route.match for route in vpc.spec.policy_routes if route.priority == priorities.TO_PEER}
    for route in vpc.spec.static_routes:
        if route_problem(route) or route.policy == "policySrc" or route.cidr.endswith("/0"):
            continue
        users = [subnet for subnet in routed if subnet.route_table == route.route_table]
        if not users or not any(contains(link, route.next_hop_ip) for link in links):
            continue
        match = f"ip{family(route.cidr)}.dst == {normalise(route.cidr)}"
        if len(users) < len(routed):  # The other subnets do not have the route.
            ports = ", ".join(f'"{router_port_name(router, subnet.name)}"' for subnet in users)
            match = f"inport == {{{ports}}} && {match}"
        if match not in taken:
            yield router_policy(router, priorities.TO_PEER, match, "allow")


def peering_ports(reader: Reader, vpc: Vpc, peered: dict[str, VpcPeering]) -> Iterator[Item]:
    """Yield this VPC's peering ports. They need not wait for the peer: OVN connects the ports once both exist."""
    router = vpc.metadata.name
    for remote, peering in peered.items():
        name = router_port_name(router, remote)
        columns: dict[str, Value] = {
            "networks": frozenset(_addresses(peering)),
            "peer": router_port_name(remote, router),
            "options": {},
            "ipv6_ra_configs": {},
        }
        # Clear `gateway_chassis`, in case an external port had this name before.
        yield router_port(name, router, router_mac(reader, name), columns, members=("gateway_chassis",))


def is_exemption(row: StoredRow) -> bool:
    """Return whether a row is from `exemptions`. Only its match tells it from an entry of `policyRoutes`."""
    has_match = re.fullmatch(r"(inport == \{[^}]*\} && )?ip[46]\.dst == [\da-f.:/]+", row.match) is not None
    return row.is_plain_policy(priorities.TO_PEER) and row.action == "allow" and has_match
