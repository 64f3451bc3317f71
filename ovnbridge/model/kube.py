"""The built-in Kubernetes kinds, with only the fields that networking depends on.

`kube/` decodes objects directly into these types. An update that changes only other fields causes no work.
"""

from __future__ import annotations

from sys import intern
from typing import Final

import msgspec
from msgspec.structs import force_setattr

from ovnbridge.former import former_names
from ovnbridge.model.address import shortest
from ovnbridge.model.egress_plan import GATEWAY_LABEL
from ovnbridge.model.meta import ObjectMeta, OwnerReference, shared_tuple

STATELESS: Final = frozenset({"ReplicaSet", "ReplicationController", "DaemonSet", "Job"})
"""Owner kinds whose pods do not keep their addresses. Only the presence of such an owner is stored."""
_ANONYMOUS: Final = OwnerReference(kind="ReplicaSet")
OUT_OF_SERVICE: Final = "node.kubernetes.io/out-of-service"
"""The taint with which an administrator marks a node as shut down, so that its pods no longer run."""


class Struct(msgspec.Struct, frozen=True, kw_only=True, rename="camel", gc=False):
    """Base of all decoded values: immutable, compared by value, camelCase on the wire."""


class ContainerPort(Struct, frozen=True, kw_only=True):
    """`containers[].ports[]`."""

    name: str = ""
    container_port: int = 0
    protocol: str = "TCP"
    host_port: int = 0
    host_ip: str = msgspec.field(name="hostIP", default="")


class ProbeTarget(Struct, frozen=True, kw_only=True):
    """The target of a kubelet probe: `httpGet`, `tcpSocket` or `grpc`."""

    port: int | str = 0
    host: str = ""


class Probe(Struct, frozen=True, kw_only=True):
    """The network targets of a container probe."""

    http_get: ProbeTarget | None = None
    tcp_socket: ProbeTarget | None = None
    grpc: ProbeTarget | None = None


class Lifecycle(Struct, frozen=True, kw_only=True):
    """The hooks of a container. The kubelet connects to their targets as to those of probes."""

    post_start: Probe | None = None
    pre_stop: Probe | None = None


class Container(Struct, frozen=True, kw_only=True):
    """A container's ports and probes."""

    name: str = ""
    ports: tuple[ContainerPort, ...] | None = None
    restart_policy: str | None = None
    startup_probe: Probe | None = None
    readiness_probe: Probe | None = None
    liveness_probe: Probe | None = None
    lifecycle: Lifecycle | None = None


class PodSpec(Struct, frozen=True, kw_only=True):
    """`spec` of a Pod."""

    node_name: str = ""
    host_network: bool = False
    restart_policy: str = "Always"
    containers: tuple[Container, ...] | None = None
    init_containers: tuple[Container, ...] | None = None

    def __post_init__(self) -> None:
        """Share the values that pods of one template or node have in common, to save memory."""
        force_setattr(self, "node_name", intern(self.node_name))
        force_setattr(self, "restart_policy", intern(self.restart_policy))
        if self.containers:
            force_setattr(self, "containers", shared_tuple(self.containers))
        if self.init_containers:
            force_setattr(self, "init_containers", shared_tuple(self.init_containers))


class PodIP(Struct, frozen=True, kw_only=True):
    """`status.podIPs[]`."""

    ip: str = ""


class PodStatus(Struct, frozen=True, kw_only=True):
    """`status` of a Pod. Conditions are omitted, because readiness is read from EndpointSlices."""

    phase: str = ""
    reason: str | None = None
    pod_ip: str | None = msgspec.field(name="podIP", default=None)
    pod_ips: tuple[PodIP, ...] | None = msgspec.field(name="podIPs", default=None)

    def __post_init__(self) -> None:
        """Share equal strings, to save memory."""
        force_setattr(self, "phase", intern(self.phase))
        if self.pod_ips and self.pod_ips[0].ip == self.pod_ip:
            force_setattr(self, "pod_ip", self.pod_ips[0].ip)


class Pod(Struct, frozen=True, kw_only=True):
    """A Pod."""

    metadata: ObjectMeta
    spec: PodSpec = PodSpec()
    status: PodStatus = PodStatus()

    def __post_init__(self) -> None:
        """Replace the references to stateless owners with one shared placeholder, to save memory.

        A pod of a VpcEgressGateway keeps its references, because they exempt it from port security.
        """
        owners = self.metadata.owner_references
        if owners and not self.metadata.label(GATEWAY_LABEL):
            kept = tuple(_ANONYMOUS if owner.kind in STATELESS else owner for owner in owners)
            force_setattr(self.metadata, "owner_references", shared_tuple(kept) or None)


class Taint(Struct, frozen=True, kw_only=True):
    """`spec.taints[]`."""

    key: str = ""


class NodeSpec(Struct, frozen=True, kw_only=True):
    """`spec` of a Node."""

    taints: tuple[Taint, ...] | None = None


class NodeAddress(Struct, frozen=True, kw_only=True):
    """`status.addresses[]`."""

    type: str = ""
    address: str = ""

    def __post_init__(self) -> None:
        """Normalise the address, which cloud providers and the kubelet can report in any form."""
        force_setattr(self, "address", shortest(self.address))


class NodeCondition(Struct, frozen=True, kw_only=True):
    """`status.conditions[]`, without its heartbeat time."""

    type: str = ""
    status: str = ""


class NodeSystemInfo(Struct, frozen=True, kw_only=True):
    """`status.nodeInfo` of a Node."""

    container_runtime_version: str = ""


class NodeStatus(Struct, frozen=True, kw_only=True):
    """`status` of a Node."""

    addresses: tuple[NodeAddress, ...] | None = None
    conditions: tuple[NodeCondition, ...] | None = None
    node_info: NodeSystemInfo = NodeSystemInfo()


class Node(Struct, frozen=True, kw_only=True):
    """A Node."""

    metadata: ObjectMeta
    spec: NodeSpec = NodeSpec()
    status: NodeStatus = NodeStatus()


class Namespace(Struct, frozen=True, kw_only=True):
    """A Namespace."""

    metadata: ObjectMeta


class PodTemplate(Struct, frozen=True, kw_only=True):
    """`spec.template` of a workload, with only its metadata."""

    metadata: ObjectMeta = ObjectMeta()


class StatefulSetOrdinals(Struct, frozen=True, kw_only=True):
    """`spec.ordinals`."""

    start: int = 0


class StatefulSetSpec(Struct, frozen=True, kw_only=True):
    """`spec` of a StatefulSet."""

    replicas: int = 1
    ordinals: StatefulSetOrdinals | None = None
    template: PodTemplate = PodTemplate()


class StatefulSet(Struct, frozen=True, kw_only=True):
    """A StatefulSet, whose pods keep their addresses."""

    metadata: ObjectMeta
    spec: StatefulSetSpec = StatefulSetSpec()


class ServiceCIDRSpec(Struct, frozen=True, kw_only=True):
    """`spec` of a ServiceCIDR."""

    cidrs: tuple[str, ...] = ()


class ServiceCIDR(Struct, frozen=True, kw_only=True):
    """Service CIDRs in addition to those of `--service-cluster-ip-range`."""

    metadata: ObjectMeta
    spec: ServiceCIDRSpec = ServiceCIDRSpec()


class LabelSelectorRequirement(Struct, frozen=True, kw_only=True):
    """One `matchExpressions` entry."""

    key: str
    operator: str
    values: tuple[str, ...] | None = None


class LabelSelector(Struct, frozen=True, kw_only=True):
    """metav1.LabelSelector; empty selects everything."""

    match_labels: dict[str, str] | None = None
    match_expressions: tuple[LabelSelectorRequirement, ...] | None = None


class ServicePort(Struct, frozen=True, kw_only=True):
    """`spec.ports[]` of a Service."""

    name: str = ""
    protocol: str = "TCP"
    port: int = 0
    target_port: int | str | None = None
    node_port: int = 0


class ClientIPConfig(Struct, frozen=True, kw_only=True):
    """`sessionAffinityConfig.clientIP`: how long an idle client keeps its backend."""

    timeout_seconds: int | None = None


class SessionAffinityConfig(Struct, frozen=True, kw_only=True):
    """`spec.sessionAffinityConfig` of a Service."""

    client_ip: ClientIPConfig | None = msgspec.field(name="clientIP", default=None)


class ServiceSpec(Struct, frozen=True, kw_only=True):
    """`spec` of a Service."""

    type: str = "ClusterIP"
    cluster_ip: str = msgspec.field(name="clusterIP", default="")
    cluster_ips: tuple[str, ...] | None = msgspec.field(name="clusterIPs", default=None)
    ports: tuple[ServicePort, ...] | None = None
    selector: dict[str, str] | None = None
    session_affinity: str = "None"
    session_affinity_config: SessionAffinityConfig | None = None
    external_ips: tuple[str, ...] | None = msgspec.field(name="externalIPs", default=None)
    load_balancer_class: str | None = None
    load_balancer_ip: str | None = msgspec.field(name="loadBalancerIP", default=None)
    load_balancer_source_ranges: tuple[str, ...] | None = None
    external_traffic_policy: str | None = None
    internal_traffic_policy: str | None = None
    health_check_node_port: int = 0
    traffic_distribution: str | None = None


class LoadBalancerIngress(Struct, frozen=True, kw_only=True):
    """`status.loadBalancer.ingress[]`."""

    ip: str = ""
    ip_mode: str | None = None


class LoadBalancerStatus(Struct, frozen=True, kw_only=True):
    """`status.loadBalancer`."""

    ingress: tuple[LoadBalancerIngress, ...] | None = None


class ServiceStatus(Struct, frozen=True, kw_only=True):
    """`status` of a Service."""

    load_balancer: LoadBalancerStatus = LoadBalancerStatus()


class Service(Struct, frozen=True, kw_only=True):
    """A Service."""

    metadata: ObjectMeta
    spec: ServiceSpec = ServiceSpec()
    status: ServiceStatus = ServiceStatus()


class NetworkPolicyPort(Struct, frozen=True, kw_only=True):
    """`ports[]` of a rule: a port number, a range, or the name of a container port."""

    protocol: str | None = None
    port: int | str | None = None
    end_port: int | None = None


class IPBlock(Struct, frozen=True, kw_only=True):
    """`ipBlock` of a peer."""

    cidr: str = ""
    excluded: tuple[str, ...] | None = msgspec.field(name="except", default=None)


class NetworkPolicyPeer(Struct, frozen=True, kw_only=True):
    """One entry of `from` or `to`."""

    pod_selector: LabelSelector | None = None
    namespace_selector: LabelSelector | None = None
    ip_block: IPBlock | None = msgspec.field(name="ipBlock", default=None)


class NetworkPolicyIngressRule(Struct, frozen=True, kw_only=True):
    """`ingress[]`."""

    ports: tuple[NetworkPolicyPort, ...] | None = None
    peers: tuple[NetworkPolicyPeer, ...] | None = msgspec.field(name="from", default=None)


class NetworkPolicyEgressRule(Struct, frozen=True, kw_only=True):
    """`egress[]`."""

    ports: tuple[NetworkPolicyPort, ...] | None = None
    peers: tuple[NetworkPolicyPeer, ...] | None = msgspec.field(name="to", default=None)


class NetworkPolicySpec(Struct, frozen=True, kw_only=True):
    """`spec` of a NetworkPolicy."""

    pod_selector: LabelSelector | None = None
    policy_types: tuple[str, ...] | None = None
    ingress: tuple[NetworkPolicyIngressRule, ...] | None = None
    egress: tuple[NetworkPolicyEgressRule, ...] | None = None


class NetworkPolicy(Struct, frozen=True, kw_only=True):
    """A NetworkPolicy."""

    metadata: ObjectMeta
    spec: NetworkPolicySpec = NetworkPolicySpec()


class EndpointConditions(Struct, frozen=True, kw_only=True):
    """`endpoints[].conditions`. If unset, `ready` and `serving` are true and `terminating` is false."""

    ready: bool | None = None
    serving: bool | None = None
    terminating: bool | None = None


class EndpointTarget(Struct, frozen=True, kw_only=True):
    """`endpoints[].targetRef`."""

    kind: str = ""
    namespace: str = ""
    name: str = ""


class HintedPlace(Struct, frozen=True, kw_only=True):
    """A zone or node in an endpoint's topology hints."""

    name: str = ""


class EndpointHints(Struct, frozen=True, kw_only=True):
    """`endpoints[].hints`, which Kubernetes derives from a Service's `trafficDistribution`."""

    for_zones: tuple[HintedPlace, ...] | None = None
    for_nodes: tuple[HintedPlace, ...] | None = None


class Endpoint(Struct, frozen=True, kw_only=True):
    """`endpoints[]` of an EndpointSlice."""

    addresses: tuple[str, ...] = ()
    conditions: EndpointConditions = EndpointConditions()
    node_name: str | None = None
    target_ref: EndpointTarget | None = None
    hints: EndpointHints | None = None


class EndpointPort(Struct, frozen=True, kw_only=True):
    """`ports[]` of an EndpointSlice."""

    name: str | None = None
    protocol: str | None = None
    port: int | None = None


SERVICE_NAME: Final = "kubernetes.io/service-name"
"""Label of an EndpointSlice that names its Service."""


class EndpointSlice(Struct, frozen=True, kw_only=True):
    """An EndpointSlice: some endpoints of a Service, all of one address family."""

    metadata: ObjectMeta
    address_type: str = "IPv4"
    endpoints: tuple[Endpoint, ...] | None = None
    ports: tuple[EndpointPort, ...] | None = None

    def __post_init__(self) -> None:
        """Drop the annotations, whose last-change time would make every update look like a change."""
        force_setattr(self.metadata, "annotations", None)


class Endpoints(Struct, frozen=True, kw_only=True):
    """An Endpoints object. Its addresses are not read: a hash annotation shows whether it matches its rule."""

    metadata: ObjectMeta

    def __post_init__(self) -> None:
        """Drop the last-change time, which Kubernetes updates whenever a pod changes."""
        if self.metadata.annotations:
            self.metadata.annotations.pop("endpoints.kubernetes.io/last-change-trigger-time", None)


class ConfigMap(Struct, frozen=True, kw_only=True):
    """A ConfigMap."""

    metadata: ObjectMeta
    data: dict[str, str] | None = None


class _Image(Struct, frozen=True, kw_only=True):
    image: str = ""


class _Images(Struct, frozen=True, kw_only=True):
    containers: tuple[_Image, ...] = ()


class _DeploymentTemplate(PodTemplate, frozen=True, kw_only=True):
    """`spec.template` of a Deployment, with the images of its containers."""

    spec: _Images = _Images()


class DeploymentSpec(Struct, frozen=True, kw_only=True):
    """`spec` of a Deployment."""

    replicas: int = 1
    template: _DeploymentTemplate = _DeploymentTemplate()


class DeploymentStatus(Struct, frozen=True, kw_only=True):
    """`status` of a Deployment."""

    ready_replicas: int = 0


class ReplicaSet(Struct, frozen=True, kw_only=True):
    """A ReplicaSet. Only its owner matters."""

    metadata: ObjectMeta


class Deployment(Struct, frozen=True, kw_only=True):
    """A Deployment. Those that the controller owns have a hash of their pod template in an annotation."""

    metadata: ObjectMeta
    spec: DeploymentSpec = DeploymentSpec()
    status: DeploymentStatus = DeploymentStatus()


former_names(
    __name__,
    VirtualMachine="ovnbridge.model.kubevirt:VirtualMachine",
    Present="ovnbridge.model.kubevirt:Present",
    BindingPlugin="ovnbridge.model.kubevirt:BindingPlugin",
    GuestInterface="ovnbridge.model.kubevirt:GuestInterface",
    GuestDevices="ovnbridge.model.kubevirt:GuestDevices",
    GuestDomain="ovnbridge.model.kubevirt:GuestDomain",
    GuestNetwork="ovnbridge.model.kubevirt:GuestNetwork",
    InstanceSpec="ovnbridge.model.kubevirt:InstanceSpec",
    MigrationState="ovnbridge.model.kubevirt:MigrationState",
    InterfaceStatus="ovnbridge.model.kubevirt:InterfaceStatus",
    InstanceStatus="ovnbridge.model.kubevirt:InstanceStatus",
    VirtualMachineInstance="ovnbridge.model.kubevirt:VirtualMachineInstance",
    NetworkAttachmentSpec="ovnbridge.model.multus:NetworkAttachmentSpec",
    NetworkAttachmentDefinition="ovnbridge.model.multus:NetworkAttachmentDefinition",
)
