# Only for a lab: on a cluster, Submariner installs this CRD. See docs/guide/submariner.md.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: endpoints.submariner.io
spec:
  group: submariner.io
  scope: Namespaced
  names:
    plural: endpoints
    singular: endpoint
    kind: Endpoint
  versions:
    - name: v1
      served: true
      storage: true
      schema:
        openAPIV3Schema:
          type: object
          x-kubernetes-preserve-unknown-fields: true
