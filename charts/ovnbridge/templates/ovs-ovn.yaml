{{- /* Open vSwitch of each node. At SIGTERM the container `switch` saves the flows, and the next one restores them. */ -}}
{{- include "values" . -}}
{{- $loadsModule := eq .Values.ovnbridge.datapath "system" -}}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: ovs-ovn
  namespace: {{ .Release.Namespace }}
  {{- include "metadata" (list $ "ovsOvn" "ovs") | nindent 2 }}
spec:
  {{- if eq (.Values.derived.switchStrategy | default "") "OnDelete" }}
  updateStrategy: {type: OnDelete}
  {{- else }}
  updateStrategy: {type: RollingUpdate, rollingUpdate: {maxUnavailable: 1}}
  {{- end }}
  minReadySeconds: 10
  selector: {matchLabels: {app: ovs}}
  template:
    metadata:
      {{- include "metadata.pod" (list $ (list "ovsOvn") "ovs") | nindent 6 }}
    spec:
      {{- include "switch.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: 60
      containers:
        {{- range $part, $daemon := dict "switch-db" "ovsdb-server" "switch" "ovs-vswitchd" }}
        - name: {{ $part }}
          {{- include "container" $ | nindent 10 }}
          command: [python3, -m, ovnbridge.ovn, {{ $part }}]
          {{- if eq $part "switch" }}
          securityContext: {privileged: true}
          {{- else }}
          securityContext: {allowPrivilegeEscalation: false, seLinuxOptions: {type: spc_t}}
          {{- end }}
          env:
            {{- include "switch.environment" $ | nindent 12 }}
            - {name: TUNNEL_TYPE, value: {{ $.Values.networking.TUNNEL_TYPE }}}
            - {name: HW_OFFLOAD, value: {{ $.Values.func.HW_OFFLOAD | quote }}}
            - {name: OVN_REMOTE_PROBE_INTERVAL, value: {{ $.Values.networking.OVN_REMOTE_PROBE_INTERVAL | int | quote }}}
            - {name: OVN_REMOTE_OPENFLOW_INTERVAL, value: {{ $.Values.networking.OVN_REMOTE_OPENFLOW_INTERVAL | int | quote }}}
            {{- if eq $.Values.ovnbridge.datapath "netdev" }}
            - {name: DATAPATH, value: netdev}
            - {name: TUNNEL_IFACE, value: {{ $.Values.ovnbridge.tunnelInterface | quote }}}
            {{- end }}
          resources: {{ include "resources" (list $ "ovs-ovn") }}
          volumeMounts:
            - {name: run, mountPath: /run/openvswitch}
            - {name: configuration, mountPath: /etc/openvswitch}
            {{- if and (eq $part "switch") $loadsModule }}
            - {name: modules, mountPath: /lib/modules, readOnly: true}
            {{- end }}
          {{- include "switch.probes" $daemon | nindent 10 }}
          readinessProbe: {exec: {{ include "switch.question" $daemon }}, periodSeconds: 30, timeoutSeconds: 50, failureThreshold: 1}
        {{- end }}
      volumes:
        {{- include "switch.volumes" . | nindent 8 }}
        {{- if $loadsModule }}
        - {name: modules, hostPath: {path: /lib/modules}}
        {{- end }}
