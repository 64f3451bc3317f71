# Removes ovnbridge or Kube-OVN from a cluster and its nodes, with all subnets and addresses. See
# docs/install/uninstall.md. The Job has an administrator's permissions, and deletes them last.
apiVersion: v1
kind: ServiceAccount
metadata: {name: ovnbridge-uninstall, namespace: kube-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: ovnbridge-uninstall}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin}
subjects: [{kind: ServiceAccount, name: ovnbridge-uninstall, namespace: kube-system}]
---
apiVersion: batch/v1
kind: Job
metadata: {name: ovnbridge-uninstall, namespace: kube-system}
spec:
  ttlSecondsAfterFinished: 600
  backoffLimit: 3
  template:
    spec:
      hostNetwork: true  # the other one is about to go
      tolerations: [{operator: Exists}]
      serviceAccountName: ovnbridge-uninstall
      restartPolicy: Never
      containers:
        - name: uninstall
          image: localhost/ovnbridge/ovnbridge:0.6.0
          command: [ovnbridge, uninstall, --yes]
          env: [{name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}]
