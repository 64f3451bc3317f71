# A subnet that the speakers announce, so that its pods need no SNAT. See docs/guide/bgp.md.
apiVersion: v1
kind: Namespace
metadata:
  name: routed
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: routed
  annotations:
    ovn.kubernetes.io/bgp: cluster
spec:
  cidrBlock: 198.51.100.0/26
  namespaces:
    - routed
  natOutgoing: false
---
apiVersion: v1
kind: Pod
metadata:
  name: web
  namespace: routed
  labels:
    app: web
  annotations:
    ovn.kubernetes.io/ip_address: 198.51.100.10
spec:
  containers:
    - name: web
      image: nginx:1.29
      ports:
        - containerPort: 80
