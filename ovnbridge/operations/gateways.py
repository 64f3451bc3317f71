"""Summarises the NAT gateways and egress gateways, for `status` and `doctor`."""

from __future__ import annotations

from collections.abc import Iterator

import msgspec

from ovnbridge.compile.gateways import nat_gateway, nat_workload
from ovnbridge.engine.reader import Reader
from ovnbridge.model.crd.egress_gateway import VpcEgressGateway
from ovnbridge.model.crd.nat_gateway import VpcNatGateway


class Gateway(msgspec.Struct, frozen=True):
    """One gateway. `active` and `standby` are nodes. `problem` is why a NAT gateway is not ready."""

    kind: str
    name: str
    ready: bool
    active: tuple[str, ...] = ()
    standby: tuple[str, ...] = ()
    problem: str = ""

    def text(self) -> str:
        """Format the gateway as one line."""
        places = (("active", self.active), ("standby", self.standby))
        parts = (f"{role} on {' and '.join(nodes)}" for role, nodes in places if nodes)
        return f"{self.kind} {self.name}: {', '.join(('ready' if self.ready else 'not ready', *parts))}"


def gateways(reader: Reader) -> Iterator[Gateway]:
    """Yield all gateways by kind and name."""
    for nat in sorted(reader.all(VpcNatGateway), key=lambda gateway: gateway.metadata.name):
        name = nat.metadata.name
        nodes = nat.status.workload.nodes
        if nat_workload.is_left_to_kube_ovn(reader, nat):
            yield Gateway("VpcNatGateway", name, nat.status.ready, nodes)
        elif not nat.metadata.deleting:
            problem, _ = nat_gateway.unready(reader, name, nat_workload.previous_plan(nat))
            yield Gateway("VpcNatGateway", name, not problem, nodes[:1], nodes[1:], problem)
    for egress in sorted(reader.all(VpcEgressGateway), key=lambda gateway: gateway.metadata.key):
        yield Gateway("VpcEgressGateway", egress.metadata.key, egress.status.ready, egress.status.workload.nodes)
