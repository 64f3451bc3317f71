# A pod through which hosts of the network on eth1 reach the cluster IPs of a VPC. See docs/guide/vpc-services.md.
apiVersion: v1
kind: Namespace
metadata:
  name: ledger
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: ovn-vpc-lb
  namespace: kube-system
spec:
  config: |
    {"cniVersion": "0.3.1", "type": "macvlan", "master": "eth1", "mode": "bridge",
     "ipam": {"type": "kube-ovn", "provider": "ovn-vpc-lb.kube-system",
              "server_socket": "/run/openvswitch/kube-ovn-daemon.sock"}}
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: ovn-vpc-lb
spec:
  provider: ovn-vpc-lb.kube-system
  cidrBlock: 172.31.0.0/24
  gateway: 172.31.0.1
  excludeIps:
    - 172.31.0.1..172.31.0.239
---
apiVersion: kubeovn.io/v1
kind: Vpc
metadata:
  name: ledger
  annotations:
    ovn.kubernetes.io/vpc_lb: "on"
spec:
  defaultSubnet: ledger-net
  namespaces:
    - ledger
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: ledger-net
  annotations:
    ovnbridge.io/namespaces: kube-system  # for strict tenancy
spec:
  vpc: ledger
  cidrBlock: 10.71.0.0/24
---
apiVersion: v1
kind: Service
metadata:
  name: web
  namespace: ledger
spec:
  clusterIP: 10.96.71.10
  selector:
    app: web
  ports:
    - port: 80
---
apiVersion: v1
kind: Pod
metadata:
  name: web
  namespace: ledger
  labels:
    app: web
  annotations:
    ovn.kubernetes.io/ip_address: 10.71.0.10
spec:
  containers:
    - name: web
      image: nginx:1.29
      ports:
        - containerPort: 80
