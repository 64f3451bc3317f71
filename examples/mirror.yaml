# A pod whose packets are copied to its node's interface mirror0. See docs/guide/mirroring.md.
apiVersion: v1
kind: Namespace
metadata:
  name: observed
---
apiVersion: v1
kind: Pod
metadata:
  name: suspect
  namespace: observed
  labels:
    app: suspect
  annotations:
    ovn.kubernetes.io/mirror: "true"
spec:
  nodeName: node1
  containers:
    - name: web
      image: nginx:1.29
      ports:
        - containerPort: 80
