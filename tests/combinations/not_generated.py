"""The inputs that no scenario sets, by reason. A path also stands for the fields inside it."""

from __future__ import annotations

_OVN = "ovn.kubernetes.io/"
_OWN = "ovnbridge.io/"
_PROVIDER_NETWORK = "NETWORK.provider-network.kubernetes.io/"

# fmt: off
NOT_GENERATED = {
    "The controller or an agent writes it, and no tenant can.": {
        "IP": f"{_OVN}ip_reserved {_OVN}subnet {_OWN}amended {_OWN}interface {_OWN}static-pod"
              " spec.ipAddress spec.macAddress spec.nodeName spec.podType",
        "IptablesDnatRule": f"{_OVN}vpc-nat-gw-name",
        "IptablesEIP": f"{_OVN}subnet {_OVN}vpc-nat-gw-name {_OWN}nat-binding",
        "IptablesFIPRule": f"{_OVN}vpc-nat-gw-name",
        "IptablesSnatRule": f"{_OVN}vpc-nat-gw-name",
        "Namespace": f"kubernetes.io/metadata.name {_OVN}logical_switch",
        "Node": f"{_OVN}allocated {_OVN}ip_address {_OVN}mac_address {_OWN}rate-shares {_PROVIDER_NETWORK}mtu"
                f" {_PROVIDER_NETWORK}vlan_interfaces {_OWN}tunnel-settings",
        "NodeMessage": "spec.text",
        "OvnDnatRule": f"{_OWN}applied-spec",
        "OvnEip": f"{_OVN}subnet {_OWN}created-for-vpc",
        "OvnFip": f"{_OWN}applied-spec",
        "OvnSnatRule": f"{_OWN}applied-spec",
        "RouterLBRule": f"{_OWN}applied-spec",
        "Subnet": "spec.protocol",
        "Vip": f"{_OVN}ip_reserved {_OVN}subnet {_OVN}switch_lb_health_check",
        "Vpc": f"{_OWN}default-isolation {_OWN}routed-vpcs",
        "VpcNatGateway": f"{_OWN}nat-plan",
    },
    "The controller writes it on the objects of a TenantNetwork.": {
        "NetworkAttachmentDefinition": f"{_OWN}owner {_OWN}owner-subnet {_OWN}owner-uid",
        "OvnSnatRule": f"{_OWN}owner {_OWN}owner-subnet {_OWN}owner-uid",
        "Subnet": f"{_OWN}owner {_OWN}owner-subnet {_OWN}owner-uid {_OWN}subnet-request",
        "Vpc": f"{_OWN}class-limits {_OWN}egress-mode {_OWN}joined-by {_OWN}network-class {_OWN}owner {_OWN}owner-uid"
               f" {_OWN}generated-routes",
    },
    "The controller writes it on the objects of a PublicAddress or a TenantVPN.": {
        "OvnDnatRule": f"{_OWN}holder {_OWN}holder-uid",
        "OvnEip": f"{_OWN}holder {_OWN}holder-uid {_OWN}granted-in {_OWN}vpn-public-key",
        "OvnFip": f"{_OWN}holder {_OWN}holder-uid",
        "Vip": f"{_OWN}holder {_OWN}holder-uid {_OWN}vpn-client-cidrs {_OWN}vpn-site-cidrs",
    },
    "It has no effect on packets.": {
        "ConfigMap": f"{_OWN}changed",
        "Endpoints": f"{_OVN}generate-hash",
        "Secret": f"{_OWN}ca-trusted-since {_OWN}made",
        "ServiceMonitor": f"{_OVN}generate-hash",
        "Subnet": f"{_OWN}flow-records",
        "VpcEgressGateway": "spec.image spec.observability spec.prefix spec.resources",
    },
    "ovnbridge does not support it, and reports that.": {
        "IP": "spec.attachIps spec.attachMacs spec.attachSubnets spec.containerID",
        "Vip": "spec.attachSubnets",
        "VirtualMachineInstance": "kubevirt.io/create-migration-target",
        "Vpc": "spec.bfdPort",
    },
    "It is an older name of a field that is generated.": {
        "Vlan": "spec.providerInterfaceName spec.vlanId",
    },
    "It needs BGP speakers or a BGP router, which this lab lacks.": {
        "BgpConf": "spec.connectTime spec.ebgpMultiHop spec.gracefulRestart spec.holdTime spec.keepaliveTime"
                   " spec.localASN spec.neighbours spec.password spec.peerASN spec.routerId",
        "EvpnConf": "spec.routeTargets spec.vni",
        "IptablesEIP": f"{_OVN}bgp",
        "Namespace": f"{_OWN}allow-bgp",
        "OvnEip": f"{_OVN}bgp",
        "Subnet": f"{_OVN}bgp {_OWN}routed-from-nodes {_OWN}evpn {_OWN}evpn-networks",
        "Vpc": f"{_OWN}evpn",
        "VpcEgressGateway": "spec.bgpConf spec.evpnConf",
        "VpcNatGateway": "spec.bgpSpeaker spec.noDefaultEIP",
    },
    "It needs a program that this lab lacks: CoreDNS, MetalLB, Neutron, a DHCP client, or a kubelet's static pods.": {
        "DNSNameResolver": "spec.name",
        "Pod": "kubernetes.io/config.hash kubernetes.io/config.mirror",
        "Subnet": "spec.enableExternalLBAddress",
        "VirtualMachineInstance": "PROVIDER.kubernetes.io/dhcp-v4-options PROVIDER.kubernetes.io/dhcp-v6-options",
        "Vpc": f"{_OVN}vpc_external",
        "VpcDns": "spec.corefile spec.replicas spec.subnet spec.vpc",
    },
    "It needs a second cluster. tests/cluster/test_submariner.py has one.": {"Endpoint": "submariner-io/clusterID"},
    "It counts only in a restored network, and no step restores one.": dict.fromkeys(
        ("PublicAddress", "TenantNetwork", "TenantVPN"), f"{_OWN}addresses"
    ),
    "Only `doctor` reads it.": {"Namespace": "pod-security.kubernetes.io/enforce"},
    "It limits a rate, and the probes measure none.": {
        "IptablesEIP": "spec.qosPolicy",
        "Namespace": f"{_OWN}total-egress-rate {_OWN}total-ingress-rate",
        "QoSPolicy": "spec.bandwidthLimitRules spec.bindingType spec.shared",
        "Subnet": f"{_OWN}total-egress-rate {_OWN}total-ingress-rate",
        "VpcEgressGateway": "spec.bandwidth",
        "VpcNatGateway": "spec.qosPolicy",
    },
    "The probes stay far below a network's limits. tests/cluster/test_network_limits.py meets each.": {
        "NetworkClass": "spec.limits",
        "Vpc": f"{_OWN}limits",
    },
    "It changes the nodes' links or the default subnet, which all scenarios of a lab share.": {
        "Node": f"{_OVN}node_networks {_OVN}ovs_dp_type {_OVN}tunnel_interface topology.kubernetes.io/zone"
                f" {_PROVIDER_NETWORK}exclude {_PROVIDER_NETWORK}interface",
        "ProviderNetwork": "spec.autoCreateVlanSubinterfaces spec.customInterfaces spec.exchangeLinkName"
                           " spec.excludeNodes spec.nodeSelector spec.preserveVlanInterfaces spec.vlanInterfaces",
        "Subnet": "spec.default spec.nodeNetwork",
    },
    "It lets a tenant affect others on purpose, so the tenant's trial has no rule for it.": {
        "Namespace": f"{_OWN}allow-databases {_OWN}external-ips {_OWN}mac-addresses {_OWN}mirror-targets"
                     f" {_OWN}tenant-services",
        "Subnet": f"{_OWN}allow-databases-from",
    },
    "A migration sets it. tests/migration/test_safeguards.py has both values.": {"Vpc": f"{_OWN}default-route"},
    "The model has no closed VPC. tests/cluster/test_tenant_boundary.py tries one with each exit.": {
        "Vpc": f"{_OWN}close-cluster {_OWN}open-cidrs",
    },
    "The model has no platform. tests/cluster/test_platform_access.py tries one with each egress mode.": {
        "Vpc": f"{_OWN}platform",
        "Namespace": f"{_OWN}platform {_OWN}host-services",
        "NetworkClass": "spec.platform",
    },
    "It chooses the node, namespace or address of a gateway pod. The model accepts every node.": {
        "IptablesEIP": "spec.macAddress spec.namespace",
        "VpcEgressGateway": "spec.externalIPPool spec.internalIPPool spec.internalIPs spec.nodeSelector"
                            " spec.podAntiAffinity spec.tolerations",
        "VpcNatGateway": "spec.affinity spec.annotations spec.selector spec.tolerations",
    },
    "A client stays with a random backend, so two observations of one state differ.": {
        "RouterLBRule": "spec.sessionAffinity",
        "SwitchLBRule": "spec.sessionAffinity",
    },
    "It needs a further router on a physical network, or a second external network with a way back.": {
        "Subnet": "spec.externalEgressGateway spec.policyRoutingPriority spec.policyRoutingTableID",
        "Vpc": f"{_OVN}vpc_lb spec.extraExternalSubnets spec.staticRoutes.bfdId spec.staticRoutes.ecmpMode",
        "VpcNatGateway": "spec.routes",
    },
    "It changes a gateway pod's rules. The model lacks it, and a trial cannot tell when the pod has applied it.": {
        "IptablesDnatRule": "spec.type",
        "VpcEgressGateway": "spec.policies.ipBlocks spec.trafficPolicy",
        "VpcNatGateway": "spec.internalCIDRs",
    },
}
# fmt: on


def listed_inputs():
    by_kind = (pair for kinds in NOT_GENERATED.values() for pair in kinds.items())
    return {(kind, name) for kind, names in by_kind for name in names.split()}


def stands_for(listed, found):
    """Return whether a listed input is this input, or a field around it."""
    return listed[0] == found[0] and f"{found[1]}.".startswith(f"{listed[1]}.")
