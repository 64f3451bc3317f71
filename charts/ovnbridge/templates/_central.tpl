{{/* What both layouts of ovn-central have in common. */}}

{{/* A container that runs OVN's daemons, without its name, command and probes. */}}
{{- define "central.container" -}}
{{ include "container" . }}
{{ include "unprivileged" . }}
env:
  {{- include "environment" . | nindent 2 }}
  {{- if eq .Values.ovnbridge.centralLayout "kube-ovn" }}
  - {name: NODE_IPS, value: {{ .Values.MASTER_NODES | quote }}}
  - {name: OVN_NODE_CERTIFICATE, value: "true"}
  {{- end }}
  - {name: OVN_NORTHD_PROBE_INTERVAL, value: {{ .Values.networking.OVN_NORTHD_PROBE_INTERVAL | int | quote }}}
  - {name: OVN_NORTHD_N_THREADS, value: {{ .Values.networking.OVN_NORTHD_N_THREADS | int | quote }}}
  {{- include "extraEnv" (list . "central") | indent 2 }}
resources: {{ include "resources" (list . "ovn-central") }}
volumeMounts:
  - {name: run, mountPath: /run/ovn}
  - {name: tmp, mountPath: /tmp}
  - {name: databases, mountPath: /etc/ovn}
  {{- include "tls.mount" . | indent 2 }}
{{- end }}

{{- define "central.monitor" -}}
- name: monitor
  {{- include "container" . | nindent 2 }}
  command: [ovnbridge, --role=monitor]
  args:
    {{- include "flags" (list . "monitor") | nindent 4 }}
  {{- include "unprivileged" . | nindent 2 }}
  env:
    {{- include "environment" . | nindent 4 }}
    {{- include "extraEnv" (list . "monitor") | indent 4 }}
  resources: {{ include "resources" (list . "kube-ovn-monitor") }}
  {{- include "liveness" (list . (include "port" (list . "monitor" 10661))) | nindent 2 }}
  volumeMounts:
    - {name: run, mountPath: /run/ovn}
    - {name: tmp, mountPath: /tmp}
    - {name: databases, mountPath: /etc/ovn, readOnly: true}
    {{- include "tls.mount" . | indent 4 }}
{{- end }}

{{/* In Kube-OVN's layout the sockets are on the host, where other pods find them. */}}
{{- define "central.volumes" -}}
{{- if eq .Values.ovnbridge.centralLayout "kube-ovn" -}}
- {name: run, hostPath: {path: /run/ovn, type: DirectoryOrCreate}}
{{- else -}}
- {name: run, emptyDir: {medium: Memory}}
{{- end }}
- {name: tmp, emptyDir: {}}
- {name: databases, hostPath: {path: {{ .Values.OVN_DIR }}, type: DirectoryOrCreate}}
{{- include "tls.volume" . }}
{{- end }}

{{/* At most one pod on a node. The argument is the value of the label `app`. */}}
{{- define "central.apart" -}}
podAntiAffinity:
  requiredDuringSchedulingIgnoredDuringExecution:
    - {labelSelector: {matchLabels: {app: {{ . }}}}, topologyKey: kubernetes.io/hostname}
{{- end }}
