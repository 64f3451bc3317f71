# The peered networks of two teams, and a web server with a public address. It needs examples/network-class.yaml.
# See docs/guide/tenant-connections.md.
apiVersion: ovnbridge.io/v1alpha1
kind: TenantNetwork
metadata:
  name: main
  namespace: store
spec:
  className: standard
  subnets:
    - {name: apps, primary: true, cidr: 192.168.1.0/24}
  peers:
    - {namespace: store-reports, name: data}
---
apiVersion: ovnbridge.io/v1alpha1
kind: TenantNetwork
metadata:
  name: data
  namespace: store-reports
spec:
  className: standard
  subnets:
    - {name: db, primary: true, cidr: 192.168.2.0/24}
  peers:
    - {namespace: store, name: main}
---
apiVersion: ovnbridge.io/v1alpha1
kind: PublicAddress
metadata:
  name: web
  namespace: store
spec:
  target:
    kind: Pod
    name: web
  ports:
    - port: 80
---
apiVersion: v1
kind: Pod
metadata:
  name: web
  namespace: store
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
  name: db
  namespace: store-reports
spec:
  containers:
    - name: db
      image: nginx:1.29
      ports:
        - containerPort: 80
