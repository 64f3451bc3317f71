# A pod with a secondary interface in OVN. See docs/guide/multus.md.
apiVersion: v1
kind: Namespace
metadata:
  name: archive
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: storage
  namespace: archive
spec:
  config: |
    {"cniVersion": "0.3.1", "type": "kube-ovn", "provider": "storage.archive.ovn",
     "server_socket": "/run/openvswitch/kube-ovn-daemon.sock"}
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: storage
spec:
  cidrBlock: 10.50.0.0/24
  provider: storage.archive.ovn
---
apiVersion: v1
kind: Pod
metadata:
  name: writer
  namespace: archive
  labels:
    app: writer
  annotations:
    k8s.v1.cni.cncf.io/networks: storage
spec:
  containers:
    - name: web
      image: nginx:1.29
      ports:
        - containerPort: 80
