"""Reports the peerings of a TenantNetwork: its condition `Peering`, `status.peers`, and its events."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.compile.tenants import peerings, problems, ranges
from ovnbridge.compile.tenants.existing import KIND, Network
from ovnbridge.compile.tenants.peerings import Link
from ovnbridge.compile.tenants.problems import Problem
from ovnbridge.engine.items import Event, Fault, presentable, warning
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.model import tenant_objects, tenant_routes
from ovnbridge.model.crd.base import Condition
from ovnbridge.model.crd.tenant import PeerStatus
from ovnbridge.model.crd.vpc import Vpc

CONDITION: Final = "Peering"


@memoised
def _in_effect(reader: Reader, key: str) -> dict[str, Link | Problem]:
    """Return the outcomes, with a problem for each peering that OVN does not have yet."""
    outcomes = dict(reader.query(peerings.outcomes, key))
    for peer, link in peerings.links(reader, key).items():
        vpc = reader.get(Vpc, tenant_objects.vpc_name(key))
        has_routes = vpc is not None and set(link.cidrs) <= set(tenant_routes.generated_cidrs(vpc))
        if not (has_routes and _has_port(reader, key, peer) and _has_port(reader, peer, key)):
            outcomes[peer] = problems.pending(f"the peering with {peer} is being set up")
    return outcomes


def _has_port(reader: Reader, own: str, peer: str) -> bool:
    vpc = reader.get(Vpc, tenant_objects.vpc_name(own))
    return vpc is not None and tenant_objects.vpc_name(peer) in vpc.status.vpc_peerings


def _problems(reader: Reader, key: str) -> list[Problem]:
    return [outcome for outcome in reader.query(_in_effect, key).values() if isinstance(outcome, Problem)]


def events(reader: Reader, network: Network) -> Iterator[Event]:
    """Yield the warnings. The webhook rejects a peering that both sides list and that cannot work."""
    if not network.resource.spec.peers or network.vpc is None:
        return
    if found := _problems(reader, network.key):
        yield warning(KIND, network.key, "PeeringFailed", *(problem.fault for problem in found))
    links = peerings.links(reader, network.key)
    for peer in (peer for peer in network.resource.spec.peers if peer.key in links):
        for cidr in peer.vpn_cidrs:
            if isinstance(ranges.parsed_route(cidr), str) or ranges.first_overlap(cidr, links[peer.key].vpn_cidrs):
                continue
            message = (
                f"{cidr} in vpnCIDRs has no effect: it must contain a range of the VPN of {peer.key},"
                " which must overlap nothing that this network reaches"
            )
            yield warning(KIND, network.key, "VpnNotAccepted", Fault("spec.peers", message, waits=True))


def conditions(reader: Reader, network: Network) -> Iterator[Condition]:
    """Yield the condition of a network that lists peers."""
    if not network.resource.spec.peers:
        return
    if found := _problems(reader, network.key):
        message = presentable("; ".join(problem.fault.message for problem in found))
        yield Condition(type=CONDITION, status="False", reason=found[0].reason, message=message)
    else:
        yield Condition(type=CONDITION, status="True", reason="Connected")


def peers(reader: Reader, network: Network) -> tuple[PeerStatus, ...]:
    """Return `status.peers`."""
    outcomes = reader.query(_in_effect, network.key) if network.resource.spec.peers else {}
    return tuple(
        PeerStatus(network=peer, cidrs=(*link.cidrs, *link.vpn_cidrs))
        for peer, link in outcomes.items()
        if isinstance(link, Link)
    )
