"""Finds the pods of a VpcEgressGateway by their owners, and reads their addresses from the IP objects."""

from __future__ import annotations

import hashlib
from typing import Final, NamedTuple

from ovnbridge.compile.gateways.egress_sources import KIND, has_vpc_alone, served_vpc
from ovnbridge.compile.lease import lease_value, own_lease
from ovnbridge.compile.options import unknown
from ovnbridge.compile.subnets.view import node_ready, subnet_view
from ovnbridge.compile.workloads.networks import Net, pod_nets
from ovnbridge.compile.workloads.sticky import alive
from ovnbridge.compile.workloads.tenancy import restricted
from ovnbridge.engine.reader import Reader
from ovnbridge.engine.world import Index
from ovnbridge.ipam import Lease
from ovnbridge.model.crd.egress_gateway import VpcEgressGateway
from ovnbridge.model.egress_plan import GATEWAY_LABEL
from ovnbridge.model.kube import Deployment, Pod, ReplicaSet
from ovnbridge.model.meta import ObjectMeta
from ovnbridge.model.names import label_value, port_name

_PODS: Final = "egress-pods"
_GATEWAYS: Final = "egress-labels"


class Replica(NamedTuple):
    """A gateway pod with both of its addresses. `port` is its switch port in the internal subnet.

    `running` means that the pod has configured its forwarding.
    """

    key: str
    node: str
    port: str
    internal: Lease
    external: Lease
    running: bool
    terminating: bool
    node_ready: bool

    @property
    def next_hop_owner(self) -> str:
        """The name of the IP object of the replica's floating next hop."""
        return f"egress-next-hop.{hashlib.sha256(self.key.encode()).hexdigest()[:16]}"


def deployment_key(gateway: VpcEgressGateway) -> str:
    """Return the key of a gateway's Deployment."""
    return f"{gateway.metadata.namespace}/{gateway.spec.prefix}{gateway.metadata.name}"


def owned_by(meta: ObjectMeta, kind: str, owner: ObjectMeta) -> bool:
    """Return whether an object has an owner reference with this owner's name and UID."""
    return any((o.kind, o.name, o.uid) == (kind, owner.name, owner.uid) for o in meta.owner_references or ())


def _belongs(reader: Reader, pod: Pod, gateway: VpcEgressGateway) -> bool:
    """Follow a pod's owners through its ReplicaSet and Deployment. A dump without ReplicaSets is judged by name."""
    deployment = reader.get(Deployment, deployment_key(gateway))
    if deployment is None or not owned_by(deployment.metadata, KIND, gateway.metadata):
        return False
    for owner in pod.metadata.owner_references or ():
        found = reader.get(ReplicaSet, f"{pod.metadata.namespace}/{owner.name}")
        if found is not None and owned_by(pod.metadata, "ReplicaSet", found.metadata):
            return owned_by(found.metadata, "Deployment", deployment.metadata)
        if owner.kind == "ReplicaSet" and unknown(reader, "ReplicaSet"):
            return owner.name.rpartition("-")[0] == deployment.metadata.name
    return False


def replicas(reader: Reader, key: str) -> tuple[Replica, ...]:
    """Return a gateway's pods that have their addresses, by name. Memoised query.

    The subnets are those of the pods, not of the spec, so that an invalid edit does not remove a working next hop.
    """
    gateway, found = reader.get(VpcEgressGateway, key), []
    for pod_key in reader.by(_PODS, _label_key(gateway)[0]) if gateway is not None else ():
        pod = reader.get(Pod, pod_key)
        if pod is None or gateway is None or not alive(pod) or not _belongs(reader, pod, gateway):
            continue
        name, namespace, node = pod.metadata.name, pod.metadata.namespace, pod.spec.node_name
        ports = [port_name(name, namespace, net.provider) for net in pod_nets(reader, pod)[0][-2:]]
        leases = [lease_value(ip) for port in ports if (ip := own_lease(reader, port, namespace, name)) is not None]
        if len(leases) == 2 and _in_vpc(reader, leases[0].subnet, key):
            state = pod.status.phase == "Running", pod.metadata.deleting, reader.query(node_ready, node)
            found.append(Replica(pod_key, node, ports[0], leases[0], leases[1], *state))
    return tuple(found)


def _in_vpc(reader: Reader, subnet: str, key: str) -> bool:
    """Return whether a subnet is in a gateway's VPC. Assume so while the subnet or the VPC is invalid."""
    view, vpc = reader.query(subnet_view, subnet), reader.query(served_vpc, key)
    return view is None or not isinstance(vpc, str) or view.vpc == vpc


def serving(found: tuple[Replica, ...]) -> list[Replica]:
    """Return the replicas that are next hops. Those on nodes that are not ready count only if there is no other."""
    running = [replica for replica in found if replica.running and not replica.terminating]
    return [replica for replica in running if replica.node_ready] or running


def forwards(reader: Reader, pod: Pod, net: Net) -> bool:
    """Return whether a pod's port sends from other hosts' addresses for a gateway, and so has no port security."""
    for key in reader.by(_GATEWAYS, _pod_key(pod)[0]) if pod.metadata.label(GATEWAY_LABEL) else ():
        gateway = reader.get(VpcEgressGateway, key)
        if gateway is None or not _belongs(reader, pod, gateway):
            continue
        namespace = pod.metadata.namespace
        if not reader.query(restricted, namespace):
            return True
        # A restricted namespace can edit the Deployment, so only a port inside its own VPC is exempt.
        lease = own_lease(reader, port_name(pod.metadata.name, namespace, net.provider), namespace, pod.metadata.name)
        view = reader.query(subnet_view, lease.spec.subnet) if lease is not None else None
        return view is not None and not view.vlan and reader.query(has_vpc_alone, namespace, view.vpc)
    return False


def _pod_key(pod: Pod) -> tuple[str, ...]:
    name = pod.metadata.label(GATEWAY_LABEL)
    return (f"{pod.metadata.namespace}/{name}",) if name else ()


def _label_key(gateway: VpcEgressGateway) -> tuple[str, ...]:
    return (f"{gateway.metadata.namespace}/{label_value(gateway.metadata.name)}",)


INDEXES: Final = (Index(_PODS, "Pod", _pod_key), Index(_GATEWAYS, KIND, _label_key))
