# Two VPCs with one CIDR and cluster access. See docs/guide/cluster-access.md.
apiVersion: v1
kind: Namespace
metadata:
  name: shop
---
apiVersion: kubeovn.io/v1
kind: Vpc
metadata:
  name: shop
  annotations:
    ovnbridge.io/cluster-access: "true"
spec:
  namespaces:
    - shop
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: shop-net
spec:
  vpc: shop
  cidrBlock: 10.43.0.0/24
  namespaces:
    - shop
  natOutgoing: true
---
apiVersion: v1
kind: Pod
metadata:
  name: web
  namespace: shop
  labels:
    app: web
  annotations:
    ovn.kubernetes.io/logical_switch: shop-net
spec:
  nodeName: node2
  containers:
    - name: web
      image: nginx:1.29
      ports:
        - containerPort: 80
      readinessProbe:
        httpGet:
          port: 80
        periodSeconds: 2
---
apiVersion: v1
kind: Service
metadata:
  name: web
  namespace: shop
spec:
  type: NodePort
  clusterIP: 10.96.43.1
  selector:
    app: web
  ports:
    - port: 80
      nodePort: 30431
---
apiVersion: v1
kind: Namespace
metadata:
  name: blog
---
apiVersion: kubeovn.io/v1
kind: Vpc
metadata:
  name: blog
  annotations:
    ovnbridge.io/cluster-access: "true"
spec:
  namespaces:
    - blog
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: blog-net
spec:
  vpc: blog
  cidrBlock: 10.43.0.0/24
  namespaces:
    - blog
  natOutgoing: true
---
apiVersion: v1
kind: Pod
metadata:
  name: web
  namespace: blog
  labels:
    app: web
  annotations:
    ovn.kubernetes.io/logical_switch: blog-net
spec:
  nodeName: node2
  containers:
    - name: web
      image: nginx:1.29
      ports:
        - containerPort: 80
      readinessProbe:
        httpGet:
          port: 80
        periodSeconds: 2
---
apiVersion: v1
kind: Service
metadata:
  name: web
  namespace: blog
spec:
  type: NodePort
  clusterIP: 10.96.43.2
  selector:
    app: web
  ports:
    - port: 80
      nodePort: 30432
