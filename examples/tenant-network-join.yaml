# A second namespace in the network of tenant-network.yaml. See docs/guide/tenant-networks.md.
apiVersion: ovnbridge.io/v1alpha1
kind: TenantNetwork
metadata:
  name: store
  namespace: store-reports
spec:
  join:
    namespace: store
    name: main
---
apiVersion: v1
kind: Pod
metadata:
  name: report
  namespace: store-reports
spec:
  containers:
    - name: web
      image: nginx:1.29
