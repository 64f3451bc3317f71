# Every key that the chart of release 0.1.0 accepted. The chart must keep accepting each of them.
global:
  registry:
    address: registry.example/network
    imagePullSecrets: []
  images:
    kubeovn: {repository: ovnbridge, tag: '', dpdkRepository: kube-ovn-dpdk, vpcRepository: vpc-nat-gateway, support_arm: true,
      thirdparty: true}
    natgateway: {repository: gateway}
image: {pullPolicy: IfNotPresent}
MASTER_NODES_LABEL: node-role.kubernetes.io/control-plane=
MASTER_NODES: ''
networking:
  NET_STACK: ipv4
  ENABLE_SSL: true
  NETWORK_TYPE: geneve
  TUNNEL_TYPE: geneve
  IFACE: ''
  EXCLUDE_IPS: ''
  vlan: {PROVIDER_NAME: provider, VLAN_INTERFACE_NAME: '', VLAN_NAME: ovn-vlan, VLAN_ID: '100'}
  EXCHANGE_LINK_NAME: false
  ENABLE_EIP_SNAT: true
  DEFAULT_SUBNET: ovn-default
  DEFAULT_VPC: ovn-cluster
  NODE_SUBNET: join
  ENABLE_ECMP: false
  ENABLE_METRICS: true
  NODE_LOCAL_DNS_IP: ''
  SKIP_CONNTRACK_DST_CIDRS: ''
  OVN_NORTHD_PROBE_INTERVAL: 5000
  OVN_NORTHD_N_THREADS: 1
  OVN_REMOTE_PROBE_INTERVAL: 10000
  OVN_REMOTE_OPENFLOW_INTERVAL: 180
  DPDK_TUNNEL_IFACE: br-phy
  POD_NIC_TYPE: veth-pair
  PROBE_INTERVAL: 60000
  OVN_LEADER_PROBE_INTERVAL: 5
  ENABLE_COMPACT: false
func: {ENABLE_LB: true, ENABLE_NP: true, NP_ENFORCEMENT: standard, ENABLE_EXTERNAL_VPC: false, HW_OFFLOAD: false, ENABLE_BIND_LOCAL_IP: true,
  ENABLE_LB_SVC: false, ENABLE_IC: false, SECURE_SERVING: false, ENABLE_TPROXY: false, ENABLE_OVN_IPSEC: false, ENABLE_KEEP_VM_IP: true,
  CHECK_GATEWAY: true, LOGICAL_GATEWAY: false, U2O_INTERCONNECTION: false, ENABLE_ANP: false, ENABLE_DNS_NAME_RESOLVER: false,
  SET_VXLAN_TX_OFF: false, OVSDB_CON_TIMEOUT: 3, OVSDB_INACTIVITY_TIMEOUT: 10, ENABLE_LIVE_MIGRATION_OPTIMIZE: true, LS_DNAT_MOD_DL_DST: true,
  LS_CT_SKIP_DST_LPORT_IPS: true, ENABLE_NAT_GW: false, ENABLE_OVN_LB_PREFER_LOCAL: false}
ipv4: {POD_CIDR: 10.16.0.0/16, POD_GATEWAY: 10.16.0.1, SVC_CIDR: 10.96.0.0/12, JOIN_CIDR: 100.64.0.0/16, PINGER_EXTERNAL_ADDRESS: '',
  PINGER_EXTERNAL_DOMAIN: ''}
ipv6: {POD_CIDR: 'fd00:10:16::/112', POD_GATEWAY: 'fd00:10:16::1', SVC_CIDR: 'fd00:10:96::/112', JOIN_CIDR: 'fd00:100:64::/112',
  PINGER_EXTERNAL_ADDRESS: '', PINGER_EXTERNAL_DOMAIN: ''}
dual_stack: {POD_CIDR: '10.16.0.0/16,fd00:10:16::/112', POD_GATEWAY: '10.16.0.1,fd00:10:16::1', SVC_CIDR: '10.96.0.0/12,fd00:10:96::/112',
  JOIN_CIDR: '100.64.0.0/16,fd00:100:64::/112', PINGER_EXTERNAL_ADDRESS: '', PINGER_EXTERNAL_DOMAIN: ''}
cni_conf: {CNI_CONFIG_PRIORITY: '01', CNI_CONF_DIR: /etc/cni/net.d, CNI_BIN_DIR: /opt/cni/bin, NON_PRIMARY_CNI: false, MOUNT_CNI_CONF_DIR: /etc/cni/net.d,
  CNI_CONF_FILE: /etc/other.conflist, LOCAL_BIN_DIR: /opt/bin, MOUNT_LOCAL_BIN_DIR: false}
OPENVSWITCH_DIR: /etc/origin/openvswitch
OVN_DIR: /etc/origin/ovn
OVN_IPSEC_KEY_DIR: /etc/origin/ovs_ipsec_keys
ovnbridge:
  controllers: 0
  databases: cluster
  datapath: system
  tunnelInterface: ''
  tenancy: strict
  portSecurity: true
  nodeRestriction: true
  kubeProxyReplacement: false
  apiServer: {host: '', port: 6443}
  webhook: true
  monitor: true
  pinger: true
  speaker: []
ovn-central:
  requests: {cpu: 100m, memory: 100Mi}
  limits: {memory: 4Gi}
ovs-ovn:
  requests: {cpu: 50m, memory: 50Mi}
  limits: {memory: 1000Mi}
kube-ovn-controller:
  requests: {cpu: 200m, memory: 200Mi}
  limits: {memory: 1Gi}
kube-ovn-cni:
  requests: {cpu: 100m, memory: 100Mi}
  limits: {memory: 1Gi}
kube-ovn-monitor:
  requests: {cpu: 50m, memory: 50Mi}
  limits: {memory: 200Mi}
kube-ovn-pinger:
  requests: {cpu: 50m, memory: 50Mi}
  limits: {memory: 400Mi}
kube-ovn-speaker:
  requests: {cpu: 50m, memory: 100Mi}
  limits: {memory: 1Gi}
namespace: kube-system
performance: {GC_INTERVAL: 60, INSPECT_INTERVAL: 10, OVS_VSCTL_CONCURRENCY: 50}
debug: {ENABLE_MIRROR: false, MIRROR_IFACE: mirror0}
kubelet_conf: {KUBELET_DIR: /var/lib/kubelet}
log_conf: {LOG_DIR: /var/log}
DISABLE_MODULES_MANAGEMENT: true
nameOverride: ''
fullnameOverride: ''
DPDK: false
DPDK_VERSION: '19.11'
HYBRID_DPDK: false
HUGEPAGE_SIZE_TYPE: hugepages-1Gi
HUGEPAGES: 2Gi
DPDK_IMAGE_TAG: dpdk
DPDK_CPU: '2'
DPDK_MEMORY: 4Gi
replicaCount: 3
