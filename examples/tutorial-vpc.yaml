# A VPC with one subnet and one pod. See docs/tutorial.md.
apiVersion: v1
kind: Namespace
metadata:
  name: partner
---
apiVersion: kubeovn.io/v1
kind: Vpc
metadata:
  name: partner
  annotations:
    ovnbridge.io/cluster-access: "true"
spec:
  namespaces:
    - partner
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: partner-net
spec:
  vpc: partner
  cidrBlock: 10.81.0.0/24
  namespaces:
    - partner
  natOutgoing: true
---
apiVersion: v1
kind: Pod
metadata:
  name: portal
  namespace: partner
  labels:
    app: portal
  annotations:
    ovn.kubernetes.io/logical_switch: partner-net
spec:
  nodeName: node2
  containers:
    - name: web
      image: nginx:1.29
      ports:
        - containerPort: 80
