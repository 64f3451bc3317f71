# What `make demo` runs: a shop with a policy, and two tenants with the same addresses. See docs/develop/lab.md.
apiVersion: v1
kind: Namespace
metadata: {name: shop}
---
apiVersion: v1
kind: Pod
metadata:
  name: cart
  namespace: shop
  labels: {app: cart}
spec:
  nodeName: node1
  containers: [{name: web, image: "nginx:1.29", ports: [{containerPort: 80}]}]
---
apiVersion: v1
kind: Pod
metadata:
  name: web
  namespace: shop
  labels: {app: web}
spec:
  nodeName: node2
  containers: [{name: web, image: "nginx:1.29", ports: [{containerPort: 80}]}]
---
apiVersion: v1
kind: Pod
metadata:
  name: db
  namespace: shop
  labels: {app: db}
spec:
  nodeName: node1
  containers: [{name: web, image: "nginx:1.29", ports: [{containerPort: 80}]}]
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec:
  selector: {app: web}
  ports: [{port: 80}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: only-web, namespace: shop}
spec:
  podSelector: {matchLabels: {app: db}}
  ingress: [{from: [{podSelector: {matchLabels: {app: web}}}]}]
---
apiVersion: ovnbridge.io/v1alpha1
kind: NetworkClass
metadata: {name: demo}
spec:
  namespaceSelector: {matchLabels: {ovnbridge.io/tenant-network: required}}
  allowedCIDRs: [192.168.0.0/16]
---
apiVersion: v1
kind: Namespace
metadata:
  name: red
  labels: {ovnbridge.io/tenant-network: required, pod-security.kubernetes.io/enforce: baseline}
---
apiVersion: ovnbridge.io/v1alpha1
kind: TenantNetwork
metadata: {name: main, namespace: red}
spec:
  className: demo
  subnets: [{name: apps, primary: true, cidr: 192.168.10.0/24}]
---
apiVersion: v1
kind: Pod
metadata:
  name: client
  namespace: red
  labels: {app: client}
  annotations: {ovn.kubernetes.io/ip_address: 192.168.10.5}
spec:
  nodeName: node1
  containers: [{name: web, image: "nginx:1.29", ports: [{containerPort: 80}]}]
---
apiVersion: v1
kind: Pod
metadata:
  name: web
  namespace: red
  labels: {app: web}
  annotations: {ovn.kubernetes.io/ip_address: 192.168.10.10}
spec:
  nodeName: node2
  containers: [{name: web, image: "nginx:1.29", ports: [{containerPort: 80}]}]
---
apiVersion: v1
kind: Namespace
metadata:
  name: blue
  labels: {ovnbridge.io/tenant-network: required, pod-security.kubernetes.io/enforce: baseline}
---
apiVersion: ovnbridge.io/v1alpha1
kind: TenantNetwork
metadata: {name: main, namespace: blue}
spec:
  className: demo
  subnets: [{name: apps, primary: true, cidr: 192.168.10.0/24}]
---
apiVersion: v1
kind: Pod
metadata:
  name: client
  namespace: blue
  labels: {app: client}
  annotations: {ovn.kubernetes.io/ip_address: 192.168.10.5}
spec:
  nodeName: node1
  containers: [{name: web, image: "nginx:1.29", ports: [{containerPort: 80}]}]
---
apiVersion: v1
kind: Pod
metadata:
  name: web
  namespace: blue
  labels: {app: web}
  annotations: {ovn.kubernetes.io/ip_address: 192.168.10.10}
spec:
  nodeName: node2
  containers: [{name: web, image: "nginx:1.29", ports: [{containerPort: 80}]}]
---
apiVersion: v1
kind: Pod
metadata:
  name: db
  namespace: blue
  labels: {app: db}
  annotations: {ovn.kubernetes.io/ip_address: 192.168.10.20}
spec:
  nodeName: node2
  containers: [{name: web, image: "nginx:1.29", ports: [{containerPort: 80}]}]
