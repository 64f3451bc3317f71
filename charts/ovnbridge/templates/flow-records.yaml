{{- include "values" . -}}
{{- /* Agents hand flow records to a token of the account kube-ovn-flows. The Role of that name may request such tokens.
       `kubectl ko flows` runs in the controller's pod, so its account has the Role. */ -}}
{{- if ne .Values.ovnbridge.flowRecords "none" }}
{{- $read := "- apiGroups: [ovnbridge.io]\n  resources: [flows]\n  verbs: [get]" }}
{{- $token := "- apiGroups: [\"\"]\n  resources: [serviceaccounts/token]\n  resourceNames: [kube-ovn-flows]\n  verbs: [create]" }}
{{ include "account" (list . "kube-ovn-flows" "system:kube-ovn-flows" $read "controller") }}
---
{{ include "namespaced" (list . "ovn" "kube-ovn-flows" $token "controller") }}
{{- end }}
