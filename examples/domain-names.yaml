# A namespace whose pods may connect only to the cluster's DNS and to one domain. See docs/guide/domain-names.md.
apiVersion: v1
kind: Namespace
metadata:
  name: payments
---
apiVersion: policy.networking.k8s.io/v1alpha2
kind: ClusterNetworkPolicy
metadata:
  name: payments
spec:
  tier: Admin
  priority: 10
  subject:
    namespaces:
      matchLabels:
        kubernetes.io/metadata.name: payments
  egress:
    - name: dns
      action: Accept
      to:
        - pods:
            namespaceSelector:
              matchLabels:
                kubernetes.io/metadata.name: kube-system
            podSelector:
              matchLabels:
                k8s-app: kube-dns
    - name: bank
      action: Accept
      to:
        - domainNames:
            - api.bank.example
    - name: others
      action: Deny
      to:
        - networks:
            - 0.0.0.0/0
            - ::/0
---
apiVersion: v1
kind: Pod
metadata:
  name: checkout
  namespace: payments
  labels:
    app: checkout
spec:
  containers:
    - name: web
      image: nginx:1.29
      ports:
        - containerPort: 80
