"""The group, version and plural of each Kubernetes API resource that ovnbridge uses."""

from __future__ import annotations

import msgspec


class Resource(msgspec.Struct, frozen=True, gc=False):
    """One kind as the API server serves it.

    `group` is "" for the core group. `plural` is the path segment.
    """

    group: str
    version: str
    plural: str
    kind: str
    namespaced: bool

    @property
    def api_version(self) -> str:
        """The object's `apiVersion` field."""
        return f"{self.group}/{self.version}" if self.group else self.version

    def path(self, namespace: str = "", name: str = "", subresource: str = "") -> str:
        """Return the URL path of the collection, of one object, or of its subresource.

        For a namespaced resource, an empty namespace selects all namespaces.
        """
        parts = ["/apis", self.group, self.version] if self.group else ["/api", self.version]
        if namespace and self.namespaced:
            parts += ["namespaces", namespace]
        parts.append(self.plural)
        if name:
            parts.append(name)
        if subresource:
            parts.append(subresource)
        return "/".join(parts)


POD = Resource("", "v1", "pods", "Pod", True)
NODE = Resource("", "v1", "nodes", "Node", False)
NAMESPACE = Resource("", "v1", "namespaces", "Namespace", False)
SERVICE = Resource("", "v1", "services", "Service", True)
ENDPOINTS = Resource("", "v1", "endpoints", "Endpoints", True)
EVENT = Resource("", "v1", "events", "Event", True)
CONFIG_MAP = Resource("", "v1", "configmaps", "ConfigMap", True)
ENDPOINT_SLICE = Resource("discovery.k8s.io", "v1", "endpointslices", "EndpointSlice", True)
NETWORK_POLICY = Resource("networking.k8s.io", "v1", "networkpolicies", "NetworkPolicy", True)
ADMIN_NETWORK_POLICY = Resource(
    "policy.networking.k8s.io", "v1alpha1", "adminnetworkpolicies", "AdminNetworkPolicy", False
)
BASELINE_ADMIN_NETWORK_POLICY = Resource(
    "policy.networking.k8s.io", "v1alpha1", "baselineadminnetworkpolicies", "BaselineAdminNetworkPolicy", False
)
CLUSTER_NETWORK_POLICY = Resource(
    "policy.networking.k8s.io", "v1alpha2", "clusternetworkpolicies", "ClusterNetworkPolicy", False
)
OTHER_VERSIONS = {
    CLUSTER_NETWORK_POLICY.path(): msgspec.structs.replace(CLUSTER_NETWORK_POLICY, version="v1beta1").path()
}
"""Alternative collection paths for kinds that a cluster may serve in another version with the same fields."""
SERVICE_CIDR = Resource("networking.k8s.io", "v1", "servicecidrs", "ServiceCIDR", False)
LEASE = Resource("coordination.k8s.io", "v1", "leases", "Lease", True)
DEPLOYMENT = Resource("apps", "v1", "deployments", "Deployment", True)
REPLICA_SET = Resource("apps", "v1", "replicasets", "ReplicaSet", True)
STATEFUL_SET = Resource("apps", "v1", "statefulsets", "StatefulSet", True)
DAEMON_SET = Resource("apps", "v1", "daemonsets", "DaemonSet", True)
JOB = Resource("batch", "v1", "jobs", "Job", True)
CRON_JOB = Resource("batch", "v1", "cronjobs", "CronJob", True)
SERVICE_ACCOUNT = Resource("", "v1", "serviceaccounts", "ServiceAccount", True)
CUSTOM_RESOURCE_DEFINITION = Resource(
    "apiextensions.k8s.io", "v1", "customresourcedefinitions", "CustomResourceDefinition", False
)
NETWORK_ATTACHMENT_DEFINITION = Resource(
    "k8s.cni.cncf.io", "v1", "network-attachment-definitions", "NetworkAttachmentDefinition", True
)
VIRTUAL_MACHINE = Resource("kubevirt.io", "v1", "virtualmachines", "VirtualMachine", True)
VIRTUAL_MACHINE_INSTANCE = Resource("kubevirt.io", "v1", "virtualmachineinstances", "VirtualMachineInstance", True)

VPC = Resource("kubeovn.io", "v1", "vpcs", "Vpc", False)
SUBNET = Resource("kubeovn.io", "v1", "subnets", "Subnet", False)
IP = Resource("kubeovn.io", "v1", "ips", "IP", False)
DNS_NAME_RESOLVER = Resource("kubeovn.io", "v1", "dnsnameresolvers", "DNSNameResolver", False)
SECURITY_GROUP = Resource("kubeovn.io", "v1", "security-groups", "SecurityGroup", False)
VLAN = Resource("kubeovn.io", "v1", "vlans", "Vlan", False)
PROVIDER_NETWORK = Resource("kubeovn.io", "v1", "provider-networks", "ProviderNetwork", False)
OVN_EIP = Resource("kubeovn.io", "v1", "ovn-eips", "OvnEip", False)
OVN_FIP = Resource("kubeovn.io", "v1", "ovn-fips", "OvnFip", False)
OVN_SNAT_RULE = Resource("kubeovn.io", "v1", "ovn-snat-rules", "OvnSnatRule", False)
OVN_DNAT_RULE = Resource("kubeovn.io", "v1", "ovn-dnat-rules", "OvnDnatRule", False)
IPTABLES_EIP = Resource("kubeovn.io", "v1", "iptables-eips", "IptablesEIP", False)
IPTABLES_FIP_RULE = Resource("kubeovn.io", "v1", "iptables-fip-rules", "IptablesFIPRule", False)
IPTABLES_DNAT_RULE = Resource("kubeovn.io", "v1", "iptables-dnat-rules", "IptablesDnatRule", False)
IPTABLES_SNAT_RULE = Resource("kubeovn.io", "v1", "iptables-snat-rules", "IptablesSnatRule", False)
VPC_NAT_GATEWAY = Resource("kubeovn.io", "v1", "vpc-nat-gateways", "VpcNatGateway", False)
QOS_POLICY = Resource("kubeovn.io", "v1", "qos-policies", "QoSPolicy", False)
IP_POOL = Resource("kubeovn.io", "v1", "ippools", "IPPool", False)
VIP = Resource("kubeovn.io", "v1", "vips", "Vip", False)
SWITCH_LB_RULE = Resource("kubeovn.io", "v1", "switch-lb-rules", "SwitchLBRule", False)
ROUTER_LB_RULE = Resource("kubeovn.io", "v1", "router-lb-rules", "RouterLBRule", False)
VPC_EGRESS_GATEWAY = Resource("kubeovn.io", "v1", "vpc-egress-gateways", "VpcEgressGateway", True)
BGP_CONF = Resource("kubeovn.io", "v1", "bgp-confs", "BgpConf", False)
EVPN_CONF = Resource("kubeovn.io", "v1", "evpn-confs", "EvpnConf", False)
VPC_DNS = Resource("kubeovn.io", "v1", "vpc-dnses", "VpcDns", False)

NODE_MESSAGE = Resource("ovnbridge.io", "v1alpha1", "nodemessages", "NodeMessage", False)
NETWORK_CLASS = Resource("ovnbridge.io", "v1alpha1", "networkclasses", "NetworkClass", False)
TENANT_NETWORK = Resource("ovnbridge.io", "v1alpha1", "tenantnetworks", "TenantNetwork", True)
PUBLIC_ADDRESS = Resource("ovnbridge.io", "v1alpha1", "publicaddresses", "PublicAddress", True)
TENANT_VPN = Resource("ovnbridge.io", "v1alpha1", "tenantvpns", "TenantVPN", True)
