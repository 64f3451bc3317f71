{{- include "values" . -}}
{{- if .Values.derived.modes.network -}}
{{- /* Kubernetes adds these rules to its roles view, edit and admin. Without a NetworkClass, the controller creates no network. */ -}}
{{- $verbs := dict "view" "get, list, watch" "edit" "get, list, watch, create, update, patch, delete, deletecollection" -}}
{{- range $role, $allowed := $verbs }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: ovnbridge-tenant-{{ $role }}
  labels:
    rbac.authorization.k8s.io/aggregate-to-{{ $role }}: "true"
rules:
  - {apiGroups: [ovnbridge.io], resources: [publicaddresses, tenantnetworks, tenantvpns], verbs: [{{ $allowed }}]}
{{- end }}
{{- end }}
