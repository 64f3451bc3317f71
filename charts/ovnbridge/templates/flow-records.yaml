{{- include "values" . -}}
{{- if .Values.derived.modes.network -}}
{{- /* Agents hand flow records to a token of the account kube-ovn-flows. The Role of that name may request such tokens.
       `kubectl ko flows` runs in the controller's pod, so its account has the Role. */ -}}
{{- if ne .Values.ovnbridge.flowRecords "none" }}
{{- $read := "- apiGroups: [ovnbridge.io]\n  resources: [flows]\n  verbs: [get]" }}
{{- $token := "- apiGroups: [\"\"]\n  resources: [serviceaccounts/token]\n  resourceNames: [kube-ovn-flows]\n  verbs: [create]" }}
{{ include "account" (list . "kube-ovn-flows" "system:kube-ovn-flows" $read "controller") }}
---
{{ include "namespaced" (list . "ovn" "kube-ovn-flows" $token "controller") }}
{{- end }}
{{- /* An agent that exports records gets their names from the controller, with a token of kube-ovn-flow-export. */ -}}
{{- $export := .Values.ovnbridge.flowExport }}
{{- if and (or $export.otlpCASecret $export.otlpClientSecret) (not (hasPrefix "https://" $export.otlp)) }}
{{- fail "ovnbridge.flowExport.otlpCASecret and otlpClientSecret need TLS: set otlp to a URL with https://" }}
{{- end }}
{{- if or $export.stdout $export.directory $export.otlp }}
{{- if eq .Values.ovnbridge.flowRecords "none" }}
{{- fail "ovnbridge.flowExport needs flow records: set ovnbridge.flowRecords to all or policies" }}
{{- end }}
{{- $read := "- apiGroups: [ovnbridge.io]\n  resources: [flownames]\n  verbs: [get]" }}
{{- $token := "- apiGroups: [\"\"]\n  resources: [serviceaccounts/token]\n  resourceNames: [kube-ovn-flow-export]\n  verbs: [create]" }}
---
{{ include "account" (list . "kube-ovn-flow-export" "system:kube-ovn-flow-export" $read "agent") }}
---
{{ include "namespaced" (list . "kube-ovn-cni" "kube-ovn-flow-export" $token "agent") }}
{{- else if ne $export.traffic "application" }}
{{- fail "ovnbridge.flowExport.traffic needs a destination: set stdout, directory or otlp" }}
{{- end }}
{{- end }}
