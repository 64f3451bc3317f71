# A LoadBalancer Service whose address and pod are in one underlay subnet. See docs/guide/metallb.md.
apiVersion: v1
kind: Namespace
metadata:
  name: kiosk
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
  name: kiosk
spec:
  vlan: untagged
  cidrBlock: 172.31.0.0/24
  gateway: 172.31.0.1
  enableExternalLBAddress: true
  excludeIps:
    - 172.31.0.1..172.31.0.127
  namespaces:
    - kiosk
---
apiVersion: v1
kind: Service
metadata:
  name: web
  namespace: kiosk
spec:
  type: LoadBalancer
  externalTrafficPolicy: Local
  selector:
    app: web
  ports:
    - port: 80
---
apiVersion: v1
kind: Pod
metadata:
  name: web
  namespace: kiosk
  labels:
    app: web
spec:
  nodeName: node1
  containers:
    - name: web
      image: nginx:1.29
      ports:
        - containerPort: 80
