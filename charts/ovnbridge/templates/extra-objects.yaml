{{- /* Objects that the values bring along. Each is a map or a string, and may contain template expressions. */ -}}
{{- include "values" . -}}
{{- range .Values.extraObjects }}
---
{{ tpl (kindIs "string" . | ternary . (toYaml .)) $ }}
{{- end }}
