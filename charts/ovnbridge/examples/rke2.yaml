# RKE2 servers with `cni: none` in /etc/rancher/rke2/config.yaml. See docs/install/distributions.md.
ipv4:
  POD_CIDR: 10.42.0.0/16  # RKE2's default cluster-cidr
  POD_GATEWAY: 10.42.0.1
  SVC_CIDR: 10.43.0.0/16  # RKE2's default service-cidr
