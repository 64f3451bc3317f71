"""The changes since release 0.4.0 that can cut the traffic of running pods."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from ovnbridge.compile.services.external_address import private_lease_problem
from ovnbridge.compile.services.permissions import permitted_slice
from ovnbridge.compile.switches.boundary import addresses as closed_addresses
from ovnbridge.compile.vpcs import closed_vpcs
from ovnbridge.engine.endpoints import merged
from ovnbridge.model import address
from ovnbridge.model.cluster_access import EXPORTED_TO, OPEN_CIDRS
from ovnbridge.model.cluster_policy import AdminNetworkPolicy, BaselineAdminNetworkPolicy, ClusterNetworkPolicy
from ovnbridge.model.crd.address import IP
from ovnbridge.model.crd.subnet import Subnet
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import EndpointSlice, Node, Service
from ovnbridge.model.kubevirt import VirtualMachineInstance
from ovnbridge.model.service import ANNOUNCED_BY, API_SERVICE, is_hand_written, service_of
from ovnbridge.model.tenant_objects import OWNER, OWNER_UID
from ovnbridge.node.compile import host_port_rights
from ovnbridge.node.plan import internal_ips
from ovnbridge.operations.installation.changes import Affected, Change, affected, annotating, each
from ovnbridge.operations.installation.running import Running
from ovnbridge.operations.migration.differences import floating_ips_beside_gateways
from ovnbridge.operations.upgrade import addresses

_ADMIN_LABEL: Final = (
    "The label `ovnbridge.io/network-admin` on the Namespace also keeps it, but ends strict tenancy there: its users "
    "can then take any node's port and reach into any tenant's network."
)


def _hand_written_slices(running: Running) -> Iterator[EndpointSlice]:
    for found in running.all(EndpointSlice):
        service = next(iter(service_of(found)), API_SERVICE)
        if service != API_SERVICE and is_hand_written(found, running.get(Service, service)):
            yield found


def _tenants_with_exits(running: Running) -> Iterator[Affected]:
    written: dict[str, list[str]] = {}
    for found in _hand_written_slices(running):
        hosts = (host for endpoint in found.endpoints or () for host in endpoint.addresses[:1])
        written.setdefault(found.metadata.namespace, []).extend(filter(address.host_family, hosts))
    for vpc in running.all(Vpc):
        name = vpc.metadata.name
        if not vpc.metadata.label(OWNER_UID) or running.controller.query(closed_vpcs.granted_cidrs, name):
            continue
        closed = (
            addresses.is_within(
                host, running.controller.query(closed_addresses.of_vpc, name, address.family(host) or 4)
            )
            for host in written.get(vpc.metadata.annotation(OWNER).partition("/")[0], ())
        )
        if running.controller.query(closed_vpcs.needs_acls, name) or any(closed):
            yield affected(vpc, annotating(vpc, OPEN_CIDRS, "THE-CIDRS-THAT-IT-NEEDS"))


def _shared_services(running: Running) -> Iterator[Affected]:
    specs = [policy.spec for policy in running.all(AdminNetworkPolicy)]
    specs += (policy.spec for policy in running.all(BaselineAdminNetworkPolicy))
    specs += (policy.spec for policy in running.all(ClusterNetworkPolicy))
    if any(rule.action == "Deny" for spec in specs for rule in spec.ingress or ()):
        yield from (affected(service) for service in running.all(Service) if service.metadata.annotation(EXPORTED_TO))


def _private_source_ranges(running: Running) -> Iterator[Affected]:
    private = [subnet.spec.cidr_block for subnet in running.all(Subnet) if running.is_private(subnet)]
    nodes = [host for node in running.all(Node) for host in internal_ips(node).values()]
    for service in running.all(Service):
        ranges = address.prefixes(",".join(service.spec.load_balancer_source_ranges or ()))
        lists_pods = any(address.overlaps(cidr, block) for cidr in ranges for block in private if block)
        if lists_pods and not all(addresses.is_within(host, ranges) for host in nodes):
            yield affected(service)


def _private_load_balancers(running: Running) -> Iterator[Affected]:
    """A namespace gets one command for all its Services."""
    losing: dict[str, dict[str, str]] = {}
    for service in running.all(Service):
        meta = service.metadata
        lease = running.get(IP, f"lb.{meta.name}.{meta.namespace}")
        if lease is not None and private_lease_problem(running.controller, lease):
            losing.setdefault(meta.namespace, {})[meta.key] = lease.spec.ip_address
    for namespace, hosts in losing.items():
        yield from (Affected("Service", key, addresses.granting(running, namespace, hosts.values())) for key in hosts)


def _unapproved_endpoints(running: Running) -> Iterator[Affected]:
    for found in _hand_written_slices(running):
        if permitted_slice(running.controller, found.metadata.key) != merged(running.controller, found):
            yield affected(found)


def _reserved_host_ports(running: Running) -> Iterator[Affected]:
    for pod, agent in running.with_agents(filter(host_port_rights.requested, running.private_pods)):
        if host_port_rights.permitted(agent, pod) != host_port_rights.requested(pod):
            yield affected(pod)


def _has_several_interfaces(instance: VirtualMachineInstance) -> bool:
    interfaces = instance.spec.domain.devices.interfaces or ()
    return len(interfaces) > 1 and any(interface.binding is not None for interface in interfaces)


CHANGES: Final = (
    Change(
        "clients of OVN's ports other than nodes: workstations, Neutron, interconnected clusters, EIPs or underlay "
        "pods",
        "The ports close to them.",
        "[Grant the addresses](../operations/security.md#clients-outside-the-cluster), which lets each of them connect"
        " to the databases. The check sees those that are connected.",
        lambda running: (Affected("host", host, running.database_grant) for host in running.database_clients),
    ),
    Change(
        "a tenant network with an exit or endpoints of its own",
        "The nodes' networks, the default VPC, underlay subnets, connected clusters and link-local addresses close "
        "to it.",
        "Import the Service that it needs. Or list single addresses in `ovnbridge.io/open-cidrs` on its Vpc, which "
        "opens all their ports to all its pods.",
        _tenants_with_exits,
    ),
    Change(
        "a LoadBalancer address that a node announces",
        "Node ports close at that address.",
        "Let their clients use a node's address.",
        each(Service, lambda service: service.metadata.annotation(ANNOUNCED_BY)),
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
        "Use a published pool. Or grant the address with `ovnbridge.io/external-ips`, which lets the namespace take "
        "all connections to it on every node.",
        _private_load_balancers,
    ),
    Change(
        "strict tenancy, and a hand-written endpoint that its namespace may not use, such as another namespace's pod",
        "It closes also through nodes.",
        f"Let the clients use a Service of that pod's namespace. {_ADMIN_LABEL}",
        _unapproved_endpoints,
    ),
    Change(
        "a `hostPort` in a custom VPC that is a node port or OVN's, or has a foreign `hostIP`",
        "With strict tenancy, it closes.",
        f"Change the port, or use a Service. {_ADMIN_LABEL} A `hostIP` must be the node's in any case.",
        _reserved_host_ports,
    ),
    Change(
        "a custom VPC that repeats addresses that nodes use, such as an underlay subnet's or a connected cluster's",
        "The probes of its pods fail.",
        "Use `exec` probes.",
        lambda running: map(affected, addresses.pods_with_failing_probes(running)),
    ),
    Change(
        "a virtual machine with several interfaces",
        "From its next lease, it gets [a router by DHCP](../guide/kubevirt.md#bindings) on only one.",
        "To keep another, set `router` in that Subnet's `dhcpV4Options`.",
        each(VirtualMachineInstance, _has_several_interfaces),
    ),
    Change(
        "a floating IP whose address also has another gateway",
        "The floating IP begins to answer, and the address leaves through it.",
        "To keep the gateway, delete the floating IP.",
        floating_ips_beside_gateways,
    ),
)
