# A VPC that reaches the physical network on eth1 through NAT in OVN. See docs/guide/nat.md.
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
apiVersion: v1
kind: ConfigMap
metadata:
  name: ovn-external-gw-config
  namespace: kube-system
data:
  external-gw-nodes: node1,node2
---
apiVersion: v1
kind: Namespace
metadata:
  name: shop
---
apiVersion: kubeovn.io/v1
kind: Vpc
metadata:
  name: shop
spec:
  namespaces:
    - shop
  enableExternal: true
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: shop-net
spec:
  vpc: shop
  cidrBlock: 10.43.0.0/24
  namespaces:
    - shop
---
apiVersion: kubeovn.io/v1
kind: OvnEip
metadata:
  name: shop
spec:
  v4Ip: 172.31.0.20
---
apiVersion: kubeovn.io/v1
kind: OvnSnatRule
metadata:
  name: shop
spec:
  ovnEip: shop
  vpcSubnet: shop-net
---
apiVersion: kubeovn.io/v1
kind: OvnDnatRule
metadata:
  name: admin
spec:
  ovnEip: shop
  protocol: tcp
  externalPort: "8080"
  ipName: admin.shop
  internalPort: "80"
---
apiVersion: kubeovn.io/v1
kind: OvnEip
metadata:
  name: web
spec:
  v4Ip: 172.31.0.21
---
apiVersion: kubeovn.io/v1
kind: OvnFip
metadata:
  name: web
spec:
  ovnEip: web
  ipName: web.shop
---
apiVersion: v1
kind: Pod
metadata:
  name: web
  namespace: shop
  annotations:
    ovn.kubernetes.io/logical_switch: shop-net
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
  name: admin
  namespace: shop
  annotations:
    ovn.kubernetes.io/logical_switch: shop-net
spec:
  containers:
    - name: web
      image: nginx:1.29
      ports:
        - containerPort: 80
