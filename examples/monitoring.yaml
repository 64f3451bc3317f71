# A small subnet, to show the metrics of address usage. See docs/guide/monitoring.md.
apiVersion: v1
kind: Namespace
metadata:
  name: small
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: small
spec:
  cidrBlock: 10.36.0.0/29
  namespaces:
    - small
---
apiVersion: v1
kind: Pod
metadata:
  name: web
  namespace: small
  labels:
    app: web
spec:
  containers:
    - name: web
      image: nginx:1.29
      ports:
        - containerPort: 80
