# A VPC in a VRF of an EVPN fabric, and a subnet that is one segment with the fabric's hosts. See docs/guide/evpn.md.
apiVersion: v1
kind: Namespace
metadata:
  name: shop
---
apiVersion: kubeovn.io/v1
kind: EvpnConf
metadata:
  name: red
spec:
  vni: 5000
  routeTargets:
    - "65000:5000"
---
apiVersion: kubeovn.io/v1
kind: Vpc
metadata:
  name: shop
  annotations:
    ovnbridge.io/evpn: red
spec:
  namespaces:
    - shop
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
kind: EvpnConf
metadata:
  name: servers
spec:
  vni: 100
  routeTargets:
    - "65000:100"
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: servers
  annotations:
    ovnbridge.io/evpn: servers
spec:
  vpc: shop
  cidrBlock: 10.50.0.0/24
  excludeIps:
    - 10.50.0.1
    - 10.50.0.128..10.50.0.254
  namespaces:
    - shop
---
apiVersion: v1
kind: Pod
metadata:
  name: web
  namespace: shop
  annotations:
    ovn.kubernetes.io/logical_switch: shop-net
    ovn.kubernetes.io/ip_address: 10.43.0.10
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
  name: moved
  namespace: shop
  annotations:
    ovn.kubernetes.io/logical_switch: servers
    ovn.kubernetes.io/ip_address: 10.50.0.10
spec:
  containers:
    - name: web
      image: nginx:1.29
      ports:
        - containerPort: 80
