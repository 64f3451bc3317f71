# The keys are those of Kube-OVN's v1 chart. Settings that only ovnbridge has are under `ovnbridge`. The chart also accepts
# the other keys of Kube-OVN's v1 and v2 charts, and rejects unknown keys.
# `make references` generates docs/reference/chart-values.md from the comment beside or above each value.
global:
  registry:
    address: localhost/ovnbridge  # The image's registry. `make image` uses this name, and no registry serves it.
    imagePullSecrets: []  # Names of Secrets, or objects with a `name`.
  images:
    kubeovn:
      repository: ovnbridge  # The image of all components.
      tag: ""  # The image's tag. Empty means the chart's appVersion.

image:
  pullPolicy: IfNotPresent  # The pull policy of all containers.

# `full` installs everything. `controlPlaneOnly` installs only OVN's databases, in a management cluster, and
# `dataPlaneOnly` the rest, in a tenant cluster. See docs/install/hosted.md
installMode: full
OVN_CENTRAL_MODE: cluster  # `single` runs one database server without Raft, on the volume `ovn-central.storage`.
externalOvnCentral:
  nbEndpoint: ""  # With `dataPlaneOnly`, the address or host name of NB.
  sbEndpoint: ""  # With `dataPlaneOnly`, the address or host name of SB.
  nbPort: 6641  # The port of NB at that address.
  sbPort: 6642  # The port of SB at that address.

# The nodes with this label run OVN's databases and the controller. `key` and `key=` match any value. A node joins the
# Raft clusters when it gets the label, and leaves them when it is deleted.
MASTER_NODES_LABEL: node-role.kubernetes.io/control-plane=
MASTER_NODES: ""  # A fixed, comma-separated list of the database nodes' addresses, in place of discovery by the label.

networking:
  NET_STACK: ipv4  # `ipv4`, `ipv6` or `dual_stack`. The section of that name has the CIDRs.
  ENABLE_SSL: true  # TLS for OVN's databases, with a certificate for each node. See docs/operations/security.md
  NETWORK_TYPE: geneve  # `geneve`, or `vlan` to make the default subnet an underlay subnet.
  TUNNEL_TYPE: geneve  # `geneve` or `vxlan`.
  IFACE: ""  # Names or patterns of the tunnel interface. Empty means the interface with the node's address.
  EXCLUDE_IPS: ""  # `excludeIps` of the default subnet.
  vlan:
    PROVIDER_NAME: provider  # With `NETWORK_TYPE: vlan`, the name of the default ProviderNetwork.
    VLAN_INTERFACE_NAME: ""  # The NIC of the default ProviderNetwork.
    VLAN_NAME: ovn-vlan  # The name of the default Vlan.
    VLAN_ID: "100"  # The tag of the default Vlan. 0 means untagged.
  EXCHANGE_LINK_NAME: false  # `exchangeLinkName` of the default ProviderNetwork.
  ENABLE_EIP_SNAT: true  # Sets the controller's flag `--enable-eip-snat`.
  DEFAULT_SUBNET: ovn-default  # The name of the default subnet.
  DEFAULT_VPC: ovn-cluster  # The name of the default VPC.
  NODE_SUBNET: join  # The name of the subnet that connects nodes to the default VPC.
  ENABLE_ECMP: false  # Sets the controller's flag `--enable-ecmp`.
  ENABLE_METRICS: true  # Serve `/metrics`.
  NODE_LOCAL_DNS_IP: ""  # Addresses of a DNS cache on each node.
  SKIP_CONNTRACK_DST_CIDRS: ""  # Needs Kube-OVN's patched OVN. See docs/reference/unsupported.md
  OVN_NORTHD_PROBE_INTERVAL: 5000  # The inactivity probe of ovn-northd's database connections, in ms.
  OVN_NORTHD_N_THREADS: 1  # Threads of ovn-northd.
  OVN_REMOTE_PROBE_INTERVAL: 10000  # The inactivity probe of ovn-controller's connection to SB, in ms.
  OVN_REMOTE_OPENFLOW_INTERVAL: 180  # The inactivity probe of ovn-controller's OpenFlow connection, in seconds.

func:
  ENABLE_LB: auto  # Implement Services with OVN's load balancers: `true`, `false`, or `auto`, which is off only with ovnbridge.cniChaining.
  ENABLE_NP: true  # Enforce NetworkPolicies.
  NP_ENFORCEMENT: standard  # `standard`, or `lax` to deny only TCP, UDP and SCTP.
  ENABLE_EXTERNAL_VPC: false  # Create a Vpc for each router of another program. See docs/guide/openstack.md
  HW_OFFLOAD: false  # Sets `hw-offload` of Open vSwitch.
  ENABLE_BIND_LOCAL_IP: true  # Databases and metrics listen only on the node's address.
  ENABLE_LB_SVC: false  # Run a pod as the load balancer of an annotated Service. See docs/guide/load-balancers.md
  ENABLE_IC: false  # Connect to other clusters. See docs/guide/interconnection.md
  SECURE_SERVING: false  # Serve metrics over TLS, to clients that RBAC authorizes. See docs/operations/security.md
  ENABLE_TPROXY: false  # Relay the kubelet's probes into custom VPCs.
  ENABLE_OVN_IPSEC: false  # Encrypt the tunnels between nodes. See docs/operations/encrypted-tunnels.md
  ENABLE_KEEP_VM_IP: true  # A KubeVirt virtual machine keeps its address across its pods.
  CHECK_GATEWAY: true  # A pod of the default subnet starts only when its gateway answers.
  LOGICAL_GATEWAY: false  # `logicalGateway` of the default subnet.
  U2O_INTERCONNECTION: false  # `u2oInterconnection` of the default subnet.
  ENABLE_ANP: false  # Enforce cluster-wide policies. See docs/reference/policies.md
  # Sets the controller's flag `--enable-dns-name-resolver`, for domain names in cluster-wide policies.
  ENABLE_DNS_NAME_RESOLVER: false
  SET_VXLAN_TX_OFF: false  # Turn off transmit checksum offload on the VXLAN interface.
  OVSDB_CON_TIMEOUT: 3  # The controller's timeout for connecting to a database, in seconds.
  OVSDB_INACTIVITY_TIMEOUT: 10  # The inactivity probe of the controller's database connections, in seconds.
  ENABLE_LIVE_MIGRATION_OPTIMIZE: true  # OVN prepares a virtual machine's ports on the target node of a migration.

ipv4:
  POD_CIDR: 10.16.0.0/16  # The default subnet.
  POD_GATEWAY: 10.16.0.1  # The gateway of the default subnet.
  SVC_CIDR: 10.96.0.0/12  # The API server's Service CIDR.
  JOIN_CIDR: 100.64.0.0/16  # The join subnet.
ipv6:
  POD_CIDR: fd00:10:16::/112  # The default subnet.
  POD_GATEWAY: fd00:10:16::1  # The gateway of the default subnet.
  SVC_CIDR: fd00:10:96::/112  # The API server's Service CIDR.
  JOIN_CIDR: fd00:100:64::/112  # The join subnet.
dual_stack:
  POD_CIDR: 10.16.0.0/16,fd00:10:16::/112  # The default subnet.
  POD_GATEWAY: 10.16.0.1,fd00:10:16::1  # The gateway of the default subnet.
  SVC_CIDR: 10.96.0.0/12,fd00:10:96::/112  # The API server's Service CIDR.
  JOIN_CIDR: 100.64.0.0/16,fd00:100:64::/112  # The join subnet.

cni_conf:
  CNI_CONFIG_PRIORITY: "01"  # The prefix of the CNI configuration file's name.
  CNI_CONF_DIR: /etc/cni/net.d  # The nodes' directory of CNI configurations.
  CNI_BIN_DIR: /opt/cni/bin  # The nodes' directory of CNI plug-ins.
  NON_PRIMARY_CNI: false  # Provide only secondary interfaces, beside another CNI. See docs/guide/multus.md

# Run Open vSwitch with DPDK on the nodes with the label `ovn.kubernetes.io/ovs_dp_type=userspace`. See docs/guide/dpdk.md
HYBRID_DPDK: false
HUGEPAGE_SIZE_TYPE: hugepages-2Mi  # The resource of its hugepages: `hugepages-2Mi` or `hugepages-1Gi`.
HUGEPAGES: 1Gi  # The hugepages that it requests. `"0"` requests none.
DPDK_CPU: 1000m  # The CPU that it requests. Each PMD thread uses a whole core.
DPDK_MEMORY: 2Gi  # The limit of its other memory.

OPENVSWITCH_DIR: /etc/origin/openvswitch  # The nodes' directory for Open vSwitch's database.
OVN_DIR: /etc/origin/ovn  # The nodes' directory for OVN's databases.
OVN_IPSEC_KEY_DIR: /etc/origin/ovs_ipsec_keys  # The nodes' directory for IPsec keys.

ovnbridge:
  image: ""  # A complete image reference. It overrides the image keys under `global`.
  # Identifies the image's Open vSwitch, so that an upgrade restarts it only after a change. `make image` writes the
  # value to build/image/values.yaml. See docs/install/upgrade.md
  switchBuild: ""
  nodeSelector: {}  # The labels of the nodes that get the DaemonSets. Other nodes have no pod network from ovnbridge.
  tolerations: []  # Additional tolerations of the Deployments. The DaemonSets tolerate all taints.
  # Controller replicas, of which one leads. Each needs a node with MASTER_NODES_LABEL. 0 means one for each such node
  # when Helm runs, at most 3. `helm template` then renders 1.
  controllers: 0
  # `cluster` runs a Raft member on each node with MASTER_NODES_LABEL, even if there is only one. `single` runs one
  # server without Raft.
  databases: cluster
  # `standard` runs ovn-central as a DaemonSet with a container for each daemon. `kube-ovn` runs a Deployment with one
  # container and a fixed list of members, for programs that expect that. See docs/operations/databases.md
  centralLayout: standard
  # `kube-ovn` gives the containers of the controller, the agent, the monitor, the webhook and the speaker the names
  # that they have in Kube-OVN, for scripts that use `kubectl logs -c` or `exec -c`.
  containerNames: standard
  # Further flags of a role, for those that no value sets. See docs/reference/flags.md
  extraArgs: {controller: [], cni: [], pinger: []}
  # With `dataPlaneOnly` and TLS, the port at which nodes reach SB's relay. 0 means 16642 if SB's port is 6642, and
  # otherwise SB's port plus one.
  relayPort: 0
  # `system` is the kernel datapath, which needs the module openvswitch. `netdev` is the userspace datapath.
  datapath: system
  # With `netdev`, the interface that joins the bridge `br-phy`. Use one that does not have the node's own address.
  tunnelInterface: ""
  # `on`, `off`, or `auto`, which turns the setting on after a test of the real path. The first lets the NIC segment tunnel
  # packets. See docs/operations/tunnel.md
  tunnelOffload: auto
  tunnelNotrack: auto  # The same for exempting the node's tunnel packets from conntrack.
  dpdk:
    image: ""  # The image of `make image VARIANT=dpdk`. Empty means the ordinary image with `-dpdk` after its tag.
    queues: 1  # The receive queues of each DPDK NIC.
    # Entries of Open vSwitch's `other_config` on each DPDK node, such as `{pmd-cpu-mask: "0x6"}`. A node's `config.cfg`
    # overrides them.
    settings: {}
  # `strict` limits pods and Services to what their namespace is entitled to. `open` lets them request any subnet or
  # address, as in Kube-OVN. See docs/operations/tenancy.md
  tenancy: strict
  closedCIDRs: []  # Further CIDRs that no tenant network reaches, such as the nodes' subnet on Google Cloud.
  portSecurity: true  # A pod can send only from its own addresses.
  # `all` records each new connection and each drop, and `policies` only those that a policy decides. `none` records
  # nothing. See docs/guide/flow-records.md
  flowRecords: none
  flowExport:
    stdout: false  # The agents write their flow records to standard output. See docs/guide/flow-export.md
    directory: ""  # A directory of each node, to which its agent writes flow records.
    fileMiB: 100  # The size at which an agent rotates its file.
    files: 10  # The number of files that an agent keeps.
    otlp: ""  # The URL of an OTLP/HTTP receiver, to which the agents send flow records.
    otlpCompression: gzip  # `none` sends the records uncompressed.
    otlpCASecret: ""  # A Secret whose `ca.crt` verifies the receiver, in place of the public CAs.
    otlpClientSecret: ""  # A TLS Secret with the agents' client certificate for the receiver.
    traffic: application  # `all` also exports kubelet probes and ovnbridge's own checks.
  # A ClusterIssuer of cert-manager that signs the IPsec certificates. See docs/operations/encrypted-tunnels.md
  ipsecIssuer: ""
  # `large` writes rows that cost OVN less, and `standard` writes Kube-OVN's. `auto` is `large` in a new cluster, and keeps
  # an existing cluster's layout. See docs/operations/sizing.md
  nbLayout: auto
  ovnController:
    logicalFlowCache: false  # ovn-controller caches parsed logical flows. The cache takes a third of its memory.
    monitorAll: true  # ovn-controller reads all of SB, which relieves SB. Without it, a node reads only the VPCs of its pods.
    trimTimeoutSeconds: 30  # With the cache, the idle time after which ovn-controller returns free memory.
  nodeRestriction: true  # An agent can update only its own Node, and a database member only the leader labels.
  grantRestriction: true  # Only a user who may update Subnets can change a Namespace's labels and annotations of `ovnbridge.io`.
  # The agent implements Services on its node, in place of kube-proxy. It needs `apiServer.host`.
  kubeProxyReplacement: false
  # `cilium` runs Cilium's plug-in after ovnbridge's. It overrides func.ENABLE_NP, because Cilium then enforces
  # the policies. See docs/guide/cilium.md
  cniChaining: ""
  # The API server's address for pods in the host network, which cannot use its Service without kube-proxy. The pinger
  # always uses the Service.
  apiServer: {host: "", port: 6443}
  webhook: true  # Run the admission webhook.
  webhookPort: 10664  # The webhook's port on its node.
  console: false  # Run the web console. See docs/guide/console.md
  consolePort: 10668  # The console's port on its node.
  consoleSecret: ""  # A TLS Secret with the console's certificate. Without one, the certificate is self-signed.
  verifyArgs: []  # Arguments of `ovnbridge verify` for `helm test`, such as [--class=standard].
  monitor: true  # Export metrics of OVN's databases and of ovn-northd, on port 10661.
  pinger: true  # Check connectivity from each node, and export the results on port 8080.
  # The labels by which your Prometheus selects ServiceMonitors and PrometheusRules. Empty means those that the cluster's
  # Prometheus objects ask for when Helm runs, or else `release: kube-prometheus-stack`.
  prometheusLabels: {}
  connectionChecks: false  # Each agent answers probes on TCP 8100 and UDP 8101. See docs/guide/monitoring.md
  # Run the databases that interconnected clusters share, in one of them. See docs/guide/interconnection.md
  icServer: false
  icTransitSwitches: 3  # The transit switches that `icServer` maintains, which share the load. 0 leaves them to you.
  # Flags of the BGP speaker, such as `[--cluster-as=65000, --neighbor-as=65001, --neighbor-address=192.0.2.1]`. With
  # flags, the speaker runs on the nodes with the label `ovn.kubernetes.io/bgp=true`.
  speaker: []

ovn-central:
  requests: {cpu: 50m, memory: 100Mi}  # Requests of each container.
  limits: {memory: 4Gi}  # Limits of each container.
  storage:
    storageClassName: ""  # With `OVN_CENTRAL_MODE: single`, the class of the claim. Empty means the default class.
    size: 10Gi  # The size of the claim.
    accessModes: [ReadWriteOnce]  # The access modes of the claim.
    existingClaim: ""  # A claim of your own, in place of `ovn-central-data`.
  service:
    type: ClusterIP  # The type of the Services `ovn-nb` and `ovn-sb`.
    loadBalancerIP: ""  # With `LoadBalancer`, one address for both Services.
    externalTrafficPolicy: ""  # With `LoadBalancer` or `NodePort`, the policy of both Services.
  hcp:
    enabled: false  # With `controlPlaneOnly`, run the Raft members as a StatefulSet in the pod network.
    namespace: hcp  # The existing namespace of that StatefulSet.
    replicas: 3  # The number of members.
    nbAddress: ""  # With `dataPlaneOnly`, the remotes of NB, such as `ssl:ovn.example.com:30641`.
    sbAddress: ""  # With `dataPlaneOnly`, the remotes of SB. They must have the same port.
    service:
      type: NodePort  # The type of the Services `ovn-nb` and `ovn-sb`.
      nbNodePort: 30641  # The node port of NB.
      sbNodePort: 30642  # The node port of SB. With TLS, its relay has the next port.
    storage:
      size: 5Gi  # The size of each member's claim.
      storageClassName: ""  # The class of the claims. Empty means the default class.
ovs-ovn:
  requests: {cpu: 50m, memory: 50Mi}  # Requests of each container.
  limits: {memory: 1000Mi}  # Limits of each container.
kube-ovn-controller:
  requests: {cpu: 100m, memory: 200Mi}  # Requests of each container.
  limits: {memory: 1Gi}  # Limits of each container.
kube-ovn-cni:
  requests: {cpu: 75m, memory: 100Mi}  # Requests of each container.
  limits: {memory: 1Gi}  # Limits of each container.
kube-ovn-monitor:
  requests: {cpu: 10m, memory: 50Mi}  # Requests of each container.
  limits: {memory: 200Mi}  # Limits of each container.
kube-ovn-pinger:
  requests: {cpu: 10m, memory: 50Mi}  # Requests of each container.
  limits: {memory: 400Mi}  # Limits of each container.
kube-ovn-speaker:
  requests: {cpu: 50m, memory: 100Mi}  # Requests of each container.
  limits: {memory: 1Gi}  # Limits of each container.
