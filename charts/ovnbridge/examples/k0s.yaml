# k0s with `spec.network.provider: custom`. Its controllers are not nodes by default. See docs/install/distributions.md.
MASTER_NODES_LABEL: kube-ovn/role=master
ipv4:
  POD_CIDR: 10.244.0.0/16  # k0s' default podCIDR
  POD_GATEWAY: 10.244.0.1
  SVC_CIDR: 10.96.0.0/12  # k0s' default serviceCIDR
