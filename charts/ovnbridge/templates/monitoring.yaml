{{- /* Optional objects for the Prometheus operator and for Grafana's dashboard sidecar, from manifests/monitoring. */ -}}
{{- include "values" . -}}
{{- $secure := eq (include "scheme" .) "HTTPS" }}
{{- $rule := .Values.prometheusRule | default dict }}
{{- $alerts := eq (toString $rule.enabled) "true" }}
{{- $apps := dict "controller" "kube-ovn-controller" "agent" "kube-ovn-cni" }}
{{- if eq (toString .Values.ovnbridge.monitor) "true" }}{{ $_ := set $apps "monitor" "kube-ovn-monitor" }}{{ end }}
{{- if eq (toString .Values.ovnbridge.pinger) "true" }}{{ $_ := set $apps "pinger" "kube-ovn-pinger" }}{{ end }}
{{- if eq (toString .Values.ovnbridge.webhook) "true" }}{{ $_ := set $apps "validatingWebhook" "kube-ovn-webhook" }}{{ end }}
{{- if .Values.ovnbridge.speaker }}{{ $_ := set $apps "bgpSpeaker" "kube-ovn-speaker" }}{{ end }}
{{- if .Values.derived.modes.tenant }}{{ $_ := unset $apps "monitor" }}{{ end }}
{{- $namespace := .Release.Namespace }}
{{- if not .Values.derived.modes.network }}
{{- $apps = pick $apps "monitor" }}
{{- $namespace = include "hosted.namespace" . }}
{{- end }}
{{- range $section, $app := $apps }}
{{- $values := get $.Values $section | default dict }}
{{- $enabled := toString ($values.serviceMonitor).enabled }}
{{- /* The alerts read every role, so they turn on each ServiceMonitor that is not turned off. */}}
{{- if or (eq $enabled "true") (and $alerts (ne $enabled "false")) }}
{{- if eq $section "validatingWebhook" }}
---
apiVersion: v1
kind: Service
metadata:
  name: kube-ovn-webhook-metrics
  namespace: {{ $.Release.Namespace }}
  {{- include "metadata" (list $ $section $app) | nindent 2 }}
spec:
  selector: {app: kube-ovn-webhook}
  ports: [{name: metrics, port: 10663}]
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $app }}
  namespace: {{ $namespace }}
  {{- $labels := merge (dict) ($values.labels | default dict) (include "selected" (list $ "serviceMonitorSelector") | fromJson) }}
  {{- include "metadata.fields" (list $labels $values.annotations $app) | nindent 2 }}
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
{{- if $alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: ovnbridge
  namespace: {{ $rule.namespace | default .Release.Namespace }}
  {{- $labels := merge (dict) ($rule.labels | default dict) (include "selected" (list . "ruleSelector") | fromJson) }}
  {{- include "metadata.fields" (list $labels $rule.annotations "") | nindent 2 }}
spec:
  groups:
    {{- concat (.Files.Get "files/monitoring/alerts.yaml" | fromYaml).groups ($rule.additionalGroups | default list) | toYaml | nindent 4 }}
{{- end }}
{{- $grafana := .Values.grafanaDashboards | default dict }}
{{- if eq (toString $grafana.enabled) "true" }}
{{- $source := $grafana.datasource | default "Prometheus" }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: ovnbridge-dashboard
  namespace: {{ $grafana.namespace | default .Release.Namespace }}
  {{- $labels := merge (dict) ($grafana.labels | default dict) (dict "grafana_dashboard" "1") }}
  {{- include "metadata.fields" (list $labels $grafana.annotations "") | nindent 2 }}
data:
  {{- range $key, $file := dict "ovnbridge" "dashboard" "ovnbridge-usage" "usage-dashboard" }}
  {{- $dashboard := $.Files.Get (printf "files/monitoring/%s.json" $file) | fromJson }}
  {{- range $dashboard.templating.list }}
  {{- if eq .type "datasource" }}{{ $_ := set . "current" (dict "text" $source "value" $source) }}{{ end }}
  {{- end }}
  {{ $key }}.json: {{ toJson $dashboard | quote }}
  {{- end }}
{{- end }}
