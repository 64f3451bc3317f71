"""Gives units access to the controller's flags and to the database schema. Both are stored in the World.

The table `Options` has one value, under the key "". The table `Schema` has a boolean per `TABLE.column`, so that
features can depend on the server's schema.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Final, Protocol, TypeVar

import msgspec

from ovnbridge.engine.option import Option
from ovnbridge.engine.reader import Reader, memoised
from ovnbridge.former import former_parameters
from ovnbridge.model import address
from ovnbridge.model.crd.base import shorten
from ovnbridge.model.crd.vpc import Vpc
from ovnbridge.model.kube import ServiceCIDR
from ovnbridge.model.names import distributed_group, subnet_node_group
from ovnbridge.model.vendor import is_marked

_Own = TypeVar("_Own", bound=msgspec.Struct)

PROTOCOLS: Final = ("tcp", "udp", "sctp")


PER_SUBNET: Final = "subnet"
PER_NODE: Final = "node"
STANDARD: Final = "standard"
LARGE: Final = "large"
AUTO_LAYOUT: Final = "auto"
HASH: Final = "hash"
TIMEOUT: Final = "timeout"
TOPOLOGY_ALL: Final = "all"
TOPOLOGY_LOCAL: Final = "local"
TOPOLOGY_OFF: Final = "off"


OPEN: Final = "open"
STRICT: Final = "strict"
LAYOUT_ANNOTATION: Final = "ovnbridge.io/nb-layout"


class Options(msgspec.Struct, frozen=True, kw_only=True):
    """The flags that several features share. A flag of a single feature belongs in that feature's own struct."""

    cluster_router: Annotated[str, Option("name of the default VPC and its router")] = "ovn-cluster"
    default_ls: Annotated[str, Option("name of the default subnet")] = "ovn-default"
    default_cidr: Annotated[str, Option("CIDRs of the default subnet")] = "10.16.0.0/16"
    default_gateway: Annotated[
        str, Option("gateways of the default subnet; empty for the first address of each CIDR")
    ] = ""
    default_gateway_check: Annotated[bool, Option("check the default subnet's gateway when a pod starts")] = True
    default_exclude_ips: Annotated[tuple[str, ...], Option("addresses excluded from the default subnet")] = ()
    default_logical_gateway: Annotated[bool, Option("use a logical gateway if the default subnet is an underlay")] = (
        False
    )
    default_u2o_interconnection: Annotated[bool, Option("connect an underlay default subnet to the overlay")] = False
    default_provider_name: Annotated[str, Option("name of the default provider network")] = "provider"
    default_interface_name: Annotated[str, Option("host interface of the default provider network")] = ""
    default_exchange_link_name: Annotated[
        bool, Option("swap the names of the default provider bridge and interface")
    ] = False
    default_vlan_name: Annotated[str, Option("name of the default Vlan")] = "ovn-vlan"
    default_vlan_id: Annotated[int, Option("VLAN ID of the default Vlan")] = 1
    enable_ecmp: Annotated[bool, Option("use ECMP for centralized gateways")] = False
    encrypted: Annotated[bool, Option("encrypt tunnels between nodes with IPsec", flag="enable-ovn-ipsec")] = False
    node_switch: Annotated[str, Option("name of the join subnet, which connects nodes to pods")] = "join"
    node_switch_cidr: Annotated[str, Option("CIDRs of the join subnet")] = "100.64.0.0/16"
    node_switch_gateway: Annotated[
        str, Option("gateways of the join subnet; empty for the first address of each CIDR")
    ] = ""
    service_cidrs: Annotated[tuple[str, ...], Option("Service CIDRs", flag="service-cluster-ip-range")] = (
        "10.96.0.0/12",
    )
    kubernetes_service_host: Annotated[
        str, Option("address of the Kubernetes API server", env="KUBERNETES_SERVICE_HOST")
    ] = ""
    network_type: Annotated[
        str, Option("tunnel type, or vlan for an underlay", choices=("geneve", "vxlan", "stt", "vlan"))
    ] = "geneve"
    pod_nic_type: Annotated[str, Option("type of pod interfaces")] = "veth-pair"
    enable_lb: Annotated[bool, Option("implement Services with OVN load balancers")] = True
    ls_dnat_mod_dl_dst: Annotated[bool, Option("NB_Global option of the same name in Kube-OVN's patched OVN")] = True
    ls_ct_skip_dst_lport_ips: Annotated[bool, Option("NB_Global option of the same name in Kube-OVN's patched OVN")] = (
        True
    )
    skip_conntrack_dst_cidrs: Annotated[str, Option("destination CIDRs that bypass conntrack")] = ""
    node_local_dns_ip: Annotated[str, Option("addresses of the node-local DNS cache")] = ""
    prefer_local_backend: Annotated[
        bool, Option("prefer backends on the client's node", flag="enable-ovn-lb-prefer-local")
    ] = False
    external_gateway_switch: Annotated[str, Option("name of the default external subnet")] = "external"
    gateway_groups: Annotated[
        str,
        Option(
            "port groups and router policies of distributed gateways: one per subnet and node, as in Kube-OVN, or"
            " one per node",
            choices=(PER_SUBNET, PER_NODE),
        ),
    ] = PER_SUBNET
    nb_layout: Annotated[
        str,
        Option(
            "rows for nodes and Services: Kube-OVN's, or ones that cost OVN less in a large cluster; large implies"
            " --gateway-groups=node; auto is large in a new cluster, and keeps an existing cluster's layout"
            " (ovnbridge only; see docs/operations/sizing.md)",
            choices=(STANDARD, LARGE, AUTO_LAYOUT),
        ),
    ] = STANDARD
    vpc_source_routes: Annotated[
        bool,
        Option(
            "add a source route for each subnet of a custom VPC; OVN without Kube-OVN's patches prefers these to "
            "default routes"
        ),
    ] = True
    namespace: Annotated[
        str,
        Option(
            "namespace of the leader-election Lease and of the workloads that the controller creates",
            flag="pod-namespace",
            env="POD_NAMESPACE",
        ),
    ] = "kube-system"
    enable_lb_svc: Annotated[bool, Option("implement LoadBalancer Services with forwarding pods")] = False
    image: Annotated[str, Option("image of the workloads that the controller creates")] = ""
    service_address_pool: Annotated[
        str, Option("default Subnet or IPPool for the addresses of LoadBalancer Services")
    ] = ""
    session_affinity: Annotated[
        str,
        Option(
            "how ClientIP affinity is implemented: by a hash of the source address, or by OVN's affinity_timeout;"
            " if unset, existing load balancers are left unchanged and new ones use the hash",
            flag="service-affinity",
            choices=("", HASH, TIMEOUT),
        ),
    ] = ""
    service_topology: Annotated[
        str,
        Option(
            "which Services get per-node backends: all that request them, only those with internalTrafficPolicy: "
            "Local, or none; each endpoint change of such a Service makes an unpatched ovn-northd recompute",
            choices=(TOPOLOGY_ALL, TOPOLOGY_LOCAL, TOPOLOGY_OFF),
        ),
    ] = TOPOLOGY_ALL
    bfd_min_tx: Annotated[int, Option("minimum BFD transmit interval in ms")] = 100
    bfd_min_rx: Annotated[int, Option("minimum BFD receive interval in ms")] = 100
    detect_mult: Annotated[int, Option("BFD detection multiplier")] = 3
    keep_vm_ip: Annotated[bool, Option("keep the addresses of KubeVirt virtual machines across restarts")] = True
    cluster_domain: Annotated[str, Option("the cluster's DNS domain, for the search list of virtual machines")] = (
        "cluster.local"
    )
    enable_live_migration_optimize: Annotated[
        bool, Option("bind a virtual machine's ports to its node, and to both nodes during a live migration")
    ] = True
    enable_eip_snat: Annotated[bool, Option("enable the EIP and SNAT annotations of pods")] = True
    enable_np: Annotated[bool, Option("enforce NetworkPolicies")] = True
    np_enforcement: Annotated[
        str, Option("NetworkPolicy enforcement; lax denies only TCP, UDP and SCTP", choices=("standard", "lax"))
    ] = "standard"
    enable_anp: Annotated[bool, Option("enforce AdminNetworkPolicies and the other cluster-wide policies")] = False
    enable_dns_name_resolver: Annotated[bool, Option("allow domain names in cluster-wide policies")] = False
    non_primary_cni_mode: Annotated[bool, Option("serve only secondary networks")] = False
    tenancy: Annotated[
        str,
        Option(
            "which subnets and addresses pods and Services may request: any (open, as in Kube-OVN), or only those"
            " granted to their namespace (strict, for new clusters; see docs/operations/tenancy.md)",
            choices=(OPEN, STRICT),
        ),
    ] = OPEN
    port_security: Annotated[
        bool, Option("enable port security for all pods, not only annotated ones (for new clusters)")
    ] = False
    load_balancers: Mapping[str, str] = {}
    """Names of the default VPC's load balancers, by `tcp`, `tcp-session` and so on."""
    features: tuple[msgspec.Struct, ...] = ()
    """The values of the structs that features declare as `Feature.options`. Read them with `options_of`."""

    def __post_init__(self) -> None:
        """Normalise IPv6 addresses, so that they can be compared as text."""
        shorten(self, "default_gateway", "default_exclude_ips", "node_switch_gateway", "service_cidrs")
        shorten(self, "skip_conntrack_dst_cidrs", "node_local_dns_ip")

    def load_balancer(self, vpc: str, protocol: str, session: bool) -> str:
        """Return the name of a VPC's load balancer."""
        if vpc == self.cluster_router:
            kind = f"{protocol}-session" if session else protocol
            return self.load_balancers.get(kind, f"cluster-{kind}-loadbalancer")
        return f"vpc-{vpc}-{protocol}-{'sess-load' if session else 'load'}"

    @property
    def large(self) -> bool:
        """Whether NB has the layout for large clusters."""
        return self.nb_layout == LARGE

    @property
    def gateways_by_node(self) -> bool:
        """Whether all distributed subnets share one group for each node."""
        return self.gateway_groups == PER_NODE or self.large

    def gateway_group(self, subnet: str, node: str) -> str:
        """Return the group of a distributed subnet's pods on one node."""
        return distributed_group(node) if self.gateways_by_node else subnet_node_group(subnet, node)

    def load_balancer_names(self, vpc: str) -> list[str]:
        """Return the names of a VPC's six standard load balancers."""
        return [self.load_balancer(vpc, protocol, session) for protocol in PROTOCOLS for session in (False, True)]


ROUTER_MAC: Final = "RouterMac"
"""World table: the MAC address of each existing router port. Key: port name."""


@former_parameters(wished="requested")
def router_mac(reader: Reader, port: str, requested: str = "") -> str:
    """Return the MAC address for a router port.

    An existing port keeps its address, because neighbours have cached it. A new port gets `requested`, or an address
    derived from its name.
    """
    known: str | None = reader.get(ROUTER_MAC, port)
    return known or requested or address.derived_mac("router-port", port)


UNKNOWN_KINDS: Final = "UnknownKind"
"""World table: the kinds whose objects cannot be listed, because a dump omits them or the API does not serve them."""


def unknown(reader: Reader, kind: str) -> bool:
    """Return whether a kind could not be listed. Units must then keep whatever depends on its objects."""
    return reader.get(UNKNOWN_KINDS, kind) is not None


class _Row(Protocol):
    @property
    def columns(self) -> Mapping[str, object]: ...


def options(reader: Reader) -> Options:
    """Return the controller's options."""
    return reader.get(Options, "") or Options()


def options_of(reader: Reader, struct: type[_Own]) -> _Own:
    """Return the values of a feature's own flags (`Feature.options`), or their defaults."""
    configured = (values for values in options(reader).features if type(values) is struct)
    return next(configured, None) or struct()


@memoised
def service_cidrs(reader: Reader) -> tuple[str, ...]:
    """Return the distinct Service CIDRs from the flag and from ServiceCIDR objects."""
    given = [*options(reader).service_cidrs]
    for service_cidr in reader.all(ServiceCIDR):
        given += service_cidr.spec.cidrs
    return tuple(dict.fromkeys(cidr for cidr in given if address.family(cidr) is not None))


def has_column(reader: Reader, table: str, column: str) -> bool:
    """Return whether the server's schema has a column."""
    return bool(reader.get("Schema", f"{table}.{column}"))


def external_id(row: _Row, name: str) -> str:
    """Return one value of an existing row's external_ids, or ""."""
    ids = row.columns.get("external_ids")
    return str(ids.get(name, "")) if isinstance(ids, Mapping) else ""


def ours(row: _Row) -> bool:
    """Return whether a row has the vendor mark, `external_ids:vendor=kube-ovn`, or is Kube-OVN's from before it."""
    return is_marked(row.columns)


def with_decided_layout(flags: Options, default_vpc: Vpc | None) -> Options:
    """Return the options with `standard` or `large` in place of `--nb-layout=auto`.

    A new cluster gets the large layout, and an existing one keeps its own. The default Vpc records the layout in an
    annotation. Without it, the cluster has the standard layout.
    """
    if flags.nb_layout != AUTO_LAYOUT:
        return flags
    is_large = default_vpc is None or default_vpc.metadata.annotation(LAYOUT_ANNOTATION) == LARGE
    return msgspec.structs.replace(flags, nb_layout=LARGE if is_large else STANDARD)
