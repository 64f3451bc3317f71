# A LoadBalancer Service with an address of the nodes' network. See docs/guide/load-balancers.md.
apiVersion: v1
kind: Namespace
metadata:
  name: portal
---
apiVersion: kubeovn.io/v1
kind: Subnet
metadata:
  name: public
  annotations:
    ovnbridge.io/namespaces: portal
spec:
  provider: lb.pool
  cidrBlock: 172.30.0.0/24
  gateway: 172.30.0.1
  excludeIps:
    - 172.30.0.1..172.30.0.199
---
apiVersion: v1
kind: Service
metadata:
  name: web
  namespace: portal
  annotations:
    ovn.kubernetes.io/service_external_ip_from_subnet: public
spec:
  type: LoadBalancer
  selector:
    app: web
  ports:
    - port: 80
---
apiVersion: v1
kind: Pod
metadata:
  name: web
  namespace: portal
  labels:
    app: web
spec:
  containers:
    - name: web
      image: nginx:1.29
      ports:
        - containerPort: 80
