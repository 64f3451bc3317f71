# A load balancer inside a custom VPC. See docs/guide/vpc-services.md.
apiVersion: v1
kind: Namespace
metadata:
  name: tenant
---
apiVersion: kubeovn.io/v1
kind: Vpc
metadata:
  name: tenant-vpc
spec:
  namespaces:
    - tenant
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: tenant
spec:
  vpc: tenant-vpc
  cidrBlock: 10.43.0.0/24
  namespaces:
    - tenant
---
apiVersion: kubeovn.io/v1
kind: SwitchLBRule
metadata:
  name: web
spec:
  vip: 192.0.2.9
  namespace: tenant
  selector:
    - app:web
  ports:
    - name: http
      port: 80
      targetPort: 80
      protocol: TCP
---
apiVersion: v1
kind: Pod
metadata:
  name: web
  namespace: tenant
  labels:
    app: web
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
  name: client
  namespace: tenant
  labels:
    app: client
spec:
  containers:
    - name: web
      image: nginx:1.29
      ports:
        - containerPort: 80
