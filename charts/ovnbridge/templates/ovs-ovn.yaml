{{- /* Open vSwitch of each node. At SIGTERM the container `switch` saves the flows, and the next one restores them. */ -}}
{{- include "values" . -}}
{{- if .Values.derived.modes.network -}}
{{- $image := include "switch.image" . -}}
{{- $annotations := deepCopy ((.Values.ovsOvn).annotations | default dict) -}}
{{- with include "switch.digest" . }}{{ $_ := set $annotations "ovnbridge.io/switch-digest" . }}{{ end -}}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: ovs-ovn
  namespace: {{ .Release.Namespace }}
  {{- include "metadata.fields" (list (.Values.ovsOvn).labels $annotations "ovs") | nindent 2 }}
spec:
  {{- if eq (.Values.derived.switchStrategy | default "") "OnDelete" }}
  updateStrategy: {type: OnDelete}
  {{- else }}
  updateStrategy: {type: RollingUpdate, rollingUpdate: {maxUnavailable: 1}}
  {{- end }}
  minReadySeconds: 10
  selector: {matchLabels: {app: ovs}}
  template:
    {{- include "switch.template" (list . $image) | nindent 4 }}
{{- end }}
