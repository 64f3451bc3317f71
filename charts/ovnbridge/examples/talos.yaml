# Talos with `cluster.network.cni.name: none` and the kernel module openvswitch. See docs/install/distributions.md.
ipv4:
  POD_CIDR: 10.244.0.0/16  # Talos' default podSubnets
  POD_GATEWAY: 10.244.0.1
  SVC_CIDR: 10.96.0.0/12  # Talos' default serviceSubnets
# /etc is read-only on Talos, except for /etc/cni.
OPENVSWITCH_DIR: /var/lib/openvswitch
OVN_DIR: /var/lib/ovn
OVN_IPSEC_KEY_DIR: /var/lib/ovs_ipsec_keys
