# A pod that admits one other pod. See docs/guide/network-policies.md.
apiVersion: v1
kind: Namespace
metadata:
  name: bank
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: bank
spec:
  cidrBlock: 10.35.0.0/24
  namespaces:
    - bank
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: db
  namespace: bank
spec:
  podSelector:
    matchLabels:
      app: db
  ingress:
    - from:
        - podSelector:
            matchLabels:
              app: api
      ports:
        - port: 80
---
apiVersion: v1
kind: Pod
metadata:
  name: db
  namespace: bank
  labels:
    app: db
  annotations:
    ovn.kubernetes.io/ip_address: 10.35.0.10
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
  name: api
  namespace: bank
  labels:
    app: api
  annotations:
    ovn.kubernetes.io/ip_address: 10.35.0.20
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
  namespace: bank
  labels:
    app: guest
  annotations:
    ovn.kubernetes.io/ip_address: 10.35.0.30
spec:
  containers:
    - name: web
      image: nginx:1.29
      ports:
        - containerPort: 80
