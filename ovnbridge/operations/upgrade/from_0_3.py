"""The changes of release 0.4.0 that can cut the traffic of running pods."""

from __future__ import annotations

import ipaddress
from collections import Counter
from collections.abc import Iterator
from typing import Final

from ovnbridge.model import address
from ovnbridge.model.names import ISOLATION, ROUTED_FROM_NODES, annotation
from ovnbridge.operations.installation.cluster import annotations_of, identity, labels_of, name_of
from ovnbridge.operations.installation.wire_rows import entries, marked
from ovnbridge.operations.upgrade.running import (
    Affected,
    Change,
    Running,
    affected,
    annotating,
    has_network_probe,
    host_ports,
    is_within,
    pod_addresses,
)

_NAT_RULES: Final = ("OvnFip", "OvnSnatRule", "OvnDnatRule")
_MANY_ROUTERS: Final = 100


def _isolated_without_nat(running: Running) -> Iterator[Affected]:
    translated = {rule.get("status", {}).get("vpc") for rule in running.all(*_NAT_RULES)}
    for vpc in running.all("Vpc"):
        if annotations_of(vpc).get(ISOLATION) == "true" and name_of(vpc) not in translated:
            yield affected(vpc, annotating(vpc, ISOLATION, "false"))


def _routed_from_nodes(running: Running) -> Iterator[Affected]:
    for subnet in running.custom_subnets:
        is_routed = any(address.overlaps(subnet["spec"]["cidrBlock"], cidr) for cidr in running.routed_cidrs)
        if is_routed and ROUTED_FROM_NODES not in annotations_of(subnet):
            yield affected(subnet, annotating(subnet, ROUTED_FROM_NODES, "true"))


def _local_services_of_translated_pods(running: Running) -> Iterator[Affected]:
    statuses = [rule.get("status", {}) for rule in running.all(*_NAT_RULES)]
    sources = [status.get(name, "") for status in statuses for name in ("v4Ip", "v6Ip", "v4IpCidr", "v6IpCidr")]
    translated = address.prefixes(",".join(sources))
    own_exits = {annotation(name) for name in ("eip", "snat", "north_gateway")}
    has_gateways = bool(running.all("VpcEgressGateway"))
    pods = [
        pod
        for pod in running.all("Pod")
        if has_gateways
        or own_exits & annotations_of(pod).keys()
        or any(is_within(host, translated) for host in pod_addresses(pod))
    ]
    for service in running.all("Service"):
        selector = service["spec"].get("selector") if service["spec"].get("externalTrafficPolicy") == "Local" else None
        neighbours = (pod for pod in pods if identity(pod)[1] == identity(service)[1])
        if selector and any(selector.items() <= labels_of(pod).items() for pod in neighbours):
            yield affected(service)


def _allocated_load_balancers(running: Running) -> Iterator[Affected]:
    if running.flags.get("kube-proxy-replacement") == "true":
        return
    for service in running.all("Service"):
        if annotation("service_external_ip_from_subnet") in annotations_of(service):
            yield affected(service)


def _relayed_probes(running: Running) -> Iterator[Affected]:
    if running.flags.get("enable-tproxy") != "true":
        return
    servers = [host for endpoints, host in running.hand_written_endpoints() if name_of(endpoints) == "kubernetes"]
    others = (*running.node_addresses(), *servers, running.flags.get("service-cluster-ip-range", ""))
    taken = [*running.cluster_cidrs(), *address.prefixes(",".join(others))]
    probed = [(pod, host) for pod in filter(has_network_probe, running.custom_pods) for host in pod_addresses(pod)]
    yield from (affected(pod) for pod, host in probed if is_within(host, taken))
    yield from running.granting((pod, host) for pod, host in probed if ipaddress.ip_address(host).is_global)


def _evpn_by_hand(running: Running) -> Iterator[Affected]:
    for _, switch in marked(running.northbound, "Logical_Switch"):
        if any(key.startswith("dynamic-routing-") for key in entries(switch, "other_config")):
            yield Affected(f"Subnet {switch['name']}")
    for node, settings in running.switch_settings.items():
        if any(key.startswith("ovn-evpn-") for key in settings):
            yield Affected(f"Node {node}")


def _subnets_with_many_routers(running: Running) -> Iterator[Affected]:
    ports = Counter(
        eip["spec"].get("externalSubnet") for eip in running.all("OvnEip") if eip["spec"].get("type") == "lrp"
    )
    return (Affected(f"Subnet {name}") for name, count in ports.items() if count > _MANY_ROUTERS)


def _routed_pods_with_nat(running: Running) -> Iterator[Affected]:
    for subnet in running.all("Subnet"):
        if subnet["spec"].get("natOutgoing") and annotation("bgp") in annotations_of(subnet):
            yield affected(subnet)
    for pod in filter(host_ports, running.all("Pod")):
        spec = (running.subnet_of(pod) or {}).get("spec", {})
        if spec.get("natOutgoing") and spec.get("gatewayType") == "centralized":
            yield affected(pod)


CHANGES: Final = (
    Change(
        'a Vpc with `ovnbridge.io/isolation: "true"` and no NAT rule',
        "It [closes](../reference/nat.md#isolation) at once.",
        "Set the annotation to `false` if hosts route to its pods.",
        _isolated_without_nat,
    ),
    Change(
        "routes from the nodes into a custom VPC",
        "Nodes [reject connections](../reference/services.md#nodes-and-custom-vpcs) to its Services, host ports and "
        "probe ports.",
        'Annotate the Subnet with `ovnbridge.io/routed-from-nodes: "true"`.',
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
        "Use `exec` probes, or grant the address with `ovnbridge.io/external-ips`.",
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
