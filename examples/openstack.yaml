# A subnet on a router of OpenStack. See docs/guide/openstack.md.
apiVersion: v1
kind: Namespace
metadata:
  name: hybrid
---
apiVersion: kubeovn.io/v1
kind: Vpc
metadata:
  name: neutron-5f0c1c1e-7a55-4c0b-9d4e-3b6f8a21c7d0
  labels:
    ovn.kubernetes.io/vpc_external: "true"
spec:
  namespaces:
    - hybrid
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: hybrid
spec:
  vpc: neutron-5f0c1c1e-7a55-4c0b-9d4e-3b6f8a21c7d0
  cidrBlock: 10.61.0.0/24
  namespaces:
    - hybrid
---
apiVersion: v1
kind: Pod
metadata:
  name: web
  namespace: hybrid
spec:
  containers:
    - name: web
      image: nginx:1.29
