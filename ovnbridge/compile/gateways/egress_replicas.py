"""Finds the pods of a VpcEgressGateway by their owners, and reads their addresses from the IP objects."""

from __future__ import annotations

import hashlib
from typing import Final, NamedTuple

from ovnbridge.compile.gateways.egress_sources import KIND, has_vpc_alone, served_vpc
from ovnbridge.compile.gateways.nat_setup import attachment_of
from ovnbridge.compile.lease import lease_value, own_lease
from ovnbridge.compile.subnets.view import node_ready, subnet_view
from ovnbridge.compile.workloads.gateway_pods import EGRESS_BY_LABEL, belongs, is_egress_pod
from ovnbridge.compile.workloads.holder import alive
from ovnbridge.compile.workloads.networks import Net, pod_nets
from ovnbridge.compile.workloads.tenancy import restricted
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.engine.world import Index
from ovnbridge.former import former_length, former_names
from ovnbridge.ipam import Lease
from ovnbridge.model.crd.egress_gateway import VpcEgressGateway
from ovnbridge.model.egress_plan import GATEWAY_LABEL
from ovnbridge.model.kube import Pod
from ovnbridge.model.multus import attached_interfaces
from ovnbridge.model.names import label_value, port_name

_PODS: Final = "egress-pods"


@former_length(8)
class Replica(NamedTuple):
    """A gateway pod with both of its addresses. `port` is its switch port in the internal subnet.

    `running` means that the pod has configured its forwarding. `attached` is false if Multus lists the pod's networks
    without the external one.
    """

    key: str
    node: str
    port: str
    internal: Lease
    external: Lease
    running: bool
    terminating: bool
    node_ready: bool
    attached: bool = True

    @property
    def next_hop_owner(self) -> str:
        """The name of the IP object of the replica's floating next hop."""
        return f"egress-next-hop.{hashlib.sha256(self.key.encode()).hexdigest()[:16]}"


@memoised
def replicas(reader: Reader, key: str) -> tuple[Replica, ...]:
    """Return a gateway's pods that have their addresses, by name.

    The subnets are those of the pods, not of the spec, so that an invalid edit does not remove a working next hop.
    """
    gateway = reader.get(VpcEgressGateway, key)
    if gateway is None:
        return ()
    (label_key,) = _label_key(gateway)
    members = []
    for pod_key in reader.by(_PODS, label_key):
        pod = reader.get(Pod, pod_key)
        if pod is None or not alive(pod) or not belongs(reader, pod, gateway):
            continue
        replica = _replica(reader, pod)
        if replica is not None and _in_vpc(reader, replica.internal.subnet, key):
            members.append(replica)
    return tuple(members)


def _replica(reader: Reader, pod: Pod) -> Replica | None:
    """Return a pod as a replica, or None until it has its internal and its external address."""
    name = pod.metadata.name
    namespace = pod.metadata.namespace
    nets, _ = pod_nets(reader, pod)
    ports = [port_name(name, namespace, net.provider) for net in nets[-2:]]
    ips = (own_lease(reader, port, namespace, name) for port in ports)
    leases = [lease_value(ip) for ip in ips if ip is not None]
    if len(leases) != 2:
        return None
    internal, external = leases
    external_subnet = reader.query(subnet_view, external.subnet)
    attached = attached_interfaces(pod.metadata)
    return Replica(
        key=pod.metadata.key,
        node=pod.spec.node_name,
        port=ports[0],
        internal=internal,
        external=external,
        running=pod.status.phase == "Running",
        terminating=pod.metadata.deleting,
        node_ready=reader.query(node_ready, pod.spec.node_name),
        attached=attached is None or external_subnet is None or attachment_of(external_subnet) in attached,
    )


def _in_vpc(reader: Reader, subnet: str, key: str) -> bool:
    """Return whether a subnet is in a gateway's VPC. Assume so while the subnet or the VPC is invalid."""
    view = reader.query(subnet_view, subnet)
    vpc = reader.query(served_vpc, key)
    return view is None or not isinstance(vpc, str) or view.vpc == vpc


def serving(found: tuple[Replica, ...]) -> list[Replica]:
    """Return the replicas that are next hops. Those on nodes that are not ready count only if there is no other."""
    running = [replica for replica in found if replica.running and replica.attached and not replica.terminating]
    return [replica for replica in running if replica.node_ready] or running


def forwards(reader: Reader, pod: Pod, net: Net) -> bool:
    """Return whether a pod's port sends from other hosts' addresses for a gateway, and so has no port security."""
    if not is_egress_pod(reader, pod):
        return False
    namespace = pod.metadata.namespace
    if not reader.query(restricted, namespace):
        return True
    # A restricted namespace can edit the Deployment, so only a port inside its own VPC is exempt.
    lease = own_lease(reader, port_name(pod.metadata.name, namespace, net.provider), namespace, pod.metadata.name)
    view = reader.query(subnet_view, lease.spec.subnet) if lease is not None else None
    return view is not None and not view.vlan and reader.query(has_vpc_alone, namespace, view.vpc)


def _pod_key(pod: Pod) -> tuple[str, ...]:
    name = pod.metadata.label(GATEWAY_LABEL)
    return (f"{pod.metadata.namespace}/{name}",) if name else ()


def _label_key(gateway: VpcEgressGateway) -> tuple[str, ...]:
    return (f"{gateway.metadata.namespace}/{label_value(gateway.metadata.name)}",)


INDEXES: Final = (Index(_PODS, "Pod", _pod_key), Index(EGRESS_BY_LABEL, KIND, _label_key))


former_names(
    __name__,
    deployment_key="ovnbridge.compile.workloads.gateway_pods:deployment_key",
    owned_by="ovnbridge.compile.workloads.gateway_pods:owned_by",
)
