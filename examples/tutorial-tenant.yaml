# The administrator's class and namespace, and then the tenant's network and pod. See docs/tutorial.md.
apiVersion: ovnbridge.io/v1alpha1
kind: NetworkClass
metadata:
  name: teams
spec:
  namespaceSelector:
    matchLabels:
      ovnbridge.io/tenant-network: required
  pools:
    - cidr: 10.128.0.0/12
      defaultPrefixLength: 24
  egressModes: [Node]
---
apiVersion: v1
kind: Namespace
metadata:
  name: team
  labels:
    ovnbridge.io/tenant-network: required
    pod-security.kubernetes.io/enforce: baseline
---
apiVersion: ovnbridge.io/v1alpha1
kind: TenantNetwork
metadata:
  name: main
  namespace: team
spec:
  className: teams
  egress: Node
  subnets:
    - name: apps
      primary: true
---
apiVersion: v1
kind: Pod
metadata:
  name: wiki
  namespace: team
spec:
  nodeName: node1
  containers:
    - name: web
      image: nginx:1.29
