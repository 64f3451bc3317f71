# Pods with addresses of the physical network on eth1. See docs/guide/underlay.md.
apiVersion: v1
kind: Namespace
metadata:
  name: plant
---
apiVersion: kubeovn.io/v1
kind: ProviderNetwork
metadata:
  name: net1
spec:
  defaultInterface: eth1
---
apiVersion: kubeovn.io/v1
kind: Vlan
metadata:
  name: untagged
spec:
  provider: net1
  id: 0
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: plant
spec:
  vlan: untagged
  cidrBlock: 172.31.0.0/24
  gateway: 172.31.0.1
  excludeIps:
    - 172.31.0.1..172.31.0.127
  namespaces:
    - plant
---
apiVersion: v1
kind: Pod
metadata:
  name: sensor
  namespace: plant
  labels:
    app: sensor
  annotations:
    ovn.kubernetes.io/ip_address: 172.31.0.200
spec:
  containers:
    - name: web
      image: nginx:1.29
      ports:
        - containerPort: 80
