# Keys and their meaning are those of Kube-OVN's chart; what only ovnbridge has is under `ovnbridge`. Keys of Kube-OVN's that
# have no meaning here are accepted; values.schema.json lists them, and refuses all others.
global:
  registry:
    address: docker.io/ovnbridge
    imagePullSecrets: []
  images:
    kubeovn:  # the one image, for all roles
      repository: ovnbridge
      tag: ""  # the chart's appVersion

image:
  pullPolicy: IfNotPresent

# Where OVN's databases run, and ovnbridge's controller: on the nodes with this label. They are found by it, so a new
# control-plane node becomes a member by itself, and one that is deleted is removed.
MASTER_NODES_LABEL: node-role.kubernetes.io/control-plane=
# Their addresses, comma separated, when they are not to be found by the label.
MASTER_NODES: ""

networking:
  NET_STACK: ipv4  # ipv4, ipv6 or dual_stack: which of the sections below counts
  ENABLE_SSL: true  # TLS towards OVN's databases, and a certificate for each node: docs/security.md
  NETWORK_TYPE: geneve  # or vlan: the default subnet is an underlay
  TUNNEL_TYPE: geneve
  IFACE: ""  # where tunnels end: names or patterns; the interface with the node's address when empty
  EXCLUDE_IPS: ""
  vlan:
    PROVIDER_NAME: provider
    VLAN_INTERFACE_NAME: ""
    VLAN_NAME: ovn-vlan
    VLAN_ID: "100"
  EXCHANGE_LINK_NAME: false
  ENABLE_EIP_SNAT: true
  DEFAULT_SUBNET: ovn-default
  DEFAULT_VPC: ovn-cluster
  NODE_SUBNET: join
  ENABLE_ECMP: false
  ENABLE_METRICS: true
  NODE_LOCAL_DNS_IP: ""
  SKIP_CONNTRACK_DST_CIDRS: ""
  OVN_NORTHD_PROBE_INTERVAL: 5000
  OVN_NORTHD_N_THREADS: 1
  OVN_REMOTE_PROBE_INTERVAL: 10000
  OVN_REMOTE_OPENFLOW_INTERVAL: 180

func:
  ENABLE_LB: true
  ENABLE_NP: true
  NP_ENFORCEMENT: standard
  ENABLE_EXTERNAL_VPC: false
  HW_OFFLOAD: false
  ENABLE_BIND_LOCAL_IP: true  # databases and metrics listen on the node's address only
  ENABLE_LB_SVC: false
  ENABLE_IC: false  # join other clusters: docs/interconnection.md
  SECURE_SERVING: false  # metrics by TLS, to whom Kubernetes lets read them; docs/security.md
  ENABLE_TPROXY: false  # kubelets' probes into custom VPCs
  ENABLE_OVN_IPSEC: false  # encrypt what nodes send each other through tunnels: docs/security.md
  ENABLE_KEEP_VM_IP: true
  CHECK_GATEWAY: true
  LOGICAL_GATEWAY: false
  U2O_INTERCONNECTION: false
  ENABLE_ANP: false
  ENABLE_DNS_NAME_RESOLVER: false
  SET_VXLAN_TX_OFF: false
  OVSDB_CON_TIMEOUT: 3
  OVSDB_INACTIVITY_TIMEOUT: 10
  ENABLE_LIVE_MIGRATION_OPTIMIZE: true

ipv4:
  POD_CIDR: 10.16.0.0/16
  POD_GATEWAY: 10.16.0.1
  SVC_CIDR: 10.96.0.0/12
  JOIN_CIDR: 100.64.0.0/16
ipv6:
  POD_CIDR: fd00:10:16::/112
  POD_GATEWAY: fd00:10:16::1
  SVC_CIDR: fd00:10:96::/112
  JOIN_CIDR: fd00:100:64::/112
dual_stack:
  POD_CIDR: 10.16.0.0/16,fd00:10:16::/112
  POD_GATEWAY: 10.16.0.1,fd00:10:16::1
  SVC_CIDR: 10.96.0.0/12,fd00:10:96::/112
  JOIN_CIDR: 100.64.0.0/16,fd00:100:64::/112

cni_conf:
  CNI_CONFIG_PRIORITY: "01"
  CNI_CONF_DIR: /etc/cni/net.d
  CNI_BIN_DIR: /opt/cni/bin
  NON_PRIMARY_CNI: false

# Directories of the nodes.
OPENVSWITCH_DIR: /etc/origin/openvswitch
OVN_DIR: /etc/origin/ovn
OVN_IPSEC_KEY_DIR: /etc/origin/ovs_ipsec_keys

ovnbridge:
  # One works, the others are ready to take over at once; each needs a node with MASTER_NODES_LABEL. 0: as many as there
  # are such nodes when Helm installs, at most 3; with `helm template` and kubectl, one.
  controllers: 0
  databases: cluster  # of all nodes with MASTER_NODES_LABEL, also if it is only one; or single: one server without raft
  # system: Open vSwitch in the kernel, which needs its module. netdev: in a process; then tunnelInterface, which should
  # not be the one that the node itself lives on, becomes part of the bridge br-phy.
  datapath: system
  tunnelInterface: ""
  # What pods may choose by annotations: strict, what their namespace is entitled to; or open, everything, as in Kube-OVN,
  # whose tenants may rely on it. docs/security.md says what that is.
  tenancy: strict
  portSecurity: true  # a pod sends from its own addresses only
  nodeRestriction: true  # a node's agent writes to its own Node only; needs Kubernetes 1.30
  # Serve Services on nodes too, in place of kube-proxy. Then nodes need another way to the API server: its address, without
  # a Service. Ask for it where there is no kube-proxy yet when this is installed.
  kubeProxyReplacement: false
  apiServer: {host: "", port: 6443}
  webhook: true  # says what is wrong with an object before it is stored
  monitor: true  # metrics of OVN's databases and of northd, beside them, at port 10661
  pinger: true  # on each node: what the network is like from there, at port 8080
  # Flags of the BGP speaker, which then runs on the nodes with the label ovn.kubernetes.io/bgp=true; none: no speaker.
  speaker: []  # [--cluster-as=65000, --neighbor-as=65001, --neighbor-address=192.0.2.1]

# Of each of their containers.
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
