# A tenant's network with an egress address of its own, and a pod in it. See docs/guide/tenant-networks.md.
apiVersion: ovnbridge.io/v1alpha1
kind: TenantNetwork
metadata:
  name: main
  namespace: store
spec:
  className: standard
  egress: Dedicated
  subnets:
    - name: apps
      primary: true
---
apiVersion: v1
kind: Pod
metadata:
  name: web
  namespace: store
spec:
  containers:
    - name: web
      image: nginx:1.29
      ports:
        - containerPort: 80
