# A subnet for one namespace, and a private subnet that only the first one reaches. See docs/guide/subnets.md.
apiVersion: v1
kind: Namespace
metadata:
  name: office
---
apiVersion: v1
kind: Namespace
metadata:
  name: vault
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: office
spec:
  cidrBlock: 10.30.0.0/24
  excludeIps:
    - 10.30.0.1..10.30.0.9
  namespaces:
    - office
  natOutgoing: true
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: vault
spec:
  cidrBlock: 10.31.0.0/24
  namespaces:
    - vault
  private: true
  allowSubnets:
    - 10.30.0.0/24
---
apiVersion: v1
kind: Pod
metadata:
  name: desk
  namespace: office
  labels:
    app: desk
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
  name: safe
  namespace: vault
  labels:
    app: safe
  annotations:
    ovn.kubernetes.io/ip_address: 10.31.0.10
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
  name: visitor
  namespace: default
  labels:
    app: visitor
spec:
  containers:
    - name: web
      image: nginx:1.29
      ports:
        - containerPort: 80
