# Two VPCs with one subnet each, joined by a peering. See docs/guide/vpcs.md.
apiVersion: v1
kind: Namespace
metadata:
  name: blue
---
apiVersion: v1
kind: Namespace
metadata:
  name: green
---
apiVersion: kubeovn.io/v1
kind: Vpc
metadata:
  name: blue
spec:
  namespaces:
    - blue
  vpcPeerings:
    - remoteVpc: green
      localConnectIP: 169.254.10.1/30
  staticRoutes:
    - cidr: 10.42.0.0/24
      nextHopIP: 169.254.10.2
      policy: policyDst
---
apiVersion: kubeovn.io/v1
kind: Vpc
metadata:
  name: green
spec:
  namespaces:
    - green
  vpcPeerings:
    - remoteVpc: blue
      localConnectIP: 169.254.10.2/30
  staticRoutes:
    - cidr: 10.41.0.0/24
      nextHopIP: 169.254.10.1
      policy: policyDst
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: blue-net
spec:
  vpc: blue
  cidrBlock: 10.41.0.0/24
  namespaces:
    - blue
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: green-net
spec:
  vpc: green
  cidrBlock: 10.42.0.0/24
  namespaces:
    - green
---
apiVersion: v1
kind: Pod
metadata:
  name: client
  namespace: blue
  labels:
    app: client
  annotations:
    ovn.kubernetes.io/ip_address: 10.41.0.10
spec:
  containers:
    - name: web
      image: nginx:1.29
      ports:
        - containerPort: 80
---
apiVersion: v1
kind: Pod
metadata:
  name: web
  namespace: green
  labels:
    app: web
  annotations:
    ovn.kubernetes.io/ip_address: 10.42.0.10
spec:
  containers:
    - name: web
      image: nginx:1.29
      ports:
        - containerPort: 80
