# For up to 50,000 pods on 500 nodes. docs/operations/sizing.md has the memory that other sizes need.
ovnbridge: {nbLayout: large}
networking:
  # A daemon that loads the whole database answers no probe meanwhile.
  OVN_NORTHD_PROBE_INTERVAL: 60000
  OVN_REMOTE_PROBE_INTERVAL: 180000
ovn-central:
  requests: {cpu: "1", memory: 2Gi}
  limits: {memory: 8Gi}
ovs-ovn:
  requests: {cpu: 200m, memory: 1Gi}
  limits: {memory: 4Gi}
kube-ovn-controller:
  requests: {cpu: 500m, memory: 1Gi}
  limits: {memory: 2Gi}
kube-ovn-monitor:
  limits: {memory: 1Gi}
