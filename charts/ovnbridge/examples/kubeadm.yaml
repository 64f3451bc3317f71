# A cluster created with `kubeadm init --pod-network-cidr=10.16.0.0/16`. See docs/install/distributions.md.
ipv4:
  POD_CIDR: 10.16.0.0/16
  POD_GATEWAY: 10.16.0.1
  SVC_CIDR: 10.96.0.0/12  # kubeadm's default --service-cidr
