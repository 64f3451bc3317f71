"""Computes the prefixes to announce from Subnets, Pods and their IP objects, Services and EIPs.

The functions are units like those of `compile/`, run by the speaker's own engine. Each unit adds its prefixes to one
set, so a prefix is announced while any unit desires it. `frr` reconciles bgpd's networks with that set.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Iterator
from typing import Final

import msgspec

from ovnbridge.bgp.configuration import VIA
from ovnbridge.compile.announcement import BGP, CLUSTER, LOCAL, POLICIES
from ovnbridge.compile.workloads.holder import VIRTUAL_MACHINE, alive, virtual_machine
from ovnbridge.engine.engine import Engine
from ovnbridge.engine.feature import Feature, Kind
from ovnbridge.engine.grants import INDEX as GRANTS
from ovnbridge.engine.grants import published_grants
from ovnbridge.engine.items import Item, Member
from ovnbridge.engine.messages import MESSAGES
from ovnbridge.engine.reader import Reader, Unit, memoised
from ovnbridge.engine.world import Catalogue, Index, World
from ovnbridge.model import address
from ovnbridge.model.crd.address import IP
from ovnbridge.model.crd.nat_gateway import IptablesEIP
from ovnbridge.model.crd.ovn_nat import OvnEip
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.external_gateway import ROUTER_ADDRESSES
from ovnbridge.model.kube import Pod, Service
from ovnbridge.model.resource import IP as IP_RESOURCE
from ovnbridge.model.resource import IPTABLES_EIP, OVN_EIP, POD, SERVICE, SUBNET

GATEWAY_LABEL: Final = "ovn.kubernetes.io/vpc-nat-gw-name"
_TABLE: Final = "Announcement"
_LEASES: Final = Index("leases-of-holder", "IP", lambda ip: (f"{ip.spec.namespace}/{ip.spec.pod_name}",))


class Speaker(msgspec.Struct, frozen=True, kw_only=True):
    """The speaker's identity and options, stored in the World table `Speaker` under the key "".

    If `gateway` names a VpcNatGateway, only that gateway's EIPs are announced.
    """

    node: str = ""
    cluster_ips: bool = False
    gateway: str = ""


def _speaker(reader: Reader) -> Speaker:
    return reader.get(Speaker, "") or Speaker()


def _announcements(*prefixes: str) -> Iterator[Item]:
    for prefix in prefixes:
        yield Member(_TABLE, "", "prefixes", prefix)


def _hosts(addresses: Iterable[str]) -> Iterator[str]:
    """Convert addresses to host prefixes (/32 or /128)."""
    for text in addresses:
        if address.host_family(text) is not None:
            yield str(ipaddress.ip_network(text))


@memoised
def subnet_policy(reader: Reader, name: str) -> str:
    """Return a subnet's announcement policy from its annotation: CLUSTER, LOCAL or ""."""
    subnet = reader.get(Subnet, name)
    return POLICIES.get(subnet.metadata.annotation(BGP), "") if subnet is not None else ""


def _subnet(reader: Reader, name: str) -> Iterator[Item]:
    subnet = reader.get(Subnet, name)
    if subnet is None or _speaker(reader).gateway:
        return
    # A subnet that is not Ready, as with an invalid ACL, still forwards. The nodes route every validated CIDR.
    validated = any(
        condition.type == "Validated" and condition.status == "True" for condition in subnet.status.conditions
    )
    if validated and reader.query(subnet_policy, name) == CLUSTER:
        subnet_networks = address.networks(subnet.spec.cidr_block)
        yield from _announcements(*map(str, subnet_networks))


def _pod(reader: Reader, key: str) -> Iterator[Item]:
    """Announce a pod's addresses from its IP objects. Its annotations may request an address that was rejected."""
    pod = reader.get(Pod, key)
    speaker = _speaker(reader)
    if pod is None or speaker.gateway or pod.spec.host_network or not pod.spec.node_name or not alive(pod):
        return
    annotated = pod.metadata.annotation(BGP)
    if annotated in POLICIES and not reader.query(published_grants, pod.metadata.namespace).may_announce():
        annotated = ""
    vm = virtual_machine(pod)
    holders = [key]
    if vm:
        holders.append(f"{pod.metadata.namespace}/{vm}")
    ips = (reader.get(IP, name) for holder in holders for name in reader.by(_LEASES.name, holder))
    for ip in filter(None, ips):
        lease = ip.spec
        if lease.pod_type and (lease.pod_type == VIRTUAL_MACHINE) != bool(vm):
            continue  # The address of another workload with the same name.
        policy = POLICIES.get(annotated, "") if annotated else reader.query(subnet_policy, lease.subnet)
        if policy == CLUSTER or (policy == LOCAL and pod.spec.node_name == speaker.node):
            yield from _announcements(*_hosts((lease.v4_ip_address, lease.v6_ip_address)))


def _service(reader: Reader, key: str) -> Iterator[Item]:
    service = reader.get(Service, key)
    speaker = _speaker(reader)
    if service is None or speaker.gateway or service.metadata.annotation(BGP) != "true":
        return
    if not reader.query(published_grants, service.metadata.namespace).may_announce():
        return
    if speaker.cluster_ips:
        yield from _announcements(*_hosts(service.spec.cluster_ips or (service.spec.cluster_ip,)))
    if service.spec.type == "LoadBalancer":
        ingress_entries = service.status.load_balancer.ingress or ()
        yield from _announcements(*_hosts(entry.ip for entry in ingress_entries))


def _eip(reader: Reader, name: str) -> Iterator[Item]:
    eip = reader.get(IptablesEIP, name)
    speaker = _speaker(reader)
    if eip is None or not speaker.gateway or eip.metadata.label(GATEWAY_LABEL) != speaker.gateway:
        return
    if eip.metadata.annotation(BGP) == "true" and eip.status.ready:
        yield from _announcements(*_hosts((eip.spec.v4_ip, eip.spec.v6_ip)))


def _ovn_eip(reader: Reader, name: str) -> Iterator[Item]:
    """Announce an OvnEip with its VPC's router port as the next hop. The nodes do not forward its packets."""
    eip = reader.get(OvnEip, name)
    if eip is None or _speaker(reader).gateway or eip.metadata.annotation(BGP) != "true":
        return
    for hop in filter(address.host_family, eip.metadata.annotation(ROUTER_ADDRESSES).split(",")):
        host = eip.status.v6_ip if ":" in hop else eip.status.v4_ip
        if host != hop:
            yield from _announcements(*(f"{prefix}{VIA}{address.canonical(hop)}" for prefix in _hosts((host,))))


FEATURE: Final = Feature(
    name="announcements",
    kinds=(
        Kind(SUBNET, Subnet),
        Kind(SERVICE, Service),
        Kind(IPTABLES_EIP, IptablesEIP, optional=True),
        Kind(OVN_EIP, OvnEip, optional=True),
        Kind(IP_RESOURCE, IP),
        MESSAGES,
        Kind(POD, Pod),
    ),
    indexes=(GRANTS, _LEASES),
    units=(
        Unit("subnet", "Subnet", _subnet),
        Unit("pod", "Pod", _pod),
        Unit("service", "Service", _service),
        Unit("eip", "IptablesEIP", _eip),
        Unit("ovn-eip", "OvnEip", _ovn_eip),
    ),
)


class Announcements:
    """Owns the speaker's World and engine, and keeps the set of prefixes up to date."""

    def __init__(self, speaker: Speaker, more_indexes: Iterable[Index | Catalogue] = ()) -> None:
        self.world = World((*FEATURE.indexes, *more_indexes))
        self.world.put("Speaker", "", speaker)
        self._engine = Engine(self.world, FEATURE.units)

    def prefixes(self) -> frozenset[str]:
        """Return the prefixes to announce, in the form of `configuration.networks`."""
        self._engine.settle()
        self._engine.desired.take_touched()  # nothing consumes the changed keys, so they would accumulate
        return frozenset(map(str, self._engine.desired.members(_TABLE, "").get("prefixes", ())))
