# The rules for tenant networks, the physical network of their egress addresses, and a tenant's namespace.
# See docs/guide/network-classes.md.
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
apiVersion: ovnbridge.io/v1alpha1
kind: NetworkClass
metadata:
  name: standard
spec:
  namespaceSelector:
    matchLabels:
      ovnbridge.io/tenant-network: required
  pools:
    - cidr: 10.128.0.0/12
      defaultPrefixLength: 24
      minPrefixLength: 22
  allowedCIDRs:
    - 192.168.0.0/16
  maxSubnets: 8
  egressModes: [Node, Dedicated]
  externalSubnet: external
  publicAddresses: true
  vpn: true
  peering: {}
---
apiVersion: v1
kind: Namespace
metadata:
  name: store
  labels:
    ovnbridge.io/tenant-network: required
    pod-security.kubernetes.io/enforce: baseline
---
apiVersion: v1
kind: Namespace
metadata:
  name: store-reports
  labels:
    ovnbridge.io/tenant-network: required
    pod-security.kubernetes.io/enforce: baseline
