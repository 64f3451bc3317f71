# A pod with a secondary vhost-user interface, for a DPDK node. See docs/guide/dpdk.md.
apiVersion: v1
kind: Namespace
metadata:
  name: packet-core
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: user-plane
  namespace: packet-core
spec:
  config: |
    {"cniVersion": "0.3.1", "type": "kube-ovn", "provider": "user-plane.packet-core.ovn",
     "server_socket": "/run/openvswitch/kube-ovn-daemon.sock",
     "vhost_user_socket_volume_name": "sockets", "vhost_user_socket_name": "user-plane.sock"}
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: user-plane
spec:
  cidrBlock: 10.60.0.0/24
  provider: user-plane.packet-core.ovn
  enableLb: false  # Services would send each packet through connection tracking
---
apiVersion: v1
kind: Pod
metadata:
  name: forwarder
  namespace: packet-core
  annotations:
    k8s.v1.cni.cncf.io/networks: user-plane
spec:
  nodeSelector:
    ovn.kubernetes.io/ovs_dp_type: userspace
  containers:
    - name: main
      image: busybox:1.37  # in its place, a program that listens on /sockets/user-plane.sock
      command: [sleep, infinity]
      volumeMounts:
        - name: sockets
          mountPath: /sockets
  volumes:
    - name: sockets
      emptyDir: {}
