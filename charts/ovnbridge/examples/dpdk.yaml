# DPDK on the nodes with the label ovn.kubernetes.io/ovs_dp_type=userspace, with PMD threads on the cores 2 and 3.
# See docs/guide/dpdk.md
HYBRID_DPDK: true
HUGEPAGES: 2Gi
DPDK_CPU: "2"
ovnbridge:
  dpdk:
    queues: 2
    settings: {pmd-cpu-mask: "0xc"}
