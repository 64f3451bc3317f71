{{/* What the DaemonSets ovs-ovn and ovn-controller have in common. */}}

{{- define "switch.pod" -}}
{{ include "of node" . }}
priorityClassName: system-node-critical
{{ include "networkNodes" (list . (.Values.ovsOvn).nodeSelector) }}
{{- with (.Values.ovsOvn).affinity }}
affinity: {{ toJson . }}
{{- end }}
serviceAccountName: ovn-ovs
{{- end }}

{{- define "switch.environment" -}}
{{ include "environment" . }}
- {name: OVN_NODE_CERTIFICATE, value: "true"}
{{- with .Values.derived.remotes }}
- {name: OVN_DB_IPS, value: {{ quote .hosts }}}
- {name: OVN_DB_PORT, value: {{ quote .port }}}
{{- end }}
{{- include "extraEnv" (list . "ovsOvn") }}
{{- end }}

{{/* The settings that the supervisor of ovs-vswitchd writes to the database. */}}
{{- define "switch.settings" -}}
- {name: TUNNEL_TYPE, value: {{ .Values.networking.TUNNEL_TYPE }}}
- {name: HW_OFFLOAD, value: {{ .Values.func.HW_OFFLOAD | quote }}}
- {name: OVN_REMOTE_PROBE_INTERVAL, value: {{ .Values.networking.OVN_REMOTE_PROBE_INTERVAL | int | quote }}}
- {name: OVN_REMOTE_OPENFLOW_INTERVAL, value: {{ .Values.networking.OVN_REMOTE_OPENFLOW_INTERVAL | int | quote }}}
{{- end }}

{{/*
A command that asks a daemon for its version. The argument is the daemon's name. A daemon answers between two iterations of
its main loop, and one iteration can take many seconds in a large cluster.
*/}}
{{- define "switch.question" -}}
{command: [ovs-appctl, -T, "45", -t, /run/openvswitch/{{ . }}.ctl, version]}
{{- end }}

{{/*
The liveness check of a daemon of OVN or Open vSwitch. The argument is the path of its control socket and its PID file, without
the suffix. A daemon that does not answer passes while its main thread is runnable: a restart would begin its recompute again.
*/}}
{{- define "answersOrComputes" -}}
{command: [sh, -c, 'ovs-appctl -T 45 -t "$0.ctl" version || { read -r pid < "$0.pid" && grep -q "^State:.R" "/proc/$pid/status"; }', {{ . }}]}
{{- end }}

{{- define "switch.probes" -}}
startupProbe: {exec: {{ include "switch.question" . }}, periodSeconds: 2, timeoutSeconds: 50, failureThreshold: 300}
livenessProbe: {exec: {{ include "answersOrComputes" (printf "/run/openvswitch/%s" .) }}, periodSeconds: 30, timeoutSeconds: 50, failureThreshold: 4}
{{- end }}

{{- define "switch.volumes" -}}
- {name: run, hostPath: {path: /run/openvswitch, type: DirectoryOrCreate}}
- {name: configuration, hostPath: {path: {{ .Values.OPENVSWITCH_DIR }}, type: DirectoryOrCreate}}
{{- end }}
