"""The changes since release 0.4.0 that can cut the traffic of running pods."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.model import address
from ovnbridge.model.cluster_access import EXPORTED_TO, OPEN_CIDRS
from ovnbridge.model.evpn import EVPN
from ovnbridge.model.grants import NETWORK_ADMIN
from ovnbridge.model.names import annotation
from ovnbridge.model.service import ANNOUNCED_BY
from ovnbridge.model.submariner import REMOTE_CIDRS
from ovnbridge.model.tenant_objects import OWNER, OWNER_UID
from ovnbridge.node.compile.host_port_rights import DATABASE_PORTS, NODE_PORTS
from ovnbridge.operations.installation.cluster import Json, annotations_of, identity, labels_of, name_of
from ovnbridge.operations.migration.differences import floating_ips_beside_gateways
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

_OWN_PORTS: Final = (22, 2379, 2380, 6443, 10250)
"""The usual listeners of a node: SSH, etcd, the API server and the kubelet."""


def _tenants_with_exits(running: Running) -> Iterator[Affected]:
    closed = address.prefixes(",".join((*running.node_addresses(), *running.cluster_cidrs())))
    gateways = {gateway["spec"].get("vpc") for gateway in running.all("VpcEgressGateway", "VpcNatGateway")}
    writers = {
        identity(endpoints)[1] for endpoints, host in running.hand_written_endpoints() if is_within(host, closed)
    }
    for vpc in running.all("Vpc"):
        spec, annotations = vpc["spec"], annotations_of(vpc)
        has_exit = (
            spec.get("enableExternal") or spec.get("vpcPeerings") or EVPN in annotations or name_of(vpc) in gateways
        )
        has_endpoints = annotations.get(OWNER, "").partition("/")[0] in writers
        if OWNER_UID in labels_of(vpc) and OPEN_CIDRS not in annotations and (has_exit or has_endpoints):
            yield affected(vpc, annotating(vpc, OPEN_CIDRS, "THE-CIDRS-THAT-IT-NEEDS"))


def _announced_addresses(running: Running) -> Iterator[Affected]:
    return (affected(service) for service in running.all("Service") if ANNOUNCED_BY in annotations_of(service))


def _shared_services(running: Running) -> Iterator[Affected]:
    policies = running.all("AdminNetworkPolicy", "BaselineAdminNetworkPolicy", "ClusterNetworkPolicy")
    if any(rule["action"] == "Deny" for policy in policies for rule in policy["spec"].get("ingress") or ()):
        yield from (affected(service) for service in running.all("Service") if EXPORTED_TO in annotations_of(service))


def _private_source_ranges(running: Running) -> Iterator[Affected]:
    private = [subnet["spec"]["cidrBlock"] for subnet in running.custom_subnets]
    for service in running.all("Service"):
        ranges = address.prefixes(",".join(service["spec"].get("loadBalancerSourceRanges") or ()))
        lists_pods = any(address.overlaps(cidr, block) for cidr in ranges for block in private)
        if lists_pods and not all(is_within(host, ranges) for host in running.node_addresses()):
            yield affected(service)


def _private_load_balancers(running: Running) -> Iterator[Affected]:
    return running.granting(
        (service, entry["ip"])
        for service in running.all("Service")
        if running.is_custom(
            running.get("Subnet", annotations_of(service).get(annotation("service_external_ip_from_subnet"), ""))
        )
        for entry in service.get("status", {}).get("loadBalancer", {}).get("ingress", ())
        if "ip" in entry
    )


def _as_administrator(manifest: Json) -> Affected:
    return affected(manifest, f"kubectl label --overwrite namespace {identity(manifest)[1]} {NETWORK_ADMIN}=true")


def _endpoints_of_others(running: Running) -> Iterator[Affected]:
    holders: dict[str, set[str]] = {}
    for pod in running.all("Pod"):
        for host in pod_addresses(pod):
            holders.setdefault(host, set()).add(identity(pod)[1])
    for endpoints, host in running.hand_written_endpoints():
        is_of_another = host in holders and identity(endpoints)[1] not in holders[host]
        if is_of_another and not running.grants(endpoints).unrestricted:
            yield _as_administrator(endpoints)


def _reserved_host_ports(running: Running) -> Iterator[Affected]:
    for pod in running.custom_pods:
        for port in host_ports(pod):
            is_reserved = any(port["hostPort"] in numbers for numbers in (NODE_PORTS, DATABASE_PORTS, _OWN_PORTS))
            own = ("", "0.0.0.0", "::", *running.node_addresses(pod["spec"].get("nodeName", "")))
            if port.get("hostIP", "") not in own:
                yield affected(pod)
            elif is_reserved and not running.grants(pod).unrestricted:
                yield _as_administrator(pod)


def _probes_at_repeated_addresses(running: Running) -> Iterator[Affected]:
    taken: list[str] = []
    for subnet in running.all("Subnet"):
        taken += address.prefixes(annotations_of(subnet).get(REMOTE_CIDRS, ""))
        if subnet["spec"].get("vlan"):
            taken += address.prefixes(subnet["spec"].get("cidrBlock", ""))
    for pod in filter(has_network_probe, running.custom_pods):
        if any(is_within(host, taken) for host in pod_addresses(pod)):
            yield affected(pod)


def _machines_with_several_routers(running: Running) -> Iterator[Affected]:
    for instance in running.all("VirtualMachineInstance"):
        interfaces = instance["spec"].get("domain", {}).get("devices", {}).get("interfaces", ())
        if len(interfaces) > 1 and any("binding" in interface for interface in interfaces):
            yield affected(instance)


def _floating_ips_beside_gateways(running: Running) -> Iterator[Affected]:
    return map(affected, floating_ips_beside_gateways(running.objects))


CHANGES: Final = (
    Change(
        "clients of OVN's ports other than nodes: workstations, Neutron, interconnected clusters, EIPs or underlay "
        "pods",
        "The ports close to them.",
        "[Grant the addresses](../operations/security.md#clients-outside-the-cluster). The check sees those that are"
        " connected.",
        lambda running: running.database_clients,
    ),
    Change(
        "a tenant network with an exit or endpoints of its own",
        "The nodes' networks, the default VPC, underlay subnets, connected clusters and link-local addresses close "
        "to it.",
        "Set `ovnbridge.io/open-cidrs` on its Vpc.",
        _tenants_with_exits,
    ),
    Change(
        "a LoadBalancer address that a node announces",
        "Node ports close at that address.",
        "Let their clients use a node's address.",
        _announced_addresses,
    ),
    Change(
        "a shared Service, and a cluster-wide policy that denies ingress",
        "The policy also applies to the clients in other VPCs.",
        "Allow them in the policy.",
        _shared_services,
    ),
    Change(
        "a LoadBalancer whose source ranges list the private addresses of another VPC",
        "It closes to that VPC's pods.",
        "List the nodes' addresses.",
        _private_source_ranges,
    ),
    Change(
        "strict tenancy, and a LoadBalancer address from a custom VPC's overlay subnet",
        "The Service loses it.",
        "Use a published pool, or grant the address with `ovnbridge.io/external-ips`.",
        _private_load_balancers,
    ),
    Change(
        "strict tenancy, and a hand-written endpoint that is another namespace's pod",
        "It closes also through nodes.",
        "Label the Namespace with `ovnbridge.io/network-admin`.",
        _endpoints_of_others,
    ),
    Change(
        "a `hostPort` in a custom VPC that is a node port, OVN's or a node's own, or has another `hostIP`",
        "With strict tenancy, it closes.",
        "Label the Namespace with `ovnbridge.io/network-admin`. A `hostIP` must be the node's in any case.",
        _reserved_host_ports,
    ),
    Change(
        "a custom VPC that repeats an underlay subnet or a connected cluster's CIDR",
        "The probes of its pods fail.",
        "Use `exec` probes.",
        _probes_at_repeated_addresses,
    ),
    Change(
        "a virtual machine with several interfaces",
        "From its next lease, it gets [a router by DHCP](../guide/kubevirt.md#bindings) on only one.",
        "To keep another, set `router` in that Subnet's `dhcpV4Options`.",
        _machines_with_several_routers,
    ),
    Change(
        "a floating IP whose address also has another gateway",
        "The floating IP begins to answer, and the address leaves through it.",
        "To keep the gateway, delete the floating IP.",
        _floating_ips_beside_gateways,
    ),
)
