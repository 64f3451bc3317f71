{{- include "values" . -}}
{{- if .Values.derived.modes.network -}}
{{- /* Kube-OVN's chart creates these ConfigMaps, and scripts read them. An upgrade keeps their edits. The chart leaves
       out one that exists and belongs to something else. */ -}}
{{- $defaults := dict "ovn-vpc-nat-gw-config" (dict "enable-vpc-nat-gw" "true") "ovn-vpc-nat-config" (dict) }}
{{- range $name, $data := $defaults }}
{{- $present := lookup "v1" "ConfigMap" $.Release.Namespace $name }}
{{- if or (not $present) (eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $present) $.Release.Name) }}
{{- $data = merge ($present.data | default dict) $data }}
{{- if eq $name "ovn-vpc-nat-config" }}{{ $_ := set $data "image" (include "image" $) }}{{ end }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace }}
data: {{- toYaml $data | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}
