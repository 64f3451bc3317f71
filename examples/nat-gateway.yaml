# A VPC that reaches the physical network on eth1 through a gateway pod. See docs/guide/nat-gateway.md.
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: uplink
  namespace: kube-system
spec:
  config: |
    {"cniVersion": "0.3.1", "type": "macvlan", "master": "eth1", "mode": "bridge",
     "ipam": {"type": "kube-ovn", "provider": "uplink.kube-system",
              "server_socket": "/run/openvswitch/kube-ovn-daemon.sock"}}
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: uplink
spec:
  provider: uplink.kube-system
  cidrBlock: 172.31.0.0/24
  gateway: 172.31.0.1
  excludeIps:
    - 172.31.0.1..172.31.0.127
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
  staticRoutes:
    - cidr: 0.0.0.0/0
      nextHopIP: 10.70.0.254
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: shop-lan
spec:
  vpc: shop
  cidrBlock: 10.70.0.0/24
  namespaces:
    - shop
---
apiVersion: kubeovn.io/v1
kind: VpcNatGateway
metadata:
  name: shop
spec:
  vpc: shop
  subnet: shop-lan
  lanIp: 10.70.0.254
  externalSubnets:
    - uplink
---
apiVersion: kubeovn.io/v1
kind: IptablesEIP
metadata:
  name: shop
spec:
  natGwDp: shop
  v4ip: 172.31.0.210
  qosPolicy: shop
---
apiVersion: kubeovn.io/v1
kind: IptablesSnatRule
metadata:
  name: shop
spec:
  eip: shop
  internalCIDR: 10.70.0.0/24
---
apiVersion: kubeovn.io/v1
kind: IptablesDnatRule
metadata:
  name: shop-web
spec:
  eip: shop
  protocol: tcp
  externalPort: "8080"
  internalIp: 10.70.0.10
  internalPort: "80"
---
apiVersion: kubeovn.io/v1
kind: QoSPolicy
metadata:
  name: shop
spec:
  bindingType: EIP
  bandwidthLimitRules:
    - name: upload
      direction: egress
      rateMax: "100"
---
apiVersion: v1
kind: Pod
metadata:
  name: web
  namespace: shop
  annotations:
    ovn.kubernetes.io/ip_address: 10.70.0.10
spec:
  containers:
    - name: web
      image: nginx:1.29
      ports:
        - containerPort: 80
