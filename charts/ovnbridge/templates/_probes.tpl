{{/*
The startup probe and the liveness probe of a container. Both make the same check. The kubelet begins the liveness probe after
the first success, so a container has ten minutes to start on a busy host.
The argument has the `check`, and the liveness probe's `period`, `timeout` and number of `failures`.
*/}}
{{- define "probes" -}}
startupProbe:
  {{ .check }}
  periodSeconds: 2
  timeoutSeconds: {{ .timeout }}
  failureThreshold: 300
livenessProbe:
  {{ .check }}
  initialDelaySeconds: 60
  periodSeconds: {{ .period }}
  timeoutSeconds: {{ .timeout }}
  failureThreshold: {{ .failures }}
{{- end }}

{{/* The probes of a role. The second argument is its port of health checks. */}}
{{- define "probes.role" -}}
{{- $check := printf "httpGet: {path: /livez, port: %v, scheme: %s}" (last .) (include "scheme" (first .)) -}}
{{- include "probes" (dict "check" $check "period" 10 "timeout" 10 "failures" 6) -}}
{{- end }}

{{/* The probes of OVN's databases and northd. Arguments: the `exec` action, and the seconds that it may take. */}}
{{- define "probes.daemon" -}}
{{- include "probes" (dict "check" (printf "exec: %s" (first .)) "period" 30 "timeout" (last .) "failures" 4) -}}
{{- end }}
