# One tenant's databases in a management cluster, on a claim of the default StorageClass. See docs/install/hosted.md
installMode: controlPlaneOnly
OVN_CENTRAL_MODE: single
ovn-central:
  service: {type: LoadBalancer, loadBalancerIP: 192.0.2.10}
