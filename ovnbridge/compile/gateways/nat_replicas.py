"""Compiles what two replicas of a VpcNatGateway need: a floating `lanIp`, its virtual ports, and the failover plan."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from msgspec.structs import replace

from ovnbridge.compile.addresses.claim import Claimed, claimed
from ovnbridge.compile.gateways import nat_workload
from ovnbridge.compile.gateways.nat_routes import MARK
from ovnbridge.compile.gateways.nat_setup import Setup
from ovnbridge.compile.lease import lease_of
from ovnbridge.compile.rows import switch_port
from ovnbridge.compile.subnets.view import node_ready
from ovnbridge.engine.items import Item
from ovnbridge.engine.reader import Reader
from ovnbridge.ipam import AddressRequest, Lease, Mode
from ovnbridge.model import address
from ovnbridge.model.crd.nat_gateway import VpcNatGateway
from ovnbridge.model.kube import Pod
from ovnbridge.model.names import port_name
from ovnbridge.model.nat_gateway import Failover, Plan, Replica, internals

_KIND: Final = "VpcNatGateway"
_INTERVAL = 250
_MULTIPLIER = 3
"""The timers without `spec.bfd`. The interval is in ms."""
_SHORTEST_INTERVAL: Final = 10
_PARTS: Final = {"lan": "lanIp", "hop": "the speaker's next hop"}


class Floating(NamedTuple):
    """The addresses that the active replica holds besides the EIPs, and the items that claim them."""

    lan: tuple[str, ...]
    next_hops: tuple[str, ...]
    items: tuple[Item, ...]


def _owner(workload: str, part: str) -> str:
    """Return the name of the IP object of a floating address."""
    namespace, _, name = workload.partition("/")
    return port_name(f"{name}-{part}", namespace)


def _claim(reader: Reader, name: str, workload: str, part: str, request: AddressRequest) -> Claimed:
    owner = _owner(workload, part)
    namespace = workload.partition("/")[0]
    return claimed(reader, (_KIND, name), owner, replace(request, pod=owner, namespace=namespace), part=_PARTS[part])


def floating(reader: Reader, gateway: VpcNatGateway, found: Setup) -> Floating:
    """Claim `lanIp` and a speaker's next hop. OVN binds the virtual ports of `lanIp` to the active replica."""
    name = gateway.metadata.name
    hosts = internals(gateway.spec.lan_ip, ranges=False)
    static = (address.join(hosts.get(4, ""), hosts.get(6, "")),) if hosts else ()
    lan = _claim(reader, name, found.workload, "lan", AddressRequest(subnets=(found.inner.name,), addresses=static))
    outside = AddressRequest(subnets=(found.outer.name,), mode=Mode.AMEND)
    hop = Claimed(None, ())
    if found.speaker:
        hop = _claim(reader, name, found.workload, "hop", outside)
    items = (*lan.items, *hop.items, *_virtual_ports(name, found, lan.lease))
    return Floating(nat_workload.hosts(lan.lease), nat_workload.hosts(hop.lease), items)


def kept(reader: Reader, name: str, plan: Plan) -> Iterator[Item]:
    """Yield the claims of an invalid gateway whose replicas keep running."""
    for part in _PARTS:
        ip = lease_of(reader, _owner(plan.workload, part))
        if ip is not None:
            request = AddressRequest(subnets=(ip.spec.subnet,), mode=Mode.KEEP)
            yield from _claim(reader, name, plan.workload, part, request).items


def _virtual_ports(name: str, setup: Setup, lease: Lease | None) -> Iterator[Item]:
    parents = ",".join(nat_workload.inner_port(setup, number) for number in range(setup.replicas))
    for host in nat_workload.hosts(lease):
        port = f"nat-gateway.{name}:ipv{address.family(host)}"  # No pod's port has a colon in its name.
        settings = {"virtual-ip": host, "virtual-parents": parents}
        yield switch_port(port, setup.inner.name, {"type": "virtual", "options": settings}, {MARK: name})


def failover(reader: Reader, gateway: VpcNatGateway, found: Setup, next_hops: tuple[str, ...]) -> Failover:
    """Return the timers, and the addresses of the replicas. These outlast a pod, as a StatefulSet's do."""
    bfd = gateway.spec.bfd
    replicas = []
    for number in range(found.replicas):
        lease = nat_workload.inner_lease(reader, found, number)
        mac = lease.mac.lower() if lease is not None else ""
        replicas.append(Replica(lan=nat_workload.hosts(lease), mac=mac))
    return Failover(
        key=gateway.metadata.uid,
        interval=max(bfd.min_tx, bfd.min_rx, _SHORTEST_INTERVAL) if bfd.enabled else _INTERVAL,
        multiplier=max(bfd.multiplier, 1) if bfd.enabled else _MULTIPLIER,
        replicas=tuple(replicas),
        next_hops=next_hops,
    )


def with_pods(reader: Reader, plan: Plan, pods: tuple[Pod | None, ...]) -> Plan:
    """Return a plan that names the present pods."""
    uids = [pod.metadata.uid if pod else "" for pod in pods]
    if plan.failover is None:
        return replace(plan, pod=uids[0])
    lost = [_is_on_lost_node(reader, pod) for pod in pods]
    replicas = tuple(
        replace(replica, pod=uid, preferred=any(lost) and not is_lost)
        for replica, uid, is_lost in zip(plan.failover.replicas, uids, lost, strict=False)
    )
    return replace(plan, failover=replace(plan.failover, replicas=replicas))


def _is_on_lost_node(reader: Reader, pod: Pod | None) -> bool:
    if pod is None or not pod.spec.node_name:
        return False
    return not reader.query(node_ready, pod.spec.node_name)
