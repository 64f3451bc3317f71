"""The changes of release 0.4.0 that can cut the traffic of running pods."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import Final

from ovnbridge.model import address
from ovnbridge.model.crd.egress_gateway import VpcEgressGateway
from ovnbridge.model.crd.ovn_nat import OvnDnatRule, OvnEip, OvnFip, OvnSnatRule
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import Pod, Service
from ovnbridge.model.names import ISOLATION, ROUTED_FROM_NODES, annotation
from ovnbridge.node.compile import host_port_rights
from ovnbridge.operations.installation.changes import Affected, Change, affected, annotating
from ovnbridge.operations.installation.running import Running
from ovnbridge.operations.installation.wire_rows import entries, marked
from ovnbridge.operations.upgrade import addresses

_MANY_ROUTERS: Final = 100


def _isolated_without_nat(running: Running) -> Iterator[Affected]:
    translated = {rule.status.vpc for rule in running.all(OvnFip)}
    translated |= {rule.status.vpc for rule in running.all(OvnSnatRule)}
    translated |= {rule.status.vpc for rule in running.all(OvnDnatRule)}
    for vpc in running.all(Vpc):
        if vpc.metadata.annotation(ISOLATION) == "true" and vpc.metadata.name not in translated:
            yield affected(vpc, annotating(vpc, ISOLATION, "false"))


def _routed_from_nodes(running: Running) -> Iterator[Affected]:
    for subnet in filter(running.is_private, running.all(Subnet)):
        blocks = address.prefixes(subnet.spec.cidr_block)
        is_routed = any(address.overlaps(block, cidr) for block in blocks for cidr in running.routed_cidrs)
        if is_routed and not subnet.metadata.annotation(ROUTED_FROM_NODES):
            yield affected(subnet, annotating(subnet, ROUTED_FROM_NODES, "true"))


def _translated_sources(running: Running) -> tuple[str, ...]:
    sources = [host for rule in running.all(OvnFip) for host in (rule.status.v4_ip, rule.status.v6_ip)]
    sources += (host for rule in running.all(OvnDnatRule) for host in (rule.status.v4_ip, rule.status.v6_ip))
    sources += (cidr for rule in running.all(OvnSnatRule) for cidr in (rule.status.v4_ip_cidr, rule.status.v6_ip_cidr))
    return address.prefixes(",".join(sources))


def _local_services_of_translated_pods(running: Running) -> Iterator[Affected]:
    translated = _translated_sources(running)
    has_gateways = bool(running.all(VpcEgressGateway))

    def has_own_exit(pod: Pod) -> bool:
        is_annotated = any(pod.metadata.annotation(annotation(name)) for name in ("eip", "snat", "north_gateway"))
        return (
            has_gateways or is_annotated or any(addresses.is_within(host, translated) for host in addresses.of_pod(pod))
        )

    pods = list(filter(has_own_exit, running.all(Pod)))
    for service in running.all(Service):
        selector = service.spec.selector if service.spec.external_traffic_policy == "Local" else None
        neighbours = (pod for pod in pods if pod.metadata.namespace == service.metadata.namespace)
        if selector and any(selector.items() <= pod.metadata.all_labels().items() for pod in neighbours):
            yield affected(service)


def _allocated_load_balancers(running: Running) -> Iterator[Affected]:
    if running.flags.get("kube-proxy-replacement") != "true":
        pool = annotation("service_external_ip_from_subnet")
        yield from (affected(service) for service in running.all(Service) if service.metadata.annotation(pool))


def _relayed_probes(running: Running) -> Iterator[Affected]:
    if running.flags.get("enable-tproxy") == "true":
        yield from map(affected, addresses.pods_with_failing_probes(running))


def _evpn_by_hand(running: Running) -> Iterator[Affected]:
    for _, switch in marked(running.northbound, "Logical_Switch"):
        if any(key.startswith("dynamic-routing-") for key in entries(switch, "other_config")):
            yield Affected("Subnet", switch["name"])
    for node, settings in running.switch_settings.items():
        if any(key.startswith("ovn-evpn-") for key in settings):
            yield Affected("Node", node)


def _subnets_with_many_routers(running: Running) -> Iterator[Affected]:
    ports = Counter(eip.spec.external_subnet for eip in running.all(OvnEip) if eip.spec.type == "lrp")
    return (Affected("Subnet", name) for name, count in ports.items() if count > _MANY_ROUTERS)


def _routed_pods_with_nat(running: Running) -> Iterator[Affected]:
    for subnet in running.all(Subnet):
        if subnet.spec.nat_outgoing and subnet.metadata.annotation(annotation("bgp")):
            yield affected(subnet)
    for pod in filter(host_port_rights.requested, running.all(Pod)):
        own = running.subnet_of(pod)
        if own is not None and own.spec.nat_outgoing and own.spec.gateway_type == "centralized":
            yield affected(pod)


CHANGES: Final = (
    Change(
        'a Vpc with `ovnbridge.io/isolation: "true"` and no NAT rule',
        "It [closes](../reference/nat.md#isolation) at once.",
        "Give its pods NAT rules. If hosts must route to them, set the annotation to `false`, which opens all its pods "
        "to the external subnet.",
        _isolated_without_nat,
    ),
    Change(
        "routes from the nodes into a custom VPC",
        "Nodes [reject connections](../reference/services.md#nodes-and-custom-vpcs) to its Services, host ports and "
        "probe ports.",
        'Annotate the Subnet with `ovnbridge.io/routed-from-nodes: "true"`. Nodes then take its addresses for unique, '
        "so do that only if no other VPC has them.",
        _routed_from_nodes,
    ),
    Change(
        "`externalTrafficPolicy: Local` for pods with NAT rules or gateway pods",
        "The pods [see a node's join address](../reference/services.md#externaltrafficpolicy-local) as the client.",
        "Allow the join subnet in their policies.",
        _local_services_of_translated_pods,
    ),
    Change(
        "kube-proxy, and [LoadBalancer addresses](../guide/load-balancers.md) from the controller",
        "One node answers ARP for each address.",
        "Turn off any other program that answers for them.",
        _allocated_load_balancers,
    ),
    Change(
        "`ENABLE_TPROXY`",
        "[Probes](../guide/vpcs.md#probes) fail for a pod with the address of a node, the API server, a Service or "
        "the default VPC. With strict tenancy, they also fail for a public address without a grant.",
        "Use `exec` probes. Or grant a public address with `ovnbridge.io/external-ips`, which lets the namespace take "
        "all connections to it on every node.",
        _relayed_probes,
    ),
    Change(
        "EVPN that you have configured in OVN by hand",
        "The controller removes the `dynamic-routing-*` keys for EVPN from its switches. The agent removes "
        "`ovn-evpn-local-ip` and `ovn-evpn-vxlan-ports` from Open vSwitch.",
        "Use the annotation [`ovnbridge.io/evpn`](../guide/evpn.md).",
        _evpn_by_hand,
    ),
    Change(
        "more than 100 routers on one external subnet",
        "The routers [miss gratuitous ARP](../operations/many-vpcs.md#the-external-subnet).",
        "Give the physical gateway a MAC address that survives its failover.",
        _subnets_with_many_routers,
    ),
    Change(
        "outside hosts that route to `natOutgoing` pods",
        "An idle connection with [unusual ports](../guide/egress.md#connections-that-lose-their-node) can end. In a "
        "centralized subnet, a pod with a TCP `hostPort` sees a join address.",
        "Reconnect, and route through the gateway node. The check knows only the routes of BGP.",
        _routed_pods_with_nat,
    ),
)
