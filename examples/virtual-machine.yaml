# A KubeVirt virtual machine that gets its address from OVN's DHCP, and a client. See docs/guide/kubevirt.md.
apiVersion: v1
kind: Namespace
metadata:
  name: machines
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: machines
spec:
  cidrBlock: 10.70.0.0/24
  natOutgoing: true
  enableDHCP: true
  dhcpV4Options: dns_server=10.96.0.10
  namespaces:
    - machines
---
apiVersion: kubevirt.io/v1
kind: VirtualMachine
metadata:
  name: database
  namespace: machines
spec:
  runStrategy: Always
  template:
    metadata:
      annotations:
        ovn.kubernetes.io/ip_address: 10.70.0.10
    spec:
      domain:
        memory:
          guest: 128Mi
        devices:
          interfaces:
            - name: default
              binding:
                name: managedtap
      networks:
        - name: default
          pod: {}
      volumes:
        - name: root
          containerDisk:
            image: quay.io/kubevirt/cirros-container-disk-demo
---
apiVersion: v1
kind: Pod
metadata:
  name: client
  namespace: machines
spec:
  containers:
    - name: web
      image: nginx:1.29
