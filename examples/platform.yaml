# A class whose networks are served by the namespaces `ingress` and `monitoring`, and by the nodes.
# See docs/guide/platform.md.
apiVersion: ovnbridge.io/v1alpha1
kind: NetworkClass
metadata:
  name: teams
spec:
  namespaceSelector:
    matchLabels:
      ovnbridge.io/tenant-network: required
  pools:
    - cidr: 10.128.0.0/12
  egressModes: [Node]
  platform:
    nodes: true
    pods:
      - namespaceSelector:
          matchLabels:
            kubernetes.io/metadata.name: ingress
      - namespaceSelector:
          matchLabels:
            kubernetes.io/metadata.name: monitoring
        podSelector:
          matchLabels:
            app: prometheus
---
apiVersion: v1
kind: Namespace
metadata:
  name: ingress
---
apiVersion: v1
kind: Namespace
metadata:
  name: monitoring
---
# Stands in for an ingress controller.
apiVersion: v1
kind: Pod
metadata:
  name: proxy
  namespace: ingress
spec:
  containers:
    - name: proxy
      image: nginx:1.29
---
# The class does not select this one.
apiVersion: v1
kind: Pod
metadata:
  name: dashboard
  namespace: monitoring
spec:
  containers:
    - name: dashboard
      image: nginx:1.29
