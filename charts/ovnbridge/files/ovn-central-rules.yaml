# The members of OVN's databases.
- apiGroups: [""]
  resources: [nodes]
  verbs: [list]
# Who may read /metrics (--secure-serving).
- apiGroups: [authentication.k8s.io]
  resources: [tokenreviews]
  verbs: [create]
- apiGroups: [authorization.k8s.io]
  resources: [subjectaccessreviews]
  verbs: [create]
