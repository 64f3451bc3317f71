{{- /* As templates, so that an upgrade brings them up to date. They stay when the release is deleted, since everybody's
       subnets and addresses would go with them: `ovnbridge uninstall` removes both. */ -}}
{{- include "values" . -}}
{{- if .Values.derived.modes.network }}
{{- range $path, $content := .Files.Glob "files/crds/*.yaml" }}
---
{{ $content | toString | replace "\nmetadata:\n" "\nmetadata:\n  annotations: {helm.sh/resource-policy: keep}\n" }}
{{- end }}
{{- end }}
