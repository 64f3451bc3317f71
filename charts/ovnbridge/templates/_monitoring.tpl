{{/*
The labels, as JSON, by which Prometheus selects an object. The second argument is a selector's field in a Prometheus.
They are the given ones, else those that the cluster's Prometheus objects ask for, else the default of
kube-prometheus-stack under its usual release name. `helm template` sees no Prometheus objects.
*/}}
{{- define "selected" -}}
{{- $root := first . -}}
{{- $labels := $root.Values.ovnbridge.prometheusLabels | default dict -}}
{{- if and (not $labels) ($root.Capabilities.APIVersions.Has "monitoring.coreos.com/v1/Prometheus") -}}
  {{- range (lookup "monitoring.coreos.com/v1" "Prometheus" "" "").items -}}
    {{- $labels = merge (dict) $labels ((get .spec (last $) | default dict).matchLabels | default dict) -}}
  {{- end -}}
{{- end -}}
{{- $labels | default (dict "release" "kube-prometheus-stack") | toJson -}}
{{- end }}
