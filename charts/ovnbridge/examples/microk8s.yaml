# MicroK8s without Calico. See docs/install/distributions.md.
MASTER_NODES_LABEL: node.kubernetes.io/microk8s-controlplane=microk8s-controlplane
ipv4:
  POD_CIDR: 10.1.0.0/16  # MicroK8s' default for pods
  POD_GATEWAY: 10.1.0.1
  SVC_CIDR: 10.152.183.0/24  # MicroK8s' default for Services
cni_conf:
  CNI_CONF_DIR: /var/snap/microk8s/current/args/cni-network
  CNI_BIN_DIR: /var/snap/microk8s/current/opt/cni/bin
