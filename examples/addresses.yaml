# A static address, a pool and a reserved address. See docs/guide/addresses.md.
apiVersion: v1
kind: Namespace
metadata:
  name: fixed
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: fixed
spec:
  cidrBlock: 10.32.0.0/24
  namespaces:
    - fixed
---
apiVersion: kubeovn.io/v1
kind: IPPool
metadata:
  name: workers
spec:
  subnet: fixed
  ips:
    - 10.32.0.100..10.32.0.119
---
apiVersion: kubeovn.io/v1
kind: Vip
metadata:
  name: reserved
spec:
  subnet: fixed
  v4ip: 10.32.0.2
---
apiVersion: v1
kind: Pod
metadata:
  name: database
  namespace: fixed
  labels:
    app: database
  annotations:
    ovn.kubernetes.io/ip_address: 10.32.0.50
    ovn.kubernetes.io/mac_address: "02:00:0a:20:00:32"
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
  name: worker
  namespace: fixed
  labels:
    app: worker
  annotations:
    ovn.kubernetes.io/ip_pool: workers
spec:
  containers:
    - name: web
      image: nginx:1.29
      ports:
        - containerPort: 80
