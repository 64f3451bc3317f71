# How the chart treats the values of Kube-OVN's charts that templates do not read directly. templates/_values.tpl applies
# these tables. Each key must also be in values.schema.json.

# A key of Kube-OVN's v2 chart, and the key in values.yaml that it sets.
aliases:
  mtu: networking.pods.mtu  # of Cozystack's copy of the v1 chart
  networking.pods.subnetName: networking.DEFAULT_SUBNET
  networking.pods.enableGatewayChecks: func.CHECK_GATEWAY
  networking.pods.enableLogicalGateways: func.LOGICAL_GATEWAY
  networking.join.subnetName: networking.NODE_SUBNET
  networking.defaultVpcName: networking.DEFAULT_VPC
  networking.enableSsl: networking.ENABLE_SSL
  networking.tlsMinVersion: networking.TLS_MIN_VERSION
  networking.tlsMaxVersion: networking.TLS_MAX_VERSION
  networking.tlsCipherSuites: networking.TLS_CIPHER_SUITES
  networking.kubeOvnTlsRotationInterval: networking.KUBE_OVN_TLS_ROTATION_INTERVAL
  networking.networkType: networking.NETWORK_TYPE
  networking.tunnelType: networking.TUNNEL_TYPE
  networking.excludeIps: networking.EXCLUDE_IPS
  networking.enableEipSnat: networking.ENABLE_EIP_SNAT
  networking.externalGatewayConfigNs: networking.EXTERNAL_GATEWAY_CONFIG_NS
  networking.externalGatewaySwitch: networking.EXTERNAL_GATEWAY_SWITCH
  networking.nodeLocalDnsIp: networking.NODE_LOCAL_DNS_IP
  networking.skipConntrackDstCidrs: networking.SKIP_CONNTRACK_DST_CIDRS
  networking.enableMetrics: networking.ENABLE_METRICS
  networking.vlan.providerName: networking.vlan.PROVIDER_NAME
  networking.vlan.interfaceName: networking.vlan.VLAN_INTERFACE_NAME
  networking.vlan.name: networking.vlan.VLAN_NAME
  networking.vlan.id: networking.vlan.VLAN_ID
  networking.exchangeLinkName: networking.EXCHANGE_LINK_NAME
  networking.enableEcmp: networking.ENABLE_ECMP
  features.enableLoadbalancer: func.ENABLE_LB
  features.enableNetworkPolicies: func.ENABLE_NP
  features.enableExternalVpcs: func.ENABLE_EXTERNAL_VPC
  features.enableHardwareOffload: func.HW_OFFLOAD
  features.enableLoadbalancerService: func.ENABLE_LB_SVC
  features.enableKeepVmIps: func.ENABLE_KEEP_VM_IP
  features.enableSecureServing: func.SECURE_SERVING
  features.enableU2OInterconnections: func.U2O_INTERCONNECTION
  features.enableTproxy: func.ENABLE_TPROXY
  features.enableOvnInterconnections: func.ENABLE_IC
  features.enableOvnIpsec: func.ENABLE_OVN_IPSEC
  features.enableLiveMigrationOptimization: func.ENABLE_LIVE_MIGRATION_OPTIMIZE
  features.enableHostTunnelSrc: func.HOST_TUNNEL_SRC
  features.ENABLE_BIND_LOCAL_IP: func.ENABLE_BIND_LOCAL_IP
  features.LS_DNAT_MOD_DL_DST: func.LS_DNAT_MOD_DL_DST
  features.LS_CT_SKIP_DST_LPORT_IPS: func.LS_CT_SKIP_DST_LPORT_IPS
  features.ENABLE_ANP: func.ENABLE_ANP
  features.ENABLE_DNS_NAME_RESOLVER: func.ENABLE_DNS_NAME_RESOLVER
  features.SET_VXLAN_TX_OFF: func.SET_VXLAN_TX_OFF
  features.OVSDB_CON_TIMEOUT: func.OVSDB_CON_TIMEOUT
  features.OVSDB_INACTIVITY_TIMEOUT: func.OVSDB_INACTIVITY_TIMEOUT
  features.ENABLE_OVN_LB_PREFER_LOCAL: func.ENABLE_OVN_LB_PREFER_LOCAL
  cni.configDirectory: cni_conf.CNI_CONF_DIR
  cni.binaryDirectory: cni_conf.CNI_BIN_DIR
  cni.configPriority: cni_conf.CNI_CONFIG_PRIORITY
  cni.nonPrimaryCNI: cni_conf.NON_PRIMARY_CNI
  networkPolicies.enforcement: func.NP_ENFORCEMENT
  validatingWebhook.enabled: ovnbridge.webhook
  ovsOvn.dpdkHybrid.enabled: HYBRID_DPDK
  ovsOvn.ovsDirectory: OPENVSWITCH_DIR
  ovsOvn.ovsIpsecKeysDirectory: OVN_IPSEC_KEY_DIR
  ovsOvn.ovnDirectory: OVN_DIR
  ovsOvn.ovnRemoteProbeInterval: networking.OVN_REMOTE_PROBE_INTERVAL
  ovsOvn.ovnRemoteOpenflowInterval: networking.OVN_REMOTE_OPENFLOW_INTERVAL
  ovsOvn.updateStrategy.type: ovs-ovn.updateStrategy.type
  controller.leaderElection.leaseDuration: kube-ovn-controller.leaderElection.leaseDuration
  controller.leaderElection.renewDeadline: kube-ovn-controller.leaderElection.renewDeadline
  controller.leaderElection.retryPeriod: kube-ovn-controller.leaderElection.retryPeriod
  central.ovnNorthdProbeInterval: networking.OVN_NORTHD_PROBE_INTERVAL
  central.ovnNorthdNThreads: networking.OVN_NORTHD_N_THREADS
  central.hcp.enabled: ovn-central.hcp.enabled
  central.hcp.namespace: ovn-central.hcp.namespace
  central.hcp.replicas: ovn-central.hcp.replicas
  central.hcp.nbAddress: ovn-central.hcp.nbAddress
  central.hcp.sbAddress: ovn-central.hcp.sbAddress
  central.hcp.service.type: ovn-central.hcp.service.type
  central.hcp.service.nbNodePort: ovn-central.hcp.service.nbNodePort
  central.hcp.service.sbNodePort: ovn-central.hcp.service.sbNodePort
  central.hcp.storage.size: ovn-central.hcp.storage.size
  central.hcp.storage.storageClassName: ovn-central.hcp.storage.storageClassName
  agent.mirroring.enabled: debug.ENABLE_MIRROR
  agent.mirroring.interface: debug.MIRROR_IFACE
  agent.interface: networking.IFACE
  agent.dpdkTunnelInterface: networking.DPDK_TUNNEL_IFACE
  kubelet.directory: kubelet_conf.KUBELET_DIR
  performance.gcInterval: performance.GC_INTERVAL
  performance.inspectInterval: performance.INSPECT_INTERVAL
  performance.ovsVsctlConcurrency: performance.OVS_VSCTL_CONCURRENCY

# The v2 chart has a `v4` and a `v6` key for each of these. They set a key in the sections ipv4, ipv6 and dual_stack.
families:
  networking.pods.cidr: POD_CIDR
  networking.pods.gateways: POD_GATEWAY
  networking.services.cidr: SVC_CIDR
  networking.join.cidr: JOIN_CIDR
  pinger.targets.externalAddresses: PINGER_EXTERNAL_ADDRESS
  pinger.targets.externalDomain: PINGER_EXTERNAL_DOMAIN

# A component's section in the v2 chart, and the section in values.yaml that has its requests and limits.
resources:
  central: ovn-central
  ovsOvn: ovs-ovn
  controller: kube-ovn-controller
  agent: kube-ovn-cni
  monitor: kube-ovn-monitor
  pinger: kube-ovn-pinger
  bgpSpeaker: kube-ovn-speaker

# Flags that a role gets only if the value is set and not empty. A role logs a warning for a flag that has no effect.
flags:
  controller:
    ls-dnat-mod-dl-dst: func.LS_DNAT_MOD_DL_DST
    ls-ct-skip-dst-lport-ips: func.LS_CT_SKIP_DST_LPORT_IPS
    enable-ovn-lb-prefer-local: func.ENABLE_OVN_LB_PREFER_LOCAL
    external-gateway-config-ns: networking.EXTERNAL_GATEWAY_CONFIG_NS
    external-gateway-switch: networking.EXTERNAL_GATEWAY_SWITCH
    leader-elect-lease-duration: kube-ovn-controller.leaderElection.leaseDuration
    leader-elect-renew-deadline: kube-ovn-controller.leaderElection.renewDeadline
    leader-elect-retry-period: kube-ovn-controller.leaderElection.retryPeriod
    gc-interval: performance.GC_INTERVAL
    inspect-interval: performance.INSPECT_INTERVAL
    pprof-port: controller.metrics.port
  cni:
    enable-mirror: debug.ENABLE_MIRROR
    mirror-iface: debug.MIRROR_IFACE
    host-tunnel-src: func.HOST_TUNNEL_SRC
    dpdk-tunnel-iface: networking.DPDK_TUNNEL_IFACE
    mtu: networking.pods.mtu
    kubelet-dir: kubelet_conf.KUBELET_DIR
    ovs-vsctl-concurrency: performance.OVS_VSCTL_CONCURRENCY
    pprof-port: agent.metrics.port
  monitor:
    metrics-port: monitor.metrics.port
  pinger:
    port: pinger.metrics.port

# Values for what ovnbridge lacks, each with Kube-OVN's default. Any other value stops the installation (`fail: true`) or
# produces a warning. `unless` names a mode of templates/_modes.tpl in which the values do have an effect.
unsupported:
  - fail: true
    reason: >-
      the chart does not create this NetworkAttachmentDefinition and its Subnet. Remove the value and create both with kubectl
    defaults: {apiNad.enabled: false}
  - reason: the chart does not create this NetworkAttachmentDefinition and its Subnet
    defaults:
      apiNad.name: ovn-kubernetes-api
      apiNad.provider: &provider "{{ .Values.apiNad.name }}.{{ .Values.namespace }}.ovn"
      apiNad.subnet: {name: ovn-kubernetes-api, protocol: Dual, cidrBlock: "100.100.0.0/16,fd00:100:100::/112"}
  - reason: DPDK nodes run a variant of ovnbridge's image. Set ovnbridge.dpdk.image
    defaults:
      DPDK_VERSION: ""
      DPDK_IMAGE_TAG: v1.16.0-dpdk
      global.images.kubeovn.dpdkRepository: ""
      ovsOvn.dpdkHybrid.image: {}
      ovsOvn.dpdkHybrid.tag: v1.17.0
  - reason: it applies only with `HYBRID_DPDK`
    unless: dpdk
    defaults:
      DPDK_CPU: 1000m
      DPDK_MEMORY: 2Gi
      HUGEPAGE_SIZE_TYPE: hugepages-2Mi
      HUGEPAGES: 1Gi
      ovnbridge.dpdk: {image: "", queues: 1, settings: {}}
      ovsOvn.dpdkHybrid.affinity: {}
      ovsOvn.dpdkHybrid.nodeSelector: {kubernetes.io/os: linux, ovn.kubernetes.io/ovs_dp_type: userspace}
      ovsOvn.dpdkHybrid.resources:
        requests: {cpu: 200m, memory: 200Mi}
        limits: {hugepages-2Mi: 1Gi, cpu: "2", memory: 1000Mi, ephemeral-storage: 1Gi}
  - reason: "it applies only with `installMode: dataPlaneOnly`, and without `hcp.enabled`"
    unless: externalEndpoints
    defaults:
      externalOvnCentral: {nbEndpoint: "", sbEndpoint: "", nbPort: 6641, sbPort: 6642}
  - reason: "it applies only with `installMode: dataPlaneOnly`"
    unless: tenant
    defaults: {ovnbridge.relayPort: 0}
  - reason: it applies only to a release with the databases, and without `hcp.enabled`
    unless: ordinaryServices
    defaults:
      ovn-central.service: {type: ClusterIP, loadBalancerIP: "", externalTrafficPolicy: ""}
  - reason: it applies only with `hcp.enabled`
    unless: hcp
    defaults:
      ovn-central.hcp: &hosted
        enabled: false
        namespace: hcp
        replicas: 3
        nbAddress: ""
        sbAddress: ""
        service: {type: NodePort, nbNodePort: 30641, sbNodePort: 30642}
        storage: {size: 5Gi, storageClassName: ""}
      central.hcp: *hosted
  - reason: "it applies only with `OVN_CENTRAL_MODE: single`"
    unless: volume
    defaults:
      ovn-central.storage: {storageClassName: "", size: 10Gi, accessModes: [ReadWriteOnce], existingClaim: ""}
  - reason: each node with MASTER_NODES_LABEL runs one ovn-central pod and one monitor
    defaults:
      replicaCount: ""
      kube-ovn-monitor.replicas: 1
      monitor.replicas: 1
      monitor.nodeAffinity: {}
      central.nodeAffinity: {}
  - reason: NAT gateways run the one image. Their ConfigMaps turn them off and set the name prefix
    defaults:
      func.ENABLE_NAT_GW: true
      features.enableNatGateways: true
      global.images.kubeovn.vpcRepository: vpc-nat-gateway
      global.images.natgateway: {repository: vpc-nat-gateway, tag: v1.17.0}
      natGw:
        namePrefix: vpc-nat-gw
        image: {repository: docker.io/kubeovn/vpc-nat-gateway, tag: v1.17.0, pullPolicy: IfNotPresent}
        bgpSpeaker:
          image: {repository: docker.io/kubeovn/kube-ovn, tag: v1.17.0, pullPolicy: IfNotPresent}
          apiNadProvider: *provider
  - reason: all components run one image. Set ovnbridge.image and image.pullPolicy
    defaults:
      global.images.kubeovn.support_arm: true
      global.images.kubeovn.thirdparty: true
      agent.image: {}
      bgpSpeaker.image: {}
      central.image: {}
      controller.image: {}
      ic.image: {}
      monitor.image: {}
      ovsOvn.image: {}
      pinger.image: {}
      validatingWebhook.image: {}
  - reason: the names of the chart's objects are fixed
    defaults: {nameOverride: "", fullnameOverride: ""}
  - reason: only the members of `hcp.enabled` need the cluster's DNS domain
    unless: hcp
    defaults: {clusterDomain: cluster.local}
  - reason: a pod interface is a veth pair, unless its attachment asks for another kind
    defaults: {networking.POD_NIC_TYPE: veth-pair, networking.podNicType: veth-pair}
  - reason: ovnbridge sets the inactivity probe of the database servers itself
    defaults: {networking.PROBE_INTERVAL: 180000, ovsOvn.probeInterval: 180000}
  - reason: ovnbridge checks the leaders twice a second, and ovsdb-server compacts its own files
    defaults:
      networking.OVN_LEADER_PROBE_INTERVAL: 5
      networking.ENABLE_COMPACT: false
      networking.enableCompact: false
      central.ovnLeaderProbeInterval: 5
  - reason: the chart has no upgrade hooks
    defaults: {ovsOvn.upgrade: {enabled: true, versionCompatibility: "25.03"}}
  - reason: a node's new Open vSwitch pod starts after the old one has stopped, on one node at a time
    defaults: {ovsOvn.updateStrategy.maxSurge: 1, ovsOvn.updateStrategy.maxUnavailable: 0}
  - reason: ovnbridge loads the openvswitch module if it is not loaded yet, and never unloads it
    defaults: {DISABLE_MODULES_MANAGEMENT: false, ovsOvn.disableModulesManagement: false}
  - reason: the agent installs its built-in CNI configuration in the node's CNI configuration directory
    defaults:
      cni_conf.MOUNT_CNI_CONF_DIR: /etc/cni/net.d
      cni_conf.CNI_CONF_FILE: /kube-ovn/01-kube-ovn.conflist
      cni.mountConfigDirectory: /etc/cni/net.d
      cni.localConfigFile: /kube-ovn/01-kube-ovn.conflist
  - reason: the agent does not install kubectl-ko on nodes. Copy kubectl-ko/kubectl-ko to a directory in your PATH
    defaults:
      cni_conf.LOCAL_BIN_DIR: /usr/local/bin
      cni_conf.MOUNT_LOCAL_BIN_DIR: false
      cni.toolingDirectory: /usr/local/bin
      cni.mountToolingDirectory: false
  - reason: the components write no log files. Use kubectl logs
    defaults: {log_conf.LOG_DIR: /var/log, logging.directory: /var/log}
  - reason: flow records have their own IDs and rates. See docs/guide/flow-records.md
    defaults:
      aclSampling.setID: 142
      aclSampling.localGroupID: 142
      aclSampling.appIDNew: 102
      aclSampling.appIDEstablished: 103
      aclSampling.collectorIDAllow: 1
      aclSampling.collectorIDDefaultDeny: 2
      aclSampling.allowProbabilityPercent: 1
      aclSampling.defaultDenyProbabilityPercent: 100
