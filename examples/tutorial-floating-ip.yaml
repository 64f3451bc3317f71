# The physical network on eth1, and a floating IP in it for the pod of tutorial-vpc.yaml. See docs/tutorial.md.
apiVersion: kubeovn.io/v1
kind: ProviderNetwork
metadata:
  name: uplink
spec:
  defaultInterface: eth1
---
apiVersion: kubeovn.io/v1
kind: Vlan
metadata:
  name: uplink
spec:
  provider: uplink
  id: 0
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: external
spec:
  vlan: uplink
  cidrBlock: 172.31.0.0/24
  gateway: 172.31.0.1
  excludeIps:
    - 172.31.0.1..172.31.0.127
---
apiVersion: kubeovn.io/v1
kind: OvnEip
metadata:
  name: portal
spec:
  v4Ip: 172.31.0.21
---
apiVersion: kubeovn.io/v1
kind: OvnFip
metadata:
  name: portal
spec:
  ovnEip: portal
  ipName: portal.partner
