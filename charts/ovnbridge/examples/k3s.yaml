# k3s servers started with `--flannel-backend=none --disable-network-policy`. See docs/install/distributions.md.
ipv4:
  POD_CIDR: 10.42.0.0/16  # k3s' default --cluster-cidr
  POD_GATEWAY: 10.42.0.1
  SVC_CIDR: 10.43.0.0/16  # k3s' default --service-cidr
