# The labels of the leaders. The admission policy ovn-central limits the patches to those labels.
- apiGroups: [""]
  resources: [pods]
  verbs: [get, list, patch]
