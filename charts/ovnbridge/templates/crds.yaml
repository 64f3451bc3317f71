{{- /* The CRDs are templates, so that an upgrade updates them. They stay when the release is deleted, because
       Kubernetes would delete all Subnets and IPs with them. `ovnbridge uninstall` removes both.
       An older server gets them without the marked rules: see ovnbridge/model/crd/older_servers.py. */ -}}
{{- include "values" . -}}
{{- $mark := "# needs Kubernetes 1.32" -}}
{{- if .Values.derived.modes.network }}
{{- range $path, $content := .Files.Glob "files/crds/*.yaml" }}
{{- $text := toString $content }}
{{- if and (semverCompare "<1.32.0-0" $.Capabilities.KubeVersion.Version) (contains $mark $text) }}
{{- $text = regexReplaceAll (printf "\n.*%s" $mark) $text "" }}
{{- end }}
---
{{ $text | replace "\nmetadata:\n" "\nmetadata:\n  annotations: {helm.sh/resource-policy: keep}\n" }}
{{- end }}
{{- end }}
