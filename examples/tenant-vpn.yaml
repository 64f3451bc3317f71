# A WireGuard gateway for the primary network of the namespace. See docs/guide/tenant-connections.md.
apiVersion: ovnbridge.io/v1alpha1
kind: TenantVPN
metadata:
  name: office
  namespace: store
spec: {}
