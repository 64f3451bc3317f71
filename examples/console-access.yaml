# Lets the service account `developer` see the namespace `store` in the console of a cluster. The chart creates the
# ClusterRole. The guide is docs/guide/console.md.
apiVersion: v1
kind: Namespace
metadata: {name: store}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: developer, namespace: store}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: console, namespace: store}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: ovnbridge-console}
subjects: [{kind: ServiceAccount, name: developer, namespace: store}]
