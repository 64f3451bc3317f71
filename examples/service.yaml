# A Service with a cluster IP and a node port. See docs/guide/services.md.
apiVersion: v1
kind: Namespace
metadata:
  name: store
---
apiVersion: v1
kind: Service
metadata:
  name: web
  namespace: store
spec:
  type: NodePort
  clusterIP: 10.96.0.80
  selector:
    app: web
  ports:
    - port: 80
      nodePort: 30080
---
apiVersion: v1
kind: Pod
metadata:
  name: web
  namespace: store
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
  namespace: store
  labels:
    app: client
spec:
  containers:
    - name: web
      image: nginx:1.29
      ports:
        - containerPort: 80
