{{/* Decides what enforces ovnbridge.nodeRestriction. Kubernetes 1.29 has no admission policies, so the webhook does. */}}

{{/* Sets .Values.derived.restriction to "policy", "webhook" or "". */}}
{{- define "restriction" -}}
{{- $by := "" -}}
{{- if not .Values.ovnbridge.nodeRestriction -}}
{{- else if semverCompare ">=1.30.0-0" .Capabilities.KubeVersion.Version -}}
  {{- $by = "policy" -}}
{{- else if not .Values.derived.modes.network -}}
  {{- include "warn" (list . "ovnbridge.nodeRestriction has no effect in a management cluster with Kubernetes 1.29. Give the databases a namespace of their own, or upgrade Kubernetes") -}}
{{- else if ne (toString .Values.ovnbridge.webhook) "true" -}}
  {{- include "warn" (list . "ovnbridge.nodeRestriction has no effect on Kubernetes 1.29 without the webhook. Set ovnbridge.webhook=true, or upgrade Kubernetes") -}}
{{- else -}}
  {{- $by = "webhook" -}}
  {{- if .Values.ovnbridge.kubeProxyReplacement -}}
    {{- include "warn" (list . "on Kubernetes 1.29 without kube-proxy, ovnbridge.nodeRestriction holds only while the webhook answers. Upgrade Kubernetes to close that gap") -}}
  {{- end -}}
{{- end -}}
{{- $_ := set .Values.derived "restriction" $by -}}
{{- end }}

{{/* The writes of an agent that are limited. */}}
{{- define "restriction.agentRules" -}}
- {apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [nodes, nodes/status, events]}
- {apiGroups: [kubeovn.io], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [ips]}
{{- end }}

{{/* The entries of the ValidatingWebhookConfiguration. */}}
{{- define "restriction.webhooks" -}}
- name: agent-restriction.kube-ovn.io
  rules:
    {{- include "restriction.agentRules" . | nindent 4 }}
  {{- /* Without kube-proxy, the API server reaches the webhook's Service only once an agent works. */}}
  failurePolicy: {{ if .Values.ovnbridge.kubeProxyReplacement }}Ignore{{ else }}Fail{{ end }}
  {{- include "restriction.call" (list .Release.Namespace "kube-ovn-cni") | nindent 2 }}
{{- if .Values.derived.modes.databases }}
- name: member-restriction.kube-ovn.io
  rules:
    - {apiGroups: [""], apiVersions: [v1], operations: [UPDATE], resources: [pods]}
  {{- /* The leader labels must move when a node fails, and that node may have run the webhook. */}}
  failurePolicy: Ignore
  {{- include "restriction.call" (list .Release.Namespace "ovn-central") | nindent 2 }}
{{- end }}
{{- end }}

{{/* Arguments: the namespace, the account. */}}
{{- define "restriction.call" -}}
matchConditions:
  - name: account
    expression: request.userInfo.username == 'system:serviceaccount:{{ first . }}:{{ last . }}'
admissionReviewVersions: [v1]
sideEffects: None
timeoutSeconds: 5
clientConfig:
  service: {namespace: {{ first . }}, name: kube-ovn-webhook, path: /restricting, port: 443}
{{- end }}
