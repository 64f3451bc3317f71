{{- include "values" . -}}
{{- if .Values.derived.modes.network -}}
{{- /* Kube-OVN's chart creates these ConfigMaps, and scripts read them. An upgrade keeps their edits. The chart leaves
       out one that exists and belongs to something else. */ -}}
{{- $defaults := dict "ovn-vpc-nat-gw-config" (dict "enable-vpc-nat-gw" "true") "ovn-vpc-nat-config" (dict) }}
{{- range $name, $data := $defaults }}
{{- $present := lookup "v1" "ConfigMap" $.Release.Namespace $name }}
{{- if or (not $present) (eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $present) $.Release.Name) }}
{{- $data = merge ($present.data | default dict) $data }}
{{- $hasImage := eq $name "ovn-vpc-nat-config" }}
{{- if $hasImage }}
  {{- /* The image follows the chart, unless a user or Kube-OVN has set it. Release 0.3.0 wrote no annotation. */}}
  {{- $ownImages := list "" (dig "metadata" "annotations" "ovnbridge.io/chart-image" "" $present) }}
  {{- $controller := lookup "apps/v1" "Deployment" $.Release.Namespace "kube-ovn-controller" }}
  {{- range dig "spec" "template" "spec" "containers" list $controller }}{{ $ownImages = append $ownImages .image }}{{ end }}
  {{- if has (get $data "image") $ownImages }}{{ $_ := set $data "image" (include "image" $) }}{{ end }}
{{- end }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace }}
  {{- if $hasImage }}
  annotations: {ovnbridge.io/chart-image: {{ include "image" $ | quote }}}
  {{- end }}
data: {{- toYaml $data | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}
