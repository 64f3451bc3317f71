# A NetworkPolicy whose selector misses the client. See docs/operations/troubleshooting.md.
apiVersion: v1
kind: Namespace
metadata:
  name: shop
---
apiVersion: v1
kind: Pod
metadata:
  name: db
  namespace: shop
  labels:
    app: db
  annotations:
    ovn.kubernetes.io/ip_address: 10.16.8.10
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
  name: cart
  namespace: shop
  labels:
    app: cart
spec:
  containers:
    - name: web
      image: nginx:1.29
      ports:
        - containerPort: 80
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: db
  namespace: shop
spec:
  podSelector:
    matchLabels:
      app: db
  ingress:
    - from:
        - podSelector:
            matchLabels:
              role: db-client
