# After nat-gateway.yaml: an EIP from a routed range, which the gateway announces to the router 172.31.0.1.
# See docs/guide/nat-gateway.md.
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
  bgpSpeaker:
    enabled: true
    asn: 65002
    remoteAsn: 65001
    neighbors:
      - 172.31.0.1
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: routed
spec:
  provider: uplink.kube-system
  cidrBlock: 198.51.100.0/24
---
apiVersion: kubeovn.io/v1
kind: IptablesEIP
metadata:
  name: routed
  annotations:
    ovn.kubernetes.io/bgp: "true"
spec:
  natGwDp: shop
  externalSubnet: routed
  v4ip: 198.51.100.10
---
apiVersion: kubeovn.io/v1
kind: IptablesFIPRule
metadata:
  name: routed
spec:
  eip: routed
  internalIp: 10.70.0.10
