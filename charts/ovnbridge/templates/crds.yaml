{{- /* The CRDs are templates, so that an upgrade updates them. They stay when the release is deleted, because
       Kubernetes would delete all Subnets and IPs with them. `ovnbridge uninstall` removes both. */ -}}
{{- include "values" . -}}
{{- if .Values.derived.modes.network }}
{{- range $path, $content := .Files.Glob "files/crds/*.yaml" }}
---
{{ $content | toString | replace "\nmetadata:\n" "\nmetadata:\n  annotations: {helm.sh/resource-policy: keep}\n" }}
{{- end }}
{{- end }}
