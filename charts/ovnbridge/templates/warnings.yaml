{{- /* Makes the warnings visible without NOTES.txt: in the output of `helm template`, and in the cluster. */ -}}
{{- include "values" . -}}
{{- with .Values.derived.warnings }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: ovnbridge-chart-warnings
  namespace: {{ $.Release.Namespace }}
data:
  warnings: |
    {{- range . }}
    WARNING: {{ replace "\n" " " . }}.
    {{- end }}
{{- end }}
