# Only for a lab: the Endpoints that Submariner's gateways write, and a client. See docs/guide/submariner.md.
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
---
apiVersion: v1
kind: Pod
metadata:
  name: client
  namespace: default
spec:
  nodeName: node2
  containers:
    - name: web
      image: nginx:1.29
