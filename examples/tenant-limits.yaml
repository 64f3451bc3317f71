# A class that gives each network a small share of a node, and a tenant of that class. See docs/guide/limits-and-usage.md.
apiVersion: ovnbridge.io/v1alpha1
kind: NetworkClass
metadata:
  name: small
spec:
  namespaceSelector:
    matchLabels:
      ovnbridge.io/tenant-network: required
  pools:
    - cidr: 10.144.0.0/12
  egressModes: [Node]
  limits:
    connections: 2%
    sourcePorts: 2000
---
apiVersion: v1
kind: Namespace
metadata:
  name: trial
  labels:
    ovnbridge.io/tenant-network: required
    pod-security.kubernetes.io/enforce: baseline
---
apiVersion: ovnbridge.io/v1alpha1
kind: TenantNetwork
metadata:
  name: main
  namespace: trial
spec:
  className: small
  egress: Node
  subnets:
    - name: apps
      primary: true
