"""The table of every annotation and label that ovnbridge reads or writes, and of every field of a namespaced object.

`docs/reference/annotations.md` is generated from it. `test_input_table.py` fails if code uses a key or field that is
not listed, or if a value marked `OUTPUT` affects the controller.
"""

from __future__ import annotations

from enum import Enum
from typing import Final, NamedTuple


class Use(Enum):
    """Which component writes a value and which reads it. The enum values appear in the reference."""

    INPUT = "A user or another program writes it."
    OUTPUT = "ovnbridge writes it, restores it after an edit, and never acts on it."
    MESSAGE = "One role of ovnbridge writes it for another role or program. The writer does not act on it."
    RECORD = "ovnbridge writes it and reads it back on purpose, so that a decision survives a restart."


class Entry(NamedTuple):
    """One annotation, label or field. `strict` describes who may set it under `--tenancy=strict`.

    Keys can contain placeholders: `PROVIDER` for a pod's network, `NETWORK` for a ProviderNetwork, and `NIC` for an
    interface.
    """

    kind: str
    name: str
    use: Use
    meaning: str
    strict: str = ""


_IN, _OUT, _MESSAGE, _RECORD = Use.INPUT, Use.OUTPUT, Use.MESSAGE, Use.RECORD
_OVN: Final = "ovn.kubernetes.io/"
_EACH: Final = "PROVIDER.kubernetes.io/"
_UPLINK: Final = "NETWORK.provider-network.kubernetes.io/"

_NAT_RULES: Final = ("OvnFip", "OvnSnatRule", "OvnDnatRule")

_ANYONE: Final = "anyone"
_ADMIN: Final = "only a namespace with the label `ovnbridge.io/network-admin`"
_SUBNET: Final = "anyone, for a subnet that the namespace is entitled to"
_POOL: Final = "anyone, for an IPPool that names the namespace or none, in a subnet that the namespace is entitled to"
_STATIC: Final = (
    "anyone, for a free address. An address in another namespace's IPPool, or in `excludeIps` of a shared physical"
    " network, needs `ovnbridge.io/external-ips`"
)
_MAC: Final = "anyone, for a free one. On a shared physical network, it needs `ovnbridge.io/mac-addresses`"
_EXTERNAL: Final = "a namespace that has the address in `ovnbridge.io/external-ips`"
_BGP: Final = "a namespace with `ovnbridge.io/allow-bgp`"
_RULE: Final = "no user: the controller takes the value from the rule"
_RESTORED: Final = "no user: the controller restores it"
_OWN_INTERFACE: Final = "no user: the controller restores it, and it configures only the pod's own interface"
_CONFIRMED: Final = "no user: the node agent compares it with the IP object"
_RBAC: Final = "users with RBAC permission for the status; the roles `edit` and `admin` lack it"
_OURS: Final = "ignored outside the controller's namespace"
_WORKLOAD_HASHES: Final = (
    (f"{_OVN}generate-hash", _RECORD, "Hash of the pod template", "anyone: the controller rewrites that template"),
    ("ovnbridge.io/layout-hash", _RECORD, "Hash of what cannot be patched", "anyone: the controller recreates it"),
)
_IPTABLES_RULES: Final = ("IptablesFIPRule", "IptablesDnatRule", "IptablesSnatRule")
_BY_OWNER: Final = "anyone: only the pod that a VpcNatGateway owns is a gateway"
_GENERATED: Final = ("Vpc", "Subnet", "OvnSnatRule")
_HELD: Final = ("OvnEip", "OvnFip", "OvnDnatRule", "Vip")
_OWN_ATTACHMENT: Final = "anyone: the controller can delete that attachment"
_OWNER: Final = ("ovnbridge.io/owner", _RECORD, "The [TenantNetwork](../guide/network-classes.md) that it belongs to")
_OWNER_UID: Final = ("ovnbridge.io/owner-uid", _RECORD, "The UID of its TenantNetwork. The controller can delete it")
_OWNER_SUBNET: Final = ("ovnbridge.io/owner-subnet", _RECORD, "Its entry in the TenantNetwork's `subnets`")
_SUBMARINER: Final = "ignored outside `--submariner-namespace`"
_SYSTEM: Final = "ignored outside `kube-system`"
_BY_CLASS: Final = "anyone, within the limits of a NetworkClass that selects the namespace"
_WORKLOAD: Final = ("ovnbridge.io/workload", _RECORD, "The controller owns it", "anyone: the controller can delete it")


def _of(kind: str, *rows: tuple[str, Use, str] | tuple[str, Use, str, str]) -> tuple[Entry, ...]:
    return tuple(Entry(kind, *row) for row in rows)


# fmt: off
ANNOTATIONS: Final = (
    *_of(
        "Pod",
        (f"{_OVN}vpc_nat_gw", _IN, "The VpcNatGateway of a gateway pod", _BY_OWNER),
        (f"{_OVN}vpc_nat_gw_init", _OUT, "`true` once the node agent has configured a NAT gateway's pod", _RESTORED),
        (f"{_OVN}vpc_nat_gw_activated", _OUT, "Whether a NAT gateway's pod holds its addresses", _RESTORED),
        (f"{_EACH}vpc_cidrs", _OUT, "On a NAT gateway's pod: the CIDRs that it routes into the VPC, as JSON",
         _RESTORED),
        ("k8s.v1.cni.cncf.io/network-status", _IN, "From Multus: names a gateway's external interface",
         "anyone: it counts only for a gateway's pod"),
        (f"{_EACH}logical_switch", _RECORD, "Requests a subnet, and records the allocated one", _SUBNET),
        (f"{_EACH}ip_address", _RECORD, "Requests and records the pod's addresses. Restores a lost IP object",
         _STATIC),
        (f"{_EACH}mac_address", _RECORD, "Requests and records the MAC address", _MAC),
        (f"{_EACH}ip_address.NIC", _IN, "Requests addresses for one interface of an attachment", _STATIC),
        (f"{_EACH}mac_address.NIC", _IN, "Requests a MAC address for one interface", _MAC),
        (f"{_EACH}ip_pool", _IN, "An IPPool, or a list of addresses", f"{_POOL}. A list follows `ip_address`"),
        (f"{_EACH}ip_family", _IN, "`ipv4` or `ipv6`: only this family of a dual-stack subnet", _ANYONE),
        (f"{_OVN}vip", _IN, "The pod takes the address of this Vip", "a namespace that the Vip names"),
        (f"{_OVN}aaps", _IN, "Vips whose addresses the pod may also use", "the Vip's `spec.namespace`"),
        (f"{_EACH}port_vips", _IN, "Addresses that the pod may also use",
         "anyone, in a subnet of this namespace alone or for a Vip that names the namespace"),
        (f"{_EACH}port_security", _IN, "`true`: the port sends only from its own addresses",
         "anyone. It cannot turn off `--port-security`"),
        (f"{_EACH}layer2_forward", _IN,
         "`true`: the port receives frames for unknown MAC addresses, and is exempt from `--port-security`", _ADMIN),
        (f"{_EACH}north_gateway", _IN, "Next hop for the pod's traffic out of the cluster", _ADMIN),
        (f"{_EACH}security_groups", _IN, "SecurityGroups of the port",
         "a namespace that each group lists in `ovnbridge.io/namespaces`"),
        (f"{_OVN}eip", _IN, "The pod's [floating IP](../guide/nat.md), or one of each family", _EXTERNAL),
        (f"{_OVN}snat", _IN, "The source address of the pod's egress, or one of each family", _EXTERNAL),
        (f"{_OVN}bgp", _IN, "`true`, `cluster` or `local`: speakers announce the pod's addresses", _BGP),
        (f"{_EACH}mirror", _IN, "`true`, `gre://ADDRESS/KEY` or `erspan://ADDRESS/ID`: copy the pod's packets",
         "anyone for `true`. An address must be in `ovnbridge.io/mirror-targets`"),
        (f"{_EACH}ingress_rate", _IN, "Limit in Mbit/s", _ANYONE),
        (f"{_EACH}egress_rate", _IN, "Limit in Mbit/s", _ANYONE),
        (f"{_EACH}ingress_burst", _IN, "Burst in Mbit", _ANYONE),
        (f"{_EACH}egress_burst", _IN, "Burst in Mbit", _ANYONE),
        (f"{_EACH}latency", _IN, "netem delay in milliseconds", _ANYONE),
        (f"{_EACH}jitter", _IN, "netem jitter in milliseconds", _ANYONE),
        (f"{_EACH}limit", _IN, "netem queue length in packets", _ANYONE),
        (f"{_EACH}loss", _IN, "netem loss in per cent", _ANYONE),
        (f"{_EACH}routes", _IN, "Routes in the pod, as JSON", _ANYONE),
        (f"{_EACH}default_route", _IN, "Whether this interface has the pod's default route", _ANYONE),
        (f"{_EACH}dhcp-v4-options", _IN, "DHCP options of the port", _ANYONE),
        (f"{_EACH}dhcp-v6-options", _IN, "DHCPv6 options of the port", _ANYONE),
        (f"{_EACH}pod_nic_type", _RECORD, "Type of the interface. The default is `--pod-nic-type`", _ANYONE),
        (f"{_EACH}activation_strategy", _IN, "[Not supported](unsupported.md)", _ANYONE),
        (f"{_EACH}allocated", _RECORD, "`true`: the pod has its addresses, and they are fixed",
         "no user: it has no effect without an IP object"),
        (f"{_EACH}cidr", _RECORD, "CIDR of the subnet. A difference shows that the subnet grew", _OWN_INTERFACE),
        (f"{_EACH}connected_cidr", _RECORD, "The CIDR with which the pod started, if the subnet grew since",
         "anyone: automatic allocation skips its first and last address"),
        ("PROVIDER.ovnbridge.io/interface", _RECORD, "The named interface that has this provider",
         "anyone: it selects among the pod's own interfaces"),
        ("PROVIDER.ovnbridge.io/u2o-gateway", _RECORD, "The U2O addresses with which the pod started",
         "anyone: it only causes a warning about this pod"),
        ("PROVIDER.ovnbridge.io/requested", _RECORD, "Which of the subnet, address and MAC address a user set",
         "anyone: a restored pod keeps these, and they are checked as requests"),
        (f"{_EACH}gateway", _MESSAGE, "Gateway of the subnet", _OWN_INTERFACE),
        (f"{_EACH}routed", _MESSAGE, "`true`: the node agent may connect the pod", _OWN_INTERFACE),
        (f"{_EACH}virtualmachine", _MESSAGE, "The virtual machine that holds the addresses", _CONFIRMED),
        ("ovnbridge.io/migrates-from", _MESSAGE, "On the target of a live migration: the source node", _OWN_INTERFACE),
        ("ovnbridge.io/migrates-to", _MESSAGE, "On the source of a live migration: the target node", _OWN_INTERFACE),
        ("ovnbridge.io/migrated-to", _MESSAGE, "On both after the switch-over: the guest's node", _OWN_INTERFACE),
        (f"{_EACH}logical_router", _OUT, "VPC of the subnet", _RESTORED),
        (f"{_EACH}vlan_id", _OUT, "VLAN of an underlay subnet", _RESTORED),
        (f"{_EACH}provider_network", _OUT, "ProviderNetwork of an underlay subnet", _RESTORED),
        (f"{_OVN}name_server", _MESSAGE, "On the pods of a VpcDns: the address that the node agent probes",
         "anyone: the agent sends the query from inside this pod"),
        ("ovnbridge.io/egress-plan", _MESSAGE, "On the pods of a VpcEgressGateway: their configuration",
         "no user: the controller restores it, and it configures only this pod"),
        (f"{_UPLINK}err_mesg", _IN, "On the pod of Kube-OVN's node agent: its error", _OURS),
        ("k8s.v1.cni.cncf.io/networks", _IN, "Secondary networks, with their `ips` and `mac`",
         "anyone, for an attachment of the namespace or a subnet that it is entitled to. `ips` follows `ip_address`,"
         " and `mac` follows `mac_address`"),
        ("v1.multus-cni.io/default-network", _IN, "The attachment of the default interface", "the same as `networks`"),
        ("kubevirt.io/domain", _IN, "Name of the pod's virtual machine", "anyone, within the namespace"),
        ("kubevirt.io/migrationJobName", _IN, "The pod is the target of a migration, and may share an address",
         "anyone: the ledger still rejects an address of another holder"),
        ("kubevirt.io/migrationJobUID", _IN, "The same as `migrationJobName`", "the same as `migrationJobName`"),
        ("kubernetes.io/config.hash", _IN, "UID under which the kubelet runs a static pod", _ANYONE),
        ("kubernetes.io/config.mirror", _IN, "The pod mirrors a static pod", _ANYONE),
    ),
    *_of(
        "Service",
        (f"{_OVN}switch_lb_vip", _RECORD, "Addresses of a SwitchLBRule. They replace the cluster IPs", _RULE),
        (f"{_OVN}router_lb_vip", _RECORD, "Addresses of a RouterLBRule", _RULE),
        (f"{_OVN}logical_router", _RECORD, "Selects the VPC. The controller copies it from a rule",
         "anyone, for a VPC of the namespace"),
        (f"{_EACH}logical_switch", _RECORD, "Selects a subnet. The controller copies it from a rule", _SUBNET),
        (f"{_OVN}service_health_check", _RECORD, "`false`: OVN does not probe a rule's backends. Copied from the rule",
         _ANYONE),
        (f"{_OVN}service_external_ip_from_subnet", _RECORD,
         "Subnet of the LoadBalancer address. It requests one only while it differs from `derived-subnet`",
         f"{_SUBNET}, or for `--service-address-pool`"),
        ("ovnbridge.io/derived-subnet", _RECORD, "The underlay subnet of an address that another program assigned",
         _ANYONE),
        ("ovnbridge.io/assigned-addresses", _RECORD, "The LoadBalancer addresses that the controller itself assigned",
         _ANYONE),
        (f"{_OVN}ip_pool", _IN, "IPPool of the LoadBalancer address", f"{_POOL}, or for `--service-address-pool`"),
        (f"{_OVN}attachmentprovider", _IN, "With `--enable-lb-svc`: the attachment of the load balancer's pod",
         "anyone: the rules for pods apply to that pod"),
        (f"{_OVN}bgp", _IN, "`true`: speakers announce the Service's addresses", _BGP),
        (f"{_OVN}announced_by", _RECORD, "The node that answers ARP. It also marks the address as ovnbridge's",
         "anyone: it applies only to the addresses in the status"),
        (f"{_OVN}vpc", _RECORD, "The Service's VPC. It selects one only while it differs from `vpc_derived`",
         "anyone, for a VPC of the namespace"),
        (f"{_OVN}vpc_derived", _RECORD, "The value of `vpc` that the controller wrote", _ANYONE),
        ("ovnbridge.io/endpoint-nodes", _MESSAGE,
         "In a VPC with cluster access: the nodes of the endpoints that have no `nodeName`",
         "no user: the controller restores it, and it applies only to pods of the namespace"),
        ("ovnbridge.io/served-endpoints", _RECORD,
         "If a Service has clients outside its VPC: its pods and its former ones, which keep their open connections",
         "anyone: it applies only to pods of the namespace, and admits no new client"),
        ("ovnbridge.io/machine-endpoints", _MESSAGE,
         "For each virtual machine that the EndpointSlices list twice: its node, and whether it serves",
         "no user: the controller restores it, and it chooses among the Service's own endpoints"),
        ("ovnbridge.io/masqueraded-endpoints", _MESSAGE,
         "With `externalTrafficPolicy: Local`: the endpoints that see a node's join address, or `all`",
         "no user: the controller restores it, and it applies only to pods of the namespace"),
        ("ovnbridge.io/namespaces", _IN, "Namespaces in other VPCs that may use the Service, or `*`",
         "anyone: a custom VPC must also import the Service"),
        ("service.kubernetes.io/topology-mode", _IN, "`Auto`: prefer endpoints in the client's zone", _ANYONE),
    ),
    *_of(
        "NetworkPolicy",
        (f"{_OVN}enable_log", _IN, "`true`: log the packets that the policy drops", _ANYONE),
        (f"{_OVN}log_acl_actions", _IN, "`allow,drop`: also log allowed packets", _ANYONE),
        (f"{_OVN}acl_log_meter_rate", _IN, "Log lines per second", f"anyone, up to 1000. More is for {_ADMIN[5:]}"),
        (f"{_OVN}network_policy_enforcement", _IN, "`lax`: deny only TCP, UDP and SCTP", _ANYONE),
        (f"{_OVN}network_policy_for", _IN, "The networks of the selected pods that the policy applies to", _ANYONE),
        (f"{_OVN}dry_run", _IN, "`true`: log, and drop nothing", _ANYONE),
    ),
    *_of(
        "StatefulSet",
        (f"{_EACH}logical_switch", _IN, "In the pod template: a new subnet releases the kept address", _ANYONE),
        (f"{_OVN}ip_pool", _IN, "In the pod template: the same, for an IPPool's subnet", _ANYONE),
    ),
    *_of(
        "IP",
        ("ovnbridge.io/interface", _RECORD, "The interface of a machine or StatefulSet pod that has this address"),
        ("ovnbridge.io/amended", _RECORD, "The addresses that the controller last changed the object to"),
        ("ovnbridge.io/static-pod", _RECORD, "`true`: after a start, the controller waits 60 s for the mirror pod"),
    ),
    *_of(
        "VirtualMachineInstance",
        (f"{_EACH}dhcp-v4-options", _IN, "KubeVirt copies it to the pod. The subnet then needs no DHCP", _ANYONE),
        (f"{_EACH}dhcp-v6-options", _IN, "The same for DHCPv6", _ANYONE),
        ("kubevirt.io/create-migration-target", _IN, "[Not supported](unsupported.md)", _ANYONE),
    ),
    *_of(
        "Deployment",
        *_WORKLOAD_HASHES,
        ("ovnbridge.io/adopted-hash", _RECORD, "Hash of the VpcEgressGateway with which Kube-OVN's pods keep running",
         "anyone: the controller replaces that Deployment"),
        ("ovnbridge.io/image-from-spec", _RECORD, "The image is a VpcEgressGateway's `spec.image`, not the default",
         "anyone: the controller sets the current image"),
    ),
    *_of(
        "ServiceMonitor",
        (f"{_OVN}generate-hash", _RECORD, "Hash of a VpcEgressGateway's object", "anyone: the controller recreates it"),
    ),
    *_of(
        "StatefulSet",
        *_WORKLOAD_HASHES,
        (f"{_OVN}vpc_nat_gw", _IN, "In the pod template: the VpcNatGateway", _BY_OWNER),
        ("ovnbridge.io/placement", _RECORD, "Hash of a gateway's spec when the controller adopted its workload",
         "anyone: the controller recreates it"),
    ),
    *_of(
        "Endpoints",
        (f"{_OVN}generate-hash", _RECORD, "Hash of an Endpoints object that the controller created for a rule",
         "anyone: the controller replaces that object"),
    ),
    *_of(
        "CertificateSigningRequest",
        ("ovnbridge.io/cluster-issuer", _MESSAGE, "The issuer of cert-manager that the node agent expects"),
    ),
    *_of(
        "Secret",
        ("ovnbridge.io/made", _RECORD, "When the controller issued the certificate", _OURS),
        ("ovnbridge.io/ca-trusted-since", _RECORD, "When the controller added its own CA to `cacert`", _OURS),
    ),
    *_of(
        "ConfigMap",
        ("ovnbridge.io/changed", _RECORD, "When the IPsec CA changed", _OURS),
    ),
    *_of(
        "Pod",
        ("ovnbridge.io/certificate", _OUT, "Changes so that the kubelet refreshes a mounted certificate", _OURS),
    ),
    *_of(
        "Namespace",
        ("ovnbridge.io/subnets", _IN, "Additional subnets that the namespace is entitled to, or `*`"),
        ("ovnbridge.io/external-ips", _IN, "Addresses and CIDRs for `externalIPs` and for reserved static addresses"),
        ("ovnbridge.io/mac-addresses", _IN, "MAC addresses that pods may request on a shared physical network, or `*`"),
        ("ovnbridge.io/mirror-targets", _IN, "Addresses and CIDRs to which pods may mirror packets"),
        ("ovnbridge.io/allow-databases", _IN, "`true`: pods may connect to OVN NB and SB"),
        ("ovnbridge.io/host-services", _IN, "Its Services that may lead importers to the nodes' own ports"),
        ("ovnbridge.io/tenant-services", _IN, "Labels of the Services in custom VPCs that its pods may use, or `*`"),
        ("ovnbridge.io/allow-bgp", _IN, "`true`: pods and Services may use the annotation `bgp`"),
        ("ovnbridge.io/total-ingress-rate", _IN, "Limit in Mbit/s for all pods together"),
        ("ovnbridge.io/total-egress-rate", _IN, "Limit in Mbit/s for all pods together"),
        (f"{_OVN}logical_switch", _RECORD, "Subnets of the namespace. Only their order is read back"),
        (f"{_OVN}cidr", _OUT, "CIDRs of these subnets"),
        (f"{_OVN}exclude_ips", _OUT, "`excludeIps` of these subnets"),
        (f"{_OVN}ip_pool", _OUT, "IPPools of the namespace"),
    ),
    *_of(
        "Node",
        ("ovnbridge.io/nat-gateways", _MESSAGE, "What the agent has applied in each NAT gateway pod"),
        (f"{_OVN}tunnel_interface", _IN, "The tunnel endpoint interface"),
        (f"{_OVN}node_networks", _IN, "Tunnel addresses by node network, as JSON"),
        (f"{_UPLINK}interface", _IN, "Moves into `customInterfaces` of the ProviderNetwork"),
        (f"{_UPLINK}exclude", _IN, "`true` moves the node into `excludeNodes` of the ProviderNetwork"),
        (f"{_OVN}allocated", _RECORD, "`true`: the node has a join address"),
        (f"{_OVN}ip_address", _RECORD, "Address of `ovn0`. It restores a lost IP object"),
        (f"{_OVN}mac_address", _RECORD, "MAC address of `ovn0`. It restores a lost IP object"),
        (f"{_OVN}cidr", _MESSAGE, "CIDR of the join subnet"),
        (f"{_OVN}gateway", _MESSAGE, "Gateway of the join subnet"),
        (f"{_OVN}logical_switch", _MESSAGE, "Name of the join subnet"),
        (f"{_OVN}port_name", _MESSAGE, "Switch port of `ovn0`"),
        (f"{_OVN}chassis", _MESSAGE, "The node's chassis"),
        ("ovnbridge.io/handover-server", _MESSAGE, "Where other agents get a migrating machine's conntrack entries"),
        (f"{_OVN}encrypts_tunnels", _MESSAGE, "The node is ready for IPsec"),
        (f"{_OVN}resolving", _MESSAGE, "The node's VpcDns pods that answer queries"),
        (f"{_UPLINK}err_mesg", _MESSAGE, "Why the provider bridge is not ready"),
        ("ovnbridge.io/ovn-version-mismatch", _MESSAGE, "ovn-controller and ovn-northd differ in version"),
        ("ovnbridge.io/evpn-report", _MESSAGE, "The EVPN sessions and VNIs of the node's speaker, as JSON"),
        ("ovnbridge.io/tunnel-settings", _RECORD, "Which settings of the tunnel are on. Remove it to test them again"),
        ("ovnbridge.io/pod-mtu", _MESSAGE, "The MTU of the node's overlay pods"),
        ("ovnbridge.io/host-addresses", _MESSAGE, "The node's addresses on physical networks, with prefix lengths"),
        ("ovnbridge.io/listening-ports", _MESSAGE, "The node ports and host ports on which the node itself listens"),
        ("ovnbridge.io/non-tunnel-ips", _MESSAGE, "The node's addresses that are not tunnel endpoints"),
        ("ovnbridge.io/external-bridge", _MESSAGE, "The NIC for the default VPC's external gateway, as JSON"),
        ("ovnbridge.io/external-residents", _MESSAGE, "The IPv6 EIPs and router ports for which the node answers"),
        ("ovnbridge.io/external-next-hop", _MESSAGE, "The addresses and BFD peers of `ovnext0`, as JSON"),
        ("ovnbridge.io/rate-demands", _MESSAGE, "The demand of the node's pods for each total rate"),
        ("ovnbridge.io/rate-shares", _RECORD, "The node's shares. They stay while a total rate is invalid"),
    ),
    *_of(
        "Subnet",
        ("ovnbridge.io/namespaces", _RECORD,
         "Additional namespaces that may use the subnet, or `*`. For a TenantNetwork's attachments: its guests"),
        ("ovnbridge.io/flow-records", _IN, "`none`, `policies` or `all`: which flows the agents record"),
        ("ovnbridge.io/flow-sampling", _MESSAGE, "For the agents: the subnet's mode and its switch's tunnel key"),
        ("ovnbridge.io/foreign-eips", _MESSAGE, "For the agents: IPv6 CIDRs for which its routers must not answer"),
        ("ovnbridge.io/many-routers", _MESSAGE, "For the agents: OVN cannot flood a frame to all its routers"),
        ("ovnbridge.io/routed-from-nodes", _IN, "`true`: nodes have routes to this subnet of a custom VPC"),
        ("ovnbridge.io/subnet-access", _MESSAGE, "For the agents: what cluster access gives to the subnet, as JSON"),
        ("ovnbridge.io/network-limits", _MESSAGE, "For the agents: the limits of the subnet's VPC, as JSON"),
        ("ovnbridge.io/access-facts", _MESSAGE, "On the join subnet: what all VPCs with cluster access need, as JSON"),
        ("ovnbridge.io/evpn", _IN, "The EvpnConf of the [fabric's segment](../guide/evpn.md) that the subnet joins"),
        ("ovnbridge.io/evpn-networks", _RECORD, "For the speakers: its VNIs and last valid CIDRs, as JSON"),
        ("ovnbridge.io/router-nodes", _IN, "Nodes that may host the router port of an underlay subnet"),
        ("ovnbridge.io/total-ingress-rate", _IN, "Limit in Mbit/s for all pods together"),
        ("ovnbridge.io/total-egress-rate", _IN, "Limit in Mbit/s for all pods together"),
        (f"{_OVN}bgp", _IN, "`true`, `cluster` or `local`: speakers announce the subnet or its pods"),
        ("ovnbridge.io/allow-databases-from", _IN, "On the join subnet: hosts outside that may connect to OVN's ports"),
        ("ovnbridge.io/approved-endpoints", _MESSAGE, "On the join subnet: the permitted hand-written endpoints"),
        ("ovnbridge.io/open-endpoints", _MESSAGE, "On the join subnet: the endpoints that other VPCs may dial"),
        ("ovnbridge.io/service-ingress", _MESSAGE, "On the join subnet: the ingress rules behind shared Services"),
        ("ovnbridge.io/platforms", _MESSAGE, "On the join subnet: the clients of each NetworkClass's platform"),
        ("ovnbridge.io/public-addresses", _MESSAGE, "On the join subnet: the tenants' public addresses"),
        ("ovnbridge.io/balanced-cidrs", _MESSAGE, "On the join subnet: the Service CIDRs that only OVN translates"),
        ("ovnbridge.io/node-addresses", _MESSAGE, "On the join subnet: the addresses of all nodes"),
        ("ovnbridge.io/database-clients", _MESSAGE, "On the join subnet: the pods that may connect to OVN NB and SB"),
        ("ovnbridge.io/default-vpc-eips", _MESSAGE, "On the join subnet: the EIPs that nodes reach through `ovn0`"),
        ("ovnbridge.io/removed-translations", _MESSAGE, "On the join subnet: deleted NAT rules, for the agents"),
        ("ovnbridge.io/host-port-pods", _MESSAGE, "With a centralized gateway: the pods that have a TCP `hostPort`"),
        ("ovnbridge.io/non-tunnel-ips", _MESSAGE, "On the join subnet: those addresses of all nodes"),
        ("ovnbridge.io/remote-cidrs", _MESSAGE, "On the join subnet: the CIDRs that Submariner connects"),
        ("ovnbridge.io/tenant-grants", _MESSAGE, "On the join subnet: the grants of all namespaces"),
    ),
    *_of("Vip", ("ovnbridge.io/namespaces", _IN, "Additional namespaces that may use the Vip, or `*`")),
    *_of("SecurityGroup", ("ovnbridge.io/namespaces", _IN, "Namespaces whose pods may join the group, or `*`")),
    *_of(
        "Vpc",
        ("ovnbridge.io/cluster-access", _RECORD, "Set `true` for [cluster access](../guide/cluster-access.md)"),
        ("ovnbridge.io/imports", _RECORD, "Set it to the Services of other VPCs that its pods use: `namespace/name`"),
        ("ovnbridge.io/evpn", _IN, "The EvpnConf of the [fabric's VRF](../guide/evpn.md) that the VPC joins"),
        ("ovnbridge.io/close-cluster", _IN, "`true` closes the cluster at every exit, as in a tenant network"),
        ("ovnbridge.io/limits", _IN, "The VPC's [share of each node](../guide/limits-and-usage.md), or `default`"),
        ("ovnbridge.io/open-cidrs", _IN, "Addresses and CIDRs of the cluster that such a VPC's own exits may reach"),
        ("ovnbridge.io/platform", _IN, "The NetworkClass whose [platform](../guide/platform.md) reaches its pods"),
        ("ovnbridge.io/isolation", _IN, "`true` or `false`: whether the VPC is [isolated](nat.md#isolation)"),
        ("ovnbridge.io/default-route", _IN, "`false`: only the Vpc's own routes lead to its external networks"),
        ("ovnbridge.io/default-isolation", _IN, "On the default VPC: the value for VPCs without `isolation`"),
        ("ovnbridge.io/routed-vpcs", _RECORD, "On the default VPC: the VPCs without NAT that an upgrade left routed"),
        ("ovnbridge.io/nb-layout", _OUT, "On the default VPC: `large` with [that layout](../operations/sizing.md)"),
        (f"{_OVN}vpc_lb", _IN, "`on`: a pod forwards external hosts to the VPC's cluster IPs"),
        (f"{_OVN}interconnection", _MESSAGE, "On the default VPC: the settings of OVN-IC"),
    ),
    *_of(
        "SwitchLBRule",
        (f"{_OVN}logical_router", _IN, "The VPC of the rule"),
        (f"{_OVN}logical_switch", _IN, "The subnet of the rule"),
        (f"{_OVN}service_health_check", _IN, "`false`: OVN does not probe the backends"),
    ),
    *_of(
        "OvnEip",
        (f"{_OVN}bgp", _IN, "`true`: the speakers announce the addresses"),
        ("ovnbridge.io/router-addresses", _MESSAGE, "The next hops that the speakers announce"),
    ),
    *(
        entry
        for kind in _NAT_RULES
        for entry in _of(
            kind,
            (f"{_OVN}vpc_eip", _OUT, "The OvnEip in force"),
            ("ovnbridge.io/applied-spec", _RECORD, "The spec in force, as JSON. It stays after an invalid edit"),
        )
    ),
    *(Entry(kind, *_OWNER) for kind in _GENERATED),
    *(Entry(kind, *_OWNER_SUBNET) for kind in ("Subnet", "OvnSnatRule")),
    *_of("NetworkAttachmentDefinition", (*_OWNER, _OWN_ATTACHMENT), (*_OWNER_SUBNET, _OWN_ATTACHMENT)),
    *_of("Subnet", ("ovnbridge.io/subnet-request", _RECORD, "The entry of a TenantNetwork that it was created for")),
    *_of(
        "Vpc",
        ("ovnbridge.io/network-class", _RECORD, "The NetworkClass of its TenantNetwork"),
        ("ovnbridge.io/class-limits", _RECORD, "The limits of that class. They stay if the class is deleted"),
        ("ovnbridge.io/egress-mode", _RECORD, "The egress mode that its TenantNetwork has been granted"),
        ("ovnbridge.io/joined-by", _RECORD, "The namespaces that have joined its TenantNetwork"),
        ("ovnbridge.io/generated-routes", _RECORD, "The CIDRs of its routes to that network's peers and VPN"),
    ),
    *(Entry(kind, "ovnbridge.io/holder", _RECORD, "Its PublicAddress or TenantVPN") for kind in _HELD),
    *_of(
        "OvnEip",
        ("ovnbridge.io/granted-in", _RECORD, "The TenantNetwork and the class for which it was granted"),
        ("ovnbridge.io/vpn-public-key", _RECORD, "The key of a TenantVPN's gateway. Remove it to get a new one"),
    ),
    *_of(
        "Vip",
        ("ovnbridge.io/vpn-client-cidrs", _RECORD, "The ranges of a TenantVPN's own addresses that are in force"),
        ("ovnbridge.io/vpn-site-cidrs", _RECORD, "The same for the networks of its sites"),
    ),
    *_of(
        "Pod",
        ("ovnbridge.io/vpn-plan", _MESSAGE, "The configuration of a TenantVPN's gateway pod", _OURS),
        ("ovnbridge.io/vpn-public-key", _RECORD, "The key with which such a pod was created", _OURS),
    ),
    *_of("Node", ("ovnbridge.io/vpn-reports", _MESSAGE, "The state of the node's VPN gateway pods")),
    *(
        Entry(kind, "ovnbridge.io/addresses", _RECORD, "Its addresses, which it gets again after a restore",
              "anyone: only free addresses of its class count")
        for kind in ("PublicAddress", "TenantVPN")
    ),
    *_of(
        "TenantNetwork",
        ("ovnbridge.io/addresses", _RECORD, "Its CIDRs and egress address, which it gets again after a restore",
         "anyone: only free addresses of its class count"),
    ),
    *_of("RouterLBRule", ("ovnbridge.io/applied-spec", _RECORD, "The spec that the rule's Service implements")),
    *_of("VpcNatGateway", ("ovnbridge.io/nat-plan", _RECORD, "The pod, routes and limits, for the node agent")),
    *_of(
        "IptablesEIP",
        (f"{_OVN}bgp", _IN, "`true`: the gateway's speaker announces the address"),
        ("ovnbridge.io/nat-binding", _RECORD, "The allocated addresses and their limits, for the node agent"),
    ),
    *(Entry(kind, f"{_OVN}vpc_eip", _OUT, "The rule's IptablesEIP") for kind in _IPTABLES_RULES),
    *(
        entry
        for kind in ("AdminNetworkPolicy", "BaselineAdminNetworkPolicy", "ClusterNetworkPolicy")
        for entry in _of(
            kind,
            (f"{_OVN}log_acl_actions", _IN, "Any of `allow,drop,pass`: rules with these actions log"),
            (f"{_OVN}acl_log_meter_rate", _IN, "Log lines per second"),
        )
    ),
)

LABELS: Final = (
    *(Entry(kind, "ovnbridge.io/holder-uid", _RECORD, "The UID of its PublicAddress or TenantVPN") for kind in _HELD),
    *(Entry(kind, "ovnbridge.io/vpn-gateway", _RECORD, "Marks a TenantVPN's gateway", _OURS)
      for kind in ("Pod", "Deployment")),
    *_of(
        "Pod",
        ("app", _IN, "Finds Kube-OVN's node agent and the pod of `--enable-lb-svc`", "anyone, within the namespace"),
        (f"{_OVN}vpc-egress-gateway", _IN, "Finds the pods of a VpcEgressGateway",
         "anyone: the pod's owners must lead to the gateway"),
        ("service", _IN, "The Service of a pod of `--enable-lb-svc`", "anyone, within the namespace"),
        (f"{_OVN}vpc-nat-gw", _IN, "`true`: the pod forwards nothing until it has a gateway's rules", _BY_OWNER),
        ("vm.kubevirt.io/name", _IN, "Name of the pod's virtual machine", "anyone, within the namespace"),
        ("vmi.kubevirt.io/id", _IN, "Name of the pod's virtual machine", "anyone, within the namespace"),
        ("kubevirt.io/migrationJobUID", _IN, "The migration that created the pod", "anyone, within the namespace"),
    ),
    *_of("Service", ("k8s-app", _IN, "`kube-dns`: the cluster's DNS, which VPCs with cluster access reach", _SYSTEM)),
    *_of("Endpoint", ("submariner-io/clusterID", _IN, "Marks the copy of another cluster's Endpoint", _SUBMARINER)),
    *_of("Service", ("service.kubernetes.io/service-proxy-name", _IN, "Another proxy serves the Service", _ANYONE)),
    *_of(
        "EndpointSlice",
        ("kubernetes.io/service-name", _IN, "The slice's Service", "anyone, within the namespace"),
        ("service.kubernetes.io/headless", _IN, "Nodes do not serve the slice", _ANYONE),
        ("endpointslice.kubernetes.io/managed-by", _RECORD, "The program that maintains the slice",
         "anyone: Kubernetes rewrites a slice with its name if the Service has a selector"),
    ),
    *_of(
        "Deployment",
        _WORKLOAD,
        (f"{_OVN}vpc_lb", _RECORD, "The Deployment belongs to a Vpc with this annotation", _OURS),
        (f"{_OVN}vpc-dns", _RECORD, "The Deployment belongs to a VpcDns, or an earlier version created it",
         "anyone: the controller can delete that Deployment"),
    ),
    *_of(
        "StatefulSet",
        _WORKLOAD,
        *((name, _OUT, "Marks a NAT gateway's workload", _RESTORED) for name in ("app", f"{_OVN}vpc-nat-gw")),
    ),
    *_of(
        "Endpoints",
        ("endpointslice.kubernetes.io/skip-mirror", _MESSAGE, "Disables mirroring: the rule has its own slices",
         "anyone: the rules for EndpointSlices apply to a mirrored slice"),
    ),
    *_of(
        "Namespace",
        ("ovnbridge.io/network-admin", _IN, "`true`: strict tenancy does not apply to the namespace"),
        ("ovnbridge.io/platform", _IN, "Any value, by which a NetworkClass can select its platform"),
        ("ovnbridge.io/tenant-network", _IN, "`required`: pods start only in a tenant network"),
        ("pod-security.kubernetes.io/enforce", _IN, "`doctor` reports a tenant's namespace below `baseline`"),
        ("kubernetes.io/metadata.name", _IN, "Set by the API server. Offline commands add it for selectors"),
    ),
    *_of(
        "Node",
        (f"{_OVN}external-gw", _IN, "`true`: the node is a gateway chassis for external subnets"),
        (f"{_OVN}ovs_dp_type", _IN, "`userspace`: the node uses DPDK, and its tunnels end at `--dpdk-tunnel-iface`"),
        ("topology.kubernetes.io/zone", _IN, "Zone, for Services that prefer near endpoints"),
        (f"{_OVN}node-ext-gw", _MESSAGE, "`true`: `ovnext0` is configured"),
        (f"{_OVN}ic-gw", _MESSAGE, "`true`: the node is a gateway of OVN-IC"),
        (f"{_UPLINK}ready", _MESSAGE, "`true`: the provider bridge is ready"),
        (f"{_UPLINK}exclude", _MESSAGE, "`true`: the node is not in the provider network"),
        (f"{_UPLINK}interface", _OUT, "The NIC in the provider bridge"),
        (f"{_UPLINK}mtu", _RECORD, "MTU of that NIC, for pods of underlay subnets and for external ports"),
        (f"{_UPLINK}vlan_interfaces", _IN, "Written by Kube-OVN. The node agent leaves it"),
    ),
    *_of(
        "IP",
        (f"{_OVN}subnet", _RECORD, "The subnet. It also marks a reservation as allocated"),
        (f"{_OVN}ip_reserved", _RECORD, "`true`: the address is kept when its pod is deleted"),
        (f"{_OVN}node-name", _OUT, "The pod's node"),
    ),
    *_of(
        "Vip",
        (f"{_OVN}subnet", _RECORD, "The subnet of the allocated address"),
        (f"{_OVN}ip_reserved", _RECORD, "The pod that took the address"),
        (f"{_OVN}switch_lb_health_check", _RECORD, "The controller created the Vip for health checks"),
    ),
    *_of("Vpc", (f"{_OVN}vpc_external", _IN, "`true`: [another program](../guide/openstack.md) owns the router")),
    *_of(
        "OvnEip",
        (f"{_OVN}subnet", _RECORD, "The subnet of the allocated addresses"),
        (f"{_OVN}ovn_eip_type", _OUT, "The type"),
        ("ovnbridge.io/created-for-vpc", _RECORD, "The controller deletes it with this VPC's port"),
    ),
    *(
        entry
        for kind in ("OvnEip", *_NAT_RULES)
        for entry in _of(
            kind,
            (f"{_OVN}eip_v4_ip", _OUT, "The external IPv4 address"),
            (f"{_OVN}eip_v6_ip", _OUT, "The external IPv6 address, with dashes for colons"),
        )
    ),
    *_of(
        "IptablesEIP",
        (f"{_OVN}subnet", _RECORD, "The subnet of the allocated address"),
        (f"{_OVN}vpc-nat-gw-name", _RECORD, "The gateway that has the address"),
    ),
    *(Entry(kind, f"{_OVN}vpc-nat-gw-name", _RECORD, "The gateway that has the rule") for kind in _IPTABLES_RULES),
    *(Entry(kind, f"{_OVN}eip_v4_ip", _OUT, "The external address") for kind in ("IptablesEIP", *_IPTABLES_RULES)),
    *(
        Entry(kind, f"{_OVN}eip_v6_ip", _OUT, "The external IPv6 address, with dashes for colons")
        for kind in ("IptablesEIP", *_IPTABLES_RULES)
    ),
    *_of("VpcNatGateway", (f"{_OVN}vpc", _OUT, "The gateway's VPC"), (f"{_OVN}subnet", _OUT, "The gateway's subnet")),
    *(Entry(kind, *_OWNER_UID) for kind in _GENERATED),
    *_of("NetworkAttachmentDefinition", (*_OWNER_UID, _OWN_ATTACHMENT)),
    *_of("IptablesDnatRule", (f"{_OVN}vpc_dnat_eport", _OUT, "The external port")),
    *(Entry(kind, f"{_OVN}qos", _OUT, "The QoSPolicy in force") for kind in ("IptablesEIP", "VpcNatGateway")),
)

FIELDS: Final = (
    *_of(
        "Pod",
        ("spec.nodeName spec.restartPolicy", _IN, "Where and for how long the pod has its port", _ANYONE),
        ("spec.hostNetwork", _IN, "The pod gets no port", "users whom Pod Security Admission allows"),
        ("spec.containers spec.initContainers", _IN, "Named ports, host ports, probes and hooks", _ANYONE),
        ("status.phase status.reason status.podIP status.podIPs", _IN, "Whether the pod runs", _RBAC),
    ),
    *_of(
        "Service",
        ("spec.type spec.ports spec.selector spec.loadBalancerClass", _IN, "Type, ports and backends", _ANYONE),
        ("spec.clusterIP spec.clusterIPs spec.healthCheckNodePort", _IN, "Addresses and ports",
         "anyone: the API server allocates them"),
        ("spec.sessionAffinity spec.sessionAffinityConfig spec.trafficDistribution spec.externalTrafficPolicy"
         " spec.internalTrafficPolicy spec.loadBalancerSourceRanges", _IN, "Which client reaches which endpoint",
         _ANYONE),
        ("spec.externalIPs", _IN, "Additional addresses", "a namespace whose `ovnbridge.io/external-ips` covers them"),
        ("spec.loadBalancerIP", _IN, "Requests the LoadBalancer address",
         "anyone, for a free address. One in `excludeIps` or in another namespace's IPPool needs"
         " `ovnbridge.io/external-ips`"),
        ("status.loadBalancer", _RECORD, "The LoadBalancer address, from ovnbridge or from another program", _RBAC),
    ),
    *_of(
        "EndpointSlice",
        ("addressType ports endpoints.conditions endpoints.nodeName endpoints.hints", _IN, "How endpoints are chosen",
         _ANYONE),
        ("endpoints.addresses", _IN, "The backends",
         "anyone, for the namespace's pods and Vips, a subnet of this namespace alone, nodes and outside hosts"),
        ("endpoints.targetRef", _IN, "The backend's pod", "anyone, for a pod of the namespace"),
    ),
    *_of(
        "NetworkPolicy",
        ("spec.podSelector spec.policyTypes spec.ingress spec.egress", _IN, "Rules for the namespace's pods", _ANYONE),
    ),
    *_of(
        "NetworkAttachmentDefinition",
        ("spec.config", _IN, "Whether OVN serves the attachment",
         "anyone: an administrator connects a subnet to it by `spec.provider`"),
    ),
    *_of(
        "StatefulSet",
        ("spec.replicas spec.ordinals spec.template", _IN, "Which pods keep their addresses", _ANYONE),
    ),
    *_of(
        "Deployment",
        ("spec.replicas", _RECORD, "Of a Deployment that the controller created", _RESTORED),
        ("status.readyReplicas", _IN, "Whether the pods of a VpcEgressGateway are ready", _RBAC),
        ("spec.template", _RECORD, "Replaced when the controller's template changes", _ANYONE),
    ),
    *_of("VirtualMachine", ("spec.template", _IN, "Whether a stopped machine keeps its subnet", _ANYONE)),
    *_of(
        "VirtualMachineInstance",
        ("spec.domain spec.networks", _IN, "The guest's binding and MAC address", "anyone, for a free MAC address"),
        ("spec.hostname", _IN, "The host name that DHCP gives the guest", _ANYONE),
        ("status.interfaces", _IN, "The guest's MAC addresses, for the event `MACAddressMismatch`", _ANYONE),
        ("spec.readinessProbe status.phase status.conditions", _IN, "Whether a migrating machine is a backend",
         _ANYONE),
        ("status.nodeName status.migrationState", _IN, "In which of its pods the guest runs",
         "anyone: it selects among the machine's own pods"),
    ),
    *_of(
        "Endpoint",
        ("spec.cluster_id spec.hostname spec.privateIPs spec.private_ip spec.subnets", _IN,
         "Submariner's gateways and their CIDRs", _SUBMARINER),
    ),
    *_of("Gateway", ("status.localEndpoint", _IN, "Submariner's ID of this cluster", _SUBMARINER)),
    *_of("Cluster", ("spec", _IN, "The CIDRs of a cluster that Submariner connects", _SUBMARINER)),
    *_of("GlobalIngressIP", ("status.allocatedIP", _IN, "Grants this address of Globalnet to the namespace", _RBAC)),
    *_of("DaemonSet", ("spec.template.spec.containers", _IN, "The flag `-localip` of a DNS cache", _SYSTEM)),
    *_of("ConfigMap", ("data", _IN, "Settings of VpcDns, of OVN-IC and of the external gateway", _OURS)),
    *_of(
        "VpcEgressGateway",
        ("spec.vpc", _IN, "The VPC of the sources", "anyone, for a custom VPC that lists only this namespace"),
        ("spec.selectors", _IN, "The pods that use the gateway", "anyone: they select only in this namespace"),
        ("spec.policies", _IN, "The subnets and CIDRs that use the gateway",
         "anyone, with SNAT and inside subnets of this namespace alone"),
        ("spec.internalSubnet spec.externalSubnet", _IN, "The networks of the gateway pods", _SUBNET),
        ("spec.internalIPs spec.externalIPs", _IN, "The addresses of the gateway pods", _STATIC),
        ("spec.internalIPPool spec.externalIPPool", _IN, "The IPPools of the gateway pods", _POOL),
        ("spec.image spec.bgpConf spec.evpnConf", _IN, "The program and the routing of the gateway pods", _ADMIN),
        ("spec.replicas spec.prefix spec.trafficPolicy spec.podAntiAffinity spec.bfd spec.nodeSelector"
         " spec.tolerations spec.resources spec.bandwidth", _IN, "The number, placement and limits of the gateway pods",
         _ANYONE),
        ("spec.observability", _IN, "The metrics and the flow log of the gateway pods",
         "anyone: the Service and the ServiceMonitor are in this namespace"),
        ("status", _OUT, "The pods that are next hops, and the conditions", _RBAC),
    ),
    *_of(
        "TenantNetwork",
        ("spec.className spec.subnets spec.egress", _IN, "The network to create", _BY_CLASS),
        ("spec.imports", _IN, "Services of other networks", "anyone, for a Service that is shared with the namespace"),
        ("spec.sharedWith", _IN, "The namespaces that may join", _BY_CLASS),
        ("spec.peers", _IN, "The networks to peer with", "anyone, if both networks and both classes agree"),
        ("spec.join", _IN, "The network of another namespace", "a namespace that it lists, and that its class selects"),
        ("status", _OUT, "The CIDRs, the egress addresses and the conditions", _RBAC),
    ),
    *_of(
        "PublicAddress",
        ("spec", _IN, "A network and a workload of this namespace, and the ports", _BY_CLASS),
        ("status", _OUT, "The addresses and the conditions", _RBAC),
    ),
    *_of(
        "TenantVPN",
        ("spec", _IN, "A network of this namespace, and the peers", _BY_CLASS),
        ("status", _RECORD, "A client's settings, and the conditions. The last handshakes survive a failover", _RBAC),
    ),
)
"""`name` lists field paths, separated by spaces. A path includes the fields below it."""

STATUS_RECORDS: Final = (
    *_of(
        "Subnet",
        ("activateGateway", _RECORD, "The active gateway node stays active while it is ready"),
        ("u2oInterconnectionIP", _RECORD, "Keeps the VPC's U2O policies while the subnet is invalid"),
    ),
    *_of(
        "Vpc",
        ("subnets", _RECORD, "Keeps the rows of a subnet that is invalid"),
        ("router", _RECORD, "An external VPC has had a router, and is deleted when that is gone"),
        ("enableBfd bfdPort", _RECORD, "Keep the BFD sessions and their nodes"),
    ),
    *_of("Vip", ("v4ip v6ip mac selector", _RECORD, "The allocated addresses. A Vip has no IP object")),
    *_of("OvnEip", ("v4Ip v6Ip macAddress type", _RECORD, "The allocated addresses. An OvnEip has no IP object")),
    *(
        entry
        for kind in _NAT_RULES
        for entry in _of(kind, ("vpc v4Eip v6Eip", _RECORD, "The rule keeps its address while its pod is recreated"))
    ),
    *_of("VpcNatGateway", ("externalSubnets selector replicas lanIp tolerations affinity workload qosPolicy"
                           " internalSubnets internalCIDRs", _RECORD,
                           "They describe what still runs while the gateway is invalid")),
    *_of("IptablesEIP", ("ip ready qosPolicy", _RECORD, "The allocated address, and what is in force")),
    *_of("IptablesFIPRule", ("ready v4ip v6ip natGwDp internalIp", _RECORD, "The translation in force")),
    *_of("IptablesSnatRule", ("ready v4ip v6ip natGwDp internalCIDR", _RECORD, "The translation in force")),
    *_of("IptablesDnatRule", ("ready v4ip v6ip natGwDp internalIp protocol externalPort internalPort", _RECORD,
                              "The translation in force")),
    *_of("QoSPolicy", ("bandwidthLimitRules", _RECORD, "They stay in force while the spec is invalid")),
    *_of("ProviderNetwork", ("ready readyNodes notReadyNodes", _RECORD, "They stay while no node agent reports")),
    *_of("SwitchLBRule", ("service ports", _RECORD, "They describe what still runs while the rule is invalid")),
    *_of("RouterLBRule", ("service ports", _RECORD, "They describe what still runs while the rule is invalid")),
)
"""The status fields that the controller writes and reads back. It ignores all other status fields that it writes."""
# fmt: on
