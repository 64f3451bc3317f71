# A pod with bandwidth limits. See docs/guide/qos.md.
apiVersion: v1
kind: Namespace
metadata:
  name: limited
---
apiVersion: v1
kind: Pod
metadata:
  name: backup
  namespace: limited
  labels:
    app: backup
  annotations:
    ovn.kubernetes.io/egress_rate: "10"
    ovn.kubernetes.io/ingress_rate: "20"
spec:
  containers:
    - name: web
      image: nginx:1.29
      ports:
        - containerPort: 80
