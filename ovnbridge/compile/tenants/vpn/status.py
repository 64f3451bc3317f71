"""The unit of a TenantVPN: its objects, its pods' plans, and its status from the pods' reports."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from datetime import UTC, datetime

from ovnbridge.compile.options import options
from ovnbridge.compile.subnets.view import node_ready
from ovnbridge.compile.tenants import classes, holders, problems
from ovnbridge.compile.tenants.problems import ASK, Problem
from ovnbridge.compile.tenants.vpn import workload
from ovnbridge.compile.tenants.vpn.design import Design, design_of
from ovnbridge.engine.items import Annotations, Item, Status
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.model import address, vpn_plan
from ovnbridge.model.address_record import ADDRESSES, AddressRecord
from ovnbridge.model.crd.address import Vip
from ovnbridge.model.crd.base import Condition
from ovnbridge.model.crd.tenant_access import TenantVPN, TenantVPNStatus, VpnPeerStatus
from ovnbridge.model.kube import Node
from ovnbridge.model.public_objects import VPN, Holder, identity
from ovnbridge.model.vpn_plan import Report


def compile_vpn(reader: Reader, key: str) -> Iterator[Item]:
    """Yield the items of one TenantVPN."""
    vpn = reader.get(TenantVPN, key)
    design = reader.query(design_of, key)
    if vpn is None or design is None:
        return
    holder = identity(vpn)
    grant = design.grant
    yield from holders.items(reader, holder, filter(None, (grant.request, *design.objects)))
    public_key = workload.public_key(reader, grant.eip) if grant.eip is not None else ""
    if public_key:
        yield Annotations("OvnEip", holder.name, {vpn_plan.PUBLIC_KEY: public_key})
    vip = reader.get(Vip, holder.name) if design.shared else None
    if vip is not None and grant.network is not None:
        record = AddressRecord(public=",".join(grant.addresses), clients={one.name: one.number for one in design.peers})
        yield Annotations(VPN, key, {ADDRESSES: record.text})
        yield from workload.plans(reader, holder.name, vpn.spec.port, design, grant.network)
        if public_key and options(reader).image:
            yield from workload.deployment(reader, vip, public_key)
    reports = _reports(reader, holder.name, public_key)
    found = list(design.problems) or list(_gateway_problems(reader, holder, design, reports))[:1]
    ready, events = holders.readiness(holder, found, "Listening")
    yield from events
    conditions = (ready, _standby(reports))
    yield Status(VPN, key, _status(reader, vpn, design, public_key, conditions, reports), after_commit=False)


@memoised
def _reports_of_node(reader: Reader, name: str) -> Mapping[str, Report]:
    node = reader.get(Node, name)
    if node is None or not reader.query(node_ready, name):
        return {}
    return vpn_plan.decoded(node.metadata.annotation(vpn_plan.REPORTS), dict[str, Report]) or {}


def _reports(reader: Reader, name: str, public_key: str) -> list[tuple[str, Report]]:
    """Return the node and the report of each pod that has this key and has reported.

    The pods of an earlier key, or of a deleted VPN with the same name, run on for a while.
    """
    current = (pod for pod in workload.pods(reader, name) if pod.metadata.annotation(vpn_plan.PUBLIC_KEY) == public_key)
    placed = ((pod.spec.node_name, pod.metadata.uid) for pod in current if pod.spec.node_name)
    return [(node, report) for node, uid in placed if (report := reader.query(_reports_of_node, node).get(uid))]


def _gateway_problems(
    reader: Reader, holder: Holder, design: Design, reports: list[tuple[str, Report]]
) -> Iterator[Problem]:
    if not options(reader).image:
        yield problems.pending(f"the gateway has no image: {ASK} to set the controller's flag --image")
    if not any(report.active and not report.problem for _, report in reports):
        where = f"Deployment {options(reader).namespace}/{holder.name}"
        reasons = "".join(f": {report.problem}" for _, report in reports[:1] if report.problem)
        yield problems.pending(f"the gateway is starting. If this lasts, {ASK} to look at {where}{reasons}")
    for rule in design.objects:
        if rule.kind == "OvnFip" and (problem := holders.rule_problem(reader, holder, rule)):
            yield problem


def _standby(reports: list[tuple[str, Report]]) -> Condition:
    if len({node for node, report in reports if not report.problem}) > 1:
        return Condition(type="Standby", status="True", reason="OnAnotherNode")
    message = "no second pod of the gateway runs on another node, so the loss of a node interrupts the VPN for minutes"
    return Condition(type="Standby", status="False", reason="NoStandby", message=message)


def _status(
    reader: Reader,
    vpn: TenantVPN,
    design: Design,
    public_key: str,
    conditions: tuple[Condition, ...],
    reports: list[tuple[str, Report]],
) -> TenantVPNStatus:
    network = design.grant.network
    families = set(map(address.family, design.routed))
    ways = workload.ways(reader, network, design.routed) if network is not None else ()
    routes = (cidr for way in ways for cidr in way.destinations if address.family(cidr) in families)
    servers = [host for host in reader.query(classes.cluster_dns) if address.family(host) in families]
    services = f"svc.{options(reader).cluster_domain}"
    usable = (
        host for host in design.grant.addresses if address.family(host) in set(map(address.family, design.shared))
    )
    return TenantVPNStatus(
        conditions=conditions,
        endpoints=tuple(address.host_port(host, vpn.spec.port) for host in usable),
        public_key=public_key,
        routes=tuple(routes),
        dns=(*servers, f"{vpn.metadata.namespace}.{services}", services) if servers else (),
        mtu=min((report.mtu for _, report in reports if report.mtu), default=0),
        peers=tuple(_peers(vpn, design, [report for _, report in reports])),
    )


def _peers(vpn: TenantVPN, design: Design, reports: list[Report]) -> Iterator[VpnPeerStatus]:
    """A pod that has taken over does not know the earlier handshakes, so the status keeps them."""
    earlier = {peer.public_key: peer.last_handshake for peer in vpn.status.peers}
    for peer in design.peers:
        seconds = max((one.handshakes.get(vpn_plan.short_key(peer.public_key), 0) for one in reports), default=0)
        reported = datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%dT%H:%M:%SZ") if seconds else ""
        last = max(reported, earlier.get(peer.public_key, ""))
        yield VpnPeerStatus(name=peer.name, public_key=peer.public_key, addresses=peer.addresses, last_handshake=last)
