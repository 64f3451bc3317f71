{{- /* The databases that interconnected clusters share: a Raft member on each node of ovn-central, with its probes. */ -}}
{{- include "values" . -}}
{{- if .Values.ovnbridge.icServer }}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: ovn-ic-server
  namespace: {{ .Release.Namespace }}
  {{- include "metadata" (list $ "ic" "ovn-ic-server") | nindent 2 }}
spec:
  updateStrategy: {rollingUpdate: {maxUnavailable: 1}}
  minReadySeconds: 10
  selector: {matchLabels: {app: ovn-ic-server}}
  template:
    metadata:
      {{- include "metadata.pod" (list $ (list "ic") "ovn-ic-server") | nindent 6 }}
    spec:
      {{- include "of node" . | nindent 6 }}
      {{- include "nodeSelector" (get .Values "ovn-central").nodeSelector | nindent 6 }}
      priorityClassName: system-cluster-critical
      affinity:
        {{- include "masters" (list . "") | nindent 8 }}
      {{- include "token" "ovn-central" | nindent 6 }}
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
        {{- range $part, $name := dict "nb" "OVN_IC_Northbound" "sb" "OVN_IC_Southbound" }}
        {{- $control := printf "/run/ovn/ovn_ic_%s_db.ctl" $part }}
        - name: ic-{{ $part }}
          {{- include "container" $ | nindent 10 }}
          command: [python3, -m, ovnbridge.ovn, ic-db, {{ $part }}]
          {{- include "unprivileged" $ | nindent 10 }}
          env:
            {{- include "environment" $ | nindent 12 }}
            {{- if and (not $.Values.MASTER_NODES) (ne $.Values.ovnbridge.databases "cluster") }}
            - {name: OVN_DB_NODES, value: {{ $.Values.MASTER_NODES_LABEL | trimSuffix "=" | quote }}}
            {{- end }}
            - {name: TS_NUM, value: {{ $.Values.ovnbridge.icTransitSwitches | int | default "" | quote }}}
          resources: {{ include "resources" (list $ "ovn-central") }}
          volumeMounts:
            - {name: run, mountPath: /run/ovn}
            - {name: tmp, mountPath: /tmp}
            - {name: databases, mountPath: /etc/ovn}
            {{- include "tls.mount" $ | indent 12 }}
          {{- $answers := printf "{command: [ovs-appctl, -T, '45', -t, %s, version]}" $control }}
          {{- include "probes.daemon" (list $answers 50) | nindent 10 }}
          readinessProbe:
            exec:
              command:
                - sh
                - -c
                - "ovs-appctl -T 45 -t {{ $control }} cluster/status {{ $name }} | grep -q '^Status: cluster member'"
            periodSeconds: 5
            timeoutSeconds: 50
        {{- end }}
      volumes:
        - {name: run, emptyDir: {medium: Memory}}
        - {name: tmp, emptyDir: {}}
        - {name: databases, hostPath: {path: {{ .Values.OVN_DIR }}, type: DirectoryOrCreate}}
        {{- include "tls.volume" . | indent 8 }}
{{- end }}
