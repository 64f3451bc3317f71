# Connects a cluster to others through OVN-IC. See docs/guide/interconnection.md.
apiVersion: v1
kind: ConfigMap
metadata:
  name: ovn-ic-config
  namespace: kube-system
data:
  enable-ic: "true"
  az-name: east  # unique for each cluster
  ic-db-host: 192.0.2.10
  ic-nb-port: "6645"
  ic-sb-port: "6646"
  gw-nodes: node1,node2  # they must reach the other clusters' gateway nodes
  auto-route: "true"
