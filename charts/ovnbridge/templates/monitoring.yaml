{{- /* Optional objects for the Prometheus operator and for Grafana's dashboard sidecar, from manifests/monitoring. */ -}}
{{- include "values" . -}}
{{- $secure := eq (include "scheme" .) "HTTPS" }}
{{- range $section, $app := dict "controller" "kube-ovn-controller" "agent" "kube-ovn-cni" "monitor" "kube-ovn-monitor" "pinger" "kube-ovn-pinger" }}
{{- if eq (toString ((get $.Values $section | default dict).serviceMonitor).enabled) "true" }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $app }}
  namespace: {{ $.Release.Namespace }}
  {{- include "metadata" (list $ $section $app) | nindent 2 }}
spec:
  jobLabel: app
  selector: {matchLabels: {app: {{ $app }}}}
  endpoints:
    - port: metrics
      interval: 15s
      {{- if $secure }}
      scheme: https
      tlsConfig: {insecureSkipVerify: true}  # each process signs its own certificate
      bearerTokenFile: /var/run/secrets/kubernetes.io/serviceaccount/token
      {{- end }}
{{- end }}
{{- end }}
{{- $rule := .Values.prometheusRule | default dict }}
{{- if eq (toString $rule.enabled) "true" }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: ovnbridge
  namespace: {{ $rule.namespace | default .Release.Namespace }}
  {{- include "metadata" (list . "prometheusRule") | nindent 2 }}
spec:
  groups:
    {{- concat (.Files.Get "files/monitoring/alerts.yaml" | fromYaml).groups ($rule.additionalGroups | default list) | toYaml | nindent 4 }}
{{- end }}
{{- $grafana := .Values.grafanaDashboards | default dict }}
{{- if eq (toString $grafana.enabled) "true" }}
{{- $dashboard := .Files.Get "files/monitoring/dashboard.json" | fromJson }}
{{- $source := $grafana.datasource | default "Prometheus" }}
{{- range $dashboard.templating.list }}
{{- if eq .type "datasource" }}{{ $_ := set . "current" (dict "text" $source "value" $source) }}{{ end }}
{{- end }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: ovnbridge-dashboard
  namespace: {{ $grafana.namespace | default .Release.Namespace }}
  {{- $labels := merge (dict) ($grafana.labels | default dict) (dict "grafana_dashboard" "1") }}
  {{- include "metadata.fields" (list $labels $grafana.annotations "") | nindent 2 }}
data:
  ovnbridge.json: {{ toJson $dashboard | quote }}
{{- end }}
