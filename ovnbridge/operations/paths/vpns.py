"""Simulates the gateways of TenantVPNs, from their pods' plans."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from msgspec.structs import replace

from ovnbridge.compile.tenants.vpn import workload
from ovnbridge.model import address, vpn_plan
from ovnbridge.model.crd.tenant_access import TenantVPN
from ovnbridge.model.public_objects import VPN, identity
from ovnbridge.model.vpn_plan import Plan
from ovnbridge.operations.paths.gateways import Passed
from ovnbridge.operations.paths.path import Path, Place
from ovnbridge.operations.paths.topology import Port, Topology


def _has(cidrs: Iterable[str], host: str) -> bool:
    return any(address.contains(cidr, host) for cidr in cidrs)


class _Gateway(NamedTuple):
    vpn: TenantVPN
    plan: Plan
    port: Port

    def peer_at(self, host: str) -> str:
        key = next((key for key, cidrs in self.plan.peers.items() if _has(cidrs, host)), None)
        return next((peer.name for peer in self.vpn.spec.peers if peer.public_key == key), "")

    def forwards(self, path: Path) -> bool:
        flow = path.flow
        return any(_has(way.sources, flow.source) and _has(way.destinations, flow.target) for way in self.plan.ways)

    def passed(self, path: Path, note: str) -> Path:
        return path.via(Place(VPN, self.vpn.metadata.key, (note,)))


class Vpns:
    """The gateway pods of one topology. Follows `gateway/vpn/rules.py`."""

    def __init__(self, topology: Topology) -> None:
        self._topology = topology
        self._gateways: list[_Gateway] = []
        for vpn in topology.reader.all(TenantVPN):
            for pod in workload.pods(topology.reader, identity(vpn).name):
                plan = vpn_plan.decoded(pod.metadata.annotation(vpn_plan.PLAN), Plan)
                end = topology.pods.get(pod.metadata.key)
                if plan is not None and end is not None and end.port in topology.ports:
                    self._gateways.append(_Gateway(vpn, plan, topology.ports[end.port]))

    def from_peer(self, path: Path, vpc: str) -> Passed | None:
        """Forward a packet whose source is a peer's. VPNs can have equal ranges, so that of the target's VPC wins."""
        found = [one for one in self._gateways if one.peer_at(path.flow.source)]
        if not found:
            return None
        gateway = max(found, key=lambda one: (self._topology.vpc(one.port.switch) == vpc, one.forwards(path)))
        path = gateway.passed(path, f"from peer {gateway.peer_at(path.flow.source)}")
        if not gateway.forwards(path):
            text = "it forwards only to its network, and to a peered one that lists the source in vpnCIDRs"
            return Passed(path.stopped("dropped", f"in {VPN} {gateway.vpn.metadata.key}: {text}"))
        if path.flow.port == 53 and path.flow.target in gateway.plan.name_servers:
            own = next(host for host in gateway.port.addresses if address.family(host) == path.flow.version)
            path = replace(path, flow=replace(path.flow, source=own))
        return Passed(path, "vpc", gateway.port)

    def to_peer(self, path: Path, port: Port) -> Path | None:
        """Finish the path of a packet that a gateway's port receives for one of its ranges."""
        gateway = next((one for one in self._gateways if one.port == port), None)
        if gateway is None or not _has(gateway.plan.routed, path.flow.target):
            return None
        if peer := gateway.peer_at(path.flow.target):
            return replace(
                gateway.passed(path, "through the tunnel"), text=f"to peer {peer} of {VPN} {gateway.vpn.metadata.key}"
            )
        return path.stopped("unanswered", f"no peer of {VPN} {gateway.vpn.metadata.key} has {path.flow.target}")
