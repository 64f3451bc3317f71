# Web servers that answer with their names: in the default VPC, behind a policy, and in a tenant network.
apiVersion: ovnbridge.io/v1alpha1
kind: NetworkClass
metadata: {name: standard}
spec:
  namespaceSelector: {matchLabels: {ovnbridge.io/tenant-network: required}}
  pools: [{cidr: 10.128.0.0/12, defaultPrefixLength: 24, minPrefixLength: 22}]
  egressModes: [Node]
---
apiVersion: v1
kind: Namespace
metadata: {name: store, labels: {ovnbridge.io/tenant-network: required, pod-security.kubernetes.io/enforce: baseline}}
---
apiVersion: ovnbridge.io/v1alpha1
kind: TenantNetwork
metadata: {name: main, namespace: store}
spec: {className: standard, egress: Node, subnets: [{name: apps, primary: true}]}
---
apiVersion: v1
kind: Pod
metadata: {name: a, namespace: default, labels: {app: a, test: machines}}
spec:
  nodeName: node1
  terminationGracePeriodSeconds: 1
  automountServiceAccountToken: false
  containers:
    - name: web
      image: registry.k8s.io/e2e-test-images/busybox:1.37.0-1
      command: [sh, -c, "hostname > /tmp/index.html; exec httpd -f -p 8080 -h /tmp"]
---
apiVersion: v1
kind: Pod
metadata: {name: b, namespace: default, labels: {app: b, test: machines}}
spec:
  nodeName: node2
  terminationGracePeriodSeconds: 1
  automountServiceAccountToken: false
  containers:
    - name: web
      image: registry.k8s.io/e2e-test-images/busybox:1.37.0-1
      command: [sh, -c, "hostname > /tmp/index.html; exec httpd -f -p 8080 -h /tmp"]
      ports: [{containerPort: 8080, hostPort: 8088}]
---
apiVersion: v1
kind: Pod
metadata: {name: guarded, namespace: default, labels: {app: guarded, test: machines}}
spec:
  nodeName: node1
  terminationGracePeriodSeconds: 1
  automountServiceAccountToken: false
  containers:
    - name: web
      image: registry.k8s.io/e2e-test-images/busybox:1.37.0-1
      command: [sh, -c, "hostname > /tmp/index.html; exec httpd -f -p 8080 -h /tmp"]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: only-b}
spec:
  podSelector: {matchLabels: {app: guarded}}
  ingress: [{from: [{podSelector: {matchLabels: {app: b}}}]}]
---
apiVersion: v1
kind: Service
metadata: {name: b}
spec:
  type: NodePort
  clusterIP: 10.96.0.80
  selector: {app: b}
  ports: [{port: 80, targetPort: 8080, nodePort: 30080}]
---
apiVersion: v1
kind: Service
metadata: {name: t, namespace: store}
spec: {selector: {app: t}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: v1
kind: Pod
metadata: {name: t, namespace: store, labels: {app: t, test: machines}}
spec:
  nodeName: node2
  terminationGracePeriodSeconds: 1
  automountServiceAccountToken: false
  containers:
    - name: web
      image: registry.k8s.io/e2e-test-images/busybox:1.37.0-1
      command: [sh, -c, "hostname > /tmp/index.html; exec httpd -f -p 8080 -h /tmp"]
      readinessProbe: {httpGet: {path: /, port: 8080}, timeoutSeconds: 10}
