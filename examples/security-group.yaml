# A security group that admits HTTP from one address. See docs/guide/security-groups.md.
apiVersion: v1
kind: Namespace
metadata:
  name: guarded
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: guarded
spec:
  cidrBlock: 10.34.0.0/24
  namespaces:
    - guarded
---
apiVersion: kubeovn.io/v1
kind: SecurityGroup
metadata:
  name: web
  annotations:
    ovnbridge.io/namespaces: guarded
spec:
  ingressRules:
    - priority: 1
      policy: allow
      ipVersion: ipv4
      protocol: tcp
      portRangeMin: 80
      portRangeMax: 80
      remoteType: address
      remoteAddress: 10.34.0.20
---
apiVersion: v1
kind: Pod
metadata:
  name: web
  namespace: guarded
  labels:
    app: web
  annotations:
    ovn.kubernetes.io/ip_address: 10.34.0.10
    ovn.kubernetes.io/security_groups: web
    ovn.kubernetes.io/port_security: "true"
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
  name: admin
  namespace: guarded
  labels:
    app: admin
  annotations:
    ovn.kubernetes.io/ip_address: 10.34.0.20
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
  name: guest
  namespace: guarded
  labels:
    app: guest
  annotations:
    ovn.kubernetes.io/ip_address: 10.34.0.30
spec:
  containers:
    - name: web
      image: nginx:1.29
      ports:
        - containerPort: 80
