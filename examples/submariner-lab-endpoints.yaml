# Only for a lab: on a cluster, Submariner's gateways write these objects. See docs/guide/submariner.md.
apiVersion: v1
kind: Namespace
metadata:
  name: submariner-operator
---
apiVersion: submariner.io/v1
kind: Endpoint
metadata:
  name: west-node1
  namespace: submariner-operator
spec:
  cluster_id: west
  hostname: node1
  subnets: [100.64.0.0/16, 10.16.0.0/16, 10.96.0.0/12]
---
apiVersion: submariner.io/v1
kind: Endpoint
metadata:
  name: east-gateway
  namespace: submariner-operator
spec:
  cluster_id: east
  hostname: gateway
  subnets: [10.170.0.0/16]
