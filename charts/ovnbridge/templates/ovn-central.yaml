{{- /* OVN's databases and northd. Liveness asks only whether a process answers: a lost quorum does not come back by a
       restart. Readiness says whether this member is part of one. A daemon answers only between iterations of its main
       loop, and a full recompute or a compaction takes long in a large cluster, so the probes wait 45 s. */ -}}
{{- include "values" . -}}
{{- $cluster := or (eq .Values.ovnbridge.databases "cluster") .Values.MASTER_NODES }}
{{- $resources := include "resources" (list $ "ovn-central") }}
{{- $central := get .Values "ovn-central" }}
{{- $metrics := include "port" (list . "monitor" 10661) }}
{{- $monitor := eq (toString .Values.ovnbridge.monitor) "true" }}
{{- $parts := dict "nb" 6641 "sb" 6642 "northd" 0 }}
{{- $controls := dict "nb" "ovnnb_db" "sb" "ovnsb_db" "northd" "ovn-northd" "relay" "ovnsb_relay" }}
{{- if include "tls" . }}{{ $_ := set $parts "relay" 0 }}{{ end }}
{{ include "account" (list . "ovn-ovs" "system:ovn-ovs" (.Files.Get "files/ovn-ovs-rules.yaml") "central") }}
{{- range $name, $port := dict "ovn-nb" 6641 "ovn-sb" 6642 }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace }}
  {{- include "metadata" (list $ "central") | nindent 2 }}
spec:
  selector: {app: ovn-central}
  ports:
    - {name: {{ $name }}, port: {{ $port }}}
    {{- if and (eq $name "ovn-sb") (include "tls" $) }}
    - {name: nodes, port: 16642}
    {{- end }}
{{- end }}
{{- if $monitor }}
---
apiVersion: v1
kind: Service
metadata:
  name: kube-ovn-monitor
  namespace: {{ .Release.Namespace }}
  {{- include "metadata" (list $ "monitor" "kube-ovn-monitor") | nindent 2 }}
spec:
  selector: {app: ovn-central}
  ports: [{name: metrics, port: {{ $metrics }}}]
{{- end }}
---
apiVersion: apps/v1
kind: {{ if $cluster }}DaemonSet{{ else }}Deployment{{ end }}
metadata:
  name: ovn-central
  namespace: {{ .Release.Namespace }}
  {{- include "metadata" (list $ "central" "ovn-central") | nindent 2 }}
spec:
  {{- if $cluster }}
  updateStrategy: {rollingUpdate: {maxUnavailable: 1}}
  minReadySeconds: 10
  {{- else }}
  replicas: 1
  strategy: {type: Recreate}  # two servers must never have one file
  {{- end }}
  selector: {matchLabels: {app: ovn-central}}
  template:
    metadata:
      {{- include "metadata.pod" (list $ (list "central" "monitor") "ovn-central") | nindent 6 }}
    spec:
      {{- if $central.tolerations }}
      tolerations: {{ toJson $central.tolerations }}
      {{- include "host files" . | nindent 6 }}
      {{- include "pod" . | nindent 6 }}
      {{- else if $cluster }}
      {{- include "of node" . | nindent 6 }}
      {{- else }}
      {{- include "movable" . | nindent 6 }}
      {{- include "host files" . | nindent 6 }}
      {{- end }}
      {{- include "nodeSelector" $central.nodeSelector | nindent 6 }}
      priorityClassName: system-cluster-critical
      affinity:
        {{- include "masters" (list . "") | nindent 8 }}
      serviceAccountName: ovn-ovs
      terminationGracePeriodSeconds: 10
      initContainers:
        - name: owner
          {{- include "container" . | nindent 10 }}
          command: [chown, -R, "65534:65534", /etc/ovn]
          securityContext:
            runAsUser: 0
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL], add: [CHOWN, DAC_READ_SEARCH]}
          volumeMounts: [{name: databases, mountPath: /etc/ovn}]
      containers:
        {{- range $part, $port := $parts }}
        - name: {{ $part }}
          {{- include "container" $ | nindent 10 }}
          command: [python3, -m, ovnbridge.ovn, {{ if $port }}db, {{ end }}{{ $part }}]
          {{- include "unprivileged" $ | nindent 10 }}
          env:
            {{- include "environment" $ | nindent 12 }}
            - {name: OVN_NORTHD_PROBE_INTERVAL, value: {{ $.Values.networking.OVN_NORTHD_PROBE_INTERVAL | int | quote }}}
            - {name: OVN_NORTHD_N_THREADS, value: {{ $.Values.networking.OVN_NORTHD_N_THREADS | int | quote }}}
            {{- include "extraEnv" (list $ "central") | indent 12 }}
          resources: {{ $resources }}
          volumeMounts:
            - {name: run, mountPath: /run/ovn}
            - {name: tmp, mountPath: /tmp}
            - {name: databases, mountPath: /etc/ovn}
            {{- include "tls.mount" $ | indent 12 }}
          {{- $control := printf "/run/ovn/%s.ctl" (get $controls $part) }}
          livenessProbe:
            exec: {command: [ovs-appctl, -T, "45", -t, {{ $control }}, version]}
            initialDelaySeconds: 60
            periodSeconds: 30
            timeoutSeconds: 50
            failureThreshold: 4
          {{- if and $port $cluster }}
          {{- $name := ternary "OVN_Northbound" "OVN_Southbound" (eq $part "nb") }}
          readinessProbe:
            exec:
              command:
                - sh
                - -c
                - "ovs-appctl -T 45 -t {{ $control }} cluster/status {{ $name }} | grep -q '^Status: cluster member'"
            periodSeconds: 5
            timeoutSeconds: 50
          {{- else if $port }}
          readinessProbe: {tcpSocket: {port: {{ $port }}}, periodSeconds: 3}
          {{- end }}
        {{- end }}
        {{- if $monitor }}
        - name: monitor
          {{- include "container" . | nindent 10 }}
          command: [ovnbridge, --role=monitor]
          args:
            {{- include "flags" (list . "monitor") | nindent 12 }}
          {{- include "unprivileged" . | nindent 10 }}
          env:
            {{- include "environment" . | nindent 12 }}
            {{- include "extraEnv" (list . "monitor") | indent 12 }}
          resources: {{ include "resources" (list $ "kube-ovn-monitor") }}
          volumeMounts:
            - {name: run, mountPath: /run/ovn}
            - {name: tmp, mountPath: /tmp}
            - {name: databases, mountPath: /etc/ovn, readOnly: true}
            {{- include "tls.mount" . | indent 12 }}
        {{- end }}
      volumes:
        - {name: run, emptyDir: {medium: Memory}}
        - {name: tmp, emptyDir: {}}
        - {name: databases, hostPath: {path: {{ .Values.OVN_DIR }}, type: DirectoryOrCreate}}
        {{- include "tls.volume" . | indent 8 }}
