"""The controller's metrics of subnets, nodes and gateways. Each scrape computes them from the objects and OVN."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TypeAlias

from ovnbridge.compile import priorities
from ovnbridge.compile.lease import eip_owner, vip_owner
from ovnbridge.compile.nodes.chassis import chassis_of
from ovnbridge.compile.options import Options
from ovnbridge.compile.subnets.spec import CENTRALIZED
from ovnbridge.compile.vpcs.tunnel_keys import port_keys_used
from ovnbridge.controller.state import ControllerState
from ovnbridge.engine.reader import Reader
from ovnbridge.model import address
from ovnbridge.model.crd.address import IP
from ovnbridge.model.crd.egress_gateway import VpcEgressGateway
from ovnbridge.model.crd.nat_gateway import VpcNatGateway
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.names import MCAST_PREFIX, U2O_PREFIX, is_ovn
from ovnbridge.observe.metrics import Metrics

_Sample: TypeAlias = tuple[tuple[str, ...], float]


async def publish(metrics: Metrics, state: ControllerState) -> None:
    """Replace the samples of all subnet metrics."""
    validated = (_validated(state, name) for name in sorted(state.world.keys("Subnet")))
    subnets = [subnet for subnet in validated if subnet is not None]
    counts = ("subnet_name", "protocol", "subnet_cidr")
    await metrics.family(
        "subnet_available_ip_count", "Available addresses in a subnet", counts, map(_available, subnets)
    )
    await metrics.family("subnet_used_ip_count", "Addresses in use", counts, map(_used, subnets))
    await metrics.family(
        "ovnbridge_subnet_port_keys_used_ratio",
        "Share of the encapsulation's port keys that a subnet's switch uses",
        ("subnet_name",),
        (sample for subnet in subnets for sample in _port_keys(state, subnet)),
    )
    await metrics.family(
        "centralized_subnet_info",
        "Egress gateways of a centralized subnet",
        ("subnet_name", "enable_ecmp", "gateway_node", "active_gateway", "match", "nexthops"),
        (sample for subnet in subnets for sample in _gateways(state, subnet)),
    )
    await metrics.family(
        "subnet_ipam_info",
        "Address ranges of a subnet",
        ("subnet_name", "cidr", "free", "reserved", "available", "using"),
        (sample for subnet in subnets for sample in _ranges(state, subnet)),
    )
    await metrics.family(
        "subnet_ip_assign_info",
        "Holder of an address",
        ("subnet_name", "ip", "pod_name"),
        (sample for subnet in subnets for sample in _assigned(state, subnet.metadata.name)),
    )


def _validated(state: ControllerState, name: str) -> Subnet | None:
    """Return a Subnet only if its condition `Validated` is true."""
    subnet = state.world.get("Subnet", name)
    if not isinstance(subnet, Subnet):
        return None
    for condition in subnet.status.conditions:
        if condition.type == "Validated" and condition.status == "True":
            return subnet
    return None


def _place(subnet: Subnet) -> tuple[str, ...]:
    return subnet.metadata.name, subnet.spec.protocol, subnet.spec.cidr_block


def _available(subnet: Subnet) -> _Sample:
    counts = (subnet.status.v4_available_ips, subnet.status.v6_available_ips)
    cidrs = address.split(subnet.spec.cidr_block)
    return _place(subnet), min((count for count, cidr in zip(counts, cidrs) if cidr), default=0)


def _used(subnet: Subnet) -> _Sample:
    return _place(subnet), max(subnet.status.v4_using_ips, subnet.status.v6_using_ips)


def _port_keys(state: ControllerState, subnet: Subnet) -> Iterator[_Sample]:
    usage = state.world.get("SubnetUsage", subnet.metadata.name)
    if usage is not None and is_ovn(subnet.spec.provider):
        yield (subnet.metadata.name,), port_keys_used(Reader(state.engine), usage)


def _gateways(state: ControllerState, subnet: Subnet) -> Iterator[_Sample]:
    spec, opts = subnet.spec, state.world.get("Options", "") or Options()
    if spec.gateway_type != CENTRALIZED:
        return
    for version, cidr in zip((4, 6), address.split(spec.cidr_block)):
        match = f"ip{version}.src == {cidr}"
        row = (
            state.replica.find("Logical_Router_Policy", (opts.cluster_router, priorities.SUBNET_EGRESS, match))
            if cidr
            else None
        )
        if row is not None and spec.vpc == opts.cluster_router:
            hops: Iterable[str] = row.columns.get("nexthops") or ()
            ecmp = str(spec.enable_ecmp).lower()
            name, active = subnet.metadata.name, subnet.status.activate_gateway
            yield (name, ecmp, spec.gateway_node, active, match, ",".join(sorted(hops))), 1


def _ranges(state: ControllerState, subnet: Subnet) -> Iterator[_Sample]:
    name = subnet.metadata.name
    cidrs: dict[int, str] = dict(zip((4, 6), address.split(subnet.spec.cidr_block)))
    for version, texts in state.reactor.allocator.ledger.texts(name).items():
        yield (name, cidrs[version], *texts), 1


def _assigned(state: ControllerState, name: str) -> Iterator[_Sample]:
    ledger = state.reactor.allocator.ledger
    for owner in list(ledger.owners_in(name)):
        lease = ledger.lease(owner)
        for text in (lease.v4, lease.v6) if lease is not None else ():
            if text:
                yield (name, text, _holder(state, owner)), 1


def _holder(state: ControllerState, owner: str) -> str:
    """Return Kube-OVN's `pod_name` label for a lease: `namespace/name` for a pod, otherwise the holder's name."""
    for kind in (vip_owner(""), eip_owner("")):
        if owner.startswith(kind):
            return owner.removeprefix(kind)
    ip = state.world.get("IP", owner)
    if isinstance(ip, IP) and ip.spec.namespace and not owner.startswith((U2O_PREFIX, MCAST_PREFIX)):
        return f"{ip.spec.namespace}/{ip.spec.pod_name}"
    return owner


async def publish_health(metrics: Metrics, reader: Reader) -> None:
    """Replace the samples of nodes and gateways."""
    doc = "A node on which an agent has run, and its chassis"
    await metrics.family("ovnbridge_node_info", doc, ("node_name", "chassis"), list(_node_chassis(reader)))
    doc = "Whether a NAT gateway or an egress gateway is ready"
    await metrics.family("ovnbridge_gateway_ready", doc, ("kind", "gateway"), list(_gateway_readiness(reader)))


def _node_chassis(reader: Reader) -> Iterator[_Sample]:
    for name in reader.keys("Node"):
        if chassis := chassis_of(reader, name):
            yield (name, chassis), 1


def _gateway_readiness(reader: Reader) -> Iterator[_Sample]:
    gateways: list[VpcNatGateway | VpcEgressGateway] = [*reader.all(VpcNatGateway), *reader.all(VpcEgressGateway)]
    for gateway in gateways:
        if not gateway.metadata.deleting:
            yield (type(gateway).__name__, gateway.metadata.key), int(gateway.status.ready)
