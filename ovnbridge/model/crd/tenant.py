"""NetworkClass and TenantNetwork, the kinds of the group `ovnbridge.io`. A namespace orders its own VPC with them."""

from __future__ import annotations

from typing import Annotated, ClassVar, Final

from ovnbridge.model.crd.base import (
    Conditions,
    Int32,
    Int64,
    IntOrString,
    Object,
    ObjectSchema,
    Rule,
    Status,
    Value,
    doc,
    names,
    typed,
)
from ovnbridge.model.crd.cel import ADDRESS, ADDRESS_LENGTH, CIDR, PAIR_LENGTH
from ovnbridge.model.crd.core import LabelSelector

NO_EGRESS: Final = "None"
NODE_EGRESS: Final = "Node"
DEDICATED_EGRESS: Final = "Dedicated"
EGRESS_MODES: Final = (NO_EGRESS, NODE_EGRESS, DEDICATED_EGRESS)

DNS_LABEL: Final = "[a-z0-9]([-a-z0-9]*[a-z0-9])?"
MAX_NETWORK_NAME_LENGTH: Final = 40
MAX_SUBNET_NAME_LENGTH: Final = 20
"""The two names form that of a NetworkAttachmentDefinition, which Multus limits to one DNS label."""
NAME_ADVICE: Final = f"the name must have at most {MAX_NETWORK_NAME_LENGTH} characters, and no dot"
_MAX_ENTRIES: Final = 64
MAX_PEERED_NETWORKS: Final = 64

_Cidr = Annotated[str, typed(CIDR, maxLength=ADDRESS_LENGTH)]
_Address = Annotated[str, typed(ADDRESS, maxLength=ADDRESS_LENGTH)]
_Namespace = Annotated[str, typed(pattern=f"^{DNS_LABEL}$", maxLength=63)]
_ServiceKey = Annotated[str, typed(pattern=f"^{DNS_LABEL}/{DNS_LABEL}$", maxLength=127)]
_EgressMode = Annotated[str, typed(enum=list(EGRESS_MODES))]


class PrefixPool(Value, frozen=True, kw_only=True):
    """A range from which subnets get their CIDRs."""

    cidr: Annotated[_Cidr, doc("The range.", required=True)] = ""
    default_prefix_length: Annotated[
        Int32, doc("Prefix length of a subnet that requests none; 24 or 64 when absent.", minimum=1, maximum=128)
    ] = 0
    min_prefix_length: Annotated[
        Int32,
        doc("Shortest prefix that a subnet may request; defaultPrefixLength when absent.", minimum=1, maximum=128),
    ] = 0


class PlatformPods(Value, frozen=True, kw_only=True):
    """Pods of the default VPC."""

    namespace_selector: Annotated[
        LabelSelector | None,
        doc("Their namespaces. Use kubernetes.io/metadata.name, or a label that no tenant can set.", required=True),
    ] = None
    pod_selector: Annotated[LabelSelector | None, doc("The pods in those namespaces; all when absent.")] = None


class Platform(Value, frozen=True, kw_only=True):
    """The clients that serve all tenants, such as an ingress controller."""

    pods: Annotated[tuple[PlatformPods, ...], doc("The platform's pods.", maxItems=_MAX_ENTRIES)] = ()
    nodes: Annotated[
        bool, doc("Whether the API servers and the nodes' processes count, with all pods that have hostNetwork.")
    ] = False


class NetworkLimits(Value, frozen=True, kw_only=True):
    """What all pods of one network may use on each node. 0 means no limit."""

    connections: Annotated[
        IntOrString | None,
        doc("Conntrack entries in OVN, as a number or as a percentage of the node's table; 10% when absent."),
    ] = None
    source_ports: Annotated[
        Int32 | None,
        doc("Connections that leave with the node's address; 16000 when absent.", minimum=0, maximum=64512),
    ] = None
    control_packets: Annotated[
        Int32 | None,
        doc("Packets per second that ovn-controller answers, such as DHCP; 100 when absent.", minimum=0, maximum=10**6),
    ] = None
    upcalls: Annotated[
        Int32 | None,
        doc("Packets per second that ovs-vswitchd handles itself; 2000 when absent.", minimum=0, maximum=10**6),
    ] = None


class PeeringRules(Value, frozen=True, kw_only=True):
    """With which networks those of a class may peer."""

    max_networks: Annotated[
        Int32,
        doc(
            "Most networks that peerings connect, directly or through others. A node with a pod of one has the flows "
            "of all.",
            defaulted=True,
            minimum=2,
            maximum=MAX_PEERED_NETWORKS,
        ),
    ] = 8
    classes: Annotated[
        tuple[Annotated[str, typed(maxLength=253)], ...] | None,
        doc("The classes that a peer may have; all when absent.", maxItems=_MAX_ENTRIES),
    ] = None


class NetworkClassSpec(Value, frozen=True, kw_only=True, rename=names(allowed_cidrs="allowedCIDRs")):
    """What the TenantNetworks of the class may have. A change applies only to what they add afterwards."""

    namespace_selector: Annotated[
        LabelSelector | None, doc("Namespaces that may use the class. An empty selector selects all.", required=True)
    ] = None
    pools: Annotated[
        tuple[PrefixPool, ...],
        doc(
            "Ranges for automatic CIDRs, which are unique in the cluster. A subnet gets one CIDR of each family that "
            "has a pool, from the first pool that has room.",
            maxItems=_MAX_ENTRIES,
        ),
    ] = ()
    allowed_cidrs: Annotated[
        tuple[_Cidr, ...],
        doc("Ranges in which tenants may choose CIDRs. Those of different networks may overlap.", maxItems=256),
    ] = ()
    max_subnets: Annotated[
        Int32, doc("Most subnets of one network.", defaulted=True, minimum=1, maximum=_MAX_ENTRIES)
    ] = 8
    max_namespaces: Annotated[
        Int32,
        doc("Most namespaces of one network, with its own. 1 forbids sharing.", defaulted=True, minimum=1, maximum=257),
    ] = 16
    egress_modes: Annotated[
        tuple[_EgressMode, ...], doc("Values that a network may have in egress. None is always allowed.", maxItems=3)
    ] = ()
    external_subnet: Annotated[
        str,
        doc("Subnet of the addresses for the egress mode Dedicated, PublicAddresses and TenantVPNs.", maxLength=253),
    ] = ""
    public_addresses: Annotated[bool, doc("Whether a network may get PublicAddresses.")] = False
    vpn: Annotated[bool, doc("Whether a network may get a TenantVPN.")] = False
    peering: Annotated[
        PeeringRules | None,
        doc("Permits peering, and {} does so with the defaults. A change also applies to existing peerings."),
    ] = None
    allowed_imports: Annotated[
        tuple[Annotated[str, doc("A Service, or those of a namespace.", maxLength=127)], ...] | None,
        doc(
            "Services that a network may import, as NAMESPACE/NAME or NAMESPACE/*. All if absent, and none if empty. "
            "A change also applies to existing imports.",
            maxItems=256,
        ),
    ] = None
    dns_servers: Annotated[
        tuple[_Address, ...],
        doc("Name servers that DHCP announces; those of the cluster's DNS Service when empty.", maxItems=8),
    ] = ()
    platform: Annotated[
        Platform | None,
        doc(
            "Who reaches the pods and cluster IPs in subnets with allocated CIDRs. A change also applies to existing "
            "networks and open connections."
        ),
    ] = None
    limits: Annotated[
        NetworkLimits | None,
        doc(
            "Each network's share of a node. A change also applies to existing networks. A class from release 0.5.0 "
            "or earlier has no limits until this is set, and {} gives it the defaults."
        ),
    ] = None


class PrefixPoolStatus(Status, frozen=True, kw_only=True):
    """How full a pool is."""

    cidr: Annotated[str, doc("The range.")] = ""
    used_percent: Annotated[Int32, doc("Share of the range that Subnets have, rounded down.")] = 0


class NetworkClassStatus(Status, frozen=True, kw_only=True):
    """The observed state of a class."""

    conditions: Annotated[Conditions, doc("Conditions of the class.")] = ()
    pools: Annotated[tuple[PrefixPoolStatus, ...], doc("Use of each pool.")] = ()
    limits: Annotated[NetworkLimits | None, doc("The limits in force; absent if the class has none.")] = None


class NetworkClass(Object, frozen=True, kw_only=True):
    """An administrator's rules for the networks that tenants order."""

    schema: ClassVar[ObjectSchema] = ObjectSchema(required=("spec",))

    spec: NetworkClassSpec = NetworkClassSpec()
    status: NetworkClassStatus = NetworkClassStatus()


class TenantSubnet(Value, frozen=True, kw_only=True):
    """One subnet of a TenantNetwork. Its settings cannot change once it exists."""

    name: Annotated[
        str, doc("Name within the network.", required=True, pattern=f"^{DNS_LABEL}$", maxLength=MAX_SUBNET_NAME_LENGTH)
    ] = ""
    primary: Annotated[
        bool,
        doc(
            "Whether the namespace's pods have their first interface here. Any other subnet gets the "
            "NetworkAttachmentDefinition NETWORK-SUBNET."
        ),
    ] = False
    cidr: Annotated[
        str,
        doc(
            "A CIDR in the class's allowedCIDRs, or one of each family separated by a comma; allocated when empty.",
            maxLength=PAIR_LENGTH,
        ),
    ] = ""
    prefix_length: Annotated[
        Int32, doc("Prefix length of an allocated IPv4 CIDR; the class's default when absent.", minimum=1, maximum=32)
    ] = 0
    ipv6_prefix_length: Annotated[Int32, doc("The same for IPv6.", minimum=1, maximum=128)] = 0


class Join(Value, frozen=True, kw_only=True):
    """The network of another namespace."""

    namespace: Annotated[_Namespace, doc("Namespace of the TenantNetwork.", required=True)] = ""
    name: Annotated[
        str,
        doc("Name of the TenantNetwork.", required=True, pattern=f"^{DNS_LABEL}$", maxLength=MAX_NETWORK_NAME_LENGTH),
    ] = ""
    primary: Annotated[
        bool,
        doc("Whether pods have their first interface there. If not, they only use its attachments.", defaulted=True),
    ] = True


class Peer(Value, frozen=True, kw_only=True, rename=names(vpn_cidrs="vpnCIDRs")):
    """Another network whose pods reach this one's, and are reached by them."""

    namespace: Annotated[_Namespace, doc("Namespace of the TenantNetwork.", required=True)] = ""
    name: Annotated[
        str,
        doc("Name of the TenantNetwork.", required=True, pattern=f"^{DNS_LABEL}$", maxLength=MAX_NETWORK_NAME_LENGTH),
    ] = ""
    vpn_cidrs: Annotated[
        tuple[Annotated[str, typed(maxLength=ADDRESS_LENGTH)], ...],
        doc("The ranges of its TenantVPN that reach this network too; none when absent.", maxItems=16),
    ] = ()

    @property
    def key(self) -> str:
        """The World key of the TenantNetwork."""
        return f"{self.namespace}/{self.name}"


class TenantNetworkSpec(Value, frozen=True, kw_only=True):
    """Either a network of the namespace's own, or with join, the use of another namespace's."""

    class_name: Annotated[str, doc("The NetworkClass. It cannot change once the network exists.", maxLength=253)] = ""
    subnets: Annotated[
        tuple[TenantSubnet, ...],
        doc("Subnets. The network's router connects them.", list_type="map", map_keys=("name",), maxItems=_MAX_ENTRIES),
    ] = ()
    egress: Annotated[
        _EgressMode,
        doc(
            "Source address of traffic that leaves the cluster: that of the pod's node (Node), or one of the "
            "network's own (Dedicated). With None, or when absent, no traffic leaves."
        ),
    ] = NO_EGRESS
    imports: Annotated[
        tuple[_ServiceKey, ...],
        doc("Shared Services of other networks, as NAMESPACE/NAME.", list_type="set", maxItems=_MAX_ENTRIES),
    ] = ()
    shared_with: Annotated[
        tuple[_Namespace, ...], doc("Other namespaces that may join the network.", list_type="set", maxItems=256)
    ] = ()
    peers: Annotated[
        tuple[Peer, ...],
        doc(
            "Networks to peer with. Each must list this one too.",
            list_type="map",
            map_keys=("namespace", "name"),
            maxItems=MAX_PEERED_NETWORKS - 1,
        ),
    ] = ()
    join: Annotated[
        Join | None, doc("A network that lists this namespace in sharedWith. It excludes all other fields.")
    ] = None


class TenantSubnetStatus(Status, frozen=True, kw_only=True, rename=names(available_ips="availableIPs")):
    """The observed state of one subnet."""

    name: Annotated[str, doc("Name within the network.")] = ""
    cidr: Annotated[str, doc("The CIDR, or one of each family separated by a comma.")] = ""
    available_ips: Annotated[Int64, doc("Number of interfaces that can still get an address.")] = 0
    subnet: Annotated[str, doc("Name of the Subnet, for annotations of pods.")] = ""
    attachment: Annotated[str, doc("The NetworkAttachmentDefinition, as NAMESPACE/NAME; empty if primary.")] = ""


class PeerStatus(Status, frozen=True, kw_only=True):
    """A peering that works."""

    network: Annotated[str, doc("The TenantNetwork, as NAMESPACE/NAME.")] = ""
    cidrs: Annotated[tuple[str, ...], doc("The CIDRs that this network routes to it.")] = ()


class TenantNetworkStatus(Status, frozen=True, kw_only=True):
    """The observed state of a network."""

    conditions: Annotated[Conditions, doc("Conditions of the network.")] = ()
    vpc: Annotated[str, doc("Name of the Vpc.")] = ""
    subnets: Annotated[tuple[TenantSubnetStatus, ...], doc("The subnets that exist, the primary one first.")] = ()
    egress_addresses: Annotated[tuple[str, ...], doc("Source addresses of the egress mode Dedicated.")] = ()
    joined_by: Annotated[tuple[str, ...], doc("Other namespaces that have joined.")] = ()
    peers: Annotated[tuple[PeerStatus, ...], doc("The peerings that work.")] = ()


class TenantNetwork(Object, frozen=True, kw_only=True):
    """A VPC with subnets and egress, which a namespace orders for itself."""

    schema: ClassVar[ObjectSchema] = ObjectSchema(
        required=("spec",),
        rules=(
            Rule(
                f"size(self.metadata.name) <= {MAX_NETWORK_NAME_LENGTH} && !self.metadata.name.contains('.')",
                NAME_ADVICE,
            ),
        ),
    )

    spec: TenantNetworkSpec = TenantNetworkSpec()
    status: TenantNetworkStatus = TenantNetworkStatus()
