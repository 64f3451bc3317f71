# A team with a network of the class `teams`, and a pod that admits the platform. See docs/guide/platform.md.
apiVersion: v1
kind: Namespace
metadata:
  name: orders
  labels:
    ovnbridge.io/tenant-network: required
    pod-security.kubernetes.io/enforce: baseline
---
apiVersion: ovnbridge.io/v1alpha1
kind: TenantNetwork
metadata:
  name: main
  namespace: orders
spec:
  className: teams
  subnets:
    - name: apps
      primary: true
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: from-platform
  namespace: orders
spec:
  podSelector: {}
  ingress:
    - from:
        - namespaceSelector:
            matchExpressions:
              - {key: kubernetes.io/metadata.name, operator: In, values: [ingress, monitoring]}
---
apiVersion: v1
kind: Pod
metadata:
  name: web
  namespace: orders
spec:
  containers:
    - name: web
      image: nginx:1.29
      ports:
        - containerPort: 80
