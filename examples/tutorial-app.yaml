# Three pods, and a Service for one of them. See docs/tutorial.md.
apiVersion: v1
kind: Namespace
metadata:
  name: store
---
apiVersion: v1
kind: Pod
metadata:
  name: web
  namespace: store
  labels:
    app: web
spec:
  nodeName: node1
  containers:
    - name: web
      image: nginx:1.29
      ports:
        - containerPort: 80
---
apiVersion: v1
kind: Pod
metadata:
  name: report
  namespace: store
  labels:
    app: report
spec:
  nodeName: node1
  containers:
    - name: web
      image: nginx:1.29
      ports:
        - containerPort: 80
---
apiVersion: v1
kind: Pod
metadata:
  name: stock
  namespace: store
  labels:
    app: stock
spec:
  nodeName: node2
  containers:
    - name: web
      image: nginx:1.29
      ports:
        - containerPort: 80
---
apiVersion: v1
kind: Service
metadata:
  name: stock
  namespace: store
spec:
  selector:
    app: stock
  ports:
    - port: 80
