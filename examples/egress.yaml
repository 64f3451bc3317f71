# A subnet whose traffic leaves the cluster through one gateway node. See docs/guide/egress.md.
apiVersion: v1
kind: Namespace
metadata:
  name: billing
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: billing
spec:
  cidrBlock: 10.33.0.0/24
  namespaces:
    - billing
  natOutgoing: true
  gatewayType: centralized
  gatewayNode: node2,node1
---
apiVersion: v1
kind: Pod
metadata:
  name: client
  namespace: billing
  labels:
    app: client
spec:
  containers:
    - name: web
      image: nginx:1.29
      ports:
        - containerPort: 80
